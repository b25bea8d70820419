//! Tests of joining: which nodes are admitted, and what a node can call before that.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::SystemTime;

use bytes::Bytes;
use parking_lot::Mutex;
use rustls::client::WebPkiServerVerifier;
use tokio::io::AsyncReadExt;

use super::super::handlers::Handlers;
use super::super::join_service::{Applicant, JoinCredentials, JoinHooks};
use super::super::testing::{Cluster, serve, target};
use super::super::{Caller, Credentials, Keys, Method, Peers, Server};
use super::*;
use crate::identity::directory::Directory;
use crate::identity::node_identity::NodeIdentity;
use crate::identity::secret::ClusterSecret;
use crate::identity::token::TokenHash;

/// A cluster that accepts joins.
struct JoinableCluster {
    cluster: Cluster,
    secret: ClusterSecret,
    token: Arc<Mutex<TokenHash>>,
    registered: Arc<Mutex<BTreeMap<[u8; 16], u64>>>,
    server: Server,
}

impl JoinableCluster {
    async fn with(expires: Option<SystemTime>) -> (Self, JoinToken) {
        let cluster = Cluster::new();
        let token = JoinToken::new(cluster.id, cluster.authority.fingerprint(), expires);
        let hash = Arc::new(Mutex::new(token.hash()));
        let registered = Arc::default();
        let secret = ClusterSecret::random();
        let credentials = JoinCredentials {
            token: token.hash(),
            authority: Arc::clone(&cluster.authority),
            secret: secret.clone(),
        };
        let hooks = JoinHooks {
            credentials: {
                let hash = Arc::clone(&hash);
                Arc::new(move || Ok(JoinCredentials { token: *hash.lock(), ..credentials.clone() }))
            },
            register: {
                let registered: Arc<Mutex<BTreeMap<_, _>>> = Arc::clone(&registered);
                Arc::new(move |Applicant { request, member: _ }| {
                    let mut registered = registered.lock();
                    let next = 10 + registered.len() as u64;
                    let node = *registered.entry(request).or_insert(next);
                    Box::pin(async move { Ok(node) })
                })
            },
        };
        let mut handlers = Handlers::default();
        handlers.unary(Method::ReadIndex, async |Caller { node }: Caller, _: Bytes| {
            Ok(Bytes::from(format!("{node}")))
        });
        let server = serve(cluster.keys(1), handlers, Some(hooks)).await;
        (Self { cluster, secret, token: hash, registered, server }, token)
    }

    fn addresses(&self) -> Vec<String> {
        vec![self.server.address().to_string()]
    }
}

fn member() -> Member {
    Member { name: "n2".to_owned(), address: "127.0.0.1:1".to_owned(), ..Member::default() }
}

fn empty() -> (tempfile::TempDir, Directory) {
    let data = tempfile::tempdir().unwrap();
    let directory = Directory::open(data.path()).unwrap();
    (data, directory)
}

#[tokio::test]
async fn valid_token_admits_a_node() {
    let (open, token) = JoinableCluster::with(None).await;
    let (_data, directory) = empty();
    let newcomer = JoiningNode::load_or_create(&directory).unwrap();
    let admitted = join(&open.addresses(), &token, newcomer, member()).await.unwrap();
    // A retry after a lost response gets the same node id.
    let again = join(&open.addresses(), &token, JoiningNode::load_or_create(&directory).unwrap(), member())
        .await
        .unwrap();
    assert_eq!(again.name(), admitted.name());
    assert_eq!(open.registered.lock().len(), 1);

    let identity = NodeIdentity::joined(directory, admitted, SystemTime::now()).unwrap();
    assert_eq!((identity.name().node, identity.secret()), (10, &open.secret));
    let peers = Peers::new(Keys::new(&Credentials::from_identity(&identity)).unwrap());
    let response = peers
        .call(&target(1, open.server.address()), Method::ReadIndex, Bytes::new(), Duration::from_secs(10))
        .await;
    assert_eq!(response.unwrap(), "10");
}

#[tokio::test]
async fn invalid_token_is_refused_with_a_reason() {
    let (open, token) = JoinableCluster::with(None).await;
    let yesterday = SystemTime::now() - Duration::from_hours(24);
    let (past, expired) = JoinableCluster::with(Some(yesterday)).await;
    let (other, foreign) = JoinableCluster::with(None).await;
    let guessed = JoinToken::new(token.cluster, token.fingerprint, None);
    let misled = JoinToken { fingerprint: foreign.fingerprint, ..token.clone() };
    let another = format!("another cluster, {}", open.cluster.id);
    #[rustfmt::skip]
    let cases = [
        // seed    token      expected                      why
        (&open, &guessed,  "not valid for this cluster"), // another secret
        (&past, &expired,  "expired"),                    // right, but too late
        (&open, &foreign,  another.as_str()),             // the token of another cluster
        (&open, &misled,   "the peer claims to be node 1"), // an authority that the token does not name
        (&other, &token,   "another cluster"),            // another cluster at that address
    ];
    for (seed, token, expected) in cases {
        let (_data, directory) = empty();
        let error =
            join(&seed.addresses(), token, JoiningNode::load_or_create(&directory).unwrap(), member())
                .await
                .unwrap_err();
        assert!(error.to_string().contains(expected), "expected `{expected}`: {error}");
        assert!(seed.registered.lock().is_empty(), "an id was given to {error}");
    }
}

#[tokio::test]
async fn replaced_token_is_rejected() {
    let (open, old) = JoinableCluster::with(None).await;
    let new = JoinToken::new(old.cluster, old.fingerprint, None);
    *open.token.lock() = new.hash();
    for (token, let_in) in [(&old, false), (&new, true)] {
        let (_data, directory) = empty();
        let joined =
            join(&open.addresses(), token, JoiningNode::load_or_create(&directory).unwrap(), member()).await;
        assert_eq!(joined.is_ok(), let_in, "{joined:?}");
    }
}

#[tokio::test]
async fn join_tries_the_next_address_on_failure() {
    let (open, token) = JoinableCluster::with(None).await;
    let gone: SocketAddr = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let plain = Cluster::new().serve(1, Handlers::default()).await;
    let addresses = [gone.to_string(), plain.address().to_string()];
    let (_data, directory) = empty();
    let error = join(&addresses, &token, JoiningNode::load_or_create(&directory).unwrap(), member())
        .await
        .unwrap_err();
    assert!(matches!(&error, JoinError::Unavailable { tried } if tried.len() == 2), "{error}");
    let with_one_more = [&addresses[..], &open.addresses()].concat();
    join(&with_one_more, &token, JoiningNode::load_or_create(&directory).unwrap(), member()).await.unwrap();
}

#[tokio::test]
async fn joining_node_can_call_only_join() {
    let (open, token) = JoinableCluster::with(None).await;
    let stream = connect(&open.addresses()[0], join_server_name(token.cluster), Arc::new(config(&token)))
        .await
        .unwrap();
    let channel =
        Endpoint::from_static("http://join").connect_with_connector_lazy(ExistingConnection(Some(stream)));
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.unwrap();
    let path = PathAndQuery::from_static(Method::ReadIndex.path());
    let status = grpc.unary(Request::new(Bytes::new()), path, RawCodec).await.unwrap_err();
    let expected = Refusal::NoSuchCall { path: Method::ReadIndex.path().to_owned() };
    assert_eq!(Refusal::from_status(&status), Some(expected));

    // Without the join ALPN protocol, a client certificate is required.
    let mut roots = rustls::RootCertStore::empty();
    roots.add(open.cluster.authority.certificate().clone()).unwrap();
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build().unwrap();
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .unwrap()
        .with_webpki_verifier(verifier)
        .with_no_client_auth();
    let name = crate::identity::NodeName { node: 1, cluster: token.cluster };
    for protocols in [vec![], vec![b"tollgate/1".to_vec()]] {
        config.alpn_protocols = protocols;
        let stream = connect(&open.addresses()[0], name.server_name(), Arc::new(config.clone())).await;
        // In TLS 1.3, the client learns this only after it has finished its part of the handshake.
        let mut stream = stream.unwrap();
        let error = stream.read(&mut [0; 1]).await.unwrap_err();
        assert!(error.to_string().contains("CertificateRequired"), "{error}");
    }
}

#[tokio::test]
async fn unresponsive_seed_is_skipped() {
    let (open, token) = JoinableCluster::with(None).await;
    // Another joining node: its port is bound, but not served yet.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut addresses = vec![silent.local_addr().unwrap().to_string()];
    addresses.extend(open.addresses());
    let (_data, directory) = empty();
    let alone =
        join(&addresses[..1], &token, JoiningNode::load_or_create(&directory).unwrap(), member()).await;
    let error = alone.unwrap_err();
    let expected = CallError::TimedOut { within: HANDSHAKE_TIMEOUT };
    assert!(error.to_string().contains(&expected.to_string()), "not the short timeout: {error}");
    let admitted =
        join(&addresses, &token, JoiningNode::load_or_create(&directory).unwrap(), member()).await.unwrap();
    assert_eq!(admitted.name().node, 10);
}

#[tokio::test]
async fn seeds_are_deduplicated_and_exclude_the_own_address() {
    let names = ["127.0.0.1:7", "localhost:7", "127.0.0.1:8", "no-such-name.invalid:7"].map(str::to_owned);
    let found = resolve_all(&names, "127.0.0.1:8").await;
    let four: Vec<&str> =
        found.iter().map(String::as_str).filter(|address| !address.starts_with('[')).collect();
    // A name that does not resolve is kept, so that the connection attempt reports the error.
    assert_eq!(four, ["127.0.0.1:7", "no-such-name.invalid:7"]);
}
