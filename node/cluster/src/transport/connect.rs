//! Connects to a node: DNS lookup, TCP, and a TLS handshake that verifies the node's name.

use std::collections::BTreeSet;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::future::{Either as First, select};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;
use tonic::codegen::{Service, http::Uri};

use super::detour::Detours;
use super::distance::Distances;
use super::lane::Lane;
use super::tls::Keys;
use super::verify::explained;
use crate::identity::NodeName;

/// How long a direct connection is tried alone, in addition to two round trips. After that, a detour is tried in
/// parallel.
const HEAD_START: Duration = Duration::from_millis(300);

/// Backoff for a node that gossip does not see: after failing for the first duration, it is dialed once per second
/// duration.
const GONE: (Duration, Duration) = (Duration::from_mins(1), Duration::from_secs(30));

/// The nodes that gossip does not see.
pub(super) type Unheard = Arc<Mutex<BTreeSet<u64>>>;

/// The times of the first and the latest attempt since the last successful connection.
#[derive(Debug, Default)]
pub(super) struct Tries(Option<(Instant, Instant)>);

impl Tries {
    /// Returns whether an attempt is allowed now, and records it if so.
    fn begin(&mut self, now: Instant, is_unheard: impl FnOnce() -> bool) -> bool {
        let (first, last) = self.0.get_or_insert((now, now));
        let rests = *last - *first >= GONE.0 && now - *last < GONE.1 && is_unheard();
        if !rests {
            *last = now;
        }
        !rests
    }
}

/// A direct TCP connection, or a detour through another member.
pub(super) type Way = Either<TcpStream, DuplexStream>;

/// Connects to one node whenever its channel needs a connection, using the current DNS records and credentials.
#[derive(Clone)]
pub(super) struct Dial {
    pub(super) keys: Keys,
    pub(super) node: u64,
    pub(super) lane: Lane,
    pub(super) address: String,
    /// `None` for the first hop of a detour.
    pub(super) detours: Option<Arc<Detours>>,
    /// The last logged error, so that an unreachable node is logged once instead of on every attempt.
    pub(super) complaint: Arc<Mutex<Option<String>>>,
    pub(super) distances: Arc<Distances>,
    pub(super) unheard: Unheard,
    pub(super) tries: Arc<Mutex<Tries>>,
}

/// A failed connection attempt.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{whom}: {why}")]
pub(super) struct DialError {
    pub(super) who: Answerer,
    whom: String,
    why: String,
}

impl Service<Uri> for Dial {
    type Response = TokioIo<TlsStream<Way>>;
    type Error = DialError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, DialError>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), DialError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _uri: Uri) -> Self::Future {
        let dial = self.clone();
        Box::pin(async move {
            let tries = || dial.tries.lock().unwrap_or_else(PoisonError::into_inner);
            let is_unheard =
                || dial.unheard.lock().unwrap_or_else(PoisonError::into_inner).contains(&dial.node);
            if !tries().begin(Instant::now(), is_unheard) {
                return Err(unreachable(
                    &dial.asked().0,
                    &dial.address,
                    &io::Error::other("the node has been unreachable for a while; backing off"),
                ));
            }
            let connected = dial.reach_node().await;
            if connected.is_ok() {
                *tries() = Tries::default();
            }
            dial.complain(connected.as_ref().err());
            connected.map(TokioIo::new)
        })
    }
}

/// The cause of a failed connection attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answerer {
    /// Nothing responded, or the connection broke.
    Nobody,
    /// TLS failed: the peer is not the expected node, or it rejected this node.
    Another,
}

impl Dial {
    /// Connects directly, or through another member if that fails or takes too long.
    async fn reach_node(&self) -> Result<TlsStream<Way>, DialError> {
        let mut directly = pin!(self.directly());
        match timeout(HEAD_START + 2 * self.distances.farthest(), &mut directly).await {
            Ok(Ok(connection)) => Ok(connection),
            Ok(Err(error)) => self.around().await.ok_or(error),
            Err(_late) => match select(directly, pin!(self.around())).await {
                First::Left((Ok(connection), _)) | First::Right((Some(connection), _)) => Ok(connection),
                First::Left((Err(error), around)) => around.await.ok_or(error),
                First::Right((None, directly)) => directly.await,
            },
        }
    }

    async fn directly(&self) -> Result<TlsStream<Way>, DialError> {
        let (name, config) = self.asked();
        let stream = reach(&self.address).await.map_err(|error| unreachable(&name, &self.address, &error))?;
        secure(Either::Left(stream), (&self.address, name), config).await
    }

    async fn around(&self) -> Option<TlsStream<Way>> {
        let stream = self.detours.as_ref()?.open((self.node, self.lane), &self.address).await?;
        let (name, config) = self.asked();
        let secured = secure(Either::Right(stream), (&self.address, name), config).await;
        secured.inspect_err(|error| tracing::debug!("cannot connect through another member: {error}")).ok()
    }

    /// Returns the TLS server name that the node must have, and the client configuration.
    fn asked(&self) -> (ServerName<'static>, Arc<ClientConfig>) {
        let tls = self.keys.current();
        let name = NodeName { node: self.node, cluster: tls.name.cluster };
        (name.server_name(), Arc::clone(&tls.client))
    }

    fn complain(&self, error: Option<&DialError>) {
        let complaint = error.map(|error| error.why.clone());
        let before = {
            let mut last = self.complaint.lock().unwrap_or_else(PoisonError::into_inner);
            std::mem::replace(&mut *last, complaint.clone())
        };
        let node = self.node;
        match (before, complaint) {
            (Some(_), None) => tracing::info!(node, address = self.address, "reconnected"),
            (before, Some(why)) if before.as_ref() != Some(&why) => {
                tracing::warn!(node, address = self.address, "no connection: {why}");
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
    let stream = reach(address).await.map_err(|error| unreachable(&name, address, &error))?;
    secure(stream, (address, name), config).await
}

async fn secure<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    (address, name): (&str, ServerName<'static>),
    config: Arc<ClientConfig>,
) -> Result<TlsStream<S>, DialError> {
    let secured = TlsConnector::from(config).connect(name.clone(), stream).await;
    secured.map_err(|error| {
        let disproved = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()).is_some();
        let who = if disproved { Answerer::Another } else { Answerer::Nobody };
        DialError { who, whom: whom(&name, address), why: explained(&error) }
    })
}

fn unreachable(name: &ServerName<'_>, address: &str, error: &io::Error) -> DialError {
    let why = format!("cannot connect: {error}");
    DialError { who: Answerer::Nobody, whom: whom(name, address), why }
}

fn whom(name: &ServerName<'_>, address: &str) -> String {
    format!("{} at {address}", name.to_str())
}

pub(super) async fn reach(address: &str) -> io::Result<TcpStream> {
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
    fn a_node_that_is_gone_is_dialled_seldom() {
        let (start, mut tries) = (Instant::now(), Tries::default());
        for (second, is_unheard, is_tried, why) in [
            (0, true, true, "the first"),
            (1, true, true, "it may be starting"),
            (60, true, true, "the last of these"),
            (61, true, false, "it is gone"),
            (90, true, true, "gossip may be wrong"),
            (91, true, false, "it was not"),
            (92, false, true, "it is back"),
        ] {
            assert_eq!(tries.begin(start + Duration::from_secs(second), || is_unheard), is_tried, "{why}");
        }
    }
}
