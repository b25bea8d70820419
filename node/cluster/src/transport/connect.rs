//! Connects to a node: DNS lookup, TCP, and a TLS handshake that verifies the node's name.
//!
//! If a node cannot be reached directly, the connection goes through a *peer relay*: a tunnel through a third node. TLS
//! still runs from end to end.

use std::collections::BTreeSet;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::{Either as Winner, select};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;
use tonic::codegen::{Service, http::Uri};

use super::interruptible::{DISTRUSTED, Interruptible};
use super::lane::Lane;
use super::monitor::Monitored;
use super::peer_relay::PeerRelays;
use super::progress::Progress;
use super::rtt::RoundTripTimes;
use super::tls::Keys;
use super::verify::describe_handshake_error;
use crate::identity::NodeName;

/// How long only a direct connection is tried. Two round-trip times are added to this. After that, a peer relay through
/// another member is tried in parallel.
const HEAD_START: Duration = Duration::from_millis(300);

/// Timeout of one connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Connections to a node that gossip does not see back off after they have failed for this long.
const BACK_OFF_AFTER: Duration = Duration::from_mins(1);
/// The interval at which such a node is then dialed.
const BACKOFF_INTERVAL: Duration = Duration::from_secs(30);

/// The nodes that gossip does not see.
pub(super) type MissingNodes = Arc<Mutex<BTreeSet<u64>>>;

/// The connection attempts since the last successful one.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    first_at: Option<Instant>,
    last_at: Option<Instant>,
}

impl Attempts {
    /// Returns whether an attempt is allowed now, and records it if so. Attempts are limited to one per
    /// `BACKOFF_INTERVAL` if they have failed for `BACK_OFF_AFTER` and gossip does not see the node either.
    fn try_start(&mut self, now: Instant, is_missing: impl FnOnce() -> bool) -> bool {
        let first_at = *self.first_at.get_or_insert(now);
        let last_at = self.last_at.unwrap_or(now);
        let has_failed_for_long = last_at - first_at >= BACK_OFF_AFTER;
        if has_failed_for_long && now - last_at < BACKOFF_INTERVAL && is_missing() {
            return false;
        }
        self.last_at = Some(now);
        true
    }
}

/// A direct TCP connection, or a peer relay through another member.
pub(super) type PeerStream = Either<TcpStream, DuplexStream>;

/// Connects to one node whenever its channel needs a connection, using the current DNS records and credentials.
#[derive(Clone)]
pub(super) struct Connector {
    pub(super) keys: Keys,
    pub(super) node: u64,
    /// The kind of traffic. Each kind has its own connection to the node.
    pub(super) lane: Lane,
    pub(super) address: String,
    /// `None` if this connection itself carries a peer relay, so that tunnels never nest.
    pub(super) peer_relays: Option<Arc<PeerRelays>>,
    /// The last logged error, so that an unreachable node is logged once instead of on every attempt.
    pub(super) last_error: Arc<Mutex<Option<String>>>,
    pub(super) round_trips: Arc<RoundTripTimes>,
    pub(super) missing: MissingNodes,
    pub(super) attempts: Arc<Mutex<Attempts>>,
    /// Records when a part of a large message arrives, which restarts the timeouts of calls.
    pub(super) progress: Progress,
}

/// A failed connection attempt.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{peer}: {reason}")]
pub(super) struct DialError {
    pub(super) kind: DialErrorKind,
    peer: String,
    reason: String,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Interruptible<Monitored<TlsStream<PeerStream>>>>;
    type Error = DialError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, DialError>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), DialError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            connector.start_attempt()?;
            let tls = connector.keys.current();
            let connected = timeout(CONNECT_TIMEOUT, connector.connect_node()).await;
            let connected = connected.unwrap_or_else(|_elapsed| Err(connector.timed_out()));
            if connected.is_ok() {
                *connector.attempts.lock() = Attempts::default();
            }
            connector.log_change(connected.as_ref().err());
            let stream = connected?;

            // The connection is aborted if a rotation of the CA ends the trust in the peer's certificate.
            let (_socket, session) = stream.get_ref();
            let distrusted = connector.keys.distrusted(session.peer_certificates().unwrap_or_default(), &tls);
            let stream = Monitored::client(stream, connector.progress.clone());
            Ok(TokioIo::new(Interruptible::new(stream, distrusted.map(|()| DISTRUSTED))))
        })
    }
}

/// The cause of a failed connection attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DialErrorKind {
    /// Nothing responded, or the connection broke.
    Unreachable,
    /// TLS failed: the peer is not the expected node, or it rejected this node.
    WrongPeer,
}

impl Connector {
    /// Records the start of a connection attempt. Fails while attempts to this node are backing off.
    fn start_attempt(&self) -> Result<(), DialError> {
        let is_missing = || self.missing.lock().contains(&self.node);
        if self.attempts.lock().try_start(Instant::now(), is_missing) {
            return Ok(());
        }
        let error = io::Error::other("the node has been unreachable for a while; backing off");
        let (name, _config) = self.tls_params();
        Err(unreachable(&name, &self.address, &error))
    }

    fn timed_out(&self) -> DialError {
        let error = io::Error::other(format!("no response over TCP within {} s", CONNECT_TIMEOUT.as_secs()));
        let (name, _config) = self.tls_params();
        unreachable(&name, &self.address, &error)
    }

    /// Connects directly, or through another member if that fails or takes too long.
    async fn connect_node(&self) -> Result<TlsStream<PeerStream>, DialError> {
        let mut direct = pin!(self.connect_direct());
        // The direct attempt runs alone during its head start. After that it races a peer relay, and the first success
        // wins. If both fail, the error is that of the direct attempt.
        match timeout(HEAD_START + 2 * self.round_trips.farthest(), &mut direct).await {
            Ok(Ok(connection)) => Ok(connection),
            Ok(Err(error)) => self.connect_by_peer_relay().await.ok_or(error),
            // `Left` means that the direct attempt ended first, and `Right` the peer relay. Each comes with the attempt
            // that is still running.
            Err(_elapsed) => match select(direct, pin!(self.connect_by_peer_relay())).await {
                Winner::Left((Ok(connection), _)) | Winner::Right((Some(connection), _)) => Ok(connection),
                Winner::Left((Err(error), peer_relay)) => peer_relay.await.ok_or(error),
                Winner::Right((None, direct)) => direct.await,
            },
        }
    }

    async fn connect_direct(&self) -> Result<TlsStream<PeerStream>, DialError> {
        let (name, config) = self.tls_params();
        let stream =
            connect_tcp(&self.address).await.map_err(|error| unreachable(&name, &self.address, &error))?;
        tls_handshake(Either::Left(stream), &self.address, name, config).await
    }

    async fn connect_by_peer_relay(&self) -> Option<TlsStream<PeerStream>> {
        let stream = self.peer_relays.as_ref()?.open((self.node, self.lane), &self.address).await?;
        let (name, config) = self.tls_params();
        let result = tls_handshake(Either::Right(stream), &self.address, name, config).await;
        result.inspect_err(|error| tracing::debug!("cannot connect through another member: {error}")).ok()
    }

    /// Returns the TLS server name that the node must have, and the client configuration.
    fn tls_params(&self) -> (ServerName<'static>, Arc<ClientConfig>) {
        let tls = self.keys.current();
        let name = NodeName { node: self.node, cluster: tls.name.cluster };
        (name.server_name(), Arc::clone(&tls.client))
    }

    /// Logs the outcome of a connection attempt if it differs from the previous outcome.
    fn log_change(&self, error: Option<&DialError>) {
        let current = error.map(|error| error.reason.clone());
        let previous = std::mem::replace(&mut *self.last_error.lock(), current.clone());
        let node = self.node;
        match (previous, current) {
            (Some(_), None) => tracing::info!(node, address = self.address, "reconnected to a peer"),
            (previous, Some(reason)) if previous.as_ref() != Some(&reason) => {
                tracing::warn!(node, address = self.address, "no connection: {reason}");
            }
            (_, _) => {}
        }
    }
}

/// Connects directly and performs the TLS handshake. Tries the host's addresses in order.
pub(super) async fn connect(
    address: &str,
    name: ServerName<'static>,
    config: Arc<ClientConfig>,
) -> Result<TlsStream<TcpStream>, DialError> {
    let stream = connect_tcp(address).await.map_err(|error| unreachable(&name, address, &error))?;
    tls_handshake(stream, address, name, config).await
}

async fn tls_handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    address: &str,
    name: ServerName<'static>,
    config: Arc<ClientConfig>,
) -> Result<TlsStream<S>, DialError> {
    let result = TlsConnector::from(config).connect(name.clone(), stream).await;
    result.map_err(|error| {
        let is_tls_error = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()).is_some();
        let kind = if is_tls_error { DialErrorKind::WrongPeer } else { DialErrorKind::Unreachable };
        DialError { kind, peer: describe_peer(&name, address), reason: describe_handshake_error(&error) }
    })
}

fn unreachable(name: &ServerName<'_>, address: &str, error: &io::Error) -> DialError {
    let reason = format!("cannot connect: {error}");
    DialError { kind: DialErrorKind::Unreachable, peer: describe_peer(name, address), reason }
}

fn describe_peer(name: &ServerName<'_>, address: &str) -> String {
    format!("{} at {address}", name.to_str())
}

/// Tries each address that the host resolves to. If all fail, returns the last error.
pub(super) async fn connect_tcp(address: &str) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name resolves to no address");
    for address in lookup_host(address).await? {
        match TcpStream::connect(address).await {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_attempts_to_a_missing_node_are_throttled() {
        let start = Instant::now();
        let mut attempts = Attempts::default();
        for (second, is_missing, is_tried, why) in [
            (0, true, true, "the first"),
            (1, true, true, "it may be starting"),
            (60, true, true, "the end of the grace period"),
            (61, true, false, "it is gone"),
            (90, true, true, "gossip may be wrong"),
            (91, true, false, "it was not"),
            (92, false, true, "it is back"),
        ] {
            assert_eq!(
                attempts.try_start(start + Duration::from_secs(second), || is_missing),
                is_tried,
                "{why}"
            );
        }
    }
}
