//! A TLS proxy in front of the upstream, which fails in the ways that a provider's load balancer does.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, Version, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Barrier, Notify};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tollgate_harness::ports;
use tollgate_harness::tls::Authority;

use super::policy::NOTE_HEADER;

pub(super) const HOST: &str = "provider.test";

/// An empty SETTINGS frame, and a GOAWAY whose last stream is 0 (RFC 9113, sections 6.5 and 6.8).
const SETTINGS: &[u8] = b"\0\0\0\x04\0\0\0\0\0";
const GOAWAY: &[u8] = b"\0\0\x08\x07\0\0\0\0\0\0\0\0\0\0\0\0\0";
const PREFACE_BYTES: usize = 24;
const HEADERS_TYPE: u8 = 1;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// What goes wrong between the gateway and the upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// A GOAWAY says that the request was not processed.
    GoAway,
    RefusedStream,
    /// A new connection is reset before any request.
    ResetBefore,
    /// The connection is reset after the upstream has processed the request.
    ResetAfter,
    /// A pooled HTTP/1.1 connection is closed just as the request arrives.
    ClosedIdle,
    /// The host name gets a new address, and the old one is switched off.
    DnsChange,
    ExpiredCertificate,
}

/// A running proxy, which stops when dropped.
pub(super) struct Front {
    pub(super) address: SocketAddr,
    listener: Arc<TcpListener>,
    state: Arc<State>,
    serving: JoinSet<()>,
}

struct State {
    upstream: SocketAddr,
    valid: TlsAcceptor,
    expired: TlsAcceptor,
    armed: Mutex<Option<Fault>>,
    /// The text by which [`Fault::ResetAfter`] recognizes its request.
    marker: Mutex<String>,
    /// The paths of the requests with that text.
    marked: Mutex<Vec<String>>,
    has_struck: Mutex<bool>,
    /// See [`Front::hold_in_groups`].
    group: Mutex<Option<Arc<Barrier>>>,
}

impl Front {
    pub(super) async fn start(authority: &Authority, upstream: SocketAddr, protocols: &[&str]) -> Self {
        let yesterday = SystemTime::now() - Duration::from_hours(24);
        let state = Arc::new(State {
            upstream,
            valid: authority.sign(&[HOST]).acceptor(protocols),
            expired: authority.sign_until(&[HOST], yesterday).acceptor(protocols),
            armed: Mutex::default(),
            marker: Mutex::default(),
            marked: Mutex::default(),
            has_struck: Mutex::default(),
            group: Mutex::default(),
        });
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, ports::reserve()));
        let listener = Arc::new(TcpListener::bind(address).await.unwrap());
        let mut front = Self { address, listener, state, serving: JoinSet::new() };
        front.restart(address.ip()).await;
        front
    }

    /// Closes all connections, and listens on `ip`.
    pub(super) async fn restart(&mut self, ip: IpAddr) {
        self.serving.shutdown().await;
        // A port cannot be bound again at once: a child process that is just starting may have a copy of its listener.
        if ip != self.address.ip() {
            self.address.set_ip(ip);
            self.listener = Arc::new(TcpListener::bind(self.address).await.unwrap());
        }
        let listener = Arc::clone(&self.listener);
        let state = Arc::clone(&self.state);
        self.serving.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (socket, _) = listener.accept().await.unwrap();
                socket.set_nodelay(true).unwrap();
                connections.spawn(serve(Arc::clone(&state), socket));
            }
        });
    }

    /// Holds POST requests until `size` of them have arrived, so that each needs an HTTP/1.1 connection of its
    /// own. `None` ends that.
    pub(super) fn hold_in_groups(&self, size: Option<usize>) {
        *self.state.group.lock() = size.map(|size| Arc::new(Barrier::new(size)));
    }

    /// Makes the fault strike at its next opportunity. An expired certificate stays until [`Front::disarm`].
    pub(super) fn arm(&self, fault: Fault, marker: &str) {
        marker.clone_into(&mut self.state.marker.lock());
        self.state.marked.lock().clear();
        *self.state.armed.lock() = Some(fault);
    }

    /// Returns whether the fault has struck.
    pub(super) fn disarm(&self) -> bool {
        *self.state.armed.lock() = None;
        std::mem::take(&mut self.state.has_struck.lock())
    }

    /// How often the upstream has got the first request with the marker.
    pub(super) fn copies(&self) -> usize {
        let marked = self.state.marked.lock();
        marked.iter().filter(|path| Some(*path) == marked.first()).count()
    }
}

impl State {
    /// Whether `fault` strikes now.
    fn strikes(&self, fault: Fault) -> bool {
        let mut armed = self.armed.lock();
        if *armed != Some(fault) {
            return false;
        }
        if fault != Fault::ExpiredCertificate {
            *armed = None;
        }
        *self.has_struck.lock() = true;
        true
    }
}

/// Serves one connection. The socket is kept apart from TLS and HTTP, so that it can be closed in any way.
async fn serve(state: Arc<State>, mut socket: TcpStream) -> Result<(), Error> {
    if state.strikes(Fault::ResetBefore) {
        return Ok(reset(&socket)?);
    }
    let (mut near, far) = tokio::io::duplex(1 << 20);
    let must_reset = Arc::new(Notify::new());
    let mut http = JoinSet::new();
    let has_responded = Arc::new(Mutex::new(false));
    let link = Link { state: Arc::clone(&state), must_reset: Arc::clone(&must_reset), has_responded };
    http.spawn(link.clone().serve_tls(far));

    let mut inbound = vec![0; 1 << 16];
    let mut outbound = vec![0; 1 << 16];
    loop {
        tokio::select! {
            () = must_reset.notified() => return Ok(reset(&socket)?),
            peeked = socket.peek(&mut inbound) => {
                if peeked? == 0 {
                    return Ok(());
                }
                let is_reused = *link.has_responded.lock();
                if is_reused && state.strikes(Fault::ClosedIdle) {
                    // The client sees the close first. The unread request then causes a reset.
                    return Ok(socket.shutdown().await?);
                }
                let length = socket.read(&mut inbound).await?;
                near.write_all(&inbound[..length]).await?;
            }
            length = near.read(&mut outbound) => match length? {
                0 => return Ok(()),
                length => socket.write_all(&outbound[..length]).await?,
            },
        }
    }
}

/// Makes the close of the socket a reset.
fn reset(socket: &TcpStream) -> io::Result<()> {
    socket2::SockRef::from(socket).set_linger(Some(Duration::ZERO))
}

/// What the requests of one connection share with its socket.
#[derive(Clone)]
struct Link {
    state: Arc<State>,
    must_reset: Arc<Notify>,
    /// Whether the connection has served a request, and may be in the gateway's pool.
    has_responded: Arc<Mutex<bool>>,
}

impl Link {
    async fn serve_tls(self, stream: DuplexStream) -> Result<(), Error> {
        let state = &self.state;
        let acceptor = if state.strikes(Fault::ExpiredCertificate) { &state.expired } else { &state.valid };
        let stream = acceptor.accept(stream).await?;
        let (_, session) = stream.get_ref();
        if session.alpn_protocol() == Some(b"h2") && state.strikes(Fault::GoAway) {
            return Ok(go_away(stream).await?);
        }
        let service = service_fn(move |request| self.clone().forward(request));
        Builder::new(TokioExecutor::new()).serve_connection_with_upgrades(TokioIo::new(stream), service).await
    }

    async fn forward(self, mut request: Request<Incoming>) -> Result<Response<Incoming>, Error> {
        let state = &self.state;
        if request.version() == Version::HTTP_2 {
            if request.headers().contains_key(header::HOST) {
                return Err(h2::Error::from(h2::Reason::PROTOCOL_ERROR).into());
            } else if !is_background(&request) && state.strikes(Fault::RefusedStream) {
                return Err(h2::Error::from(h2::Reason::REFUSED_STREAM).into());
            }
        }
        let group = state.group.lock().clone();
        if let Some(group) = group
            && request.method() == Method::POST
        {
            group.wait().await;
        }
        let client_upgrade = hyper::upgrade::on(&mut request);
        let (mut head, body) = request.into_parts();
        let body: Bytes = body.collect().await?.to_bytes();
        let path = head.uri.path_and_query().unwrap().to_string();
        head.uri = path.parse()?;
        head.version = Version::HTTP_11;
        let marker = state.marker.lock().clone();
        let is_marked = !marker.is_empty() && memchr::memmem::find(&body, marker.as_bytes()).is_some();

        let stream = TokioIo::new(TcpStream::connect(state.upstream).await?);
        let (mut sender, connection) = http1::handshake(stream).await?;
        tokio::spawn(connection.with_upgrades());
        let mut response = sender.send_request(Request::from_parts(head, Full::new(body))).await?;
        if is_marked {
            state.marked.lock().push(path);
            if state.strikes(Fault::ResetAfter) {
                self.must_reset.notify_one();
                std::future::pending::<()>().await;
            }
        }
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let upstream_upgrade = hyper::upgrade::on(&mut response);
            tokio::spawn(async move {
                let mut client = TokioIo::new(client_upgrade.await?);
                let mut upstream = TokioIo::new(upstream_upgrade.await?);
                Ok::<_, Error>(tokio::io::copy_bidirectional(&mut client, &mut upstream).await?)
            });
        }
        *self.has_responded.lock() = response.status() != StatusCode::SWITCHING_PROTOCOLS;
        Ok(response)
    }
}

/// Whether the gateway has sent the request by itself, to poll a batch. If each cell's fault could strike the next
/// resend of one such request, it would run out of resends.
fn is_background(request: &Request<Incoming>) -> bool {
    request.method() == Method::GET && !request.headers().contains_key(NOTE_HEADER)
}

/// Answers the first request of an HTTP/2 connection with GOAWAY, and discards all that the client sends.
async fn go_away(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    stream.write_all(SETTINGS).await?;
    stream.read_exact(&mut [0; PREFACE_BYTES]).await?;
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await?;
        let length = usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2]);
        stream.read_exact(&mut vec![0; length]).await?;
        if head[3] == HEADERS_TYPE {
            stream.write_all(GOAWAY).await?;
        }
    }
}
