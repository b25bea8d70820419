//! chitchat stops permanently when its socket fails. The node must restart it.

use std::sync::atomic::AtomicBool;

use async_trait::async_trait;
use chitchat::ChitchatEnvelope;
use chitchat::transport::{RecvOutcome, SendOutcome, Socket};

use super::super::encrypt::{Key, Keyring};
use super::super::socket::EncryptedTransport;
use super::super::view::{NodeId, NodeInfo};
use super::super::{Gossip, start, start_with_transport};
use super::*;

/// A transport whose socket fails once on demand. The next socket works.
struct FaultyTransport {
    encrypted: EncryptedTransport,
    broken: Arc<AtomicBool>,
}

struct FaultySocket {
    socket: Box<dyn Socket>,
    broken: Arc<AtomicBool>,
}

#[async_trait]
impl Transport for FaultyTransport {
    async fn open(&self, listen: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let socket = self.encrypted.open(listen).await?;
        Ok(Box::new(FaultySocket { socket, broken: Arc::clone(&self.broken) }))
    }
}

#[async_trait]
impl Socket for FaultySocket {
    fn local_addr(&self) -> anyhow::Result<SocketAddr> {
        self.socket.local_addr()
    }

    async fn send(&mut self, to: SocketAddr, envelope: ChitchatEnvelope) -> anyhow::Result<SendOutcome> {
        self.socket.send(to, envelope).await
    }

    async fn recv(&mut self) -> anyhow::Result<RecvOutcome> {
        anyhow::ensure!(!self.broken.swap(false, Ordering::Relaxed), "it broke");
        self.socket.recv().await
    }
}

fn config(node: NodeId, seeds: &[SocketAddr]) -> Config {
    Config {
        cluster: "cluster-a".into(),
        node,
        listen: ([127, 0, 0, 1], 0).into(),
        advertise: None,
        seeds: seeds.iter().map(ToString::to_string).collect(),
        keys: Keyring::single(Key::derive(&[5; 32], "cluster-a").unwrap()),
        info: NodeInfo::default(),
        interval: Duration::from_millis(50),
    }
}

async fn until(what: &str, gossip: &Gossip, condition: impl FnMut(&View) -> bool) {
    let mut peers = gossip.peers();
    let reached = timeout(Duration::from_secs(20), peers.wait_for(condition)).await;
    reached.unwrap_or_else(|_elapsed| panic!("not in time: {what}")).unwrap();
}

#[tokio::test]
async fn gossip_restarts_after_a_socket_failure() {
    let broken = Arc::new(AtomicBool::new(false));
    let breaks = Arc::clone(&broken);
    let first = start_with_transport(config(1, &[]), |encrypted| {
        Box::new(FaultyTransport { encrypted, broken: breaks })
    })
    .await
    .unwrap();
    let second = start(config(2, &[first.address()])).await.unwrap();
    until("both", &second, |view| view.len() == 2).await;
    first.announce_findings("b");
    until("the health report", &second, |view| view[&1].status.findings == "b").await;
    let generation = second.peers().borrow()[&1].generation;

    broken.store(true, Ordering::Relaxed);
    let has_restarted = |view: &View| view.get(&1).is_some_and(|peer| peer.generation > generation);
    until("the restart", &second, has_restarted).await;
    assert!(!broken.load(Ordering::Relaxed));
    let has_report = |view: &View| view.get(&1).is_some_and(|peer| peer.status.findings == "b");
    until("the earlier health report", &second, has_report).await;
    until("node 1 sees node 2", &first, |view| view.contains_key(&2)).await;
}

#[tokio::test]
async fn peers_learn_an_address_that_was_corrected() {
    let stale: SocketAddr = ([127, 0, 0, 1], 1).into();
    let first = start(config(1, &[])).await.unwrap();
    let second = start(Config { advertise: Some(stale), ..config(2, &[first.address()]) }).await.unwrap();
    let has_address = |address| move |view: &View| view.get(&2).is_some_and(|peer| peer.gossip == address);
    until("the stale address", &first, has_address(stale)).await;

    let corrected: SocketAddr = ([127, 0, 0, 2], 1).into();
    second.move_to(corrected);
    until("the corrected address", &first, has_address(corrected)).await;
}
