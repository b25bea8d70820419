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

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming as IncomingBody};
use hyper::rt::Executor;
use hyper::service::service_fn;
use hyper::{Request, Version};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use rustls::ServerConfig;
use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use tollgate_crds::{InboundPort, Protocol};
use tollgate_pipeline::call::Incoming;
use tollgate_pipeline::call::client::{ClientCertificate, Remote, RequestOrigin};
use tollgate_pipeline::call::connection::Connection;
use tollgate_protocols::websocket::Session;
use tollgate_runtime::compute;

use super::activity::Activity;
use super::linger::Lingering;
use super::write_timeout::WriteTimeout;
use super::{Address, ListenerContext};
use crate::dispatch;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection: a handshake record (RFC 8446, section 5.1).
const TLS_HANDSHAKE: u8 = 22;
/// Max concurrent requests on one HTTP/2 connection.
const MAX_H2_STREAMS: u32 = 1_024;
/// Max total size of one request's headers.
const MAX_HEADER_BYTES: u32 = 64 * 1024;
/// How often a connection is checked for activity within the client timeout.
const IDLE_CHECKS: u32 = 4;
/// Time that an idle connection gets to complete a graceful shutdown.
const CLOSE_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Who has connected, and where.
pub(crate) struct Client {
    pub(crate) peer: SocketAddr,
    pub(crate) address: Address,
    /// Counts the connection toward the limits of the node and of its caller.
    pub(crate) link: Arc<Connection>,
}

/// Serves a connection until it closes.
pub(crate) async fn serve(
    stream: std::net::TcpStream,
    Client { peer, address, link }: Client,
    context: ListenerContext,
) {
    // This registers the socket with the current worker's runtime.
    let Ok(stream) = TcpStream::from_std(stream) else { return };
    let client = ClientConnection { peer, address, link, context, activity: Arc::default() };
    if let Err(error) = client.run(stream).await {
        tracing::debug!(%peer, error, "connection ended");
    }
    // A WebSocket session runs in this task, so that it counts toward the connection limit and a drain waits for it.
    if let Some(session) = client.activity.session.get() {
        Box::pin(session.run(client.context.draining.clone())).await;
    }
}

type ConnectionResult = Result<(), Box<dyn Error + Send + Sync>>;

/// What a client has sent in its TLS handshake.
#[derive(Default)]
struct Handshake {
    server_name: Option<Arc<str>>,
    certificate: Option<Arc<ClientCertificate>>,
}

/// The state of one connection while it is served.
struct ClientConnection {
    peer: SocketAddr,
    address: Address,
    link: Arc<Connection>,
    context: ListenerContext,
    activity: Arc<Activity>,
}

impl ClientConnection {
    async fn run(&self, stream: TcpStream) -> ConnectionResult {
        // An address that has certificates also accepts cleartext, so the client's first byte decides.
        let tls = match self.context.certificates.server_config(self.address) {
            Some(config) => self.unless_draining(starts_with_tls(&stream)).await?.then_some(config),
            None => None,
        };
        let stream = WriteTimeout::new(stream, self.client_timeout(), Arc::clone(&self.activity));
        // The futures are boxed, so that a connection has the memory of only the one that it uses.
        match tls {
            Some(config) => Box::pin(self.serve_tls(stream, config)).await,
            None => Box::pin(self.serve_http(stream, None)).await,
        }
    }

    async fn serve_tls(
        &self,
        stream: WriteTimeout<TcpStream>,
        config: Arc<ServerConfig>,
    ) -> ConnectionResult {
        // The server name is read first, because a listener that asks for client certificates has its own
        // configuration.
        let accepted = async {
            let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
            let name = hello.client_hello().server_name().unwrap_or_default().to_ascii_lowercase();
            hello
                .into_stream(
                    self.context.certificates.with_client_validation(self.address, &name).unwrap_or(config),
                )
                .await
        };
        let handshake = async { tokio::time::timeout(HANDSHAKE_TIMEOUT, accepted).await? };
        let stream = self.unless_draining(handshake).await?;
        let (_, session) = stream.get_ref();
        let server_name = session.server_name().map(|name| name.to_ascii_lowercase().into());
        let certificate = session.peer_certificates().and_then(ClientCertificate::new);
        self.serve_http(stream, Some(Handshake { server_name, certificate })).await
    }

    async fn serve_http(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        handshake: Option<Handshake>,
    ) -> ConnectionResult {
        let protocol = if handshake.is_some() { Protocol::Https } else { Protocol::Http };
        let Handshake { server_name, certificate } = handshake.unwrap_or_default();
        let services = Arc::clone(&self.context.services);
        let Address { port, is_node_address } = self.address;
        let inbound_port = InboundPort { port, protocol, is_node_address };
        let peer = self.peer;
        let activity = Arc::clone(&self.activity);
        let link = Arc::clone(&self.link);
        // `address` starts as the peer's. Dispatch replaces it with the client's, if a trusted proxy reports that.
        let remote = Remote {
            address: peer.ip(),
            peer: Some(peer.ip()),
            certificate,
            path_prefix: services.gateway.reverse_proxy.path_prefix,
            origin: RequestOrigin::Allowed, // Dispatch judges each request's.
        };

        let service = service_fn(move |request: Request<IncomingBody>| {
            // A long HTTP/1 body is read in short pieces, which keeps the read buffer small.
            if request.version() < Version::HTTP_2 {
                activity.expect_body(request.body().size_hint().lower());
            }
            let services = Arc::clone(&services);
            let remote = remote.clone();
            let guard = activity.begin();
            let server_name = server_name.clone();
            let connection = Arc::clone(&link);
            async move {
                let incoming = Incoming { request, peer, remote, inbound_port, connection, sni: server_name };
                let mut response = dispatch::handle(&services, incoming).await;
                // A WebSocket handshake returns its session in the response. `serve` runs it after the upgrade.
                if let Some(session) = response.extensions_mut().remove::<Session>() {
                    guard.activity.session.get_or_init(|| session);
                }
                Ok::<_, Infallible>(response.map(|body| {
                    // This closure changes no error. It only makes the body own the guard, so that the request counts
                    // as in flight until the body is dropped.
                    body.map_err(move |error| {
                        let _dropped_with_the_body = &guard;
                        error
                    })
                }))
            }
        });

        let builder = builder(self.client_timeout());
        let stream = TokioIo::new(Lingering::new(stream, Arc::clone(&self.activity)));
        let mut connection = pin!(builder.serve_connection_with_upgrades(stream, service));
        // A graceful shutdown starts when the node drains, the client is idle, or the connection is refused. The
        // task wakes several times per request, and `FuturesUnordered` polls these futures only when they cause the
        // wakeup. `left_future` and `right_future` give them one type.
        let mut stop = FuturesUnordered::from_iter([
            self.draining().left_future(),
            self.idle_timeout().left_future().right_future(),
            self.link.refused().right_future().right_future(),
        ]);
        tokio::select! {
            biased;
            _ = stop.next() => {}
            result = connection.as_mut() => return result,
        }

        connection.as_mut().graceful_shutdown(); // In-flight requests finish; new ones are refused.
        // Wait for the connection to close by itself, but drop it as soon as it is idle after a grace period.
        loop {
            match tokio::time::timeout(CLOSE_GRACE_PERIOD, connection.as_mut()).await {
                Ok(result) => return result,
                Err(_) if self.activity.is_idle() => return Ok(()),
                Err(_) => {}
            }
        }
    }

    fn client_timeout(&self) -> Duration {
        self.context.gateway.limits.client_timeout
    }

    /// Completes once nothing has happened on the connection for the client timeout. Pings do not count.
    async fn idle_timeout(&self) {
        let mut idle_checks = 0;
        while idle_checks < IDLE_CHECKS {
            tokio::time::sleep(self.client_timeout() / IDLE_CHECKS).await;
            idle_checks = if self.activity.was_used() { 0 } else { idle_checks + 1 };
        }
    }

    async fn draining(&self) {
        let mut draining = self.context.draining.clone();
        let _ = draining.wait_for(|draining| *draining).await; // A closed channel also means draining.
    }

    async fn unless_draining<T>(&self, future: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        tokio::select! {
            done = future => done,
            () = self.draining() => Err(io::Error::other("the node began draining during the handshake")),
        }
    }
}

async fn starts_with_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    let peeked = tokio::time::timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await;
    Ok(matches!(peeked, Ok(Ok(1))) && first[0] == TLS_HANDSHAKE)
}

/// Spawns the task of an HTTP/2 request.
#[derive(Clone, Copy)]
struct StreamExecutor;

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for StreamExecutor {
    fn execute(&self, request: F) {
        tokio::spawn(compute::movable(request));
    }
}

fn builder(timeout: Duration) -> Builder<StreamExecutor> {
    let mut builder = Builder::new(StreamExecutor);
    // Bound the read buffer and the time for headers: until they are complete, the client is unauthenticated.
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(timeout)
        .max_buf_size(MAX_HEADER_BYTES as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        // Pings detect a client that disappeared, even while its response is silent. A client that pauses reading does
        // not acknowledge pings, so it gets the full timeout, as with HTTP/1.1.
        .keep_alive_interval(timeout / 2)
        .keep_alive_timeout(timeout)
        .max_concurrent_streams(MAX_H2_STREAMS)
        .max_header_list_size(MAX_HEADER_BYTES);
    builder
}
