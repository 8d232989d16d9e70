//! Applies the messages of each entity in the order of their numbers.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use super::delivery::Delivery;
use crate::error::Error;
use crate::outcome::Outcome;
use crate::store::interface::Store;
use crate::store::rows::{NewPosition, PrimaryKey};
use crate::store::timeout::with_timeout;

/// Marks late messages as `Stale`, and moves each entity to its last message that runs.
///
/// A batch gets the outcomes that its messages would get one by one. It locks its positions, decides in memory, and
/// writes the result, with a constant number of statements for each [`Store::MAX_ROWS`] messages.
pub(super) async fn keep_order<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
    lock_wait: Duration,
) -> sqlx::Result<()> {
    if !delivery.has_new_messages() || delivery.claims.iter().all(|claim| claim.position.is_none()) {
        return Ok(());
    }
    if delivery.claims.len() == 1
        && let Some(position) = delivery.position_row(0)
    {
        if !with_timeout(DB::advance_position(connection, position, lock_wait)).await? {
            delivery.work.outcomes[0] = Outcome::Stale;
        }
        return Ok(());
    }

    let new_keys = delivery.new_messages().filter_map(|index| PrimaryKey::of_claim(&delivery.claims[index])).collect();
    let mut entities = lock_entities::<DB>(connection, delivery, &new_keys, lock_wait).await?;
    let outcomes = decide_in_order(delivery, new_keys, &mut entities);
    // If nothing runs, the rollback undoes the inserts.
    if outcomes.iter().any(Outcome::is_processed) {
        write_positions::<DB>(connection, &entities).await?;
        reassign_claims::<DB>(connection, delivery, &outcomes, lock_wait).await?;
    }
    delivery.work.outcomes = outcomes;
    Ok(())
}

/// An entity whose position this transaction has locked.
struct Entity<'a> {
    /// The position of its first message, which locking inserts if the entity is new.
    first: NewPosition<'a>,
    /// Its number before this delivery, or `None` if it is new.
    previous: Option<i64>,
    /// The position of its last message that runs.
    applied: Option<NewPosition<'a>>,
}

/// Sorted, so that two batches with the same entities cannot deadlock.
type Entities<'a> = BTreeMap<PrimaryKey<'a>, Entity<'a>>;

/// Locks and reads the position of every message that may run.
async fn lock_entities<'a, DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'a>,
    new_keys: &HashSet<PrimaryKey<'a>>,
    lock_wait: Duration,
) -> sqlx::Result<Entities<'a>> {
    let mut entities = Entities::new();
    for (index, claim) in delivery.claims.iter().enumerate() {
        let may_run = PrimaryKey::of_claim(claim).is_none_or(|key| new_keys.contains(&key));
        if may_run && let Some(first) = delivery.position_row(index) {
            entities.entry(first.primary_key).or_insert(Entity { first, previous: None, applied: None });
        }
    }

    let rows: Vec<_> = entities.values().map(|entity| entity.first).collect();
    let mut stored = Vec::new();
    for chunk in rows.chunks(DB::MAX_ROWS) {
        stored.extend(with_timeout(DB::lock_positions(connection, chunk, lock_wait)).await?);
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

/// Goes through the messages in input order. Each one that runs uses up its key and advances its entity.
fn decide_in_order<'a>(
    delivery: &Delivery<'a>,
    mut unused_keys: HashSet<PrimaryKey<'a>>,
    entities: &mut Entities<'a>,
) -> Vec<Outcome<()>> {
    let decide = |index: usize| {
        let key = PrimaryKey::of_claim(&delivery.claims[index]);
        if key.is_some_and(|key| !unused_keys.contains(&key)) {
            return Outcome::Duplicate;
        }
        if let Some(position) = delivery.position_row(index)
            && let Some(entity) = entities.get_mut(&position.primary_key)
        {
            let last = entity.applied.map(|applied| applied.number).or(entity.previous);
            if last.is_some_and(|last| !position.follows(last)) {
                return Outcome::Stale;
            }
            entity.applied = Some(position);
        }
        if let Some(key) = key {
            unused_keys.remove(&key);
        }
        Outcome::Processed(())
    };
    (0..delivery.claims.len()).map(decide).collect()
}

/// Stores the last applied number of each entity, and deletes new entities for which nothing runs.
async fn write_positions<DB: Store>(connection: &mut DB::Connection, entities: &Entities<'_>) -> sqlx::Result<()> {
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
        with_timeout(DB::update_positions(connection, chunk)).await?;
    }
    for chunk in unused.chunks(DB::MAX_ROWS) {
        with_timeout(DB::delete_positions(connection, chunk)).await?;
    }
    Ok(())
}

/// Deletes the claims of stale messages. Where a later message runs with the same key, it inserts that message's claim.
async fn reassign_claims<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'_>,
    outcomes: &[Outcome<()>],
    lock_wait: Duration,
) -> sqlx::Result<()> {
    let mut stale = Vec::new();
    let mut replacements = Vec::new();
    for (index, outcome) in outcomes.iter().enumerate() {
        let Some(row) = delivery.claim_row(index) else { continue };
        let was_inserted = delivery.work.outcomes[index].is_processed();
        if was_inserted && !outcome.is_processed() {
            stale.push(row.primary_key);
        } else if !was_inserted && outcome.is_processed() {
            replacements.push(row);
        }
    }
    for chunk in stale.chunks(DB::MAX_ROWS) {
        with_timeout(DB::delete_claims(connection, chunk)).await?;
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
