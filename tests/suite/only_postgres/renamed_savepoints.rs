//! sqlx may rename its savepoints in any release. A proxy renames them here.

use idempotent_runtime::Claim;
use servers::{Proxy, log};
use sqlx::{Connection as _, PgPool};

use crate::suite::harness::batches::{deliver_batch, reasons_for_not_sharing};
use crate::suite::harness::results::labels;
use crate::suite::harness::{World, drop_after, record};

#[tokio::test]
async fn processed_messages_keep_their_effects() {
    for has_deferrable_constraint in [true, false] {
        // Each message writes, and may then roll back a nested transaction (r) or cancel its commit (c).
        for script in ["...", "r.c."] {
            let world = World::new().await;
            if has_deferrable_constraint {
                world.run("CREATE TABLE other (id int UNIQUE DEFERRABLE)").await;
            }
            let proxy = Proxy::start(world.database.url()).await;
            for depth in 1..=4 {
                // Only sqlx's own requests end in the name.
                proxy.rewrite(&format!("_sqlx_savepoint_{depth}\0"), &format!("_sqlx_nested_tx_{depth}\0"));
            }
            let pool = PgPool::connect(proxy.url()).await.unwrap();
            log::start();

            let claims = (0..script.len()).map(|index| Claim::new("tests", index));
            let batch = deliver_batch(&pool, claims, async |tx, index| -> sqlx::Result<()> {
                record(tx, &index.to_string()).await?;
                match script.as_bytes()[index] {
                    b'r' => tx.begin().await?.rollback().await?,
                    b'c' => while drop_after(1, tx.begin().await?.commit()).await.is_some() {},
                    _ => {}
                }
                Ok(())
            });
            let labels = labels(&batch.await.unwrap());
            for (index, step) in script.chars().enumerate() {
                let effects = world.number(&format!("SELECT count(*) FROM effects WHERE id = '{index}'")).await;
                let expected = if step == 'c' { (false, 0) } else { (true, 1) };
                assert_eq!((labels[index] == "processed", effects), expected, "{index} of {script}: {labels:?}");
            }
            assert_eq!(reasons_for_not_sharing("savepoints"), 1, "{}", log::text());
        }
    }
}
