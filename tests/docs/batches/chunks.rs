//! Runs the page's `finish_chunk` on each database, with bodies that fail in every way.
//!
//! The page's handler is written for PostgreSQL and cannot misbehave, so `finish_chunk.rs` holds the function alone.
#![allow(clippy::duplicate_mod, reason = "each copy of `faults` has its own `Db`")]

use crate::harness::fixture::page;
use crate::harness::markdown::code_blocks;

#[test]
fn the_function_under_test_is_the_one_on_the_page() {
    assert!(code_blocks(&page("batches"), "rust").contains(&include_str!("finish_chunk.rs")));
}

#[path = "."]
mod postgres {
    mod faults;

    type Db = sqlx::Postgres;

    async fn database() -> servers::Database {
        servers::Database::postgres().await
    }
}

#[path = "."]
mod mariadb {
    mod faults;

    type Db = sqlx::MySql;

    async fn database() -> servers::Database {
        servers::Database::mariadb().await
    }
}

#[path = "."]
mod sqlite {
    mod faults;

    type Db = sqlx::Sqlite;

    async fn database() -> servers::Database {
        servers::Database::sqlite().await
    }
}
