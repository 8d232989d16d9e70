//! Applies the messages of each entity in the order of their numbers.

use std::collections::{BTreeMap, HashMap};

use super::delivery::{Decision, Delivery, Mode};
use super::duplicates::compare_with_earlier;
use crate::claim::{Claim, Position};
use crate::error::Error;
use crate::options::Ties;
use crate::store::interface::{LockWait, Store};
use crate::store::rows::{NewPosition, PrimaryKey, Table};
use crate::store::timeout::with_timeout;
use crate::store::upsert::OnConflict;

/// Rejects a claim whose sequence options contradict each other or its number.
pub(super) fn validate(claim: &Claim) -> sqlx::Result<()> {
    let Claim { consumer, index, ties, .. } = *claim;
    if let Some(first) = claim.consecutive_from {
        let (&Some(Position { number, is_timestamp: false, .. }), Ties::Skip) = (&claim.position, ties) else {
            let problem = "`consecutive_from` requires a `sequence` with an integer number, not a timestamp, and \
                           cannot be combined with `ties = \"run\"`";
            return Err(sqlx::Error::InvalidArgument(problem.to_owned()));
        };
        if number < first {
            return Err(Error::BelowFirstNumber { consumer, first, number, index }.into());
        }
    }
    // Only a key can tell a tie from a redelivery.
    if ties == Ties::Run && claim.key.is_empty() {
        return Err(Error::MissingKey { consumer, part: "key".to_owned(), index }.into());
    }
    Ok(())
}

/// Gives the messages the decisions that they would get one by one: of several with one key only the first runs, and so
/// does only a message that follows its entity's position. Moves each entity to its last applied number.
///
/// It locks the positions, decides in memory, and writes the result, with a constant number of statements for each
/// [`Store::MAX_ROWS`] messages.
pub(super) async fn decide_in_input_order<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
    lock_wait: LockWait,
) -> sqlx::Result<()> {
    // For one message that only has to be newer, a single statement does all three.
    if let [Claim { consecutive_from: None, .. }] = delivery.claims {
        if delivery.has_new_messages()
            && let Some(position) = delivery.position_row(0)
            && !with_timeout(DB::advance_position(connection, position, lock_wait)).await?
        {
            delivery.work.decisions[0] = Decision::Stale;
        }
        return Ok(());
    }

    let inserted = delivery.new_messages().filter_map(|index| PrimaryKey::of_claim(&delivery.claims[index]));
    let mut new_keys = inserted.map(|key| (key, None)).collect();
    let mut entities = lock_entities::<DB>(connection, delivery, &new_keys, lock_wait).await?;
    let mut decisions = Vec::with_capacity(delivery.claims.len());
    for (index, claim) in delivery.claims.iter().enumerate() {
        match decide(delivery, index, &mut new_keys, &mut entities) {
            Decision::Gap { expected } if delivery.mode != Mode::Batch => return Err(claim.gap_error(expected)),
            decision => decisions.push(decision),
        }
    }

    delivery.has_advanced = entities.values().any(|entity| entity.applied.is_some());
    // Otherwise the rollback undoes the inserts.
    if delivery.has_advanced || decisions.contains(&Decision::Run) {
        write_positions::<DB>(connection, &entities, lock_wait).await?;
        reassign_claims::<DB>(connection, delivery, &decisions, lock_wait).await?;
    }
    delivery.work.decisions = decisions;
    Ok(())
}

/// The keys that this delivery inserted, each with the message that runs for it once there is one.
type NewKeys<'a> = HashMap<PrimaryKey<'a>, Option<usize>>;

/// An entity whose position this transaction has locked.
struct Entity<'a> {
    /// The position of its first message, which locking inserts if the entity is new.
    first: NewPosition<'a>,
    /// Its number before this delivery, or `None` if it is new.
    previous: Option<i64>,
    /// The position of its last message that was applied.
    applied: Option<NewPosition<'a>>,
}

impl<'a> Entity<'a> {
    /// Advances to `position` if the message is next. `by_key` is the decision that its key alone would give.
    fn apply(&mut self, position: NewPosition<'a>, consecutive_from: Option<i64>, by_key: Decision) -> Decision {
        let last = self.applied.map(|applied| applied.number).or(self.previous);
        if last.is_some_and(|last| !position.follows(last)) {
            return if by_key == Decision::Run { Decision::Stale } else { by_key };
        }
        // A consecutive number counts even if its key is known. Otherwise the entity would wait for it forever.
        if let Some(first) = consecutive_from
            && by_key != Decision::FingerprintMismatch
        {
            let expected = last.map_or(first, |last| first.max(last + 1));
            if position.number != expected {
                return Decision::Gap { expected };
            }
            self.applied = Some(position);
        } else if by_key == Decision::Run {
            self.applied = Some(position);
        }
        by_key
    }
}

/// Sorted, so that two batches with the same entities cannot deadlock.
type Entities<'a> = BTreeMap<PrimaryKey<'a>, Entity<'a>>;

/// Locks and reads the position of every message that may advance one.
async fn lock_entities<'a, DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'a>,
    new_keys: &NewKeys<'a>,
    lock_wait: LockWait,
) -> sqlx::Result<Entities<'a>> {
    let mut entities = Entities::new();
    for (index, claim) in delivery.claims.iter().enumerate() {
        let may_run = PrimaryKey::of_claim(claim).is_none_or(|key| new_keys.contains_key(&key));
        let may_advance = may_run || claim.consecutive_from.is_some();
        if may_advance && let Some(first) = delivery.position_row(index) {
            entities.entry(first.primary_key).or_insert(Entity { first, previous: None, applied: None });
        }
    }

    let rows: Vec<_> = entities.values().map(|entity| entity.first).collect();
    let mut stored = Vec::new();
    for chunk in rows.chunks(DB::MAX_ROWS) {
        stored.extend(with_timeout(DB::upsert_positions(connection, chunk, OnConflict::Keep, lock_wait)).await?);
    }

    let stored: BTreeMap<_, _> = stored.iter().map(|position| (position.primary_key(), position)).collect();
    for (key, entity) in &mut entities {
        let position = stored.get(key).ok_or(sqlx::Error::RowNotFound)?;
        let is_new = position.token == delivery.token;
        if !is_new {
            entity.previous = Some(position.number_comparable_to(&entity.first));
        }
    }
    Ok(entities)
}

/// Decides about the next message in input order. If it runs, it uses up its key and advances its entity.
fn decide<'a>(
    delivery: &Delivery<'a>,
    index: usize,
    new_keys: &mut NewKeys<'a>,
    entities: &mut Entities<'a>,
) -> Decision {
    let claim = &delivery.claims[index];
    let key_user = PrimaryKey::of_claim(claim).and_then(|key| new_keys.get_mut(&key));
    let mut decision = match key_user.as_deref() {
        Some(None) => Decision::Run,
        Some(&Some(original)) => compare_with_earlier(delivery, index, original),
        None => delivery.work.decisions[index].clone(),
    };
    if let Some(position) = delivery.position_row(index)
        && let Some(entity) = entities.get_mut(&position.primary_key)
    {
        decision = entity.apply(position, claim.consecutive_from, decision);
    }
    if decision == Decision::Run
        && let Some(key_user) = key_user
    {
        *key_user = Some(index);
    }
    decision
}

/// Stores the last applied number of each entity, and deletes new entities for which nothing runs.
async fn write_positions<DB: Store>(
    connection: &mut DB::Connection,
    entities: &Entities<'_>,
    lock_wait: LockWait,
) -> sqlx::Result<()> {
    let mut advanced = Vec::new();
    let mut unused = Vec::new();
    for (key, entity) in entities {
        let is_new = entity.previous.is_none();
        if let Some(applied) = entity.applied {
            let is_stored = is_new && applied.number == entity.first.number;
            if !is_stored {
                advanced.push(applied);
            }
        } else if is_new {
            unused.push(*key);
        }
    }
    for chunk in advanced.chunks(DB::MAX_ROWS) {
        with_timeout(DB::upsert_positions(connection, chunk, OnConflict::Overwrite, lock_wait)).await?;
    }
    for chunk in unused.chunks(DB::MAX_ROWS) {
        with_timeout(DB::delete(connection, Table::POSITIONS, chunk)).await?;
    }
    Ok(())
}

/// Deletes the claims of messages that do not run. Where a later one runs with the same key, it inserts its claim.
async fn reassign_claims<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'_>,
    decisions: &[Decision],
    lock_wait: LockWait,
) -> sqlx::Result<()> {
    let mut unused = Vec::new();
    let mut replacements = Vec::new();
    for (index, decision) in decisions.iter().enumerate() {
        let Some(row) = delivery.claim_row(index) else { continue };
        let was_inserted = delivery.work.decisions[index] == Decision::Run;
        if was_inserted && *decision != Decision::Run {
            unused.push(row.primary_key);
        } else if !was_inserted && *decision == Decision::Run {
            replacements.push(row);
        }
    }
    for chunk in unused.chunks(DB::MAX_ROWS) {
        with_timeout(DB::delete(connection, Table::CLAIMS, chunk)).await?;
    }
    for chunk in replacements.chunks(DB::MAX_ROWS) {
        let inserted = with_timeout(DB::insert_claims(connection, chunk, lock_wait)).await?;
        if inserted.tokens.len() < chunk.len() {
            // A concurrent delivery took a key between the two statements.
            return Err(Error::InProgress { consumer: delivery.consumer() }.into());
        }
    }
    Ok(())
}
