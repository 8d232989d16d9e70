#[idempotent(key = r#"{event["data"]["id"]}"#, wait = "2s", join)]
async fn record(tx: &mut Transaction<'static, Postgres>, event: &Value) -> ApiResult<Receipt> {
    insert(tx, event).await
}
