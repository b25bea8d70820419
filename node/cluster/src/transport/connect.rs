//! One connection to a node: its host looked up, TCP, TLS with the name that it must have.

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

/// A node that is there has answered by then, and two round trips. Afterwards others are asked for a way to it, too.
const HEAD_START: Duration = Duration::from_millis(300);

/// A node that gossip does not hear, and that was dialled in vain for so long, is dialled so often.
const GONE: (Duration, Duration) = (Duration::from_mins(1), Duration::from_secs(30));

/// Nodes that gossip does not hear.
pub(super) type Unheard = Arc<Mutex<BTreeSet<u64>>>;

/// The first and the last try since there was a connection.
#[derive(Debug, Default)]
pub(super) struct Tries(Option<(Instant, Instant)>);

impl Tries {
    /// Whether to try now.
    fn begin(&mut self, now: Instant, is_unheard: impl FnOnce() -> bool) -> bool {
        let (first, last) = self.0.get_or_insert((now, now));
        let rests = *last - *first >= GONE.0 && now - *last < GONE.1 && is_unheard();
        if !rests {
            *last = now;
        }
        !rests
    }
}

/// A connection of its own, or one through another member.
pub(super) type Way = Either<TcpStream, DuplexStream>;

/// Dials one node, again whenever its channel asks: with the addresses and the credentials of then.
#[derive(Clone)]
pub(super) struct Dial {
    pub(super) keys: Keys,
    pub(super) node: u64,
    pub(super) lane: Lane,
    pub(super) address: String,
    /// None for the first part of a detour.
    pub(super) detours: Option<Arc<Detours>>,
    /// What was complained about last: a node that is away is logged once, not ten times a second.
    pub(super) complaint: Arc<Mutex<Option<String>>>,
    pub(super) distances: Arc<Distances>,
    pub(super) unheard: Unheard,
    pub(super) tries: Arc<Mutex<Tries>>,
}

/// Why there is no connection.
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
                    &io::Error::other("it has been gone for a while"),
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

/// Who answered where a node was expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answerer {
    /// Nobody, or the connection broke.
    Nobody,
    /// Somebody who is not that node, or takes this one for somebody else.
    Another,
}

impl Dial {
    /// Directly, or through another member where that takes too long or fails.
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
        secured.inspect_err(|error| tracing::debug!("a detour led nowhere: {error}")).ok()
    }

    /// The name that it must have, and what is shown to it.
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
            (Some(_), None) => tracing::info!(node, address = self.address, "connected again"),
            (before, Some(why)) if before.as_ref() != Some(&why) => {
                tracing::warn!(node, address = self.address, "no connection: {why}");
            }
            (_, _) => {}
        }
    }
}

/// Connects, by whichever of the host's addresses answers first in their order.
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
    let why = format!("can't connect: {error}");
    DialError { who: Answerer::Nobody, whom: whom(name, address), why }
}

fn whom(name: &ServerName<'_>, address: &str) -> String {
    format!("{} at {address}", name.to_str())
}

pub(super) async fn reach(address: &str) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no addresses");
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
