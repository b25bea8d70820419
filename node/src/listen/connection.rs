//! Serves one client connection: detects the protocol, then handles requests until either side closes it.
//!
//! The connection times out if the client sends no request, disappears or stops reading its response.

use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::Incoming as IncomingBody;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tollgate_crds::{Entrance, Protocol};

use super::activity::Activity;
use super::linger::Lingering;
use super::patient::Patient;
use super::{Address, Lobby};
use crate::request::{self, accept::Incoming};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection: a handshake record (RFC 8446, section 5.1).
const TLS_HANDSHAKE: u8 = 22;
/// Max concurrent requests on one HTTP/2 connection.
const MOST_H2_STREAMS: u32 = 1_024;
/// Max total size of one request's headers.
const MOST_HEADER_BYTES: u32 = 64 * 1024;
/// Time that an idle connection gets to complete a graceful shutdown.
const FAREWELL: Duration = Duration::from_secs(1);

/// Serves a connection until it closes.
pub(crate) async fn serve(stream: std::net::TcpStream, peer: SocketAddr, at: Address, lobby: Lobby) {
    // This registers the socket with the current worker's runtime.
    let Ok(stream) = TcpStream::from_std(stream) else {
        return;
    };
    let caller = Caller { peer, at, lobby, activity: Arc::default() };
    if let Err(error) = caller.welcome(stream).await {
        tracing::debug!(%peer, error, "connection ended");
    }
}

type Ended = Result<(), Box<dyn Error + Send + Sync>>;

struct Caller {
    peer: SocketAddr,
    at: Address,
    lobby: Lobby,
    activity: Arc<Activity>,
}

impl Caller {
    async fn welcome(self, stream: TcpStream) -> Ended {
        let tls = match self.lobby.certificates.server_config(self.at) {
            Some(config) => self.unless_draining(begins_tls(&stream)).await?.then_some(config),
            None => None,
        };
        let stream = Patient::new(stream, self.patience(), Arc::clone(&self.activity));
        let Some(config) = tls else {
            return self.converse(stream, (Protocol::Http, None)).await;
        };
        let accepted = TlsAcceptor::from(config).accept(stream);
        let handshake = async { tokio::time::timeout(HANDSHAKE_TIMEOUT, accepted).await? };
        let stream = self.unless_draining(handshake).await?;
        let named = stream.get_ref().1.server_name().map(|name| name.to_ascii_lowercase().into());
        self.converse(stream, (Protocol::Https, named)).await
    }

    /// `server_name` is the TLS server name (SNI) that the client sent.
    async fn converse(
        self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        (protocol, named): (Protocol, Option<Arc<str>>),
    ) -> Ended {
        let gateway = Arc::clone(&self.lobby.gateway);
        let Address { port, is_own } = self.at;
        let entrance = Entrance { port, protocol, is_own };
        let (peer, activity) = (self.peer, Arc::clone(&self.activity));
        let service = service_fn(move |request: Request<IncomingBody>| {
            let gateway = Arc::clone(&gateway);
            let (running, named) = (activity.begin(), named.clone());
            async move {
                let incoming = Incoming { request, peer, entrance, named };
                let response = request::answer(&gateway, incoming).await;
                Ok::<_, Infallible>(response.map(|body| {
                    body.map_err(move |error| {
                        let _as_long_as_the_body = &running;
                        error
                    })
                }))
            }
        });
        let builder = builder(self.patience());
        let mut connection =
            pin!(builder.serve_connection_with_upgrades(TokioIo::new(Lingering::new(stream)), service));
        tokio::select! {
            ended = connection.as_mut() => return ended,
            () = self.draining() => {}
            () = self.nothing_asked() => {}
        }
        connection.as_mut().graceful_shutdown(); // In-flight requests finish; new ones are refused.
        loop {
            match tokio::time::timeout(FAREWELL, connection.as_mut()).await {
                Ok(ended) => return ended,
                Err(_) if self.activity.rests() => return Ok(()),
                Err(_) => {}
            }
        }
    }

    fn patience(&self) -> Duration {
        self.lobby.gateway.limits.client_timeout
    }

    /// Completes if the first request does not arrive in time. The HTTP timeouts cover later requests.
    async fn nothing_asked(&self) {
        tokio::time::sleep(self.patience()).await;
        if self.activity.was_asked() {
            std::future::pending::<()>().await;
        }
    }

    async fn draining(&self) {
        let mut draining = self.lobby.draining.clone();
        let _nobody_left_is_draining_too = draining.wait_for(|draining| *draining).await;
    }

    async fn unless_draining<T>(&self, future: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        tokio::select! {
            done = future => done,
            () = self.draining() => Err(io::Error::other("the node began draining during the handshake")),
        }
    }
}

async fn begins_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    let peeked = tokio::time::timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await;
    Ok(matches!(peeked, Ok(Ok(1))) && first[0] == TLS_HANDSHAKE)
}

fn builder(patience: Duration) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    // Bound the read buffer and the time for headers: until they are complete, the client is unauthenticated.
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(patience)
        .max_buf_size(MOST_HEADER_BYTES as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        // Pings detect a client that disappeared, even while its response is silent. A client that pauses reading does
        // not acknowledge pings, so it gets the full timeout, as with HTTP/1.1.
        .keep_alive_interval(patience / 2)
        .keep_alive_timeout(patience)
        .max_concurrent_streams(MOST_H2_STREAMS)
        .max_header_list_size(MOST_HEADER_BYTES);
    builder
}
