#[cfg_attr(doc, doc = " # Idempotency …")]
#[allow(dead_code)]
async fn grant_credit(
    pool: &::idempotent_runtime::__private::PgPool,
    event: &Credit,
) -> sqlx::Result<::idempotent_runtime::Outcome<i64>> {
    let claim = &::idempotent_runtime::__private::register!(
        ::idempotent_runtime::__private::Handler { consumer : "shop.grant_credit", key :
        "{event.id}", sender : "", retention : 604800, entity : "", fingerprint : "",
        options :
        "isolation = \"serializable\", batch(name = \"grant_credits\", over = \"event\")",
        }, 9152109277857208135u64
    )
        .claim(&[&event.id], &[], &[], &[])
        .isolation(::idempotent_runtime::Isolation::Serializable);
    let claim: &Claim = { claim };
    return ::idempotent_runtime::deliver(
            pool,
            claim,
            async move |transaction| {
                if let ::core::option::Option::Some(first) = ::core::option::Option::None::<
                    sqlx::Result<i64>,
                > {
                    return first;
                }
                let tx: &mut PgTransaction<'_> = { transaction };
                '_body: { event.apply(tx, claim).await }
            },
        )
        .await;
}
/// # Idempotency …
#[allow(dead_code)]
async fn grant_credits(
    pool: &::idempotent_runtime::__private::PgPool,
    __messages: &[Credit],
) -> sqlx::Result<
    ::idempotent_runtime::__private::Vec<
        sqlx::Result<::idempotent_runtime::Outcome<i64>>,
    >,
> {
    let __claims = ::idempotent_runtime::__private::batch_claims(
        __messages,
        |event| {
            ::idempotent_runtime::__private::Handler {
                consumer: "shop.grant_credit",
                key: "{event.id}",
                sender: "",
                retention: 604800,
                entity: "",
                fingerprint: "",
                options: "isolation = \"serializable\", batch(name = \"grant_credits\", over = \"event\")",
            }
                .claim(&[&event.id], &[], &[], &[])
                .isolation(::idempotent_runtime::Isolation::Serializable)
        },
    );
    let __copies = &::core::clone::Clone::clone(&__claims);
    return ::idempotent_runtime::deliver_batch(
            pool,
            ::idempotent_runtime::__private::all_ok(__claims),
            async move |transaction, __index| {
                if let ::core::option::Option::Some(first) = ::core::option::Option::None::<
                    sqlx::Result<i64>,
                > {
                    return first;
                }
                #[allow(unused_variables)]
                let event = &__messages[__index];
                let claim = &__copies[__index];
                let claim: &Claim = { claim };
                let tx: &mut PgTransaction<'_> = { transaction };
                '_body: { event.apply(tx, claim).await }
            },
        )
        .await;
}
