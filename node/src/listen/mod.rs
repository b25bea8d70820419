//! Addresses: where clients connect. The node's own stands for the listeners of all Gateways; the ports that they name are opened
//! beside it, and closed again when the configuration no longer has them. Which listener takes a request says `Snapshot::door`.
//!
//! An address speaks what the client speaks: HTTP/1.1 or HTTP/2 by prior knowledge in clear text, or TLS if the first byte
//! is a TLS record's and a listener has a certificate there.

mod activity;
mod connection;
mod linger;
mod patient;
mod tls;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};

use crate::config::Active;
use crate::request::gateway::Gateway;

use tls::Certificates;
use tollgate_runtime::tasks::Spawner;
use tollgate_runtime::workers::Workers;

/// Open client connections; more wait to be accepted.
const MOST_CONNECTIONS: usize = 16_384;
/// Open files that are left to the log, the journal, other nodes and the admin API.
const OWN_FILES: u64 = 256;
/// Pending connections that the kernel keeps.
const BACKLOG: u32 = 4_096;
/// What the kernel keeps of an answer before it is sent: enough for a fast client never to wait for us.
#[cfg(target_os = "linux")]
const UNSENT_BYTES: u32 = 128 * 1024;
/// After an accept failed for lack of something (file descriptors), give it time to come back.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How often the ports are compared with the configuration.
const RECONCILE_EVERY: Duration = Duration::from_millis(200);

/// Where a client connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) port: u16,
    /// The node's own; else one that a Gateway names.
    pub(crate) is_own: bool,
}

/// What every address needs.
#[derive(Clone)]
pub(crate) struct Lobby {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) certificates: Certificates,
    pub(crate) workers: Workers,
    pub(crate) spawner: Spawner,
    /// True from SIGTERM on.
    pub(crate) draining: watch::Receiver<bool>,
    seats: Arc<Semaphore>,
}

impl Lobby {
    pub(crate) fn new(
        gateway: Arc<Gateway>,
        workers: Workers,
        spawner: Spawner,
        draining: watch::Receiver<bool>,
        open_files: u64,
    ) -> Self {
        let certificates = Certificates::default();
        certificates.load(&gateway.config.latest().snapshot);
        Self {
            gateway,
            certificates,
            workers,
            spawner,
            draining,
            seats: Arc::new(Semaphore::new(seats(open_files))),
        }
    }
}

/// As many connections as leave room for the node's own files. Each may need one more, to a provider.
fn seats(open_files: u64) -> usize {
    let room = open_files.saturating_sub(OWN_FILES) / 2;
    usize::try_from(room).unwrap_or(usize::MAX).clamp(1, MOST_CONNECTIONS)
}

/// Binds an address. `SO_REUSEADDR`, so that a restart need not wait for old connections to fade.
pub(crate) fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket =
        if address.is_ipv4() { tokio::net::TcpSocket::new_v4()? } else { tokio::net::TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Serves one address until draining, or until `closed`.
pub(crate) async fn serve(
    listener: TcpListener,
    at: Address,
    lobby: Lobby,
    mut closed: watch::Receiver<bool>,
) {
    let mut draining = lobby.draining.clone();
    loop {
        let accepted = tokio::select! {
            accepted = accept(&listener, &lobby.seats) => accepted,
            Ok(_) = draining.wait_for(|draining| *draining) => return,
            Ok(_) = closed.wait_for(|closed| *closed) => return,
        };
        let Ok((stream, peer, seat)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let Ok(stream) = stream.into_std() else { continue };
        let lobby_of_connection = lobby.clone();
        let task = async move {
            connection::serve(stream, peer, at, lobby_of_connection).await;
            drop(seat);
        };
        lobby.spawner.spawn_on(lobby.workers.next(), "connection", task);
    }
}

async fn accept(
    listener: &TcpListener,
    seats: &Arc<Semaphore>,
) -> io::Result<(TcpStream, SocketAddr, tokio::sync::OwnedSemaphorePermit)> {
    let seat = Arc::clone(seats).acquire_owned().await.map_err(io::Error::other)?;
    let (stream, peer) = listener.accept().await?;
    // Without this, the last chunk of a stream waits for the client's delayed acknowledgement: 40 ms.
    stream.set_nodelay(true)?;
    hold_little_back(&stream)?;
    Ok((stream, peer, seat))
}

/// Otherwise the kernel takes megabytes at once and then nothing until a third of them is gone: a slow client that takes
/// all it can would pass for one that takes nothing.
#[cfg(target_os = "linux")]
fn hold_little_back(stream: &TcpStream) -> io::Result<()> {
    socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES)
}

#[cfg(not(target_os = "linux"))]
fn hold_little_back(_stream: &TcpStream) -> io::Result<()> {
    Ok(())
}

/// Which ports of Gateways are opened beside the node's own address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ports {
    All,
    /// None, as long as the own address leads to every listener; else all.
    AsNeeded,
}

/// Follows the Gateways as the configuration changes: their certificates, and their ports beside the node's `own` address.
pub(crate) async fn follow_gateways(own: SocketAddr, ports: Ports, lobby: Lobby) {
    let address = own.ip();
    let mut open: BTreeMap<u16, watch::Sender<bool>> = BTreeMap::new();
    let mut draining = lobby.draining.clone();
    let mut seen_revision = 0;
    loop {
        let config = lobby.gateway.config.latest();
        if config.revision != seen_revision {
            seen_revision = config.revision;
            lobby.certificates.load(&config.snapshot);
            let wanted = wanted_ports(&config, own.port(), ports);
            open.retain(|port, close| {
                let keep = wanted.contains(port);
                if !keep {
                    let _its_door_may_be_gone = close.send(true);
                }
                keep
            });
            for port in wanted {
                if open.contains_key(&port) {
                    continue;
                }
                match bind(SocketAddr::new(address, port)) {
                    Ok(listener) => {
                        let (close, closed) = watch::channel(false);
                        open.insert(port, close);
                        tracing::info!(%address, port, "listening for a Gateway");
                        lobby.spawner.spawn(
                            "gateway port",
                            serve(listener, Address { port, is_own: false }, lobby.clone(), closed),
                        );
                    }
                    Err(error) => {
                        tracing::warn!(%address, port, %error, %own, "a Gateway's port can't be opened: only the node's own address leads there");
                    }
                }
            }
        }
        drop(config);
        tokio::select! {
            () = tokio::time::sleep(RECONCILE_EVERY) => {}
            Ok(_) = draining.wait_for(|draining| *draining) => return,
        }
    }
}

fn wanted_ports(config: &Active, own: u16, ports: Ports) -> Vec<u16> {
    if ports == Ports::AsNeeded && config.snapshot.is_whole_at(own) {
        return Vec::new();
    }
    let ports = config.snapshot.listeners.iter().map(|listener| listener.port);
    let mut ports: Vec<u16> = ports.filter(|port| *port != own).collect();
    ports.sort_unstable();
    ports.dedup();
    ports
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_files_for_the_node() {
        for (open_files, connections) in [(1_024, 384), (100, 1), (1 << 20, MOST_CONNECTIONS)] {
            assert_eq!(seats(open_files), connections, "{open_files}");
        }
    }
}
