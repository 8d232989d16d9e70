#[idempotent(
    key = "{cmd.id}",
    occurred_at = "cmd.created",
    retention = "7d",
    sequence(entity = "{cmd.account}", number = "cmd.version"),
    fingerprint = "{cmd.account}/{cmd.cents}",
    replay
)]
async fn transfer(conn: &mut PgConnection, cmd: &Transfer) -> sqlx::Result<Receipt> {
    cmd.apply(conn).await
}
