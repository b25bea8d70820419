//! Test fixtures: a CA, node certificates, servers on the loopback interface, a slow link, and a log recorder.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use rcgen::KeyPair;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;
use tracing::field::{Field, Visit};
use tracing::span;
use tracing::{Event, Metadata, Subscriber};

use super::{Credentials, Handlers, JoinHooks, Keys, KnownKeys, Lane, Peers, Server, Setup, Target};
use crate::identity::authority::Authority;
use crate::identity::{ClusterId, Leaf, NodeName};

pub(crate) struct Cluster {
    pub(crate) id: ClusterId,
    pub(crate) authority: Arc<Authority>,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        let id = ClusterId::random();
        Self { id, authority: Arc::new(Authority::create(id, SystemTime::now())) }
    }

    /// Issues a node certificate from this cluster's CA.
    pub(crate) fn leaf(&self, node: u64) -> Leaf {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let issued = self.authority.issue(node, key.public_key_raw(), SystemTime::now()).unwrap();
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
        Leaf { chain: vec![issued, self.authority.certificate().clone()], key }
    }

    pub(crate) fn credentials(&self, node: u64) -> Credentials {
        Credentials {
            name: NodeName { node, cluster: self.id },
            issued: self.leaf(node),
            authority: self.authority.certificate().clone(),
            known: KnownKeys::default(),
        }
    }

    pub(crate) fn keys(&self, node: u64) -> Keys {
        Keys::new(&self.credentials(node)).unwrap()
    }

    pub(crate) fn peers(&self, node: u64) -> Peers {
        Peers::new(self.keys(node))
    }

    pub(crate) async fn serve(&self, node: u64, handlers: Handlers) -> Server {
        serve(self.keys(node), handlers, None).await
    }
}

pub(crate) async fn serve(keys: Keys, handlers: Handlers, join_hooks: Option<JoinHooks>) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // Node 13 counts as forgotten.
    let is_member = Arc::new(|node| node != 13);
    Server::start(listener, Setup { keys, handlers, is_member, join_hooks }).unwrap()
}

pub(crate) fn target(node: u64, address: SocketAddr) -> Target {
    Target { node, address: address.to_string(), lane: Lane::Control }
}

/// The slow link carries one packet per interval, so a large message takes at least 8 s.
const PACKET_BYTES: usize = 5_000;
const PACKET_INTERVAL: Duration = Duration::from_millis(40);
pub(crate) const LARGE_BYTES: usize = 1_000_000;

/// A slow link for one connection, which goes silent after `max_bytes` in one direction.
pub(crate) async fn slow_link(to: SocketAddr, max_bytes: u64) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (from_client, to_client) = listener.accept().await.unwrap().0.into_split();
        let (from_server, to_server) = TcpStream::connect(to).await.unwrap().into_split();
        tokio::join!(carry(from_client, to_server, max_bytes), carry(from_server, to_client, max_bytes));
    });
    address
}

/// Copies up to `max_bytes` slowly, and then keeps the connection open without sending anything.
async fn carry(from: OwnedReadHalf, mut to: OwnedWriteHalf, max_bytes: u64) {
    let mut from = from.take(max_bytes);
    let mut packet = vec![0; PACKET_BYTES];
    while let Ok(count @ 1..) = from.read(&mut packet).await {
        let _may_be_closed = to.write_all(&packet[..count]).await;
        sleep(PACKET_INTERVAL).await;
    }
    std::future::pending::<()>().await;
}

/// Records the log output of this thread.
#[derive(Clone, Default)]
pub(crate) struct LogRecorder(Arc<Mutex<String>>);

impl LogRecorder {
    /// Starts recording events at level `WARN` and above.
    pub(crate) fn start() -> (Self, tracing::subscriber::DefaultGuard) {
        let recorder = Self::default();
        (recorder.clone(), tracing::subscriber::set_default(recorder))
    }

    pub(crate) fn text(&self) -> String {
        self.0.lock().clone()
    }
}

impl Subscriber for LogRecorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= tracing::Level::WARN
    }

    fn new_span(&self, _span: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _span: &span::Id, _values: &span::Record<'_>) {}

    fn record_follows_from(&self, _span: &span::Id, _follows: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(self.0.lock());
        event.record(&mut line);
        line.0.push('\n');
    }

    fn enter(&self, _span: &span::Id) {}

    fn exit(&self, _span: &span::Id) {}
}

struct Line<'a>(parking_lot::MutexGuard<'a, String>);

impl Visit for Line<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        write!(self.0, "{}={value:?} ", field.name()).unwrap();
    }
}
