#[idempotent(
    key = "{cmd.id}",
    occurred_at = "cmd.created",
    retention = "7d",
    sequence(entity = "{cmd.account}", number = "cmd.version", ties = "skip"),
    fingerprint = "{cmd.account}/{cmd.cents}",
    replay,
    allow(replay_without_sender)
)]
async fn transfer(conn: &mut PgConnection, cmd: &Transfer) -> sqlx::Result<Receipt> {
    cmd.apply(conn).await
}
