//! The runbook's recipe for erasing a customer's data.

use idempotent_runtime::{Claim, KeyPart};

use crate::harness::fixture::recipe;

fn statement() -> String {
    recipe("runbook", "Erase a customer's data", 0)
}

fn stored_sender(sender: impl KeyPart) -> sqlx::Result<String> {
    Claim::new("any", "any")?.sender(sender).stored_sender().map(str::to_owned)
}

/// Names that are escaped, quoted or hashed, each followed by one that a careless comparison would take for it.
fn customers() -> Vec<String> {
    let short = ["Zoë", "Zo%C3%AB", "zoë", "o'brien", "o''brien", r"a\b", r"a\\b", "a%", "a_", "ab", "ab ", "\"ab\""];
    let long = ["x".repeat(128), "x".repeat(129), "x".repeat(130), "é".repeat(22), "é".repeat(23)];
    short.into_iter().map(str::to_owned).chain(long).collect()
}

/// Defines the test for one database, whose first bound parameter is written as `$parameter`.
macro_rules! on_database {
    ($name:ident, $db:ident, $parameter:literal, $consumer:literal) => {
        pub(super) mod $name {
            use std::assert_matches;

            use idempotent_runtime::{Claim, Error, KeyPart, Outcome, Template, Ties, deliver, replay, replay_batch};
            use sqlx::{AssertSqlSafe, Executor as _};

            use super::stored_sender;

            #[idempotent_runtime::idempotent(key = "{id}", sender = "{customer}", replay, consumer = $consumer)]
            async fn by_tuple(
                _tx: &mut sqlx::Transaction<'_, sqlx::$db>,
                id: u8,
                customer: (&str, u8),
            ) -> sqlx::Result<u8> {
                Ok(id)
            }

            pub(crate) async fn check(pool: &sqlx::Pool<sqlx::$db>) {
                let claim = |consumer, sender: &dyn KeyPart| Claim::new(consumer, "k").unwrap().sender(sender);
                let respond = async |claim: Claim| replay(pool, &claim, async |_| Ok::<_, sqlx::Error>(1)).await;
                let by_statement = super::statement();
                let by_parameter = by_statement.replace("'Zo%C3%AB'", $parameter);
                let erase = async |sender: &dyn KeyPart| {
                    let stored = stored_sender(sender).unwrap();
                    let statement = sqlx::query(AssertSqlSafe(by_parameter.as_str())).bind(stored);
                    statement.execute(pool).await.unwrap().rows_affected()
                };

                let customers = super::customers();
                for customer in &customers {
                    respond(claim("erase.both", customer).fingerprint("first")).await.unwrap();
                    respond(claim("erase.replay", customer)).await.unwrap();
                    let compared = claim("erase.fingerprint", customer).fingerprint("first");
                    let compared = compared.sequence("order", 1).ties(Ties::Skip);
                    deliver(pool, &compared, async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
                }

                for customer in &customers {
                    // The erasures so far have left this customer alone.
                    let both = claim("erase.both", customer).fingerprint("first");
                    let changed = claim("erase.fingerprint", customer).fingerprint("second");
                    let changed = changed.sequence("order", 2).ties(Ties::Skip);
                    assert_eq!(respond(both.clone()).await.unwrap(), Outcome::Replayed(1), "{customer}");
                    let error = respond(changed.clone()).await.unwrap_err();
                    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");

                    if customer == "Zoë" {
                        pool.execute(AssertSqlSafe(by_statement.as_str())).await.unwrap();
                    } else {
                        assert_eq!(erase(customer).await, 3, "{customer}");
                    }

                    let retries = [both.clone(), both.fingerprint("second"), claim("erase.replay", customer), changed];
                    for retry in retries {
                        assert_eq!(respond(retry.clone()).await.unwrap(), Outcome::Duplicate, "{customer}");
                        let batch = replay_batch(pool, [Ok(retry)], async |_, _| Ok::<_, sqlx::Error>(1)).await;
                        assert_matches!(batch.unwrap()[..], [Outcome::Duplicate], "{customer}");
                    }
                }

                let template = Template::new("eu-{name}", &[&"Jean-Luc"]).unwrap();
                respond(claim("erase.both", &template).fingerprint("first")).await.unwrap();
                assert_eq!(erase(&template).await, 1);

                let customer = ("eu west", 7);
                by_tuple(pool, 1, customer).await.unwrap();
                assert_eq!(erase(&customer).await, 0);
                assert_eq!(erase(&Template::new("{customer}", &[&customer]).unwrap()).await, 1);

                // The catalog's table shows this template with a backslash.
                let piped = |text| Template::new(text, &[&"eu", &"ada"]).unwrap();
                respond(claim("erase.both", &piped("{region}|{name}"))).await.unwrap();
                assert_eq!(erase(&piped(r"{region}\|{name}")).await, 0);
                assert_eq!(erase(&piped("{region}|{name}")).await, 1);

                // A blank name must not be taken for the empty sender of other handlers.
                stored_sender("").unwrap_err();
                let left = "SELECT 1 FROM processed_messages
                            WHERE consumer LIKE 'erase.%' AND (value IS NOT NULL OR fingerprint IS NOT NULL)";
                assert!(pool.fetch_all(left).await.unwrap().is_empty());
            }
        }
    };
}

on_database!(postgres, Postgres, "$1", "erase.postgres");
on_database!(mysql, MySql, "?", "erase.mysql");
on_database!(sqlite, Sqlite, "?", "erase.sqlite");
