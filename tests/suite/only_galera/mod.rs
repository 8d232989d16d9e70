//! Galera Cluster, where every node accepts writes and row locks are local to a node.

use std::time::Duration;
use std::{env, fs};

use idempotent_runtime::{Disposition, deliver_each, is_transient, join, purge};
use servers::eventually;
use sqlx::pool::PoolOptions;
use sqlx::{Executor as _, MySqlPool};
use tokio::process::Command;
use tokio::task::JoinSet;
use url::Url;

use crate::suite::harness::payout::{bank, credit, most_payments};
use crate::suite::harness::{Tx, World, claim, deliver_to, record};

const MESSAGES: i64 = 3000;

/// Returns one pool for each node.
fn nodes(world: &World) -> Vec<MySqlPool> {
    let ports = env::var("IDEMPOTENT_TEST_GALERA").unwrap();
    let node = |port: &str| {
        let mut url = Url::parse(world.database.url()).unwrap();
        url.set_port(Some(port.parse().unwrap())).unwrap();
        let options = PoolOptions::new().max_connections(24).acquire_timeout(Duration::from_secs(1));
        options.connect_lazy(url.as_str()).unwrap()
    };
    ports.split(' ').map(node).collect()
}

/// Runs three rounds: with a healthy cluster, with one node paused, and with that node killed.
#[tokio::test]
#[ignore = "needs the cluster started by `tests/engines galera`"]
async fn message_delivered_to_every_node_has_one_effect() {
    let world = World::new().await;
    let nodes = nodes(&world);
    let last = sqlx::query_scalar::<_, String>("SELECT @@pid_file").fetch_one(&nodes[2]).await.unwrap();
    let last = fs::read_to_string(last).unwrap();

    let signal = async |signal: &str| {
        assert!(Command::new("kill").args([signal, last.trim()]).status().await.unwrap().success());
    };

    for (round, signals) in (0..).zip([&[][..], &["-STOP", "-CONT"], &["-KILL"]]) {
        let messages = round * MESSAGES..(round + 1) * MESSAGES;
        let mut clients = JoinSet::new();
        for client in 0..24 {
            let (nodes, messages) = (nodes.clone(), messages.clone());
            clients.spawn(async move {
                let mut node = client % 3;
                for message in messages.skip(client / 3).step_by(8) {
                    let key = message.to_string();
                    while let Err(error) = deliver_to(&nodes[node], &key, async |tx| record(tx, &key).await).await {
                        assert_eq!(Disposition::of(&error), Disposition::Retry, "{error}");
                        // Retry a conflict on the same node, and a connection error on the next.
                        node = if error.as_database_error().is_some() { node } else { (node + 1) % 3 };
                    }
                }
            });
        }
        for name in signals {
            let a_third = messages.start + MESSAGES / 3;
            eventually("a third has taken effect", async || world.effects().await >= a_third).await;
            signal(name).await;
            // The cluster evicts an unresponsive node after five seconds.
            tokio::time::sleep(Duration::from_secs(10)).await;
        }
        clients.join_all().await;
        assert_eq!((world.effects().await, world.claims().await), (messages.end, messages.end));
        assert_eq!(world.number("SELECT count(DISTINCT id) FROM effects").await, messages.end);
    }
}

#[tokio::test]
#[ignore = "needs the cluster started by `tests/engines galera`"]
async fn concurrent_batches_and_purges_on_two_nodes_stay_consistent() {
    let world = World::new().await;
    let nodes = nodes(&world);
    let deliver = async |node: &MySqlPool, first: usize| {
        for batch in (first..first + 2000).step_by(100) {
            let messages = || (batch..batch + 100).map(|id| (claim(&id.to_string()), id)).collect();
            let handler = async |tx: &mut Tx<'_>, ids: Vec<usize>| {
                for id in ids {
                    record(tx, &id.to_string()).await?;
                }
                Ok(())
            };
            while let Err::<_, sqlx::Error>(error) = deliver_each(node, messages(), handler).await {
                assert_eq!(Disposition::of(&error), Disposition::Retry, "{error}");
            }
        }
    };
    tokio::join!(deliver(&nodes[0], 0), deliver(&nodes[1], 0));
    assert_eq!((world.effects().await, world.claims().await), (2000, 2000));

    world.run("UPDATE processed_messages SET expires_at = '2001-01-01 00:00:00'").await;
    let (purged, and_purged, ..) =
        tokio::join!(purge(&nodes[0]), purge(&nodes[1]), deliver(&nodes[0], 2000), deliver(&nodes[1], 2000));
    assert_eq!(purged.unwrap() + and_purged.unwrap(), 2000);
    assert_eq!((world.effects().await, world.claims().await), (4000, 2000));
}

/// The cluster rolls the transaction back after the body's last statement, so the library's own request reports it.
#[tokio::test]
#[ignore = "needs the cluster started by `tests/engines galera`"]
async fn a_correct_joined_body_that_loses_to_another_node_is_retried() {
    let world = bank().await;
    let nodes = nodes(&world);
    for (round, result) in (1..).zip([Ok(()), Err(sqlx::Error::RowNotFound)]) {
        let (mut tx, claim) = (nodes[0].begin().await.unwrap(), claim("m"));
        let call = join(&mut tx, &claim, async |tx| {
            tx.execute(credit(1)).await?;
            let mut rival = nodes[1].acquire().await?;
            rival.execute("SET wsrep_sync_wait = 7").await?;
            rival.execute(credit(1)).await?;
            eventually("the other node's write arrives", async || most_payments(&world).await == round).await;
            result
        });
        let error = call.await.unwrap_err();
        assert!(is_transient(&error), "{error}");
        tx.rollback().await.unwrap();
    }
}
