//! Runs regional groups on a node. Their quota logic is in [`tollgate_ratelimit::ledger::regions`]. This module
//! provides the Raft log, the voters and the link to the global ledger.
//!
//! ```text
//!  global leader   lifecycle: decides which regions have a group
//!  every node      a LocalGroup in <data>/groups/<number>: a wallet, and a log that is empty on non-members
//!  group leader    voters: selects three nodes of the region · relay: forwards notices and reports
//! ```

pub(crate) mod founding;
mod relay;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tollgate_ratelimit::ledger::command::{NodeId, SessionId};
use tollgate_ratelimit::ledger::regions::{Borrower, Group, Phase};

use crate::consensus::{Consensus, ConsensusError};
use crate::gossip::Gossip;
use crate::identity::home::Home;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::raft::types::Member;
use crate::transport::handlers::GroupHandlers;
use crate::transport::refusal::Leader;
use crate::transport::{Handlers, Peers};
use crate::wallet::NodeWallet;

const FOLDER: &str = "groups";
/// The number of voters in a group, and the minimum number of nodes that a region needs for one.
const VOTERS: usize = 3;
const LOOK: Duration = Duration::from_millis(50);
/// Delay before retrying a failed start.
const AGAIN: Duration = Duration::from_secs(5);
/// How long a stopping leader waits for the global ledger to confirm its usage rows.
const LAST_ROWS: Duration = Duration::from_secs(2);

/// The parts of the node that regional groups use.
pub(crate) struct Setup {
    pub(crate) data: PathBuf,
    pub(crate) home: Arc<Mutex<Home>>,
    pub(crate) member: Member,
    pub(crate) peers: Peers,
    pub(crate) handlers: GroupHandlers,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) world: Replica,
    pub(crate) to_world: Forward,
}

/// The groups that this node takes part in: that of its region, and that of a previous region if the node has moved.
pub(crate) struct Groups {
    pub(crate) setup: Arc<Setup>,
    running: Mutex<BTreeMap<SessionId, Running>>,
}

struct Running {
    part: Arc<Part>,
    tasks: JoinSet<()>,
}

/// This node's instance of one regional group.
pub(crate) struct Part {
    id: SessionId,
    setup: Arc<Setup>,
    consensus: Consensus,
    /// Set once the group has opened a session for this node.
    pub(crate) wallet: OnceLock<NodeWallet>,
}

impl Groups {
    pub(crate) fn new(setup: Setup) -> Arc<Self> {
        Arc::new(Self { setup: Arc::new(setup), running: Mutex::default() })
    }

    /// Starts and removes local groups according to the global state, for as long as the node runs.
    pub(crate) async fn keep(this: Weak<Self>) {
        let mut wanted = this.upgrade().map(|this| this.setup.kept()).unwrap_or_default();
        let mut tried_at: BTreeMap<SessionId, Instant> = BTreeMap::new();
        while let Some(this) = this.upgrade() {
            let Setup { world, member, .. } = &*this.setup;
            let is_ours = |group: &Group| group.region == member.region && group.phase != Phase::Lost;
            world.look(|state| {
                wanted
                    .extend(state.quota().groups().iter().filter(|(_, one)| is_ours(one)).map(|(id, _)| *id));
            });
            for id in wanted.clone() {
                if world.look(|state| state.quota().is_over(id)) {
                    this.remove(id).await;
                    wanted.remove(&id);
                    tried_at.remove(&id);
                } else if !this.running().contains_key(&id)
                    && tried_at.get(&id).is_none_or(|at| at.elapsed() >= AGAIN)
                {
                    tried_at.insert(id, Instant::now());
                    if let Err(error) = Box::pin(this.start(id)).await {
                        tracing::error!(
                            group = id.0,
                            "cannot start the regional group on this node: {error}"
                        );
                    }
                }
            }
            this.gossip();
            drop(this);
            sleep(LOOK).await;
        }
    }

    pub(crate) fn parts(&self) -> Vec<Arc<Part>> {
        self.running().values().map(|running| Arc::clone(&running.part)).collect()
    }

    pub(crate) fn failure(&self) -> Option<String> {
        self.parts()
            .iter()
            .find_map(|part| part.consensus.failure())
            .map(|why| format!("regional group: {why}"))
    }

    /// Before a graceful shutdown, waits for usage rows to be confirmed and transfers leadership of each group.
    pub(crate) async fn hand_over(&self) {
        let deadline = Instant::now() + LAST_ROWS;
        for part in self.parts() {
            while part.consensus.leads()
                && part.borrower(Borrower::untold_rows) > Some(0)
                && Instant::now() < deadline
            {
                sleep(LOOK).await;
            }
            part.consensus.hand_over().await;
        }
    }

    pub(crate) async fn stop(&self) {
        for part in self.parts() {
            self.end(part.id).await;
        }
    }

    async fn start(&self, id: SessionId) -> Result<(), ConsensusError> {
        let (setup, folder) = (Arc::clone(&self.setup), self.setup.folder(id));
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&folder);
        made.and_then(|()| folder.ancestors().take(3).try_for_each(|one| File::open(one)?.sync_all()))
            .map_err(|error| ConsensusError::Disk("the group's folder", error))?;
        let (name, mut handlers) =
            (setup.home.lock().unwrap_or_else(PoisonError::into_inner).name(), Handlers::default());
        let consensus =
            Consensus::open(&folder, (name, &setup.member), setup.peers.of_group(id.0), &mut handlers)
                .await?;
        setup.handlers.lock().insert(id.0, handlers);
        let (part, mut tasks) =
            (Arc::new(Part { id, setup, consensus, wallet: OnceLock::new() }), JoinSet::new());
        tasks.spawn(voters::keep(Arc::clone(&part)));
        tasks.spawn(relay::keep(Arc::clone(&part)));
        tasks.spawn(Arc::clone(&part).open_wallet());
        self.running().insert(id, Running { part, tasks });
        Ok(())
    }

    async fn end(&self, id: SessionId) {
        self.setup.handlers.lock().remove(&id.0);
        let Some(Running { part, mut tasks }) = self.running().remove(&id) else { return };
        tasks.shutdown().await;
        if let Some(wallet) = part.wallet.get() {
            wallet.dismiss();
            wallet.abandon().await;
        }
        part.consensus.stop().await;
    }

    async fn remove(&self, id: SessionId) {
        self.end(id).await;
        match fs::remove_dir_all(self.setup.folder(id)) {
            Ok(()) => tracing::info!(group = id.0, "the regional group has ended"),
            Err(error) => tracing::warn!(group = id.0, "cannot remove the folder of an ended group: {error}"),
        }
    }

    /// Publishes this node's leader term in each group (0 if it is not the leader), and learns each group's leader from
    /// gossip.
    fn gossip(&self) {
        let (view, mut said) = (self.setup.gossip.peers(), BTreeMap::new());
        for part in self.parts() {
            said.insert(part.id.0, part.consensus.raft.as_leader().map_or(0, |leader| leader.term()));
            let view = view.borrow();
            let claims =
                view.iter().filter_map(|(node, peer)| Some((*peer.news.groups.get(&part.id.0)?, *node)));
            let newest = claims.max().filter(|(term, _)| *term > 0);
            let leader = |node| Leader { node, member: view[&node].about.member.clone() };
            part.consensus.forward.hear_of(newest.map(|(term, node)| (term, leader(node))));
        }
        self.setup.gossip.say_groups(&said);
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<SessionId, Running>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Setup {
    fn folder(&self, id: SessionId) -> PathBuf {
        self.data.join(FOLDER).join(id.0.to_string())
    }

    /// Returns the groups that have a folder from an earlier run.
    fn kept(&self) -> BTreeSet<SessionId> {
        let entries = fs::read_dir(self.data.join(FOLDER)).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).map(SessionId).collect()
    }
}

impl Part {
    /// Whether this group should pay for this node's requests. Once the wallet is open, `false` is final.
    pub(crate) fn is_wanted(&self) -> bool {
        self.in_world(|group| group.phase == Phase::Open && group.region == self.setup.member.region)
            == Some(true)
    }

    /// Opens the wallet even if the group is closing, because an earlier run may have left unreported usage.
    async fn open_wallet(self: Arc<Self>) {
        while self.in_world(|group| group.phase).is_none_or(|phase| phase == Phase::Forming) {
            sleep(LOOK).await;
        }
        loop {
            match self.consensus.open_wallet(Arc::clone(&self.setup.home), &self.setup.folder(self.id)).await
            {
                Ok(wallet) => return drop(self.wallet.set(wallet)),
                Err(error) => tracing::warn!(group = self.id.0, "cannot open a regional session: {error}"),
            }
            sleep(AGAIN).await;
        }
    }

    fn is_founder(&self) -> bool {
        self.in_world(|group| group.reports == 0 && group.voters == [NodeId(self.setup.peers.here())])
            == Some(true)
    }

    fn in_world<T>(&self, look: impl FnOnce(&Group) -> T) -> Option<T> {
        self.setup.world.look(|state| state.quota().groups().get(&self.id).map(look))
    }

    fn borrower<T>(&self, look: impl FnOnce(&Borrower) -> T) -> Option<T> {
        self.consensus.replica.look(|state| state.quota().borrower().map(look))
    }
}
