//! `migrate` and `purge` recognise the tables by every column, and by exactly their key.

use idempotent_runtime::{migrate, purge};
use sqlx::{AssertSqlSafe, Executor as _};

use crate::suite::harness::World;
use crate::suite::harness::tables::{CLAIMS, DATABASE, POSITIONS, Table, assert_refused, quoted};

fn without<'a>(columns: &[&'a str], omitted: &str) -> Vec<&'a str> {
    columns.iter().copied().filter(|column| *column != omitted).collect()
}

async fn assert_foreign(world: &World, table: &Table, reason: &str, case: &str) {
    let text = format!("`{}` does not belong to idempotent-runtime ({reason}", table.name);
    let case = format!("{} with {case}", table.name);
    assert_refused(migrate(&world.pool).await, &text, &case);
    if table.name == CLAIMS.name {
        assert_refused(purge(&world.pool).await, &text, &case);
    }
}

/// The SQL file, which applications copy into their own migrations, has its own check of the columns.
async fn assert_columns_are_foreign(world: &World, table: &Table, columns: &[&str], reason: &str) {
    let key: Vec<_> = table.key.into_iter().filter(|column| columns.contains(column)).collect();
    let case = columns.join(", ");
    table.replace(world, columns, &key).await;
    assert_foreign(world, table, reason, &case).await;
    let error = world.pool.execute(crate::CREATE_TABLES).await.expect_err(&case);
    assert!(error.to_string().contains(&format!("{} does not belong", table.name)), "{case}: {error}");
}

#[tokio::test]
async fn a_table_that_lacks_a_required_column_is_refused_and_nothing_is_created() {
    let world = World::new().await;
    for (table, other) in [(CLAIMS, POSITIONS), (POSITIONS, CLAIMS)] {
        other.remove(&world).await;
        for column in table.format_1 {
            let reason = format!("it has no column \"{column}\")");
            assert_columns_are_foreign(&world, &table, &without(table.columns, column), &reason).await;
        }
        world.pool.execute(AssertSqlSafe(format!("SELECT * FROM {}", other.name))).await.unwrap_err();
    }
}

#[tokio::test]
async fn columns_that_no_release_has_had_are_refused() {
    let world = World::new().await;
    for (table, added) in [
        (CLAIMS, &["processed_at", "token", "fingerprint"][..]),
        (CLAIMS, &["processed_at", "token", "value"]),
        (CLAIMS, &["processed_at", "fingerprint", "value"]),
        (CLAIMS, &["token", "fingerprint", "value"]),
        (CLAIMS, &["note"]),
        (POSITIONS, &["note"]),
        (POSITIONS, &["value"]),
    ] {
        let columns = [table.format_1, added].concat();
        assert_columns_are_foreign(&world, &table, &columns, "no release has the columns").await;
        table.remove(&world).await;
    }
}

/// With a column more, a redelivery would be another row. With one less, different messages would be one row.
#[tokio::test]
async fn any_other_primary_key_is_refused() {
    // The keys of another database on the server must not count.
    let _neighbour = World::new().await;
    let world = World::new().await;
    for table in [CLAIMS, POSITIONS] {
        let [consumer, sender, name] = table.key;
        let reason = format!("it has no primary key on (consumer, sender, {name})");
        for key in [
            &[][..],
            &[consumer, sender, name, "token"],
            &[consumer, sender],
            &[consumer, name],
            &[sender, name],
            &[consumer, sender, "token"],
            &[consumer, "token", name],
            &["token", sender, name],
        ] {
            table.replace(&world, table.columns, key).await;
            assert_foreign(&world, &table, &reason, &format!("the key {key:?}")).await;
        }
        table.replace(&world, table.format_1, &[]).await;
        assert_foreign(&world, &table, &reason, "format 1 and no key").await;
        table.remove(&world).await;
    }
}

#[tokio::test]
async fn an_index_stands_for_the_primary_key_only_if_it_makes_the_key_unique() {
    let world = World::new().await;
    for table in [CLAIMS, POSITIONS] {
        let name = quoted(&table.key[2..]);
        let mut indexes = vec![
            ("UNIQUE INDEX", format!("(sender, {name}, consumer)"), true),
            ("INDEX", format!("(consumer, sender, {name})"), false),
        ];
        if DATABASE != "MySQL" {
            indexes.push(("UNIQUE INDEX", format!("(consumer, sender, {name}) WHERE token > 0"), false));
        }
        if DATABASE == "PostgreSQL" {
            indexes.push(("UNIQUE INDEX", format!("(consumer, sender, {name}) INCLUDE (token)"), true));
            indexes.push(("UNIQUE INDEX", format!("(consumer, sender) INCLUDE ({name})"), false));
        }
        for (kind, definition, is_accepted) in indexes {
            table.replace(&world, table.columns, &["token"]).await;
            let create = format!("CREATE {kind} by_key ON {} {definition}", table.name);
            world.run(&create).await;
            if is_accepted {
                migrate(&world.pool).await.expect(&create);
            } else {
                assert_foreign(&world, &table, "it has no primary key", &create).await;
            }
        }
        table.remove(&world).await;
    }
}
