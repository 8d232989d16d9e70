//! Chooses ports for private servers.

use std::net::{Ipv4Addr, TcpListener};

/// Returns a loopback port that is not in use.
///
/// The port is below the ephemeral range, so the kernel cannot give it to an outgoing connection while a test has
/// stopped its server.
#[must_use]
pub fn free_port() -> u16 {
    let mut candidates = std::iter::repeat_with(|| fastrand::u16(10_000..32_768)).take(100);
    candidates.find(|&port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()).expect("no free port")
}
