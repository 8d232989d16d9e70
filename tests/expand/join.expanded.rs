#[cfg_attr(doc, doc = " # Idempotency …")]
async fn record(
    tx: &mut Transaction<'static, Postgres>,
    event: &Value,
) -> ApiResult<::idempotent_runtime::Outcome<Receipt>> {
    let claim = &::idempotent_runtime::__private::register!(
        ::idempotent_runtime::__private::Handler { consumer : "shop.record", key :
        "{event[\"data\"][\"id\"]}", sender : "", retention : 604800, entity : "",
        fingerprint : "", options : "wait = \"2s\", join", }, 6248752422169318780u64
    )
        .claim(
            &[
                &event
                    .get("data")
                    .and_then(|__entry| __entry.get("id"))
                    .map(|__entry| __entry),
            ],
            &[],
            &[],
            &[],
        )
        .wait(::core::time::Duration::from_millis(2000u64));
    return ::idempotent_runtime::join(
            tx,
            claim,
            async move |transaction| {
                if let ::core::option::Option::Some(first) = ::core::option::Option::None::<
                    ApiResult<Receipt>,
                > {
                    return first;
                }
                let tx: &mut Transaction<'_, Postgres> = { transaction };
                '_body: { insert(tx, event).await }
            },
        )
        .await;
}
