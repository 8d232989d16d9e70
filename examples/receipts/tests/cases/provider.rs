//! Clients that never stop, hang up, or send half of a request.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::shop::event;

/// Sends payments until it is dropped. It keeps its connection alive, and also sends requests on which it hangs up.
pub(crate) async fn traffic(address: &str, first_amount: i64) -> ! {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let mut cents = first_amount;
    loop {
        let post = |cents| client.post(format!("http://{address}/webhook")).body(event(cents)).send();
        _ = timeout(Duration::from_millis(cents.unsigned_abs() % 7), post(cents)).await;
        if post(cents + 1).await.is_err() {
            sleep(Duration::from_millis(10)).await;
        }
        cents += 2;
    }
}

/// A request whose body the program is waiting for.
pub(crate) struct HalfSent {
    stream: TcpStream,
    body: String,
}

impl HalfSent {
    pub(crate) async fn start(address: &str, cents: i64) -> Self {
        let body = event(cents);
        let mut stream = TcpStream::connect(address).await.unwrap();
        let head = format!("POST /webhook HTTP/1.1\r\nexpect: 100-continue\r\ncontent-length: {}\r\n\r\n", body.len());
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut reply = *b"HTTP/1.1 100 Continue\r\n\r\n";
        stream.read_exact(&mut reply).await.unwrap();
        assert!(reply.starts_with(b"HTTP/1.1 100"));
        Self { stream, body }
    }

    pub(crate) async fn finish(mut self) -> TcpStream {
        self.stream.write_all(self.body.as_bytes()).await.unwrap();
        self.stream
    }
}

/// Returns what the program sends until it closes the connection.
pub(crate) async fn answer(mut stream: TcpStream) -> String {
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}
