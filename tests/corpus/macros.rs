//! Macros inside and around a handler, and format strings.

mod arguments_appear_only_in_format_strings {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    #[idempotent(key = "{id}")]
    async fn handle(
        tx: &mut SqliteTransaction<'_>,
        id: u64,
        name: String,
        amount: f64,
        width: usize,
        digits: usize,
    ) -> sqlx::Result<()> {
        note(tx, format!("{{name}} = {name:>width$} {amount:.digits$} #{id:#x}")).await
    }

    sends!(|pool: &SqlitePool, name: String| handle(pool, 1, name, 1.5, 8, 2));
}

mod named_format_arguments_hide_parameters {
    use crate::support::{Event, SqlitePool, SqliteTransaction, idempotent, note};
    use idempotent_runtime::dead_letter;
    use std::cell::Cell;
    use std::fmt::Write as _;

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event, mut out: String, hits: Cell<u8>) -> sqlx::Result<()> {
        note(tx, event.memo).await?;
        writeln!(out, "{event} {tx} {hits:?}", event = event.id, tx = stringify!(tx)).map_err(dead_letter)?;
        note(tx, out).await
    }

    sends!(|pool: &SqlitePool, event: Event, hits: Cell<u8>| handle(pool, event, String::new(), hits));
}

mod local_macro_captures_arguments {
    use crate::support::{Event, NOTE, SqlitePool, SqliteTransaction, book, idempotent};

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<()> {
        macro_rules! save {
            ($($field:ident),+) => { $(sqlx::query(NOTE).bind(event.$field).execute(&mut **tx).await?;)+ };
        }
        save!(memo, coupon);
        book(tx, event.cents).await
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod outer_macro_returns_from_the_body {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};

    macro_rules! ensure {
        ($condition:expr, else $value:expr) => {
            if !$condition {
                return Ok($value);
            }
        };
    }

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<String> {
        ensure!(event.cents.is_positive(), else event.memo);
        book(tx, event.cents).await?;
        Ok(event.id)
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}

mod macro_stamps_out_handlers {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent};

    macro_rules! handlers {
        ($($name:ident($type:ty) => $sql:literal;)*) => {$(
            #[idempotent(key = "{id}")]
            async fn $name(tx: &mut SqliteTransaction<'_>, id: u64, value: $type) -> sqlx::Result<()> {
                sqlx::query($sql).bind(value).execute(&mut **tx).await?;
                Ok(())
            }
        )*};
    }

    handlers! {
        credit(i64) => "INSERT INTO ledger (cents) VALUES (?)";
        remark(String) => "INSERT INTO notes (body) VALUES (?)";
    }

    sends!(|pool: &SqlitePool| credit(pool, 1, 2));
    sends!(|pool: &SqlitePool, body: String| remark(pool, 1, body));
}

mod macro_takes_the_body_as_a_block {
    use crate::support::{Event, SqlitePool, SqliteTransaction, idempotent, note};

    macro_rules! handler {
        ($name:ident, |$tx:ident, $argument:ident: $type:ty| -> $value:ty $body:block) => {
            #[idempotent(key = "{id}")]
            async fn $name($tx: &mut SqliteTransaction<'_>, id: u64, $argument: $type) -> sqlx::Result<$value> $body
        };
    }

    handler!(handle, |tx, event: Event| -> i64 {
        let id = event.id;
        note(tx, id).await?;
        Ok(event.cents)
    });

    sends!(|pool: &SqlitePool, event: Event| handle(pool, 1, event));
}

mod hygiene_keeps_two_parameters_apart {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent, note};

    macro_rules! handler {
        ($extra:ident, $cents:expr) => {
            #[idempotent(key = "{id}")]
            async fn handle(
                tx: &mut SqliteTransaction<'_>,
                id: u64,
                memo: String,
                $extra: Vec<i64>,
            ) -> sqlx::Result<()> {
                note(tx, memo).await?;
                book(tx, $cents * 2).await
            }
        };
    }

    handler!(memo, memo[0] + memo[1]);

    sends!(|pool: &SqlitePool, memo: String| handle(pool, 1, memo, vec![1, 2]));
}

mod macro_passes_self_along {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent, note};

    struct Account {
        fee: i64,
        name: String,
    }

    macro_rules! method {
        ($this:ident, $($statement:tt)*) => {
            impl Account {
                #[idempotent(key = "{id}")]
                async fn close(mut $this, tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
                    $($statement)*
                    book(tx, $this.fee).await?;
                    note(tx, $this.name).await
                }
            }
        };
    }

    method!(self, self.fee += 1;);

    sends!(|account: Account, pool: &SqlitePool| account.close(pool, 1));
}

mod macro_input_is_not_rust {
    use crate::support::{Event, NOTE, SqlitePool, SqliteTransaction, idempotent};

    macro_rules! steps {
        ($tx:ident: $(pool.$step:ident() => $cents:expr;)*) => {
            $(sqlx::query(NOTE).bind(format!("{} {}", stringify!($step), $cents)).execute(&mut **$tx).await?;)*
        };
    }

    #[idempotent(key = "{event.id}")]
    async fn handle(tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<serde_json::Value> {
        steps!(tx: pool.begin() => event.cents; pool.commit() => 0;);
        Ok(serde_json::json!({ "event": event.id, "tags": [event.tags, null], "tx": { "self": true } }))
    }

    sends!(|pool: &SqlitePool, event: Event| handle(pool, event));
}
