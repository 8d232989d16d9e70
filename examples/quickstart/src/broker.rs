//! A simulated broker that kills its consumer and redelivers unacknowledged messages.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;

use crate::consumer::Message;

/// Delivers every message, and returns how often the consumer was killed.
pub(crate) fn deliver(database: &str, messages: &[Message]) -> anyhow::Result<u64> {
    let mut consumer = Consumer::start(database)?;
    let mut kills = 0;
    for (index, message) in messages.iter().enumerate() {
        if index % 10 == 5 {
            consumer.send(message)?;
            // The delay varies, so that some kills come before the commit and some after it.
            std::thread::sleep(Duration::from_millis(3 * kills % 40));
            consumer.kill()?;
            kills += 1;
            consumer = Consumer::start(database)?;
        }
        consumer.send(message)?;
        consumer.wait_for_acknowledgement()?;
    }
    consumer.finish()?;
    Ok(kills)
}

struct Consumer {
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Consumer {
    fn start(database: &str) -> anyhow::Result<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .args(["consume", database])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start the consumer")?;
        let input = process.stdin.take().expect("stdin is piped");
        let output = BufReader::new(process.stdout.take().expect("stdout is piped"));
        Ok(Self { process, input, output })
    }

    fn send(&mut self, message: &Message) -> anyhow::Result<()> {
        writeln!(self.input, "{}", serde_json::to_string(message)?).context("the consumer exited unexpectedly")
    }

    fn wait_for_acknowledgement(&mut self) -> anyhow::Result<()> {
        let length = self.output.read_line(&mut String::new())?;
        anyhow::ensure!(length > 0, "the consumer exited without acknowledging a message");
        Ok(())
    }

    fn kill(mut self) -> anyhow::Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        Ok(())
    }

    fn finish(mut self) -> anyhow::Result<()> {
        drop(self.input);
        let status = self.process.wait()?;
        anyhow::ensure!(status.success(), "the consumer failed ({status})");
        Ok(())
    }
}
