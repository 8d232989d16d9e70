//! A TCP proxy that adds network latency. It uses threads because tokio's timer has millisecond resolution.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use url::Url;

const ONE_WAY_DELAY: Duration = Duration::from_micros(500);

/// Starts a proxy for the database at `url`, and returns the URL that goes through it.
pub(crate) fn start_proxy(url: &str) -> crate::Result<String> {
    let mut url = Url::parse(url)?;
    let upstream = url.socket_addrs(|| None)?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    url.set_port(Some(listener.local_addr()?.port())).map_err(|()| "the URL has no host")?;
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (client, _) = listener.accept()?;
            let server = TcpStream::connect(&*upstream)?;
            forward(client.try_clone()?, server.try_clone()?)?;
            forward(server, client)?;
        }
    });
    Ok(url.into())
}

/// Reads and writes on separate threads, so that the delays of consecutive chunks overlap as on a real network.
fn forward(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, chunks) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let _ = sender.send((Instant::now() + ONE_WAY_DELAY, buffer[..length].to_vec()));
        }
    });
    thread::spawn(move || {
        for (arrival, chunk) in chunks {
            thread::sleep(arrival.saturating_duration_since(Instant::now()));
            let _ = to.write_all(&chunk);
        }
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}
