//! The page's consumer through outages of PostgreSQL.

#[path = "consumer.rs"]
mod consumer;

use std::time::Duration;

use servers::{Database, Server};
use sqlx::Postgres as Db;
use sqlx::postgres::PgPoolOptions;

use self::consumer::{assert_survives, create_tables};
use crate::harness::fixture::Fixture;

async fn new_database() -> Database {
    Database::postgres().await
}

#[tokio::test]
async fn the_server_is_down() {
    let mut server = Server::own_postgres().await;
    create_tables(server.url()).await.close().await;
    let pool = PgPoolOptions::new().acquire_timeout(Duration::from_secs(1)).connect_lazy(server.url()).unwrap();
    let stop = async {
        server.stop().await;
        &mut server
    };
    assert_survives(&pool, stop, async |server| server.restart().await).await;
}

#[tokio::test]
async fn the_login_is_locked_or_read_only() {
    let db = Fixture::new().await;
    db.execute("CREATE TABLE effects (id bigint); GRANT ALL ON effects TO app").await;
    // A change of the account reaches only new connections.
    let pool = PgPoolOptions::new().after_release(|_, _| Box::pin(async { Ok(false) }));
    let pool = pool.connect_lazy_with((*db.app.connect_options()).clone());
    for (begin, end) in [
        ("ALTER ROLE app NOLOGIN", "ALTER ROLE app LOGIN"),
        ("ALTER ROLE app SET default_transaction_read_only = on", "ALTER ROLE app RESET ALL"),
    ] {
        assert_survives(&pool, db.execute(begin), async |()| db.execute(end).await).await;
    }
}
