//! How a wallet reaches its leader: it opens node sessions, and a stream for its batches.
//!
//! A node asks for a session with an *incarnation*, a counter in its data directory that increases for each new
//! session. First it confirms its *claim*: the cluster's record that this process, and no other, runs as the node.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tollgate_ratelimit::Command;
use tollgate_ratelimit::journal::{BootId, Opened};
use tollgate_ratelimit::quota_state::command::{NodeId, SessionId};
use tollgate_ratelimit::quota_state::outcome::{Outcome, Rejected, UnfinishedSession};

use super::batcher::{Batcher, MAX_QUEUED_REQUESTS};
use super::freshness::ServedRevision;
use super::link::OpenLink;
use super::recover::write_until_applied;
use crate::claim::Claim;
use crate::identity::node_identity::NodeIdentity;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::transport::refusal::Leader;
use crate::transport::wallet::{self, WalletMessage};
use crate::transport::{Lane, Peers, Target};

/// Timeout for opening the stream to the leader.
/// Larger: a dead leader is left later. Smaller: a distant one is never reached.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a regional wallet waits for the cluster's leader to confirm that this process may run.
/// Larger: a partitioned node starts slowly. Smaller: a duplicate of a running node gets a session.
const REGIONAL_CLAIM_TIMEOUT: Duration = Duration::from_secs(1);

/// The handles that a wallet needs to reach the leader and open sessions.
#[derive(Clone)]
pub(crate) struct ClusterHandles {
    pub(crate) forward: Forward,
    pub(crate) peers: Peers,
    pub(crate) replica: Replica,
    pub(crate) batcher: Batcher,
    pub(crate) identity: Arc<Mutex<NodeIdentity>>,
    pub(crate) claim: Claim,
    pub(crate) served: ServedRevision,
}

/// The session that a run of the node has until the leader assigns one.
pub(crate) fn pending_session(identity: &NodeIdentity) -> Opened {
    Opened {
        session: SessionId::PENDING,
        incarnation: identity.incarnation(),
        node: NodeId(identity.name().node),
        boot: BootId(identity.boot_id()),
    }
}

impl ClusterHandles {
    /// Like `open_session`, for the first session of this run. `pending` are the incarnations of earlier runs that
    /// never reached a leader, in ascending order. Each of them first gets a session, through which its usage is
    /// reported.
    pub(super) async fn open_first_session(
        self,
        pending: Vec<u64>,
    ) -> io::Result<(Opened, Vec<UnfinishedSession>)> {
        let node = self.pending_session().node;
        for incarnation in pending {
            self.confirm_claim().await?;
            // This is rejected if the session was opened before. It is then among the unfinished ones, or was settled.
            write_until_applied(&self.forward, Command::OpenSession { node, incarnation }).await;
        }
        self.open_session().await
    }

    /// Opens a session for the incarnation stored in the data directory. Also returns this node's earlier sessions that
    /// are still open.
    pub(super) async fn open_session(&self) -> io::Result<(Opened, Vec<UnfinishedSession>)> {
        self.confirm_claim().await?;
        let Opened { node, mut incarnation, boot, .. } = self.pending_session();
        loop {
            match write_until_applied(&self.forward, Command::OpenSession { node, incarnation }).await {
                Outcome::SessionOpened { session, earlier } => {
                    return Ok((Opened { session, incarnation, node, boot }, earlier));
                }
                Outcome::Rejected(Rejected::OldIncarnation { newest }) => {
                    // The leader has already seen this incarnation or a later one, which means that the data directory
                    // was restored from an older copy.
                    tracing::warn!(
                        incarnation,
                        newest,
                        "this incarnation number was already used; skipping ahead"
                    );
                    incarnation = self.identity.lock().skip_incarnations(newest).map_err(io::Error::other)?;
                }
                Outcome::Rejected(Rejected::UnknownNode) => {
                    return Err(io::Error::other(
                        "this node was forgotten by its cluster: start with an empty data folder, as a new node",
                    ));
                }
                other @ (Outcome::Done
                | Outcome::BudgetSet { .. }
                | Outcome::Answers(_)
                | Outcome::Rejected(_)) => {
                    return Err(io::Error::other(format!("cannot open a session: {other:?}")));
                }
            }
        }
    }

    pub(super) fn pending_session(&self) -> Opened {
        pending_session(&self.identity.lock())
    }

    /// Fails if another process runs as this node.
    async fn confirm_claim(&self) -> io::Result<()> {
        if self.peers.group().is_none() {
            return self.claim.confirm().await.map_err(io::Error::other);
        }
        // Only the global leader can confirm a claim, but a regional group must keep serving without that leader. So a
        // timeout counts as a confirmation.
        let confirmed = timeout(REGIONAL_CLAIM_TIMEOUT, self.claim.confirm()).await;
        confirmed.unwrap_or(Ok(())).map_err(io::Error::other)
    }

    /// Opens the stream to the leader. If this node is the leader, the stream is a channel to its own batcher.
    pub(super) async fn connect(self, Leader { node: leader, member }: Leader) -> Option<OpenLink> {
        if leader == self.peers.local_id() {
            let (requests, mut from_batcher) = self.batcher.attach(leader).ok()?;
            let replies = stream::poll_fn(move |cx| from_batcher.poll_recv(cx)).map(Ok);
            return Some(OpenLink { leader, requests, replies: replies.boxed() });
        }
        let target = Target { node: leader, address: member.address, lane: Lane::Control };
        let (requests, mut sent) = mpsc::channel::<WalletMessage>(MAX_QUEUED_REQUESTS);
        let sent = stream::poll_fn(move |cx| sent.poll_recv(cx));
        let replies = wallet::open(&self.peers, &target, sent, CONNECT_TIMEOUT).await;
        let replies =
            replies.inspect_err(|error| tracing::debug!("cannot connect to the leader: {error}")).ok()?;
        Some(OpenLink { leader, requests, replies })
    }
}
