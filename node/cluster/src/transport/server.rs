//! The server on the cluster port: one listener for the peer service and the join service.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, Stream};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tonic::transport::server::Server as Grpc;

use super::gate::Gate;
use super::handlers::{Belongs, Handlers};
use super::incoming::{Doors, Link, accept};
use super::reception::{Door, Reception};
use super::tls::Keys;

/// Maximum number of concurrent calls on one connection: a few streams plus the pending proposals.
const MOST_STREAMS: u32 = 1024;
const MOST_JOIN_STREAMS: u32 = 2;
const MOST_HEADER_BYTES: u32 = 8 << 10;
/// A connection is closed if the peer is silent for `PING_INTERVAL` plus `PING_TIMEOUT`.
pub(super) const PING_EVERY: Duration = Duration::from_secs(2);
pub(super) const PING_WAIT: Duration = Duration::from_secs(3);
/// Maximum lifetime of a joining node's connection.
const MOST_JOIN: Duration = Duration::from_secs(40);
/// The HTTP/2 flow-control window. Allows 20 MB/s at a round-trip time of 400 ms.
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
    pub belongs: Belongs,
    /// The callbacks for admitting joining nodes. With `None`, all joins are refused.
    pub reception: Option<Reception>,
}

/// A running server. Dropping it stops the server and closes its connections.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl Server {
    /// Starts the server on the current runtime.
    pub fn start(listener: TcpListener, setup: Setup) -> io::Result<Self> {
        let Setup { keys, handlers, belongs, reception } = setup;
        let address = listener.local_addr()?;
        let stop = watch::Sender::new(false);
        let (to_peers, peers) = mpsc::channel(16);
        let (to_joiners, joiners) = mpsc::channel(1);
        let doors = Doors { peers: to_peers, joiners: to_joiners };
        let gate = Gate { keys: keys.clone(), handlers: Arc::new(handlers), belongs };
        let door = Door { keys: keys.clone(), reception };

        let mut tasks = JoinSet::new();
        tasks.spawn(accept(listener, keys, doors, stop.subscribe()));
        tasks.spawn(async move {
            let served = limits(MOST_STREAMS).serve_with_incoming(gate, arriving(peers)).await;
            ended("peers", &served);
        });
        tasks.spawn(async move {
            let limits = limits(MOST_JOIN_STREAMS)
                .max_connection_age(MOST_JOIN)
                .max_connection_age_grace(Duration::ZERO);
            let served = limits.serve_with_incoming(door, arriving(joiners)).await;
            ended("newcomers", &served);
        });
        Ok(Self { address, stop, tasks })
    }

    /// Returns the listen address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops immediately and aborts in-flight calls, as a crash would. For a graceful shutdown, transfer leadership
    /// first.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.tasks.join_next().await.is_some() {}
    }
}

fn limits(streams: u32) -> Grpc {
    Grpc::builder()
        .max_concurrent_streams(streams)
        .http2_max_header_list_size(MOST_HEADER_BYTES)
        .http2_keepalive_interval(Some(PING_EVERY))
        .http2_keepalive_timeout(Some(PING_WAIT))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
}

fn arriving(links: mpsc::Receiver<Link>) -> impl Stream<Item = io::Result<Link>> {
    stream::unfold(links, |mut links| async { Some((Ok(links.recv().await?), links)) })
}

fn ended(whose: &'static str, served: &Result<(), tonic::transport::Error>) {
    match served {
        Ok(()) => tracing::debug!(whose, "the gRPC service stopped"),
        Err(error) => tracing::error!(whose, %error, "the gRPC service failed"),
    }
}
