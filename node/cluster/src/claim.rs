//! Makes sure that only one process runs as this node, even if its data directory was copied.
//!
//! A process *claims* the node by recording its start in the cluster, with an *incarnation* above all earlier ones.
//! The incarnation counts the node's starts, and is stored in the data directory.
//!
//! The process repeats that record before it opens a node session. The repeat is refused once another process has made
//! a claim, and this process must then stop. Otherwise the two would keep forfeiting each other's leases.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::duplicate;
use crate::identity::node_identity::NodeIdentity;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::raft::types::Member;
use crate::state::nodes::NodeStart;
use crate::state::presence::Run;
use crate::state::{Applied, Proposal, Refused};
use crate::transport::{CallError, Peers, Refusal};

/// Timeout of one attempt to record the start.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A node that receives no log entry for this long repeats its claim. The leader may be sending the log to a copy, or
/// may have removed the node for its absence.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// This process's claim to its node. Clones share the state.
#[derive(Clone)]
pub(crate) struct Claim(Arc<Inner>);

struct Inner {
    forward: Forward,
    peers: Peers,
    replica: Replica,
    identity: Arc<Mutex<NodeIdentity>>,
    /// The record to write. The lock is held during a write, so that there is one at a time.
    start: tokio::sync::Mutex<NodeStart>,
    status: watch::Sender<Status>,
    /// Whether a peer has said that an operator removed this node.
    is_forgotten: AtomicBool,
}

#[derive(Clone, Debug)]
enum Status {
    Pending,
    /// The cluster has recorded the start of this run.
    Held(Run),
    /// Another process runs as this node, or this one lacks the cluster key. The text says so to the operator.
    Lost(String),
}

impl Claim {
    /// `forward`, `peers` and `replica` belong to the cluster-wide Raft group, not to a regional one.
    pub(crate) fn new(
        forward: Forward,
        peers: Peers,
        replica: Replica,
        identity: Arc<Mutex<NodeIdentity>>,
        member: Member,
    ) -> Self {
        let incarnation = identity.lock().incarnation();
        let start = NodeStart { node: peers.local_id(), incarnation, member };
        Self(Arc::new(Inner {
            forward,
            peers,
            replica,
            identity,
            start: tokio::sync::Mutex::new(start),
            status: watch::Sender::new(Status::Pending),
            is_forgotten: AtomicBool::new(false),
        }))
    }

    /// Makes the claim, and repeats it whenever the log stands still. Runs until the claim is lost.
    pub(crate) async fn keep(self) {
        while self.confirm().await.is_ok() {
            self.wait_until_log_is_idle().await;
        }
    }

    /// Returns once no log entry has been applied for a whole `CHECK_INTERVAL`.
    async fn wait_until_log_is_idle(&self) {
        loop {
            let (applied_before, _members) = self.0.replica.position();
            sleep(CHECK_INTERVAL).await;
            let (applied, _members) = self.0.replica.position();
            if applied == applied_before {
                return;
            }
        }
    }

    /// Makes or repeats the claim, and retries until a leader responds. Fails if another process runs as this node.
    pub(crate) async fn confirm(&self) -> Result<(), String> {
        let mut start = self.0.start.lock().await;
        loop {
            let status = self.0.status.borrow().clone();
            if let Status::Lost(reason) = status {
                return Err(reason);
            }
            let proposal = Proposal::RecordStart(Box::new(start.clone()));
            let result =
                self.0.forward.write_idempotent(proposal, WRITE_TIMEOUT).await.map(|written| written.applied);
            match result {
                Ok(Applied::StartRecorded) => {
                    let run = Run { node: start.node, incarnation: start.incarnation };
                    self.0.status.send_replace(Status::Held(run));
                    return Ok(());
                }
                Ok(Applied::Refused(Refused::OldIncarnation { newest, .. })) => {
                    self.handle_rival(&mut start, newest).await;
                }
                // The node is not a member. That is reported later, when it tries to open a node session.
                Ok(_refused) => return Ok(()),
                Err(error) => {
                    if let CallError::Refused(refusal @ Refusal::Forgotten { .. }) = &error
                        && !self.0.is_forgotten.swap(true, Ordering::Relaxed)
                    {
                        tracing::warn!("{refusal}");
                    }
                    tracing::debug!("cannot register this node's start yet: {error}");
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Reacts to another process having recorded the incarnation `newest`. Either loses the claim, or prepares `start`
    /// for the next attempt.
    async fn handle_rival(&self, start: &mut NodeStart, newest: u64) {
        let node = start.node;
        // This process already held the claim, so the other one started later and has taken it over.
        if self.run().is_some() {
            return self.lose(format!(
                "another process has started as node {node}, with a copy of this data folder. Only one of them can run: start this one with an empty --data folder and --join"
            ));
        }
        // This process is only starting. It gives way if the other one still runs.
        let (_applied, members) = self.0.replica.position();
        if let Some(address) =
            duplicate::find_running(&self.0.peers, &start.member, members.membership()).await
        {
            return self.lose(duplicate::explain(node, &address));
        }

        // The other process is gone, as when a data directory is restored from an older copy.
        tracing::warn!(
            incarnation = start.incarnation,
            newest,
            "this incarnation number was already used; skipping ahead"
        );
        let skipped = self.0.identity.lock().skip_incarnations(newest);
        match skipped {
            Ok(incarnation) => start.incarnation = incarnation,
            Err(error) => {
                tracing::error!("cannot store a new incarnation number: {error}");
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Makes this process stop, with a message for the operator.
    pub(crate) fn lose(&self, reason: String) {
        self.0.status.send_replace(Status::Lost(reason));
    }

    /// This run, once the cluster has recorded it.
    pub(crate) fn run(&self) -> Option<Run> {
        if let Status::Held(run) = *self.0.status.borrow() { Some(run) } else { None }
    }

    /// Why this process must stop, if another one runs as its node.
    pub(crate) fn lost(&self) -> Option<String> {
        if let Status::Lost(reason) = &*self.0.status.borrow() { Some(reason.clone()) } else { None }
    }

    /// Waits until another process runs as this node, and returns the message for the operator.
    pub(crate) async fn wait_until_lost(&self) -> String {
        let mut status = self.0.status.subscribe();
        // This cannot fail, because `self` has the sender.
        drop(status.wait_for(|status| matches!(status, Status::Lost(_))).await);
        self.lost().unwrap_or_default()
    }

    /// Whether this node is known to have been removed by an operator.
    pub(crate) fn is_forgotten(&self) -> bool {
        let node = self.0.peers.local_id();
        self.0.is_forgotten.load(Ordering::Relaxed)
            || self.0.replica.with_state(|state| state.nodes().is_forgotten(node))
    }
}
