//! What the tests of each database's error codes share.

use std::io::{self, Write as _};
use std::net::TcpListener;
use std::thread;

use crate::{Disposition, http_status, is_transient};

/// What the public functions say about an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Advice {
    is_transient: bool,
    disposition: Disposition,
    status: u16,
}

pub(crate) const TRANSIENT: Advice = Advice { is_transient: true, disposition: Disposition::Retry, status: 503 };
pub(crate) const REJECTED: Advice = Advice { is_transient: false, disposition: Disposition::DeadLetter, status: 400 };
pub(crate) const LASTING: Advice = Advice { is_transient: false, disposition: Disposition::Retry, status: 500 };

pub(crate) fn advice(error: &sqlx::Error) -> Advice {
    Advice { is_transient: is_transient(error), disposition: Disposition::of(error), status: http_status(error) }
}

/// Returns a loopback port that greets one client with `reply`.
///
/// sqlx's database errors have no constructors, so the only way to make one is to have the driver read it.
pub(crate) fn serve_once(reply: Vec<u8>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        let (mut client, _) = listener.accept()?;
        client.write_all(&reply)?;
        // Closing with an unread request would reset the connection, and could discard the reply.
        io::copy(&mut client, &mut io::sink())
    });
    port
}
