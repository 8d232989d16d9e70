/// Delivers the entries, and removes each from `pending` once it is applied, skipped or stored
/// for a repair. After an `Err`, back off and call this again with what is left.
async fn finish_chunk(pool: &PgPool, pending: &mut Vec<Entry>) -> sqlx::Result<()> {
    while !pending.is_empty() {
        let results = per_message(book_entries(pool, pending).await)?;
        let mut repairs = Vec::new();
        let mut retryable = None;
        for (entry, result) in std::mem::take(pending).into_iter().zip(results) {
            let Err(error) = result else { continue };
            match (Disposition::of(&error), Error::find(&error)) {
                (Disposition::DeadLetter, _) => repairs.push((entry, error)),
                // This entry was only held back, so it is no reason to back off.
                (_, Some(Error::PredecessorFailed { .. })) => pending.push(entry),
                (Disposition::Retry, _) => {
                    pending.push(entry);
                    // Do not return yet: a later result may be reported only once.
                    retryable.get_or_insert(error);
                }
            }
        }
        for (entry, error) in repairs {
            store_for_repair(pool, &entry, &error).await; // Your own function.
        }
        if let Some(error) = retryable {
            return Err(error);
        }
    }
    Ok(())
}
