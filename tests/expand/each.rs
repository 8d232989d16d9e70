#[idempotent(key = "{event.id}", each = "event in events")]
async fn import<DB: Database>(tx: &mut Transaction<'_, DB>, events: Vec<Event>) -> sqlx::Result<usize> {
    insert_all(tx, &events).await?;
    Ok(events.len())
}
