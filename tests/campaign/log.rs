//! The history that all processes append to. Each line is `SECONDS PROCESS MESSAGE EVENT`, with `-` for no message.

use std::fmt::Display;
use std::fs::File;
use std::io::Write as _;
use std::process;
use std::time::{Duration, Instant};

pub(crate) struct Log {
    file: File,
    /// How long the round had been running when this process opened the log.
    offset: Duration,
    opened: Instant,
}

impl Log {
    pub(crate) fn open(path: &str, offset: Duration) -> Self {
        let file = File::options().append(true).create(true).open(path).expect("cannot open the log");
        Self { file, offset, opened: Instant::now() }
    }

    /// Returns the time since the round began.
    pub(crate) fn elapsed(&self) -> Duration {
        self.offset + self.opened.elapsed()
    }

    /// Appends a line in a single write, so that a killed process leaves no partial line.
    pub(crate) fn write(&self, message: impl Display, event: impl Display) {
        let line = format!("{:.3} {} {message} {event}", self.elapsed().as_secs_f32(), process::id());
        (&self.file).write_all((line.replace('\n', " ") + "\n").as_bytes()).expect("cannot write the log");
    }
}
