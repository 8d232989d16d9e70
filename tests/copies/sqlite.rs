//! A dump of SQLite.

use std::process::Command;

use servers::Database;
use sqlx::SqlitePool;

use crate::tools::pipe;
use crate::workload::{self, Start, assert_copied};

fn sqlite3(pool: &SqlitePool) -> Command {
    let mut command = Command::new("sqlite3");
    command.args(["-bail", "-cmd", ".timeout 60000"]).arg(pool.connect_options().get_filename());
    command
}

#[tokio::test]
async fn a_dump_restores() {
    for start in Start::ALL {
        let (source, target) = tokio::join!(Database::sqlite(), Database::sqlite());
        let primary = start.prepare(source.url()).await;
        workload::run(&primary).await;

        let copy = SqlitePool::connect_lazy(target.url()).unwrap();
        pipe(sqlite3(&primary).arg(".dump"), &mut sqlite3(&copy));
        assert_copied(&primary, &copy).await;
    }
}
