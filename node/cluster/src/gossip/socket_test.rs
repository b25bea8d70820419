//! Tests of chitchat directly over encrypted sockets.

use std::time::Duration;

use chitchat::{
    ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, ProtocolVersion, spawn_chitchat,
};
use tokio::time::timeout;

use super::super::encrypt::Key;
use super::*;

struct Node {
    chitchat: ChitchatHandle,
    address: SocketAddr,
    stats: Arc<SocketStats>,
}

async fn node(number: u64, seeds: &[SocketAddr], key_values: Vec<(String, String)>) -> Node {
    let udp = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let address = udp.local_addr().unwrap();
    let stats = Arc::new(SocketStats::default());
    let key = Key::derive(&[5; 32], "cluster-a").unwrap();
    let (keys, keys_rx) = watch::channel(Keyring::single(key));
    drop(keys);
    let transport = EncryptedTransport {
        udp,
        tunnels: None,
        keys: keys_rx,
        node: number,
        stats: Arc::clone(&stats),
        throttle: Arc::default(),
    };
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(number.to_string(), 1, address),
        cluster_id: "cluster-a".into(),
        gossip_interval: Duration::from_millis(50),
        listen_addr: address,
        seed_nodes: seeds.iter().map(ToString::to_string).collect(),
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_mins(1),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    let chitchat = spawn_chitchat(config, key_values, &transport).await.unwrap();
    Node { chitchat, address, stats }
}

/// A new node receives the full state in maximum-size UDP messages, which encryption makes longer.
#[tokio::test]
async fn large_state_is_delivered() {
    let incompressible = || (0..100).map(|_| rand::random_range('!'..='~')).collect::<String>();
    let key_values = (0..5_000).map(|n| (format!("key-{n}"), incompressible())).collect();
    let first = node(1, &[], key_values).await;
    let second = node(2, &[first.address], vec![]).await;
    let mut live = second.chitchat.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;
    let all = live.wait_for(|live| live.values().any(|state| state.key_values().count() == 5_000));
    timeout(Duration::from_mins(2), all).await.expect("half a megabyte arrives").unwrap();
    assert_eq!(first.stats.unsent.load(Ordering::Relaxed), 0, "no datagram was too long");
}

/// The codec recovers after bytes that chitchat cannot decode.
#[tokio::test]
async fn codec_skips_invalid_messages() {
    let mut codec = Codec::open().await.unwrap();
    for _ in 0..2 {
        codec.feed(b"sealed by a member, but no message").await.unwrap();
        assert!(codec.take().await.unwrap().is_none());
        let message = || ChitchatEnvelope {
            version: ProtocolVersion::V1,
            message: chitchat::ChitchatMessage::BadCluster,
        };
        let bytes = codec.encode(message()).await.unwrap().to_vec();
        codec.feed(&bytes).await.unwrap();
        assert_eq!(codec.take().await.unwrap(), Some(message()));
    }
}

/// Datagrams that another local process sends to the codec are ignored.
#[tokio::test]
async fn codec_accepts_only_its_own_socket() {
    let mut codec = Codec::open().await.unwrap();
    let message =
        ChitchatEnvelope { version: ProtocolVersion::V1, message: chitchat::ChitchatMessage::BadCluster };
    let bytes = codec.encode(message).await.unwrap().to_vec();
    let stranger = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    stranger.send_to(&bytes, codec.chitchat_addr).await.unwrap();
    assert!(codec.take().await.unwrap().is_none());
}
