//! Tests of peer authentication, call errors and timeouts.

use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

use super::super::handlers::{Caller, Handlers, Messages};
use super::super::monitor::PING_TIMEOUT;
use super::super::testing::{Cluster, LogRecorder, serve, target};
use super::super::tls::Credentials;
use super::super::{KnownKeys, Refusal};
use super::*;
use crate::identity::{ClusterId, Leaf, NodeName};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Handlers that return the caller's id, echo streams, and never respond to proposals.
fn handlers() -> Handlers {
    let mut handlers = Handlers::default();
    handlers.unary(Method::ReadIndex, async |Caller { node }: Caller, _: Bytes| {
        Ok(Bytes::from(format!("{node}")))
    });
    handlers.unary(Method::Write, async |_: Caller, _: Bytes| std::future::pending().await);
    handlers.streaming(Method::Wallet, async |_: Caller, messages: Messages| Ok(messages));
    handlers
}

async fn hello(peers: &Peers, target: &Target) -> Result<Bytes, CallError> {
    peers.call(target, Method::ReadIndex, Bytes::from_static(b"hello"), TIMEOUT).await
}

#[tokio::test]
async fn unary_and_streaming_calls_succeed() {
    let cluster = Cluster::new();
    let server = cluster.serve(1, handlers()).await;
    let peers = cluster.peers(2);
    let one = target(1, server.address());
    assert_eq!(hello(&peers, &one).await.unwrap(), "2");

    let messages = stream::iter((0..100_u8).map(|number| Bytes::from(vec![number; 1000])));
    let responses = peers.stream(&one, Method::Wallet, messages, TIMEOUT).await.unwrap();
    let responses: Vec<_> = responses.map(|response| response.unwrap()[0]).collect().await;
    assert_eq!(responses, (0..100).collect::<Vec<u8>>());
}

#[tokio::test]
async fn call_header_is_validated() {
    let cluster = Cluster::new();
    let server = cluster.serve(1, handlers()).await;
    let other = ClusterId::random();
    let call = CallHeader { cluster: cluster.id, from: 2, to: 1 };
    #[rustfmt::skip]
    let cases = [
        // certificate  call                        expected
        (2,  Some(call),                            None),
        (2,  Some(CallHeader { from: 3, ..call }),        Some(Refusal::IdentityMismatch { certificate: 2, claimed: 3 })),
        (2,  Some(CallHeader { to: 4, ..call }),          Some(Refusal::OtherNode { local: 1, requested: 4 })),
        (2,  Some(CallHeader { cluster: other, ..call }), Some(Refusal::OtherCluster { local: cluster.id, requested: other })),
        (13, Some(CallHeader { from: 13, ..call }),       Some(Refusal::Forgotten { node: 13 })),
        (2,  None, Some(Refusal::Malformed { reason: "missing header `tollgate-call-bin`".to_owned() })),
    ];
    for (certificate, call, expected) in cases {
        let peers = cluster.peers(certificate);
        let mut request = Request::new(Bytes::new());
        if let Some(call) = call {
            call.write(request.metadata_mut());
        }
        let mut grpc = peers.grpc(&target(1, server.address()), Method::ReadIndex);
        grpc.ready().await.unwrap();
        let response =
            grpc.unary(request, PathAndQuery::from_static(Method::ReadIndex.path()), RawCodec).await;
        let refusal = response.err().map(|status| Refusal::from_status(&status).expect("one of ours"));
        assert_eq!(refusal, expected, "certificate of {certificate}, {call:?}");
    }
}

#[tokio::test]
async fn unknown_methods_are_refused() {
    let cluster = Cluster::new();
    let server = cluster.serve(1, handlers()).await;
    let peers = cluster.peers(2);
    let one = target(1, server.address());
    let unhandled = peers.call(&one, Method::Vote, Bytes::new(), TIMEOUT).await.unwrap_err();
    assert_eq!(unhandled, CallError::Refused(Refusal::NoSuchCall { path: "/tollgate.Raft/Vote".to_owned() }));
    for path in ["/tollgate.Join/Join", "/", "/x/y"] {
        let mut grpc = peers.grpc(&one, Method::ReadIndex);
        grpc.ready().await.unwrap();
        let response = grpc
            .unary(peers.build_request(&one, Bytes::new()), PathAndQuery::from_static(path), RawCodec)
            .await;
        let refusal = CallError::from_status(&response.unwrap_err());
        assert_eq!(refusal, CallError::Refused(Refusal::NoSuchCall { path: path.to_owned() }));
    }
}

#[tokio::test]
async fn claimed_node_id_must_match_the_certificate() {
    let cluster = Cluster::new();
    let server = cluster.serve(1, handlers()).await;
    // Node 2 claims to be node 3, using its own certificate.
    let lying = Credentials { name: NodeName { node: 3, cluster: cluster.id }, ..cluster.credentials(2) };
    let peers = Peers::new(Keys::new(&lying).unwrap());
    let refused = hello(&peers, &target(1, server.address())).await.unwrap_err();
    assert_eq!(refused, CallError::Refused(Refusal::IdentityMismatch { certificate: 2, claimed: 3 }));
    assert!(refused.is_definite_failure());
}

#[tokio::test]
async fn cluster_mismatch_is_reported_and_logged_on_both_sides() {
    let (logged, _listening) = LogRecorder::start();
    let ours = Cluster::new();
    let theirs = Cluster::new();
    let server = ours.serve(1, handlers()).await;
    let refused = hello(&theirs.peers(2), &target(1, server.address())).await.unwrap_err();
    assert!(refused.is_definite_failure(), "{refused}");
    let text = refused.to_string();
    assert!(text.contains(&format!("another cluster, {}", ours.id)), "{text}");
    assert!(text.contains(&format!("belongs to cluster {}", theirs.id)), "{text}");

    let of_caller = format!(
        "no connection: wrong certificate: the peer claims to be node 1 of another cluster, {}",
        ours.id
    );
    let of_server = format!("a client requested cluster {}, but this is node-1.{}", theirs.id, ours.id);
    for expected in [of_caller, of_server, "it may belong to another cluster".to_owned()] {
        until(|| logged.text().contains(&expected)).await;
    }
}

#[tokio::test]
async fn forged_certificate_is_rejected() {
    let (logged, _listening) = LogRecorder::start();
    let ours = Cluster::new();
    let rogue = Cluster::new();
    let server = ours.serve(1, handlers()).await;
    // The forger knows the cluster id and the CA certificate, which are public, but not the CA key.
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let impostor = crate::identity::authority::Authority::create(ours.id, std::time::SystemTime::now());
    let forged = impostor.issue(2, key.public_key_raw(), std::time::SystemTime::now()).unwrap();
    let pkcs8 = rustls::pki_types::PrivatePkcs8KeyDer::from(key.serialize_der());
    let leaves = [
        (Leaf { chain: vec![forged], key: pkcs8.into() }, "node 2 of this cluster"),
        (rogue.leaf(2), "of another cluster"),
    ];
    for (issued, expected_log) in leaves {
        let name = NodeName { node: 2, cluster: ours.id };
        let authority = ours.authority.certificate().clone();
        let keys = Keys::new(&Credentials { name, issued, authority, known: KnownKeys::default() }).unwrap();
        let refused = hello(&Peers::new(keys), &target(1, server.address())).await.unwrap_err();
        assert!(!matches!(refused, CallError::Refused(_)), "the TLS handshake succeeded: {refused}");
        until(|| logged.text().contains(expected_log)).await;
    }
}

#[tokio::test]
async fn shared_root_does_not_admit_another_cluster() {
    let (logged, _listening) = LogRecorder::start();
    let ours = Cluster::new();
    let theirs = Cluster::new();
    // The server trusts the other cluster's CA, so only the cluster id in the certificate tells the nodes apart.
    let credentials =
        Credentials { authority: theirs.authority.certificate().clone(), ..ours.credentials(1) };
    let server = serve(Keys::new(&credentials).unwrap(), handlers(), None).await;
    // Node 2 of the other cluster knows our name and trusts our authority.
    let name = NodeName { node: 2, cluster: ours.id };
    let authority = ours.authority.certificate().clone();
    let keys =
        Keys::new(&Credentials { name, issued: theirs.leaf(2), authority, known: KnownKeys::default() })
            .unwrap();
    let refused = hello(&Peers::new(keys), &target(1, server.address())).await;
    assert!(refused.is_err(), "it was let in");
    until(|| logged.text().contains(&format!("node 2 of another cluster, {}", theirs.id))).await;
}

#[tokio::test]
async fn reassigned_address_is_detected() {
    let cluster = Cluster::new();
    let server = cluster.serve(1, handlers()).await;
    let refused = hello(&cluster.peers(2), &target(5, server.address())).await.unwrap_err();
    assert!(refused.to_string().contains("the peer claims to be node 1 of this cluster"), "{refused}");
}

#[tokio::test]
async fn invalid_handshakes_are_rejected() {
    let (logged, _listening) = LogRecorder::start();
    let cluster = Cluster::new();
    let server = cluster.serve(1, handlers()).await;
    let noises: [&[u8]; 4] =
        [b"", b"GET / HTTP/1.1\r\nhost: x\r\n\r\n", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &[22, 3, 1, 255]];
    for noise in noises {
        let mut stream = TcpStream::connect(server.address()).await.unwrap();
        stream.write_all(noise).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut response = Vec::new();
        let _cut = timeout(TIMEOUT, stream.read_to_end(&mut response)).await.expect("it is closed");
        assert!(response.len() < 100, "the server sent {} bytes", response.len());
    }
    until(|| logged.text().matches("was rejected").count() == noises.len()).await;
    assert_eq!(hello(&cluster.peers(2), &target(1, server.address())).await.unwrap(), "2");
}

#[tokio::test]
async fn call_to_an_unresponsive_server_times_out() {
    let cluster = Cluster::new();
    let peers = cluster.peers(2);
    let within = Duration::from_millis(300);
    // Accepts connections and never responds.
    let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // Completes the handshake, accepts the call, and never responds.
    let slow = cluster.serve(1, handlers()).await;
    for address in [mute.local_addr().unwrap(), slow.address()] {
        let error = peers.call(&target(1, address), Method::Write, Bytes::new(), within).await.unwrap_err();
        assert!(!error.is_definite_failure(), "{error}");
        assert!(matches!(error, CallError::TimedOut { within: limit } if limit == within), "{error:?}");
    }
    // Nothing listens at this address.
    let address = mute.local_addr().unwrap();
    drop(mute);
    let error = hello(&peers, &target(9, address)).await.unwrap_err();
    assert!(matches!(error, CallError::Unreachable { .. }), "{error:?}");
}

#[tokio::test]
async fn silent_partition_ends_streams_and_calls_recover() {
    let cluster = Cluster::new();
    let server = cluster.serve(1, handlers()).await;
    let (frozen, thaw) = watch::channel(false);
    let between = proxy(server.address(), thaw).await;
    let peers = cluster.peers(2);
    let one = target(1, between);
    let messages = stream::once(async { Bytes::from_static(b"x") }).chain(stream::pending());
    let mut responses = peers.stream(&one, Method::Wallet, messages, TIMEOUT).await.unwrap();
    assert_eq!(responses.next().await.unwrap().unwrap(), "x");

    frozen.send_replace(true);
    let ended =
        timeout(PING_INTERVAL + PING_TIMEOUT + TIMEOUT, responses.next()).await.expect("pings notice it");
    assert!(!ended.unwrap().unwrap_err().is_definite_failure());
    frozen.send_replace(false);
    assert_eq!(hello(&peers, &one).await.unwrap(), "2");
}

/// A proxy that forwards bytes, or stalls without closing the connection.
async fn proxy(to: std::net::SocketAddr, frozen: watch::Receiver<bool>) -> std::net::SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (mut near, _) = listener.accept().await.unwrap();
            let mut far = TcpStream::connect(to).await.unwrap();
            let mut frozen = frozen.clone();
            tokio::spawn(async move {
                tokio::select! {
                    _ended = copy_bidirectional(&mut near, &mut far) => {}
                    () = async { drop(frozen.wait_for(|frozen| *frozen).await) } => std::future::pending().await,
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn oversized_requests_are_rejected() {
    let cluster = Cluster::new();
    let server = cluster.serve(1, handlers()).await;
    let peers = cluster.peers(2);
    let one = target(1, server.address());
    let limit = Method::ReadIndex.max_request_bytes();
    let message = Bytes::from(vec![0; 5000]);
    let error = peers.call(&one, Method::ReadIndex, message.clone(), TIMEOUT).await.unwrap_err();
    assert_eq!(error, CallError::TooLarge { bytes: 5000, max: limit });
    // The server also enforces the limit, for senders that ignore it.
    let mut grpc = Grpc::new(peers.link(&one).channel);
    grpc.ready().await.unwrap();
    let path = PathAndQuery::from_static(Method::ReadIndex.path());
    let refused = grpc.unary(peers.build_request(&one, message), path, RawCodec).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::OutOfRange, "{refused}");
}

#[tokio::test]
async fn certificates_are_replaced_without_a_restart() {
    let cluster = Cluster::new();
    let keys = cluster.keys(1);
    let server = serve(keys.clone(), handlers(), None).await;
    let one = target(1, server.address());
    // Another CA issues the new certificate, so that a client can tell which one the server presents.
    let authority = crate::identity::authority::Authority::create(cluster.id, std::time::SystemTime::now());
    let other = Cluster { id: cluster.id, authority: Arc::new(authority) };
    let stranger = cluster.peers(2);
    assert_eq!(hello(&stranger, &one).await.unwrap(), "2");

    keys.replace(&Credentials { issued: other.leaf(1), ..cluster.credentials(1) }).unwrap();
    assert_eq!(hello(&stranger, &one).await.unwrap(), "2", "an open connection stays");
    stranger.forget(1);
    let error = hello(&stranger, &one).await.unwrap_err();
    assert!(error.to_string().contains("the peer claims to be node 1 of this cluster"), "{error}");

    // A client that trusts the other CA succeeds. The server still accepts the cluster's own certificates.
    let trusting = Credentials { authority: other.authority.certificate().clone(), ..cluster.credentials(2) };
    assert_eq!(hello(&Peers::new(Keys::new(&trusting).unwrap()), &one).await.unwrap(), "2");

    // Invalid credentials change nothing. Here the certificate and the key do not match.
    let mixed = Leaf { chain: cluster.leaf(1).chain, key: other.leaf(1).key };
    assert!(keys.replace(&Credentials { issued: mixed, ..cluster.credentials(1) }).is_err());
    assert_eq!(hello(&Peers::new(Keys::new(&trusting).unwrap()), &one).await.unwrap(), "2");
}

#[tokio::test]
async fn stopping_a_server_closes_its_connections() {
    let cluster = Cluster::new();
    let server = cluster.serve(1, handlers()).await;
    let peers = cluster.peers(2);
    let one = target(1, server.address());
    let mut responses = peers.stream(&one, Method::Wallet, stream::pending(), TIMEOUT).await.unwrap();
    server.stop().await;
    let cut = timeout(TIMEOUT, responses.next()).await.expect("at once").unwrap();
    assert!(cut.is_err());
    assert!(matches!(
        hello(&peers, &one).await.unwrap_err(),
        CallError::Unreachable { .. } | CallError::Broken { .. }
    ));
}

/// Polls until a condition holds.
async fn until(happened: impl Fn() -> bool) {
    let waited = timeout(TIMEOUT, async {
        while !happened() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    waited.await.expect("it should have happened by now");
}
