//! Test nodes that are assembled as in `tollgate run`, on the loopback interface, with in-memory logs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use openraft::{Config, Raft};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tollgate_cluster::engine::memory::MemoryDisk;
use tollgate_cluster::engine::writer::{self, WriterThread};
use tollgate_cluster::identity::authority::Authority;
use tollgate_cluster::identity::directory::Directory;
use tollgate_cluster::identity::node_identity::{NodeIdentity, OpenedDirectory};
use tollgate_cluster::identity::token::{JoinToken, TokenHash};
use tollgate_cluster::identity::{ClusterId, JoiningNode};
use tollgate_cluster::raft::abstention::Abstention;
use tollgate_cluster::raft::forward::{self, Forward};
use tollgate_cluster::raft::log_store::LogStore;
use tollgate_cluster::raft::network::{self, HandlerContext, Network};
use tollgate_cluster::raft::replica::Replica;
use tollgate_cluster::raft::state_machine::{Offload, Setup as MachineSetup, StateMachine};
use tollgate_cluster::raft::types::{Member, Types};
use tollgate_cluster::run::{FailOpen, PeerQuery};
use tollgate_cluster::snapshots::SnapshotStore;
use tollgate_cluster::snapshots::directory::Disk;
use tollgate_cluster::state::ciphertext::Ciphertext;
use tollgate_cluster::state::cluster::{self, Bootstrap, FORMAT, Secrets};
use tollgate_cluster::state::nodes::{FIRST_NODE, Registration};
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_cluster::transport::join::join;
use tollgate_cluster::transport::{
    Applicant, Credentials, Handlers, JoinCredentials, JoinHooks, Keys, Peers, Refusal, Server, Setup,
};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

/// A running node.
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) member: Member,
    pub(crate) raft: Raft<Types, StateMachine>,
    pub(crate) forward: Forward,
    pub(crate) replica: Replica,
    pub(crate) peer_query: PeerQuery,
    server: Option<Server>,
    _log: WriterThread,
    _data: tempfile::TempDir,
}

/// Bootstraps a cluster. Returns its first node and the join token.
pub(crate) async fn bootstrap() -> (Node, JoinToken) {
    let (data, directory) = empty();
    let identity = NodeIdentity::bootstrap(directory, FIRST_NODE, SystemTime::now()).unwrap();
    let token = identity.token().unwrap().unwrap();
    let authority = cluster::Authority {
        certificate: identity.authority().to_vec(),
        key: Ciphertext(identity.encrypted_authority_key().unwrap().to_vec()),
    };
    let join_token = Some(token.hash().0);
    let secrets = Secrets { join_token, authority: Some(authority), gossip_keys: Vec::new() };
    let cluster = identity.name().cluster.bytes();
    let node = start(identity, data, listen().await).await;
    node.raft.initialize(BTreeMap::from([(node.id, node.member.clone())])).await.unwrap();
    let first = node.member.clone();
    let founding = Bootstrap { cluster, format: FORMAT, first, voters: 3, secrets };
    let founded = node.forward.write(Proposal::Bootstrap(Box::new(founding)), TIMEOUT).await.unwrap();
    assert_eq!(founded.applied, Applied::Bootstrapped);
    (node, token)
}

/// Starts a node that joins through `seed`.
pub(crate) async fn join_at(seed: &Node, token: &JoinToken) -> Node {
    let (data, directory) = empty();
    let listener = listen().await;
    let member = member(&listener);
    let joining_node = JoiningNode::load_or_create(&directory).unwrap();
    let admitted =
        join(std::slice::from_ref(&seed.member.address), token, joining_node, member).await.unwrap();
    let identity = NodeIdentity::joined(directory, admitted, SystemTime::now()).unwrap();
    start(identity, data, listener).await
}

fn empty() -> (tempfile::TempDir, Directory) {
    let data = tempfile::tempdir().unwrap();
    let directory = Directory::open(data.path()).unwrap();
    match NodeIdentity::open(directory).unwrap() {
        OpenedDirectory::Empty(directory) => (data, directory),
        OpenedDirectory::Existing(identity) => panic!("an empty directory knows {identity:?}"),
    }
}

async fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

fn member(listener: &TcpListener) -> Member {
    let address = listener.local_addr().unwrap().to_string();
    Member { name: format!("on {address}"), address, ..Member::default() }
}

async fn start(identity: NodeIdentity, data: tempfile::TempDir, listener: TcpListener) -> Node {
    let id = identity.name().node;
    let member = member(&listener);
    let keys = Keys::new(&Credentials::from_identity(&identity)).unwrap();
    let peers = Peers::new(keys.clone());
    let snapshots =
        SnapshotStore::open(Arc::new(Disk::open(data.path().join("snapshots")).unwrap())).unwrap();
    let setup = MachineSetup { seed: id, listener: Arc::new(|_event| {}), offload: Offload::Threads };
    let (machine, _damaged) = StateMachine::open(snapshots.clone(), setup).unwrap();
    let replica = machine.replica();
    let (log, thread) = writer::start(MemoryDisk::default().open()).unwrap();
    let log = LogStore::open(log).await.unwrap();
    let config = Config {
        heartbeat_interval: 100,
        election_timeout_min: 300,
        election_timeout_max: 600,
        install_snapshot_timeout: 60_000,
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(false),
        max_in_snapshot_log_to_keep: 0,
        ..Config::default()
    };
    let config = Arc::new(config.validate().unwrap());
    let raft = Raft::new(id, config, Network::new(peers.clone()), log, machine).await.unwrap();
    let peer_query = PeerQuery::new(peers.clone(), replica.clone());
    let forward = Forward::new(raft.clone(), peers.clone());
    let identity = Arc::new(Mutex::new(identity));

    let mut handlers = Handlers::default();
    let region = String::new();
    let abstention = Abstention::default();
    let context = HandlerContext {
        raft: raft.clone(),
        snapshots,
        peers: peers.clone(),
        region,
        abstention,
        heartbeat_at: Arc::default(),
    };
    network::serve(&mut handlers, &context);
    forward::serve(&mut handlers, &raft);
    peer_query.serve(&mut handlers, FORMAT, Arc::new(FailOpen::load(data.path(), &member.name)));
    let hooks = Some(join_hooks(replica.clone(), forward.clone(), Arc::clone(&identity)));
    let known = replica.clone();
    // Check "not forgotten" instead of "registered": a new node knows no members until the leader has replicated to it.
    let is_member = Arc::new(move |node| {
        known.with_state(|state| state.nodes().forgotten().all(|(gone, _)| gone != node))
    });
    let server = Server::start(listener, Setup { keys, handlers, is_member, join_hooks: hooks }).unwrap();
    Node { id, member, raft, forward, replica, peer_query, server: Some(server), _log: thread, _data: data }
}

fn join_hooks(replica: Replica, forward: Forward, identity: Arc<Mutex<NodeIdentity>>) -> JoinHooks {
    let credentials = move || {
        let not_yet = || Refusal::Busy { what: "this node has not heard of its cluster yet".to_owned() };
        let (id, secrets) = replica
            .with_state(|state| state.cluster().map(|cluster| (cluster.id, cluster.secrets.clone())))
            .ok_or_else(not_yet)?;
        let secret = identity.lock().secret().clone();
        let cluster = ClusterId::from_bytes(id).ok_or_else(not_yet)?;
        let authority = secrets.authority.ok_or_else(not_yet)?;
        let authority = Authority::open(cluster, &authority.certificate, &authority.key.0, &secret).unwrap();
        Ok(JoinCredentials {
            token: TokenHash(secrets.join_token.ok_or_else(not_yet)?),
            authority: Arc::new(authority),
            secret,
        })
    };
    let register = move |Applicant { request, member }| {
        let forward = forward.clone();
        let proposal = Proposal::Register(Box::new(Registration { request, member }));
        Box::pin(async move {
            let failed = |why: &dyn std::fmt::Display| Refusal::Failed { reason: why.to_string() };
            let written =
                forward.write_idempotent(proposal, TIMEOUT).await.map_err(|error| failed(&error))?;
            let Applied::Registered { node } = written.applied else {
                return Err(failed(&format!("{:?}", written.applied)));
            };
            Ok(node)
        }) as _
    };
    JoinHooks { credentials: Arc::new(credentials), register: Arc::new(register) }
}

impl Node {
    /// Stops the node as a crash would.
    pub(crate) async fn kill(&mut self) {
        self.raft.shutdown().await.unwrap();
        self.server.take().expect("it runs").stop().await;
    }

    pub(crate) fn registered_nodes(&self) -> usize {
        self.replica.with_state(|state| state.nodes().all().count())
    }
}
