#[idempotent(key = "{event.id}", isolation = "serializable", batch(name = "grant_credits", over = "event"))]
async fn grant_credit(tx: &mut PgTransaction<'_>, event: &Credit, #[claim] claim: &Claim) -> sqlx::Result<i64> {
    event.apply(tx, claim).await
}
