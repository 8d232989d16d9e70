//! Passes running Kafka brokers from one test to the next, because starting one costs more than most tests do.

use std::path::Path;
use std::sync::{LazyLock, Mutex};
use std::thread;

use servers::Server;
use tokio::runtime::Runtime;

static IDLE: Mutex<Vec<Server>> = Mutex::new(Vec::new());
/// A server's pipes only work while the runtime that opened them lives, and each test has its own.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

/// A broker that no other test is using. It may have an earlier test's topic and group.
pub(crate) struct Lease {
    server: Option<Server>,
    is_running: bool,
}

impl Lease {
    pub(crate) async fn take() -> Self {
        let idle = IDLE.lock().unwrap().pop();
        let server = match idle {
            Some(server) => server,
            None => RUNTIME.spawn(Server::kafka()).await.unwrap(),
        };
        Self { server: Some(server), is_running: true }
    }

    pub(crate) fn address(&self) -> &str {
        self.server.as_ref().unwrap().url().rsplit('/').next().unwrap()
    }

    pub(crate) fn directory(&self) -> &Path {
        self.server.as_ref().unwrap().directory()
    }

    pub(crate) async fn kill(&mut self) {
        self.is_running = false;
        self.server.as_mut().unwrap().kill_server().await;
    }

    pub(crate) async fn restart(&mut self) {
        self.server.as_mut().unwrap().restart().await;
        self.is_running = true;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.is_running && !thread::panicking() {
            IDLE.lock().unwrap().extend(self.server.take());
        }
    }
}
