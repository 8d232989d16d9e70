//! Generic handlers, `impl Trait`, and types that are inferred late.

mod helper_for_any_database {
    use crate::support::{SqlitePool, idempotent};
    use sqlx::{Database, Executor, Transaction};

    async fn touch<DB: Database>(tx: &mut Transaction<'_, DB>) -> sqlx::Result<()>
    where
        for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    {
        (&mut **tx).execute("UPDATE stats SET hits = hits + 1").await.map(drop)
    }

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut Transaction<'_, sqlx::Sqlite>, id: &str) -> sqlx::Result<()> {
        touch(tx).await
    }

    sends!(|pool: &SqlitePool| handle(pool, "a"));
}

mod impl_trait_arguments {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent, note};

    #[idempotent(key = "{id.as_ref()}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: impl AsRef<str>,
        memo: impl Into<String>,
        mut amounts: impl Iterator<Item = i64>,
    ) -> sqlx::Result<Option<i64>> {
        note(tx, memo.into()).await?;
        for cents in amounts.by_ref().take(3) {
            book(tx, cents).await?;
        }
        Ok(amounts.next())
    }

    sends!(|pool: &SqlitePool| handle(pool, "a", "b", 0..9));
}

mod parameter_is_only_send {
    use crate::support::{SqlitePool, SqliteTransaction, assert_send, idempotent, note};
    use idempotent_runtime::dead_letter;

    #[idempotent(key = "{id}")]
    async fn handle<T: serde::Serialize + Send>(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        payload: T,
    ) -> sqlx::Result<()> {
        let body = serde_json::to_string(&payload).map_err(dead_letter)?;
        note(tx, body).await
    }

    fn is_send<T: serde::Serialize + Send>(pool: &SqlitePool, payload: T) {
        assert_send(handle(pool, 1, payload));
    }
}

mod const_generic_lengths {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{id}")]
    async fn handle<const N: usize, const SIGN: i64>(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        amounts: [i64; N],
    ) -> sqlx::Result<[i64; N]> {
        const { assert!(N > 0, "no amounts") };
        let mut signed = [0; N];
        for (slot, cents) in signed.iter_mut().zip(amounts) {
            *slot = cents * SIGN;
            book(tx, *slot).await?;
        }
        Ok(signed)
    }

    sends!(|pool: &SqlitePool| handle::<2, -1>(pool, 1, [1, 2]));
}

mod associated_constants_and_types {
    use crate::support::{SqlitePool, SqliteTransaction, assert_send, idempotent};
    use std::marker::PhantomData;

    trait Projection {
        const NAME: &'static str;
        const SQL: &'static str;
        type Row: Default + Into<i64>;
    }

    struct Projector<P>(PhantomData<fn() -> P>);

    impl<P: Projection> Projector<P> {
        const LIMIT: i64 = 100;

        #[idempotent(key = "{id}", sender = "{name}")]
        async fn project(tx: &mut SqliteTransaction<'_>, name: &str, id: u64) -> sqlx::Result<&'static str> {
            let cents: i64 = P::Row::default().into();
            sqlx::query(P::SQL).bind(cents.min(Self::LIMIT)).execute(&mut **tx).await?;
            Ok(<P as Projection>::NAME)
        }
    }

    fn is_send<P: Projection>(pool: &SqlitePool) {
        assert_send(Projector::<P>::project(pool, P::NAME, 1));
    }
}

mod generic_constant_as_a_pattern_guard_and_promoted {
    use crate::support::{SqlitePool, SqliteTransaction, assert_send, book, idempotent, note};

    trait Tariff {
        const STEPS: [i64; 2];
        const FREE: bool;
    }

    #[idempotent(key = "{id}")]
    async fn handle<T: Tariff>(tx: &mut SqliteTransaction<'_>, id: u64, tariff: T) -> sqlx::Result<T> {
        let steps: &'static [i64] = &T::STEPS;
        match steps {
            [first, ..] if !T::FREE => book(tx, *first).await?,
            _ => note(tx, const { size_of::<T>() }.to_string()).await?,
        }
        Ok(tariff)
    }

    fn is_send<T: Tariff + Send>(pool: &SqlitePool, tariff: T) {
        assert_send(handle(pool, 1, tariff));
    }
}

mod generic_error {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle<T, E>(tx: &mut SqliteTransaction<'_>, id: u64, text: &str) -> Result<T, E>
    where
        T: std::str::FromStr,
        E: From<sqlx::Error> + From<T::Err>,
    {
        note(tx, text.to_owned()).await?;
        Ok(text.parse()?)
    }

    sends!(|pool: &SqlitePool| handle::<u8, Box<dyn std::error::Error + Send + Sync>>(pool, 1, "7"));
}

mod unsized_parameter_and_trait_object {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    trait Rule {
        fn cents(&mut self) -> i64;
    }

    #[idempotent(key = "{id}")]
    async fn handle<R: Rule + ?Sized>(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        rule: &mut R,
        mut extra: Box<dyn Rule + Send + '_>,
    ) -> sqlx::Result<()> {
        book(tx, rule.cents()).await?;
        book(tx, extra.cents()).await
    }

    sends!(|pool: &SqlitePool, rule: &mut (dyn Rule + Send), extra: Box<dyn Rule + Send>| handle(pool, 1, rule, extra));
}

mod result_type_drives_inference {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent};
    use std::collections::BTreeMap;

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<BTreeMap<i64, String>> {
        let rows = sqlx::query_as("DELETE FROM notes RETURNING id, body").fetch_all(&mut **tx).await?;
        Ok(rows.into_iter().collect::<Vec<(_, _)>>().into_iter().collect())
    }

    sends!(|pool: &SqlitePool| handle(pool, 1));
}

mod locals_are_inferred_late {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<Vec<u16>> {
        let mut parsed = Vec::new();
        let mut last = None;
        let floor = 0;
        for tag in &event.tags {
            parsed.push(tag.parse().map_err(|_| sqlx::Error::RowNotFound)?);
            last = Some(
                sqlx::query_scalar("INSERT INTO notes (body) VALUES (?) RETURNING id")
                    .bind(tag)
                    .fetch_one(&mut **tx)
                    .await?,
            );
        }
        book(tx, last.unwrap_or(floor)).await?;
        Ok(parsed)
    }

    sends!(|pool: &SqlitePool, event: &Event| handle(pool, event));
}

mod returns_coerce_to_a_trait_object {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};
    use std::fmt::Display;

    #[idempotent(key = "{event.id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        event: Event,
    ) -> Result<Box<dyn Display + Send>, Box<dyn std::error::Error + Send + Sync>> {
        if event.cents < 0 {
            return Err(Box::new(std::fmt::Error));
        }
        book(tx, event.cents).await?;
        if event.memo.is_empty() {
            return Ok(Box::new(event.cents));
        }
        Ok(Box::new(event.memo))
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod alias_hides_the_error {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    enum Failure {
        Database(sqlx::Error),
        Number(std::num::TryFromIntError),
    }

    impl From<sqlx::Error> for Failure {
        fn from(error: sqlx::Error) -> Self {
            Self::Database(error)
        }
    }

    type Result<T, E = Failure> = std::result::Result<T, E>;

    #[idempotent(key = "{id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, id: u64) -> Result<fn(i64) -> i64> {
        book(tx, std::convert::TryInto::try_into(id).map_err(Failure::Number)?).await?;
        Ok(|cents| cents * 2)
    }

    sends!(|pool: &SqlitePool| handle(pool, 1));
}

mod associated_type_as_the_result {
    use crate::support::{SqlitePool, SqliteTransaction, assert_send, book, idempotent};

    trait Decode {
        type Output;
        fn decode(&self) -> Self::Output;
    }

    #[idempotent(key = "{id}")]
    async fn handle<D: Decode>(tx: &mut SqliteTransaction<'_>, id: u64, decoder: D) -> sqlx::Result<D::Output> {
        book(tx, 1).await?;
        Ok(decoder.decode())
    }

    fn is_send<D: Decode<Output: Send> + Send>(pool: &SqlitePool, decoder: D) {
        assert_send(handle(pool, 1, decoder));
    }
}

mod generic_result_is_a_borrow {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{id}")]
    async fn handle<I: Iterator>(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        mut items: I,
    ) -> sqlx::Result<Option<I::Item>> {
        book(tx, 1).await?;
        Ok(items.next())
    }

    sends!(|pool: &SqlitePool, amounts: &mut [i64]| handle(pool, 1, amounts.iter_mut()));
}
