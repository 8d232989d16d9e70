//! Applies the messages of each entity in the order of their numbers.

use std::collections::BTreeMap;

use super::delivery::{Decision, Delivery};
use crate::store::interface::{LockWait, Store};
use crate::store::rows::{NewPosition, PrimaryKey, Table};
use crate::store::timeout::with_timeout;
use crate::store::upsert::OnConflict;

/// An entity whose position this transaction has locked.
pub(super) struct Entity<'a> {
    /// The position of its first message, which locking inserts if the entity is new.
    first: NewPosition<'a>,
    /// Its number before this delivery, or `None` if it is new.
    previous: Option<i64>,
    /// The position of its last message that was applied.
    pub(super) applied: Option<NewPosition<'a>>,
}

impl<'a> Entity<'a> {
    /// Advances to `position` if the message is next. `by_key` is the decision that its key alone would give.
    pub(super) fn apply(
        &mut self,
        position: NewPosition<'a>,
        consecutive_from: Option<i64>,
        by_key: Decision,
    ) -> Decision {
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
pub(super) type Entities<'a> = BTreeMap<PrimaryKey<'a>, Entity<'a>>;

/// Locks and reads the position of every message that may advance one.
pub(super) async fn lock_entities<'a, DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'a>,
    is_new_key: impl Fn(PrimaryKey<'a>) -> bool,
    lock_wait: LockWait,
) -> sqlx::Result<Entities<'a>> {
    let mut entities = Entities::new();
    for (index, claim) in delivery.claims.iter().enumerate() {
        let may_run = PrimaryKey::of_claim(claim).is_none_or(&is_new_key);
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

/// Stores the last applied number of each entity, and deletes new entities for which nothing runs.
pub(super) async fn write_positions<DB: Store>(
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
