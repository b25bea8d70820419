//! The server on the cluster port: one listener for the peer service and the join service.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, Stream, StreamExt as _};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tonic::transport::server::Server as Grpc;

use super::handlers::{Handlers, MembershipCheck};
use super::incoming::{Connection, ForeignCall, ServiceQueues, accept};
use super::join_service::{JoinHooks, JoinService};
use super::monitor::{HYPER_PING_TIMEOUT, PING_INTERVAL};
use super::peer_service::PeerService;
use super::tls::Keys;

/// Maximum number of concurrent calls on one connection: a few streams plus the pending proposals.
const MAX_STREAMS: u32 = 1024;
const MAX_JOIN_STREAMS: u32 = 2;
const MAX_HEADER_BYTES: u32 = 8 << 10;
/// Maximum lifetime of a joining node's connection.
const MAX_JOIN_CONNECTION_AGE: Duration = Duration::from_secs(40);
/// The HTTP/2 flow-control window of one stream. Allows 20 MB/s at a round-trip time of 400 ms.
pub(super) const STREAM_WINDOW: u32 = 8 << 20;
pub(super) const CONNECTION_WINDOW: u32 = 16 << 20;

/// The parameters of a server.
#[derive(Clone)]
pub struct Setup {
    /// The node's TLS credentials.
    pub keys: Keys,
    /// The RPC handlers.
    pub handlers: Handlers,
    /// Checks whether a caller is still a member of the cluster.
    pub is_member: MembershipCheck,
    /// The callbacks for admitting joining nodes. With `None`, all joins are refused.
    pub join_hooks: Option<JoinHooks>,
}

/// A running server. Dropping it stops the server and closes its connections.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    stop: watch::Sender<bool>,
    foreign_calls: watch::Receiver<Option<ForeignCall>>,
    tasks: JoinSet<()>,
}

impl Server {
    /// Starts the server on the current runtime.
    pub fn start(listener: TcpListener, setup: Setup) -> io::Result<Self> {
        let Setup { keys, handlers, is_member, join_hooks } = setup;
        let address = listener.local_addr()?;
        let stop = watch::Sender::new(false);
        // These queues only hand established connections to the services. The limits on connections are in `accept`.
        let (to_peers, peers) = mpsc::channel(16);
        let (to_joiners, joiners) = mpsc::channel(1);
        let (report_foreign_call, foreign_calls) = watch::channel(None);
        let queues =
            ServiceQueues { peers: to_peers, joiners: to_joiners, foreign_calls: report_foreign_call };
        let peer_service = PeerService { keys: keys.clone(), handlers: Arc::new(handlers), is_member };
        let join_service = JoinService { keys: keys.clone(), hooks: join_hooks };

        let mut tasks = JoinSet::new();
        tasks.spawn(accept(listener, keys, queues, stop.subscribe()));
        tasks.spawn(async move {
            let result =
                server_builder(MAX_STREAMS).serve_with_incoming(peer_service, connection_stream(peers)).await;
            log_exit("peers", &result);
        });
        tasks.spawn(async move {
            let builder = server_builder(MAX_JOIN_STREAMS)
                .max_connection_age(MAX_JOIN_CONNECTION_AGE)
                .max_connection_age_grace(Duration::ZERO);
            let result = builder.serve_with_incoming(join_service, connection_stream(joiners)).await;
            log_exit("newcomers", &result);
        });
        Ok(Self { address, stop, foreign_calls, tasks })
    }

    /// Returns the listen address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns a receiver of the connections that were meant for a node of another cluster.
    pub fn foreign_calls(&self) -> watch::Receiver<Option<ForeignCall>> {
        self.foreign_calls.clone()
    }

    /// Stops immediately and aborts in-flight calls, as a crash would. For a graceful shutdown, transfer leadership
    /// first.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.tasks.join_next().await.is_some() {}
    }
}

fn server_builder(streams: u32) -> Grpc {
    Grpc::builder()
        .max_concurrent_streams(streams)
        .http2_max_header_list_size(MAX_HEADER_BYTES)
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(HYPER_PING_TIMEOUT))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
}

fn connection_stream(mut queue: mpsc::Receiver<Connection>) -> impl Stream<Item = io::Result<Connection>> {
    stream::poll_fn(move |cx| queue.poll_recv(cx)).map(Ok)
}

/// Logs the end of a gRPC service. `whose` names its clients: `peers`, or `newcomers` for joining nodes.
fn log_exit(whose: &'static str, result: &Result<(), tonic::transport::Error>) {
    match result {
        Ok(()) => tracing::debug!(whose, "the gRPC service stopped"),
        Err(error) => tracing::error!(whose, %error, "the gRPC service failed"),
    }
}
