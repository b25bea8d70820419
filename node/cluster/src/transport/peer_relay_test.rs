//! Tests of peer relays through another member.

use std::net::SocketAddr;

use bytes::Bytes;
use tokio::net::TcpListener;

use super::super::handlers::Caller;
use super::super::testing::{Cluster, target};
use super::super::{Server, Target};
use super::*;

const SOON: Duration = Duration::from_secs(10);

fn hello() -> Handlers {
    let mut handlers = Handlers::default();
    handlers.unary(Method::ReadIndex, async |Caller { node }: Caller, _: Bytes| {
        Ok(Bytes::from(format!("{node}")))
    });
    handlers.streaming(Method::Wallet, async |_: Caller, messages: Messages| Ok(messages));
    handlers
}

/// A member that knows where the others are.
async fn member(cluster: &Cluster, node: u64, others: &[(u64, SocketAddr)]) -> Server {
    let mut handlers = hello();
    let peers = cluster.peers(node);
    peers.set_addresses(others.iter().map(|(node, address)| (*node, address.to_string())).collect());
    serve(&mut handlers, &peers);
    cluster.serve(node, handlers).await
}

/// A listener that accepts connections and never responds, like a node behind a partition.
async fn silent_listener() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

async fn call(peers: &Peers, destination: &Target) -> Result<Bytes, CallError> {
    peers.call(destination, Method::ReadIndex, Bytes::new(), SOON).await
}

#[tokio::test]
async fn unreachable_node_is_reached_through_another_member() {
    let cluster = Cluster::new();
    let leader = cluster.serve(1, hello()).await;
    let between = member(&cluster, 2, &[(1, leader.address())]).await;
    let lost = member(&cluster, 3, &[]).await;
    let (_cut, nowhere) = silent_listener().await;
    let peers = cluster.peers(4);
    let seen = [(1, nowhere), (2, between.address()), (3, lost.address())];
    peers.set_addresses(seen.iter().map(|(node, address)| (*node, address.to_string())).collect());
    let one = target(1, nowhere);
    // The leader itself responds, and sees the original caller.
    assert_eq!(call(&peers, &one).await.unwrap(), "4");

    let large = |number: u8| Bytes::from(vec![number; 3 * MAX_CHUNK_BYTES + 1]);
    let responses = peers.stream(&one, Method::Wallet, stream::iter((0..50).map(large)), SOON).await.unwrap();
    let responses: Vec<_> = responses.map(|response| response.unwrap()).collect().await;
    assert!(responses == (0..50).map(large).collect::<Vec<_>>(), "all of it, in its order");

    // When the intermediate member stops, its peer relays close and no call hangs.
    between.stop().await;
    assert!(call(&peers, &one).await.is_err());
}

#[tokio::test]
async fn peer_relays_lead_only_to_members() {
    let cluster = Cluster::new();
    let (_stranger, elsewhere) = silent_listener().await;
    let between = member(&cluster, 2, &[]).await;
    let peers = cluster.peers(4);
    for (first, why) in [
        (pack(&9_u64), "the address of node 9 is unknown"),
        (pack(&elsewhere.to_string()), "malformed message"),
        (Bytes::new(), "malformed message"),
    ] {
        let messages = stream::iter([first]);
        let refused = peers.stream(&target(2, between.address()), Method::PeerRelay, messages, SOON).await;
        let refused = refused.err().expect("no way").to_string();
        assert!(refused.contains(why), "{refused}");
    }
}

#[tokio::test]
async fn failed_peer_relay_is_not_retried_on_every_call() {
    let cluster = Cluster::new();
    let (gone, nowhere) = silent_listener().await;
    drop(gone);
    let between = member(&cluster, 2, &[(1, nowhere)]).await;
    let peers = cluster.peers(4);
    peers.set_addresses([(1, nowhere.to_string()), (2, between.address().to_string())].into());
    for _ in 0..20 {
        assert!(matches!(call(&peers, &target(1, nowhere)).await, Err(CallError::Unreachable { .. })));
    }
    let peer_relays = peers.peer_relays().expect("it may ask others");
    let failed_at = peer_relays.failed_at.lock().get(&1).copied().expect("it asked");
    assert!(call(&peers, &target(1, nowhere)).await.is_err());
    assert_eq!(peer_relays.failed_at.lock().get(&1), Some(&failed_at), "once");
}
