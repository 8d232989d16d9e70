#[idempotent(key = "{id}", sender = "account")]
async fn grant_credit(db: &mut PgTransaction<'_>, state: State, id: &str, account: i64) -> sqlx::Result<()> {
    let mut tx = db.begin().await?;
    sqlx::query("DELETE FROM carts").execute(&mut *tx).await?;
    sqlx::query("INSERT INTO log VALUES ($1)").bind(account).execute(&state.pool).await?;
    Ok(())
}
