#[cfg_attr(doc, doc = " # Idempotency …")]
async fn transfer(
    pool: &::idempotent_runtime::__private::PgPool,
    cmd: &Transfer,
) -> sqlx::Result<::idempotent_runtime::Outcome<Receipt>> {
    let claim = &::idempotent_runtime::__private::register!(
        ::idempotent_runtime::__private::Handler { consumer : "shop.transfer", key :
        "{cmd.id}", sender : "", retention : 604800, entity : "{cmd.account}",
        fingerprint : "{cmd.account}/{cmd.cents}", options :
        "occurred_at = \"cmd.created\", number = \"cmd.version\", replay", },
        7213267117660664185u64
    )
        .claim(&[&cmd.id], &[], &[&cmd.account], &[&cmd.account, &cmd.cents])
        .occurred_at(&cmd.created)
        .number(&cmd.version);
    return ::idempotent_runtime::replay(
            pool,
            claim,
            async move |transaction| {
                if let ::core::option::Option::Some(first) = ::core::option::Option::None::<
                    sqlx::Result<Receipt>,
                > {
                    return first;
                }
                let conn: &mut PgConnection = { transaction };
                '_body: { cmd.apply(conn).await }
            },
        )
        .await;
}
