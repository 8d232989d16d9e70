//! Runs an example program as a child process.

use std::ffi::OsStr;
use std::process::{ExitStatus, Stdio};
use std::{fs, thread};

use tempfile::NamedTempFile;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::wait::{WAIT_LIMIT, eventually};

/// How many lines of the log a failing test prints.
const LOG_TAIL: usize = 40;

/// A program under test that can be killed and started again.
///
/// The standard output and standard error of all its runs go to one log. Dropping the value kills the process, and
/// prints the end of the log if the test is failing.
pub struct Service {
    command: Command,
    child: Option<Child>,
    log: NamedTempFile,
    kills: usize,
}

impl Service {
    /// Prepares to run `program`, usually `env!("CARGO_BIN_EXE_name")`.
    pub fn new(program: impl AsRef<OsStr>) -> Self {
        let log = NamedTempFile::new().expect("failed to create the log");
        let output = || log.as_file().try_clone().expect("failed to open the log");
        let mut command = Command::new(program);
        command.stdin(Stdio::null()).stdout(output()).stderr(output()).kill_on_drop(true);
        Self { command, child: None, log, kills: 0 }
    }

    /// Sets an environment variable.
    #[must_use]
    pub fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    /// Adds a command-line argument.
    #[must_use]
    pub fn arg(mut self, argument: impl AsRef<OsStr>) -> Self {
        self.command.arg(argument);
        self
    }

    /// Starts the program without waiting for it to be ready.
    pub fn start(&mut self) {
        assert!(!self.is_running(), "the program is already running");
        self.child = Some(self.command.spawn().expect("failed to start the program"));
    }

    /// Starts the program and waits until this run has logged `text`.
    pub async fn start_until(&mut self, text: &str) {
        let before = self.count(text);
        self.start();
        self.wait_for(text, before + 1).await;
    }

    /// Waits until the log contains `text` at least `times` times. Panics if the program exits first.
    pub async fn wait_for(&mut self, text: &str, times: usize) {
        eventually(&format!("`{text}` is logged {times} times"), async || {
            let was_running = self.is_running();
            let found = self.count(text) >= times;
            assert!(found || was_running, "the program exited before it logged `{text}`");
            found
        })
        .await;
    }

    /// Sends `SIGKILL` and waits for the process to exit. Panics if it had already exited.
    pub async fn kill(&mut self) {
        self.running_child().kill().await.expect("failed to kill the program");
        self.kills += 1;
    }

    /// Sends a signal such as `TERM` or `INT`. Panics if the process has already exited.
    pub async fn signal(&mut self, name: &str) {
        let id = self.running_child().id().expect("a running process has an id").to_string();
        let status = Command::new("sh").args(["-c", r#"kill -s "$0" "$1""#, name, &id]).status().await;
        assert!(status.expect("failed to run `sh`").success(), "failed to send SIG{name}");
    }

    /// Waits for the process to exit.
    pub async fn wait(&mut self) -> ExitStatus {
        let child = self.child.as_mut().expect("the program was never started");
        let status = timeout(WAIT_LIMIT, child.wait()).await.expect("the program did not exit");
        status.expect("failed to wait for the program")
    }

    /// Sends `SIGTERM` and asserts that the process exits with status 0.
    pub async fn terminate(&mut self) {
        self.signal("TERM").await;
        let status = self.wait().await;
        assert!(status.success(), "the program did not shut down cleanly: {status}");
    }

    /// Sends a signal while `lock` stalls a handler, releases the lock, and asserts that the process exits cleanly.
    pub async fn shut_down_while_blocked<L>(&mut self, signal: &str, lock: L) {
        let before = self.count("shutdown requested");
        self.signal(signal).await;
        self.wait_for("shutdown requested", before + 1).await;
        drop(lock);
        let status = self.wait().await;
        assert!(status.success(), "the program did not shut down cleanly: {status}");
    }

    /// Returns whether the process has started and not yet exited.
    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Returns the output of all runs so far.
    #[must_use]
    pub fn log(&self) -> String {
        let bytes = fs::read(self.log.path()).expect("failed to read the log");
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Counts the occurrences of `text` in the log.
    #[must_use]
    pub fn count(&self, text: &str) -> usize {
        self.log().matches(text).count()
    }

    /// Asserts that the log has a warning from the library, and prints the first.
    pub fn assert_library_warned(&self) {
        let log = self.log();
        let warning = log.lines().find(|line| line.contains(" WARN ") && line.contains(" idempotent_runtime"));
        println!("{}", warning.expect("the log has no warning from the library"));
    }

    /// Returns how many times the program was [killed](Self::kill).
    #[must_use]
    pub fn kills(&self) -> usize {
        self.kills
    }

    fn running_child(&mut self) -> &mut Child {
        assert!(self.is_running(), "the program is not running");
        self.child.as_mut().expect("checked above")
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        if thread::panicking() {
            let log = self.log();
            let lines: Vec<_> = log.lines().collect();
            let tail = &lines[lines.len().saturating_sub(LOG_TAIL)..];
            eprintln!("The program's log ends with:\n{}", tail.join("\n"));
        }
    }
}
