//! `purge_in`, and the tenants that its tests share.

mod deletes;
mod refusals;
mod sessions;

use idempotent_runtime::migrate_in;

use crate::suite::harness::World;

fn quote(schema: &str) -> String {
    format!("\"{}\"", schema.replace('"', "\"\""))
}

/// Gives a schema the library's tables, with this many expired claims and a live one.
pub(super) async fn add_tenant(world: &World, schema: &str, expired: u32) {
    migrate_in(&world.pool, schema).await.unwrap();
    let insert = format!(
        "INSERT INTO {}.processed_messages (consumer, sender, key, expires_at, token)
        SELECT 'tests', '', 'old' || n, now() - n * interval '1 hour', 0 FROM generate_series(1, {expired}) AS n
        UNION ALL
        SELECT 'tests', '', 'live', now() + interval '1 day', 0",
        quote(schema)
    );
    world.run(&insert).await;
}

pub(super) async fn claims(world: &World, schema: &str) -> i64 {
    world.number(&format!("SELECT count(*) FROM {}.processed_messages", quote(schema))).await
}

/// Runs a PL/pgSQL statement for each claim that is deleted from the schema `tenant`.
async fn on_delete(world: &World, statement: &str) {
    let trigger = format!(
        "CREATE FUNCTION tenant.on_delete() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {statement}; RETURN OLD; END $$;
        CREATE TRIGGER on_delete AFTER DELETE ON tenant.processed_messages
        FOR EACH ROW EXECUTE FUNCTION tenant.on_delete()"
    );
    world.run(&trigger).await;
}
