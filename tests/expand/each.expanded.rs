#[cfg_attr(doc, doc = " # Idempotency …")]
async fn import<DB: Database>(
    pool: &::idempotent_runtime::__private::Pool<DB>,
    events: Vec<Event>,
) -> sqlx::Result<::idempotent_runtime::Batch<usize>> {
    let claim = &::idempotent_runtime::__private::claims(
        &events,
        |event| {
            ::idempotent_runtime::__private::register!(
                ::idempotent_runtime::__private::Handler { consumer : "shop.import", key
                : "{event.id}", sender : "", retention : 604800, entity : "", fingerprint
                : "", options : "each = \"event in events\"", }, 2174927725445646827u64
            )
                .claim(&[&event.id], &[], &[], &[])
        },
    );
    return ::idempotent_runtime::__private::delivered_each(
        claim,
        ::idempotent_runtime::__private::process(
                pool,
                claim,
                async move |transaction, outcomes| {
                    if let ::core::option::Option::Some(first) = ::core::option::Option::None::<
                        sqlx::Result<usize>,
                    > {
                        return first;
                    }
                    let tx: &mut Transaction<'_, DB> = { transaction };
                    let events = ::idempotent_runtime::__private::new_ones(
                        events,
                        outcomes,
                    );
                    {
                        insert_all(tx, &events).await?;
                        Ok(events.len())
                    }
                },
            )
            .await,
    );
}
