//! A simulated broker, which starts a consumer process, sends it messages and kills it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context as _, ensure};

use crate::consumer::{ACKNOWLEDGED, Handler, Message};
use crate::crash::{Crash, WAITING};
use crate::schedule::{Delivery, Event};

pub(crate) struct Broker {
    handler: Handler,
    /// The URL of the consumer's database.
    pub(crate) database: String,
    /// The points at which the consumer has been killed.
    kills: Vec<Crash>,
    consumer: Consumer,
}

impl Broker {
    /// Starts a consumer with its own database in `folder`.
    pub(crate) fn start(handler: Handler, folder: &Path) -> anyhow::Result<Self> {
        let database = format!("sqlite:{}.db?mode=rwc", folder.join(handler.command()).display());
        let consumer = Consumer::start(handler, &database)?;
        Ok(Self { handler, database, kills: Vec::new(), consumer })
    }

    /// Returns once the consumer has acknowledged the message, or has been killed and started again.
    pub(crate) fn deliver(&mut self, delivery: &Delivery<'_>) -> anyhow::Result<()> {
        let kill_at = match delivery.event {
            Event::Killed(crash) => Some(crash),
            Event::Delivered | Event::SentAgain | Event::Redelivered => None,
        };
        self.consumer.send(&Message { delivery: delivery.id.to_owned(), kill_at })?;
        let Some(crash) = kill_at else { return self.consumer.expect(ACKNOWLEDGED) };

        self.consumer.expect(WAITING)?;
        self.consumer.kill()?;
        self.kills.push(crash);
        self.consumer = Consumer::start(self.handler, &self.database)?;
        Ok(())
    }

    /// Lets the consumer exit, and returns the points at which it was killed before that.
    pub(crate) fn finish(self) -> anyhow::Result<Vec<Crash>> {
        self.consumer.finish()?;
        Ok(self.kills)
    }
}

struct Consumer {
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Consumer {
    fn start(handler: Handler, database: &str) -> anyhow::Result<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .args([handler.command(), database])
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

    fn expect(&mut self, expected: &str) -> anyhow::Result<()> {
        let mut line = String::new();
        ensure!(self.output.read_line(&mut line)? > 0, "the consumer exited without acknowledging a message");
        ensure!(line.trim_end() == expected, "expected {expected:?} from the consumer, found {line:?}");
        Ok(())
    }

    fn kill(&mut self) -> anyhow::Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        Ok(())
    }

    fn finish(mut self) -> anyhow::Result<()> {
        drop(self.input);
        let status = self.process.wait()?;
        ensure!(status.success(), "the consumer failed ({status})");
        Ok(())
    }
}
