::core::compile_error! {
    "with `key`, `occurred_at` requires `retention`, the age at which a message without a claim is rejected; if the handler is deployed, write `retention = \"7d\"` if it already had `occurred_at`, and otherwise `retention = \"36500d\"`; before you give it another value, read `idempotent_runtime::guide::changing`"
}
#[allow(unused)]
async fn transfer(
    __pool: &::idempotent_runtime::__private::PgPool,
    cmd: &Transfer,
) -> sqlx::Result<::idempotent_runtime::Outcome<Receipt>> {
    let __claim = ::core::unreachable!();
    let __transaction = ::core::unreachable!();
    let __outcomes = ::core::unreachable!();
    let conn: &mut PgConnection = { __transaction };
    let _ = async move {
        if let ::core::option::Option::Some(__result) = ::core::option::Option::None::<
            sqlx::Result<Receipt>,
        > {
            return __result;
        }
        { cmd.apply(conn).await }
    };
    ::core::unreachable!()
}
