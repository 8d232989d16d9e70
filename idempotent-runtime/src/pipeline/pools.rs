//! What this process keeps for each pool. sqlx has no place for such state.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use sqlx::Pool;

use super::batch::contention::Contention;
use super::waiting::Queues;
use crate::store::interface::Server;

/// By the address of the connect options, which all clones of a pool share.
///
/// `Pool::set_connect_options` therefore starts the pool's state afresh. That is harmless: the server is asked for its
/// kind again, and no result depends on the queues or, unless a handler ends its transaction, on what batches have learned.
static POOLS: Mutex<BTreeMap<usize, PoolState>> = Mutex::new(BTreeMap::new());

pub(super) struct PoolState {
    /// Keeps the address from being reused, and shows when the pool is gone.
    options: Weak<dyn Any + Send + Sync>,
    pub(super) server: Option<Server>,
    pub(super) queues: Queues,
    /// By consumer.
    pub(super) contention: BTreeMap<&'static str, Contention>,
}

/// Reads or changes the state of a pool.
pub(super) fn with_state<DB: sqlx::Database, T>(pool: &Pool<DB>, access: impl FnOnce(&mut PoolState) -> T) -> T {
    let options = Arc::downgrade(&pool.connect_options());
    let address = options.as_ptr().addr();
    let mut pools = POOLS.lock().unwrap_or_else(PoisonError::into_inner);
    if !pools.contains_key(&address) {
        pools.retain(|_, state| state.options.strong_count() > 0);
    }
    access(pools.entry(address).or_insert_with(|| PoolState {
        options,
        server: None,
        queues: Queues::default(),
        contention: BTreeMap::new(),
    }))
}
