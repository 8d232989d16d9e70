//! A TCP proxy that injects network faults.

use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use url::Url;

/// A TCP proxy in front of a server. It inspects requests, so the URL must disable TLS.
///
/// It runs on the test's runtime, and closes its connections when dropped.
pub struct Proxy {
    url: Url,
    state: Arc<Mutex<State>>,
    listening: AbortHandle,
}

/// Where a [`Proxy`] closes both sides of a connection.
#[derive(Clone, Copy, Debug)]
pub enum Cut {
    /// Instead of forwarding the next request that contains this text.
    Before(&'static str),
    /// When the server has answered the next request that contains this text. The reply is lost.
    After(&'static str),
    /// Never. The next request that contains this text is discarded, and its connection hangs.
    Silent(&'static str),
    /// After this many more bytes, counting both directions.
    Bytes(usize),
}

#[derive(Default)]
struct State {
    cut: Option<Cut>,
    /// How many more requests with the cut's text pass before it happens.
    matches_to_skip: usize,
    /// What the client gets in place of the reply that a cut loses.
    reply_at_cut: Vec<u8>,
    round_trips: usize,
    is_offline: bool,
    /// The address of the server that has replaced the first.
    redirect: Option<String>,
    /// What to replace in requests, and with what.
    rewrites: Vec<(String, String)>,
    replacements: usize,
    /// What the clients have sent, if that is being recorded.
    requests: Option<Vec<Vec<u8>>>,
    interceptor: Option<mpsc::UnboundedSender<HeldRequest>>,
}

/// A request that waits for [`Proxy::intercept`].
struct HeldRequest {
    bytes: Vec<u8>,
    forward: oneshot::Sender<Vec<u8>>,
}

impl Proxy {
    /// Starts a proxy in front of the server at this URL.
    pub async fn start(database: &str) -> Self {
        let mut url = Url::parse(database).expect("a URL");
        let server = server_address(&url);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        url.set_ip_host(address.ip()).expect("a URL with a host");
        url.set_port(Some(address.port())).expect("a URL with a host");

        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        let listening = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(relay(client, server.clone(), Arc::clone(&shared)));
            }
        });
        Self { url, state, listening: listening.abort_handle() }
    }

    /// Returns the URL that connects through the proxy.
    #[must_use]
    pub fn url(&self) -> &str {
        self.url.as_str()
    }

    /// Closes one connection at this point. Other connections are unaffected.
    pub fn cut(&self, cut: Cut) {
        self.cut_nth(0, cut);
    }

    /// Like [`cut`](Self::cut), but first forwards `n` requests that contain the cut's text.
    pub fn cut_nth(&self, n: usize, cut: Cut) {
        let mut state = lock(&self.state);
        state.cut = Some(cut);
        state.matches_to_skip = n;
    }

    /// Sends these bytes to the client at each [`Cut::Before`] and [`Cut::After`], as a pooler reports a lost server.
    pub fn reply_at_cuts(&self, reply: &[u8]) {
        lock(&self.state).reply_at_cut = reply.to_vec();
    }

    /// Replaces text in every request. The lengths must be equal, because requests contain their own length.
    pub fn rewrite(&self, from: &str, to: &str) {
        assert_eq!(from.len(), to.len());
        lock(&self.state).rewrites.push((from.to_owned(), to.to_owned()));
    }

    /// Counts the places in which a [rewrite](Self::rewrite) has matched.
    #[must_use]
    pub fn replacements(&self) -> usize {
        lock(&self.state).replacements
    }

    /// Runs `call`, and holds back its request number `n`, counted from 0, until `action` has returned. The action can
    /// change the request.
    ///
    /// Returns the call's output, or `None` if it finished without sending that request.
    pub async fn intercept<T>(
        &self,
        n: usize,
        mut action: impl AsyncFnMut(&mut Vec<u8>),
        call: impl Future<Output = T>,
    ) -> Option<T> {
        let (interceptor, mut requests) = mpsc::unbounded_channel();
        lock(&self.state).interceptor = Some(interceptor);
        let mut call = pin!(call);
        for number in 0..=n {
            let mut request = tokio::select! {
                _ = &mut call => return None,
                Some(request) = requests.recv() => request,
            };
            if number == n {
                action(&mut request.bytes).await;
            }
            request.forward.send(request.bytes).expect("a waiting connection");
        }
        drop(requests);
        Some(call.await)
    }

    /// Starts an outage: every connection is closed as soon as either side sends anything.
    pub fn go_offline(&self) {
        lock(&self.state).is_offline = true;
    }

    /// Ends the outage.
    pub fn go_online(&self) {
        lock(&self.state).is_offline = false;
    }

    /// Sends new connections to the server at this URL. The others are closed as soon as either side sends anything.
    pub fn redirect(&self, database: &str) {
        lock(&self.state).redirect = Some(server_address(&Url::parse(database).expect("a URL")));
    }

    /// Counts the requests that followed a reply, over all connections. A graceful disconnect counts as a request.
    #[must_use]
    pub fn round_trips(&self) -> usize {
        lock(&self.state).round_trips
    }

    /// Returns what the clients have sent since the last call. The first call starts the recording.
    #[must_use]
    pub fn take_requests(&self) -> Vec<Vec<u8>> {
        lock(&self.state).requests.replace(Vec::new()).unwrap_or_default()
    }

    /// Like [`take_requests`](Self::take_requests), but joins them.
    #[must_use]
    pub fn take_sent_bytes(&self) -> Vec<u8> {
        self.take_requests().concat()
    }

    /// Returns whether a cut is still pending.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        lock(&self.state).cut.is_some()
    }

    /// Resets the counts, cancels a pending cut and all rewrites, and ends an outage or a redirect.
    pub fn reset(&self) {
        *lock(&self.state) = State::default();
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.listening.abort();
    }
}

impl State {
    fn rewrite(&mut self, request: &mut [u8]) {
        for (from, to) in &self.rewrites {
            for start in 0..request.len() {
                if request[start..].starts_with(from.as_bytes()) {
                    request[start..start + to.len()].copy_from_slice(to.as_bytes());
                    self.replacements += 1;
                }
            }
        }
    }

    /// Takes the cut if this chunk triggers it.
    fn cut_at(&mut self, chunk: &[u8], is_request: bool) -> Option<Cut> {
        let happens = match &mut self.cut {
            Some(Cut::Bytes(left)) if *left > chunk.len() => {
                *left -= chunk.len();
                false
            }
            Some(Cut::Bytes(_)) => true,
            Some(Cut::Before(text) | Cut::After(text) | Cut::Silent(text)) => {
                is_request && chunk.windows(text.len()).any(|window| window == text.as_bytes())
            }
            None => false,
        };
        if happens && self.matches_to_skip > 0 {
            self.matches_to_skip -= 1;
            return None;
        }
        self.cut.take_if(|_| happens)
    }
}

/// Forwards what either side sends, until one of them or a cut ends the connection.
async fn relay(mut client: TcpStream, server: String, state: Arc<Mutex<State>>) -> io::Result<()> {
    let redirect = lock(&state).redirect.clone();
    let mut server = TcpStream::connect(redirect.as_ref().unwrap_or(&server)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut request, mut reply) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    let mut answered = true;
    loop {
        let (chunk, is_request) = tokio::select! {
            length = client.read(&mut request) => (&mut request[..length?], true),
            length = server.read(&mut reply) => (&mut reply[..length?], false),
        };
        if chunk.is_empty() || lock(&state).is_offline || lock(&state).redirect != redirect {
            return Ok(());
        }
        let mut intercepted = if is_request { hold(&state, chunk).await } else { None };
        let chunk = intercepted.as_deref_mut().unwrap_or(chunk);
        let cut = {
            let mut state = lock(&state);
            state.round_trips += usize::from(is_request && answered);
            if is_request {
                state.rewrite(chunk);
                if let Some(requests) = &mut state.requests {
                    requests.push(chunk.to_vec());
                }
            }
            state.cut_at(chunk, is_request)
        };
        answered = !is_request;
        let receiver = if is_request { &mut server } else { &mut client };
        match cut {
            None => receiver.write_all(chunk).await?,
            Some(Cut::Before(_)) => break,
            Some(Cut::Silent(_)) => return std::future::pending().await,
            Some(Cut::After(_)) => {
                receiver.write_all(chunk).await?;
                let _lost = server.read(&mut reply).await?;
                break;
            }
            Some(Cut::Bytes(left)) => return receiver.write_all(&chunk[..left]).await,
        }
    }
    let reply = lock(&state).reply_at_cut.clone();
    client.write_all(&reply).await
}

/// Passes a request through [`Proxy::intercept`], if that is waiting for one.
async fn hold(state: &Mutex<State>, request: &[u8]) -> Option<Vec<u8>> {
    let interceptor = lock(state).interceptor.clone()?;
    let (forward, forwarded) = oneshot::channel();
    interceptor.send(HeldRequest { bytes: request.to_vec(), forward }).ok()?;
    forwarded.await.ok()
}

fn server_address(url: &Url) -> String {
    let port = url.port().unwrap_or(if url.scheme() == "mysql" { 3306 } else { 5432 });
    format!("{}:{port}", url.host_str().expect("a host"))
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
