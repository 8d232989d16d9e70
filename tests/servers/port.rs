//! Chooses ports for private servers.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::Mutex;

/// Returns a loopback port that is not in use, and that this process has not been given before.
///
/// A port looks unused while its server is starting, or while a test has stopped it. So no port is returned twice, and
/// all are below the ephemeral range, from which the kernel gives ports to outgoing connections.
#[must_use]
pub fn free_port() -> u16 {
    static TRIED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    let is_new = |port| TRIED.lock().expect("an unpoisoned lock").insert(port);
    let mut candidates = std::iter::repeat_with(|| fastrand::u16(10_000..32_768)).take(100);
    candidates
        .find(|&port| is_new(port) && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok())
        .expect("no free port")
}
