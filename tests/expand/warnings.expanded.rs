#[cfg(doc)]
#[cfg_attr(doc, doc = " # Idempotency …")]
async fn grant_credit(
    pool: &::idempotent_runtime::__private::PgPool,
    state: State,
    id: &str,
    account: i64,
) -> sqlx::Result<::idempotent_runtime::Outcome<()>> {
    let __pool = pool;
    {
        use ::idempotent_runtime::__private::Fallback as _;
        struct __Warning<A>(A);
        impl __Warning<::idempotent_runtime::__private::Yes> {
            #[deprecated(
                note = "`sender` has the fixed text `account` instead of its value, so messages that differ only in `account` are duplicates of each other, and only the first runs. Write `{account}`, with one pair of braces and no `$`. If the handler is deployed, read `idempotent_runtime::guide::changing` first. To keep the code as it is, put `#[allow(deprecated)]` on the handler"
            )]
            const fn parameter_without_braces(self) {}
        }
        impl __Warning<::idempotent_runtime::__private::No> {
            const fn parameter_without_braces(self) {}
        }
        __Warning(::idempotent_runtime::__private::probe(&account).is_key_part())
            .parameter_without_braces();
    };
    let mut state = {
        use ::idempotent_runtime::__private::Fallback as _;
        ::idempotent_runtime::__private::probe(state).borrowable()
    };
    let __claim = &::idempotent_runtime::__private::register!(
        ::idempotent_runtime::__private::Handler { consumer : "shop.grant_credit", key :
        "{id}", sender : "account", retention : 604800, entity : "", fingerprint : "",
        parameters : & ["state", "id", "account"], options : "", },
        18113266056368999822u64
    )
        .claim(&[&id], &[], &[], &[]);
    return ::idempotent_runtime::__private::report_single(
        ::idempotent_runtime::__private::process(
                __pool,
                ::idempotent_runtime::__private::Call::single(__claim),
                async |__transaction, __work| {
                    if let ::core::option::Option::Some(__result) = ::core::option::Option::None::<
                        sqlx::Result<()>,
                    > {
                        return __result;
                    }
                    let db: &mut PgTransaction<'_> = { __transaction };
                    #[allow(unreachable_code)]
                    if false {
                        use ::idempotent_runtime::__private::{
                            AnyField as _, SyncField as _,
                        };
                        ::core::unreachable!();
                        let _ = &raw mut state.pool;
                    }
                    {
                        use ::idempotent_runtime::__private::{
                            Fallback as _, Yes as __Yes, after as __after,
                            probe as __probe,
                        };
                        let mut tx = __after(
                                {
                                    if false {
                                        let _ = __probe(&db).missing_commit();
                                        ::core::unreachable!()
                                    }
                                    __Yes
                                },
                                db.begin(),
                            )
                            .await?;
                        sqlx::query("DELETE FROM carts").execute(&mut *tx).await?;
                        sqlx::query("INSERT INTO log VALUES ($1)")
                            .bind(account)
                            .execute(__probe(&state.pool).query_on_pool())
                            .await?;
                        Ok(())
                    }
                },
            )
            .await,
    );
}
#[cfg(not(doc))]
#[cfg_attr(doc, doc = " # Idempotency …")]
async fn grant_credit(
    __pool: &::idempotent_runtime::__private::PgPool,
    state: State,
    id: &str,
    account: i64,
) -> sqlx::Result<::idempotent_runtime::Outcome<()>> {
    {
        use ::idempotent_runtime::__private::Fallback as _;
        struct __Warning<A>(A);
        impl __Warning<::idempotent_runtime::__private::Yes> {
            #[deprecated(
                note = "`sender` has the fixed text `account` instead of its value, so messages that differ only in `account` are duplicates of each other, and only the first runs. Write `{account}`, with one pair of braces and no `$`. If the handler is deployed, read `idempotent_runtime::guide::changing` first. To keep the code as it is, put `#[allow(deprecated)]` on the handler"
            )]
            const fn parameter_without_braces(self) {}
        }
        impl __Warning<::idempotent_runtime::__private::No> {
            const fn parameter_without_braces(self) {}
        }
        __Warning(::idempotent_runtime::__private::probe(&account).is_key_part())
            .parameter_without_braces();
    };
    let mut state = {
        use ::idempotent_runtime::__private::Fallback as _;
        ::idempotent_runtime::__private::probe(state).borrowable()
    };
    let __claim = &::idempotent_runtime::__private::register!(
        ::idempotent_runtime::__private::Handler { consumer : "shop.grant_credit", key :
        "{id}", sender : "account", retention : 604800, entity : "", fingerprint : "",
        parameters : & ["state", "id", "account"], options : "", },
        18113266056368999822u64
    )
        .claim(&[&id], &[], &[], &[]);
    return ::idempotent_runtime::__private::report_single(
        ::idempotent_runtime::__private::process(
                __pool,
                ::idempotent_runtime::__private::Call::single(__claim),
                async |__transaction, __work| {
                    if let ::core::option::Option::Some(__result) = ::core::option::Option::None::<
                        sqlx::Result<()>,
                    > {
                        return __result;
                    }
                    let db: &mut PgTransaction<'_> = { __transaction };
                    #[allow(unreachable_code)]
                    if false {
                        use ::idempotent_runtime::__private::{
                            AnyField as _, SyncField as _,
                        };
                        ::core::unreachable!();
                        let _ = &raw mut state.pool;
                    }
                    {
                        use ::idempotent_runtime::__private::{
                            Fallback as _, Yes as __Yes, after as __after,
                            probe as __probe,
                        };
                        let mut tx = __after(
                                {
                                    if false {
                                        let _ = __probe(&db).missing_commit();
                                        ::core::unreachable!()
                                    }
                                    __Yes
                                },
                                db.begin(),
                            )
                            .await?;
                        sqlx::query("DELETE FROM carts").execute(&mut *tx).await?;
                        sqlx::query("INSERT INTO log VALUES ($1)")
                            .bind(account)
                            .execute(__probe(&state.pool).query_on_pool())
                            .await?;
                        Ok(())
                    }
                },
            )
            .await,
    );
}
