//! Captures the log of the current thread, which is the log of one test.

use std::cell::RefCell;
use std::io;
use std::sync::Once;

thread_local! {
    static LOG: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

struct Writer;

impl io::Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.with_borrow_mut(|log| log.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts with an empty log. The subscriber is global because `tracing` caches, for all threads, whether anyone listens.
pub fn start() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| tracing_subscriber::fmt().with_ansi(false).with_writer(|| Writer).init());
    LOG.take();
}

/// Returns whether one line contains all of these texts.
#[must_use]
pub fn has_line(texts: &[&str]) -> bool {
    text().lines().any(|line| texts.iter().all(|text| line.contains(text)))
}

/// Returns the log since [`start`].
#[must_use]
pub fn text() -> String {
    LOG.with_borrow(|log| String::from_utf8_lossy(log).into_owned())
}
