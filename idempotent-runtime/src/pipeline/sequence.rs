//! Messages of one entity, in the order of their numbers.

use std::collections::BTreeSet;

use crate::claim::Claim;
use crate::outcome::Outcome;
use crate::store::interface::Store;

/// Moves each entity on to the numbers of its new messages, and marks those that come too late.
pub(crate) async fn keep_order<DB: Store>(
    connection: &mut DB::Connection,
    claims: &[Claim],
    outcomes: &mut [Outcome<()>],
    token: i64,
) -> sqlx::Result<()> {
    // Sorted, so that two batches with the same entities do not deadlock. The messages of an entity stay in the order in
    // which they came.
    let place = |index: usize| (claims[index].entity(), index);
    let number = |index: usize| claims[index].position.as_ref().map(|position| position.number);
    let new = |index: &usize| outcomes[*index].is_processed() && number(*index).is_some();
    let mut waiting = (0..claims.len()).filter(new).map(place).collect::<BTreeSet<_>>();
    // The last message to be applied, and whether its number is in the table. That row is locked: the database is asked
    // about the first message of an entity, and told the number of the last.
    let (mut last, mut is_written) = (None, true);
    for token in token.. {
        let Some((entity, index)) = waiting.pop_first() else { break };
        let claim = &claims[index];
        let before = last.filter(|last: &usize| claims[*last].entity() == entity);
        let is_new = match before {
            Some(before) => number(before) < number(index),
            None => DB::advance(connection, claim, token).await?,
        };
        if is_new {
            (last, is_written) = (Some(index), before.is_none());
        } else {
            outcomes[index] = Outcome::Stale;
            // The rest of the batch may commit, and this message is not processed. So its claim goes to the next one with
            // the same key, or away.
            let is_next =
                |other: &usize| outcomes[*other].is_duplicate() && claims[*other].identity() == claim.identity();
            if let Some(next) = (0..claims.len()).find(is_next) {
                outcomes[next] = Outcome::Processed(());
                waiting.insert(place(next));
            } else if claims.len() > 1 && !claim.key.is_empty() {
                DB::delete_claim(connection, claim).await?;
            }
        }
        if let Some(last) = last.filter(|_| !is_written && waiting.first().is_none_or(|(next, _)| *next != entity)) {
            is_written = DB::advance(connection, &claims[last], token).await?;
        }
    }
    Ok(())
}
