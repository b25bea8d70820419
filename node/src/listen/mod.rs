//! Accepts client connections. The node's own address (`--listen`) serves the listeners of all Gateways. Gateway ports
//! are opened and closed as the configuration changes. `Snapshot::find_listener` selects the listener for a request.
//!
//! Each address detects the protocol: cleartext HTTP/1.1, cleartext HTTP/2 with prior knowledge, or TLS if the first
//! byte starts a TLS record and a listener has a certificate for the address.

mod activity;
pub(crate) mod connection;
mod linger;
mod tls;
mod write_timeout;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tollgate_config::ActiveConfig;
use tollgate_mcp::McpGateway;
use tollgate_pipeline::call::connection::Connection;
use tollgate_pipeline::pools::{Pool, Resource};
use tollgate_runtime::compute;
use tollgate_runtime::files::Socket;
use tollgate_runtime::tasks::Spawner;
use tollgate_runtime::throttle::Throttle;
use tollgate_runtime::ticks::next_tick;
use tollgate_upstream::connect::watch_client;

use crate::dispatch::Services;
use connection::Client;
use tls::Certificates;

/// File descriptors reserved for the log, the journal, peer connections and the admin API.
const RESERVED_FILES: u64 = 256;
/// Length of the kernel's accept queue.
const BACKLOG: u32 = 4_096;
/// Max unsent response bytes in the kernel (`TCP_NOTSENT_LOWAT`). Large enough to keep a fast client busy.
#[cfg(target_os = "linux")]
const MAX_UNSENT_BYTES: u32 = 128 * 1024;
/// Delay after a failed `accept`, for example when file descriptors run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// How often the open ports are reconciled with the configuration.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(250);

/// The local address that a client connected to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) port: u16,
    /// True for the `--listen` address, false for a port opened for a Gateway.
    pub(crate) is_node_address: bool,
}

/// State shared by all listening sockets and their connections.
#[derive(Clone)]
pub(crate) struct ListenerContext {
    pub(crate) gateway: Arc<McpGateway>,
    pub(crate) services: Arc<Services>,
    pub(crate) certificates: Certificates,
    pub(crate) spawner: Spawner,
    /// Becomes true on SIGTERM.
    pub(crate) draining: watch::Receiver<bool>,
    /// The node's connection limit. A permit is taken before each `accept`.
    connection_permits: Arc<Semaphore>,
    /// The same limit, divided among callers, so that one caller cannot take all connections.
    connections: Arc<Pool>,
}

impl ListenerContext {
    pub(crate) fn new(
        services: Arc<Services>,
        spawner: Spawner,
        draining: watch::Receiver<bool>,
        max_connections: usize,
    ) -> Self {
        let gateway = Arc::clone(&services.gateway);
        let certificates = Certificates::default();
        certificates.load(&gateway.config.latest().snapshot);
        let connection_permits = Arc::new(Semaphore::new(max_connections));
        let connections = Pool::new(Resource::Connections, max_connections);
        Self { gateway, services, certificates, spawner, draining, connection_permits, connections }
    }

    /// Counts an accepted connection toward the node's limit.
    pub(crate) fn connection(&self, accepted: OwnedSemaphorePermit) -> Arc<Connection> {
        Connection::new(&self.connections, accepted)
    }
}

/// Lowers the `wanted` connection limit to what the file descriptor limit allows. Each connection may need a second
/// descriptor for its upstream.
pub(crate) fn max_connections(wanted: u32, open_files: u64) -> usize {
    let capacity = (open_files.saturating_sub(RESERVED_FILES) / 2).max(1);
    if capacity < u64::from(wanted) {
        tracing::info!("the limit of {open_files} open files allows only {capacity} client connections");
    }
    usize::try_from(capacity.min(wanted.into())).unwrap_or(usize::MAX)
}

/// Binds with `SO_REUSEADDR`, so that a restart does not wait for old connections in `TIME_WAIT`.
pub(crate) fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket =
        if address.is_ipv4() { tokio::net::TcpSocket::new_v4()? } else { tokio::net::TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Accepts connections until the node drains or `closed` becomes true.
pub(crate) async fn serve(
    listener: TcpListener,
    address: Address,
    context: ListenerContext,
    mut closed: watch::Receiver<bool>,
) {
    let mut draining = context.draining.clone();
    let warnings = Throttle::default();
    loop {
        if context.connection_permits.available_permits() == 0 && warnings.is_due() {
            let limit = context.connections.limit();
            tracing::warn!(limit, "this node has reached its connection limit, so new connections wait");
        }
        let accepted = tokio::select! {
            accepted = accept(&listener, &context.connection_permits) => accepted,
            Ok(_) = draining.wait_for(|draining| *draining) => return,
            Ok(_) = closed.wait_for(|closed| *closed) => return,
        };
        let (stream, peer, permit) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                if warnings.is_due() {
                    tracing::warn!(port = address.port, %error, "cannot accept a client connection; trying again");
                }
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        // This fails only if the client has already gone. `into_std` detaches the socket from the current runtime, so
        // that it can move to a worker's.
        let Ok(stream) = configure(&stream).and_then(|()| stream.into_std()) else { continue };
        let link = context.connection(permit);
        let task = connection::serve(stream, Client { peer, address, link }, context.clone());
        context.spawner.spawn_on(context.gateway.workers.next(), "connection", compute::movable(task));
    }
}

async fn accept(
    listener: &TcpListener,
    permits: &Arc<Semaphore>,
) -> io::Result<(TcpStream, SocketAddr, OwnedSemaphorePermit)> {
    let permit = Arc::clone(permits).acquire_owned().await.map_err(io::Error::other)?;
    Socket::Client.check_room()?;
    let (stream, peer) = listener.accept().await?;
    Ok((stream, peer, permit))
}

fn configure(stream: &TcpStream) -> io::Result<()> {
    // Without this, the last chunk of a stream waits 40 ms for the client's delayed ACK.
    stream.set_nodelay(true)?;
    watch_client(stream)?;
    limit_unsent_bytes(stream)
}

/// By default the kernel buffers megabytes and accepts no more until a third of them are sent. A slow client would then
/// look stalled, although it is still reading.
#[cfg(target_os = "linux")]
fn limit_unsent_bytes(stream: &TcpStream) -> io::Result<()> {
    socket2::SockRef::from(stream).set_tcp_notsent_lowat(MAX_UNSENT_BYTES)
}

#[cfg(not(target_os = "linux"))]
fn limit_unsent_bytes(_stream: &TcpStream) -> io::Result<()> {
    Ok(())
}

/// When Gateway ports are opened in addition to the node's own address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortPolicy {
    All,
    /// Only if some listener is not reachable through the node's own address. Then all ports are opened.
    AsNeeded,
}

/// Updates the certificates and the open Gateway ports when the configuration changes. `own` is the `--listen` address.
pub(crate) async fn reconcile_gateways(own: SocketAddr, ports: PortPolicy, context: ListenerContext) {
    let mut open = GatewayPorts { own, open: BTreeMap::new(), failed: BTreeSet::new() };
    let mut draining = context.draining.clone();
    let mut seen_revision = 0;
    let mut wanted = BTreeSet::new();
    loop {
        let config = context.gateway.config.latest();
        if config.revision != seen_revision {
            seen_revision = config.revision;
            context.certificates.load(&config.snapshot);
            wanted = wanted_ports(&config, own.port(), ports);
        }
        drop(config);
        open.reconcile(&wanted, &context);
        tokio::select! {
            () = next_tick(RECONCILE_INTERVAL) => {}
            Ok(_) = draining.wait_for(|draining| *draining) => return,
        }
    }
}

/// The ports that are opened for Gateways.
struct GatewayPorts {
    /// The `--listen` address.
    own: SocketAddr,
    /// By open port, the sender that closes it.
    open: BTreeMap<u16, watch::Sender<bool>>,
    /// The ports whose failure has been logged.
    failed: BTreeSet<u16>,
}

impl GatewayPorts {
    /// Closes the ports that are not wanted, and tries to open the missing ones.
    fn reconcile(&mut self, wanted: &BTreeSet<u16>, context: &ListenerContext) {
        let own = self.own;
        let address = own.ip();
        self.failed.retain(|port| wanted.contains(port));
        for (_, close) in self.open.extract_if(.., |port, _| !wanted.contains(port)) {
            close.send_replace(true);
        }
        for &port in wanted {
            if self.open.contains_key(&port) {
                continue;
            }
            match bind(SocketAddr::new(address, port)) {
                Ok(listener) => {
                    let (close, closed) = watch::channel(false);
                    self.open.insert(port, close);
                    tracing::info!(%address, port, "listening on a Gateway port");
                    let address = Address { port, is_node_address: false };
                    context.spawner.spawn("gateway port", serve(listener, address, context.clone(), closed));
                }
                Err(error) => {
                    let is_first_failure = self.failed.insert(port);
                    if is_first_failure {
                        tracing::warn!(
                            %address, port, %error, %own,
                            "cannot open a Gateway port: its listeners are reachable only through the --listen address \
                             until the port can be opened"
                        );
                    }
                }
            }
        }
    }
}

fn wanted_ports(config: &ActiveConfig, own: u16, ports: PortPolicy) -> BTreeSet<u16> {
    if ports == PortPolicy::AsNeeded && config.snapshot.serves_all_listeners_at(own) {
        return BTreeSet::new();
    }
    config
        .snapshot
        .listeners
        .iter()
        .filter_map(tollgate_crds::Listener::node_port)
        .filter(|port| *port != own)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_connection_limit_reserves_file_descriptors() {
        for (open_files, connections) in [(1_024, 384), (100, 1), (1 << 20, 16_384)] {
            assert_eq!(max_connections(16_384, open_files), connections, "{open_files}");
        }
    }
}
