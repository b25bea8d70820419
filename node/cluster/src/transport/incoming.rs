//! Accepts connections on the cluster port. Limits their number and the handshake time, and routes each connection to
//! the peer service or the join service by its ALPN protocol.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use super::interruptible::{DISTRUSTED, Interruptible};
use super::monitor::Monitored;
use super::progress::Progress;
use super::tls::{JOIN_ALPN, Keys};
use super::verify::describe_handshake_error;
use crate::identity::{NodeName, requested_cluster};

/// Maximum number of peer connections, including handshakes. Enough for 1,000 nodes with four connections each.
const MAX_PEER_CONNECTIONS: usize = 4096;
/// Maximum number of connections from joining nodes.
const MAX_JOIN_CONNECTIONS: usize = 16;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay after a failed `accept`, which usually means that the process is out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// An established connection.
pub(super) struct Connection {
    /// The TLS stream. It records its progress, and fails when the peer goes silent, when the server stops, or when the
    /// peer is no longer trusted.
    stream: Interruptible<Monitored<TlsStream<TcpStream>>>,
    peer: PeerInfo,
    _permit: OwnedSemaphorePermit,
}

/// The remote end of a connection.
#[derive(Clone, Debug)]
pub(super) struct PeerInfo {
    pub(super) address: SocketAddr,
    /// The name in the peer's certificate. A joining node has none.
    pub(super) name: Option<NodeName>,
    /// When a part of a large message last arrived over the connection. Timeouts restart on such progress.
    pub(super) progress: Progress,
}

/// A connection whose client asked for a node of another cluster. Nothing about it is authenticated.
#[derive(Clone, Copy, Debug)]
pub struct ForeignCall {
    /// The client's address.
    pub from: SocketAddr,
    /// The node that the client expected at this address.
    pub called: NodeName,
}

/// The queues that pass established connections to the two services.
pub(super) struct ServiceQueues {
    pub(super) peers: mpsc::Sender<Connection>,
    pub(super) joiners: mpsc::Sender<Connection>,
    /// The latest connection that was meant for another cluster.
    pub(super) foreign_calls: watch::Sender<Option<ForeignCall>>,
}

/// Accepts connections until `stop` becomes `true`.
pub(super) async fn accept(
    listener: TcpListener,
    keys: Keys,
    queues: ServiceQueues,
    stop: watch::Receiver<bool>,
) {
    let acceptor = Arc::new(ConnectionAcceptor {
        keys,
        queues,
        stop: stop.clone(),
        peers: Arc::new(Semaphore::new(MAX_PEER_CONNECTIONS)),
        joiners: Arc::new(Semaphore::new(MAX_JOIN_CONNECTIONS)),
    });
    let mut handshakes = JoinSet::new();
    let mut stopped = Box::pin(wait_for_stop(stop));
    loop {
        tokio::select! {
            () = &mut stopped => return,
            Some(_done) = handshakes.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, address)) => {
                    let Ok(permit) = Arc::clone(&acceptor.peers).try_acquire_owned() else {
                        tracing::warn!(%address, "connection refused: the cluster port has reached its limit of {MAX_PEER_CONNECTIONS} connections");
                        continue;
                    };
                    let acceptor = Arc::clone(&acceptor);
                    handshakes.spawn(async move { acceptor.handle(stream, address, permit).await });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection on the cluster port");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }
}

async fn wait_for_stop(mut stop: watch::Receiver<bool>) {
    // An error means that the server was dropped, which also counts as a stop.
    let _stopped = stop.wait_for(|stop| *stop).await;
}

/// Performs the TLS handshake of each new connection, and passes the connection to its service.
struct ConnectionAcceptor {
    keys: Keys,
    queues: ServiceQueues,
    stop: watch::Receiver<bool>,
    peers: Arc<Semaphore>,
    joiners: Arc<Semaphore>,
}

impl ConnectionAcceptor {
    async fn handle(&self, stream: TcpStream, address: SocketAddr, permit: OwnedSemaphorePermit) {
        metrics::counter!("tollgate_cluster_connections_total").increment(1);
        let outcome = timeout(HANDSHAKE_TIMEOUT, self.handshake(stream, address, permit)).await;
        let problem = match outcome {
            Ok(Ok(())) => return,
            Ok(Err(error)) => describe_handshake_error(&error),
            Err(_elapsed) => format!("the TLS handshake timed out after {HANDSHAKE_TIMEOUT:?}"),
        };
        metrics::counter!("tollgate_cluster_handshakes_failed_total").increment(1);
        tracing::warn!(%address, problem, "a connection to the cluster port was rejected");
    }

    /// Completes the TLS handshake and queues the connection for its service. `permit` counts towards the limit for
    /// peers. A joining node exchanges it for a permit of the smaller limit for joins.
    async fn handshake(
        &self,
        stream: TcpStream,
        address: SocketAddr,
        permit: OwnedSemaphorePermit,
    ) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await?;
        let hello = start.client_hello();
        let tls = self.keys.current();
        // A wrong cluster ID is only reported here. The certificate checks are what reject the connection.
        let requested = hello.server_name().and_then(requested_cluster);
        if let Some(requested) = requested
            && requested != tls.name.cluster
        {
            let local_name = tls.name;
            tracing::warn!(%address, "a client requested cluster {requested}, but this is {local_name}");
            // A joining node asks for no particular node.
            if let Some(called) = hello.server_name().and_then(|name| name.parse().ok()) {
                self.queues.foreign_calls.send_replace(Some(ForeignCall { from: address, called }));
            }
        }
        let is_join =
            hello.alpn().is_some_and(|mut protocols| protocols.any(|protocol| protocol == JOIN_ALPN));
        let (config, queue, permit) = if is_join {
            let full = |_| io::Error::other(format!("{MAX_JOIN_CONNECTIONS} nodes are already joining"));
            let join_permit = Arc::clone(&self.joiners).try_acquire_owned().map_err(full)?;
            (Arc::clone(&tls.joiners), &self.queues.joiners, join_permit)
        } else {
            (Arc::clone(&tls.peers), &self.queues.peers, permit)
        };

        let stream = start.into_stream(config).await?;
        let (_socket, session) = stream.get_ref();
        let certificate = session.peer_certificates().and_then(|chain| chain.first());
        let name = certificate.map(NodeName::from_certificate).transpose().map_err(io::Error::other)?;
        let distrusted = self.keys.distrusted(session.peer_certificates().unwrap_or_default(), &tls);
        let stopped = wait_for_stop(self.stop.clone());
        let interruption = async move {
            tokio::select! {
                () = stopped => "the server is stopping",
                () = distrusted => DISTRUSTED,
            }
        };
        let peer = PeerInfo { address, name, progress: Progress::default() };
        let stream = Interruptible::new(Monitored::server(stream, peer.progress.clone()), interruption);
        let connection = Connection { stream, peer, _permit: permit };
        queue.send(connection).await.map_err(|_| io::Error::other("the server is stopping"))
    }
}

impl Connected for Connection {
    type ConnectInfo = PeerInfo;

    fn connect_info(&self) -> PeerInfo {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
