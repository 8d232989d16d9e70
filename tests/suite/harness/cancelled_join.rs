//! Cancels a `join` call halfway through its body.

use std::future::pending;

use idempotent_runtime::{Claim, join};
use tokio::sync::Notify;

use crate::suite::harness::{Tx, claim, record};

/// Cancels a joined delivery after its first write, as a timeout would.
pub(crate) async fn cancel_join(tx: &mut Tx<'_>, claim: &Claim) -> sqlx::Result<()> {
    let has_written = Notify::new();
    let delivery = join(tx, claim, async |tx| -> sqlx::Result<()> {
        record(tx, "half").await?;
        has_written.notify_one();
        pending().await
    });
    tokio::select! {
        result = delivery => panic!("the delivery ended: {result:?}"),
        () = has_written.notified() => Ok(()),
    }
}

pub(crate) fn inner_claims() -> [Claim; 2] {
    [claim("inner"), Claim::in_sequence("tests", "inner", 1).unwrap()]
}
