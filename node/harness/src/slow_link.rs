//! A proxy that limits the bandwidth to a node's cluster port. A test makes the node advertise the proxy's address, so
//! that its peers connect through it.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use super::ports;

const PACKET_BYTES: usize = 4_096;
const MAX_DATAGRAM_BYTES: usize = 65_536;

/// A running link, which closes when dropped.
pub struct SlowLink {
    pub address: SocketAddr,
    connections: AbortHandle,
    gossip: AbortHandle,
    _tasks: JoinSet<()>,
}

impl SlowLink {
    /// Forwards to a loopback port. Each connection carries `bytes_per_second` towards it. Gossip is not slowed.
    pub async fn start(port: u16, bytes_per_second: u32) -> Self {
        let node = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, ports::reserve()));
        let listener = TcpListener::bind(address).await.unwrap();
        let mut tasks = JoinSet::new();
        let gossip = tasks.spawn(forward_gossip(UdpSocket::bind(address).await.unwrap(), node));
        let connections = tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((peer, _)) = listener.accept().await {
                connections.spawn(forward_connection(peer, node, bytes_per_second));
            }
        });
        Self { address, connections, gossip, _tasks: tasks }
    }

    /// Closes all connections and refuses new ones, as a firewall rule for TCP would. Gossip goes on.
    pub fn block_connections(&self) {
        self.connections.abort();
    }

    /// Drops all datagrams, as a firewall rule for UDP would. Connections go on.
    pub fn block_gossip(&self) {
        self.gossip.abort();
    }
}

async fn forward_connection(mut peer: TcpStream, node: SocketAddr, bytes_per_second: u32) -> io::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    peer.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let (mut from_peer, mut to_peer) = peer.split();
    let (mut from_node, mut to_node) = node.split();
    let towards_node = async {
        let mut packet = vec![0; PACKET_BYTES];
        while let count @ 1.. = from_peer.read(&mut packet).await? {
            to_node.write_all(&packet[..count]).await?;
            sleep(Duration::from_secs(count as u64) / bytes_per_second).await;
        }
        Ok(())
    };
    tokio::select! {
        result = towards_node => result,
        result = io::copy(&mut from_node, &mut to_peer) => result.map(drop),
    }
}

/// Forwards gossip datagrams to the node, and drops its replies. Gossip still works, because the exchanges that the
/// node itself starts bypass the link.
async fn forward_gossip(socket: UdpSocket, node: SocketAddr) {
    let mut datagram = vec![0; MAX_DATAGRAM_BYTES];
    while let Ok((count, sender)) = socket.recv_from(&mut datagram).await {
        if sender != node {
            let _node_may_be_down = socket.send_to(&datagram[..count], node).await;
        }
    }
}
