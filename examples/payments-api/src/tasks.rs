//! Work that outlives its request, and that a shutdown waits for.

use std::panic;

use tokio::sync::watch;

/// The running tasks. Each holds a receiver of this channel, on which nothing is ever sent.
#[derive(Clone, Default)]
pub(crate) struct Tasks(watch::Sender<()>);

impl Tasks {
    /// Runs `work` in a task of its own, which continues if the returned future is dropped.
    pub(crate) async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        let running = self.0.subscribe();
        let task = tokio::spawn(async move {
            let output = work.await;
            drop(running);
            output
        });
        task.await.unwrap_or_else(|error| panic::resume_unwind(error.into_panic()))
    }

    /// Waits until no task is running.
    pub(crate) async fn wait(&self) {
        self.0.closed().await;
    }
}
