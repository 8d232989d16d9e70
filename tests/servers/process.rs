//! Server processes that stop when the test process exits.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use url::Url;

use crate::program::Program;

/// A shell script that reads commands from a pipe. The pipe closes when the test process exits, even if it is killed.
/// The script then stops the server and deletes its directory.
///
/// Every server process inherits a file lock, so a restart waits until the children of a killed server have exited.
const SUPERVISOR: &str = r#"
start() {
    port=$1
    { exec 3>lock; flock 3; serve; } >>log 2>&1 &
    server=$!
    until ready >/dev/null 2>&1; do
        kill -0 "$server" 2>/dev/null || fail
        sleep 0.02
    done
}
stop() {
    [ "$server" ] || return
    kill -s "$1" "$server"
    wait "$server" 2>/dev/null
    server=
}
shut_down() { stop "${shutdown_signal:-TERM}"; }
fail() { tail -n 50 log; exit 1; }

cd "$(mktemp -d)" || exit
export TMPDIR="$PWD"
trap 'rm -rf "$PWD"' EXIT
trap : PIPE # Writing to a closed pipe must not skip the cleanup.
prepare >log 2>&1 || fail
while read -r command; do
    $command
    echo "done in $PWD"
done
stop "$stop_signal"
"#;

/// A handle to a server's supervisor script.
pub(crate) struct Process {
    package: &'static str,
    _shell: Child,
    commands: ChildStdin,
    responses: BufReader<ChildStdout>,
    directory: PathBuf,
}

impl Process {
    /// Initializes a server with the credentials in `url`. For PgBouncer or a standby, `url` is the upstream server.
    pub(crate) async fn prepare(program: &Program, url: &Url, options: &str) -> Self {
        assert!(fs::exists("/proc/net/tcp").unwrap_or(false), "the test servers need Linux, for `/proc/net/tcp`");
        // Servers refuse to run as root.
        let root = fs::read_to_string("/proc/self/status").is_ok_and(|status| status.contains("\nUid:\t0\t"));
        let account = ["setpriv", "--reuid", program.account, "--regid", program.account, "--clear-groups"];
        let script = format!("{}{SUPERVISOR}", program.script);
        let mut words = account.into_iter().filter(|_| root).chain(["sh", "-c", &script]);
        let mut command = Command::new(words.next().expect("a program"));
        // Keeps Ctrl-C from reaching the supervisor, which has to clean up afterwards.
        #[cfg(unix)]
        command.process_group(0);
        let mut shell = command
            .args(words)
            .env("options", options)
            .env("user", url.username())
            .env("password", url.password().unwrap_or_default())
            .env("host", url.host_str().unwrap_or_default())
            .env("upstream", url.port().map_or_else(String::new, |port| port.to_string()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("failed to run `sh`");
        let commands = shell.stdin.take().expect("a pipe");
        let responses = BufReader::new(shell.stdout.take().expect("a pipe"));
        let mut process =
            Self { package: program.package, _shell: shell, commands, responses, directory: PathBuf::new() };
        process.run("true").await;
        process
    }

    /// Runs `start PORT`, `stop SIGNAL` or `shut_down`, and waits for it to finish.
    pub(crate) async fn run(&mut self, command: &str) {
        // If the supervisor has exited, its output says why.
        let _ = self.commands.write_all(format!("{command}\n").as_bytes()).await;
        let mut response = String::new();
        self.responses.read_line(&mut response).await.expect("failed to read from the supervisor");
        if let Some(directory) = response.strip_prefix("done in ") {
            self.directory = directory.trim_end().into();
        } else {
            self.responses.read_to_string(&mut response).await.expect("failed to read from the supervisor");
            panic!(
                "{0} failed to start. If it is missing, run `apt-get install --no-remove {0}`.\n{response}",
                self.package
            );
        }
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the server's output.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.directory.join("log")).expect("failed to read the log")
    }
}
