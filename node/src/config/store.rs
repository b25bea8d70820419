//! Access to the cluster's resource store. Reads use this node's replica, and writes go through the leader.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tollgate_cluster::planted::{Planted, planted};
use tollgate_cluster::raft::forward::Written;
use tollgate_cluster::run::Changes;
use tollgate_cluster::state::resources::{Edit, ResourceKey};
use tollgate_cluster::state::{Applied, Proposal, Refused, State};
use tollgate_cluster::transport::CallError;
use tollgate_crds::{KeptBudget, Problem, Severity};
use tollgate_ratelimit::ledger::outcome::Rejected;

use super::closed::stays_closed;
use super::entry::{Held, Holdings, Vault, name_of};
use super::plan::Change;
use crate::member::Member;

/// A node's handle to the resource store.
pub(crate) struct Store {
    member: Arc<Member>,
    vault: Vault,
    /// The default resources: see `defaults`.
    pub(crate) offered: Holdings,
    read: Mutex<Arc<Standing>>,
    caught_up: AtomicBool,
}

/// The resources at one revision of the store.
#[derive(Default)]
pub(crate) struct Standing {
    pub(crate) revision: u64,
    pub(crate) holdings: Holdings,
    /// One problem for each entry that this node cannot decode.
    pub(crate) unread: Vec<Problem>,
}

/// Why a write failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) enum Unwritten {
    /// Another writer changed a resource first. Recompute the changes and retry.
    Conflict(String),
    /// The cluster rejected the write.
    Refused(String),
    /// The leader was unreachable, or the outcome of the write is unknown.
    Unreachable(String),
}

impl Store {
    pub(crate) fn new(member: Arc<Member>, offered: Holdings) -> Self {
        let vault = {
            let home = member.node.home();
            Vault { secret: home.secret().clone(), cluster: home.name().cluster }
        };
        let read = Mutex::default();
        Self { member, vault, offered, read, caught_up: AtomicBool::new(false) }
    }

    /// Subscribes to changes of the replicated state.
    pub(crate) fn changes(&self) -> watch::Receiver<Changes> {
        self.member.node.events().changes()
    }

    /// The audit log's author name for changes from this node's files.
    pub(crate) fn by_files(&self) -> String {
        format!("files of node {}", self.member.node.member().name)
    }

    /// The runtime that runs the store's tasks.
    pub(crate) fn runtime(&self) -> &tokio::runtime::Handle {
        self.member.runtime()
    }

    /// Returns the resources in this node's replica. Only entries that changed since the last call are decoded.
    pub(crate) fn standing(&self) -> Arc<Standing> {
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        let stored = self.member.node.replica().look(|state| {
            let resources = state.resources();
            let all = || resources.all().map(|(key, one)| (key.clone(), Arc::clone(one))).collect::<Vec<_>>();
            (resources.revision() != read.revision).then(|| (resources.revision(), all()))
        });
        let Some((revision, all)) = stored else { return Arc::clone(&read) };
        let mut standing = Standing { revision, ..Standing::default() };
        for (key, resource) in all {
            let known = read.holdings.get(&key).filter(|held| held.revision == resource.revision);
            let held = known.cloned().map_or_else(
                || {
                    let entry = self.vault.entry(&key, &resource.manifest);
                    entry.map(|entry| Arc::new(Held::read(resource.revision, entry)))
                },
                Ok,
            );
            match held {
                Ok(held) => _ = standing.holdings.insert(key, held),
                Err(why) => standing.unread.push(unread(&key, why)),
            }
        }
        *read = Arc::new(standing);
        Arc::clone(&read)
    }

    /// Checks a budget against the ledger: see `BudgetCheck`.
    pub(crate) fn counted(&self, kept: &KeptBudget) -> Option<(String, String)> {
        let refused =
            self.member.node.replica().look(|state| state.quota().can_become(&kept.budget)).err()?;
        if let Rejected::Invalid { field, expected } = refused {
            return Some((field, expected));
        }
        Some((String::new(), format!("a budget that the ledger accepts: {refused:?}")))
    }

    /// Whether this node's replica has caught up with the leader at least once since startup.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::Relaxed)
    }

    /// Waits until this node's replica has applied all earlier writes.
    pub(crate) async fn catch_up(&self, within: Duration) -> Result<(), CallError> {
        self.member.node.forward().catch_up(within).await?;
        self.caught_up.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Writes the changes atomically and waits until this node has applied them. Returns the new revision.
    pub(crate) async fn write(
        &self,
        changes: &[Change],
        by: &str,
        within: Duration,
    ) -> Result<u64, Unwritten> {
        if planted(Planted::AcknowledgedEarly) {
            let (forward, proposal) = (self.member.node.forward().clone(), self.proposal(changes, by));
            self.member.runtime().spawn(async move { forward.write(proposal, within).await });
            return Ok(self.standing().revision);
        }
        let written = self.member.node.forward().write(self.proposal(changes, by), within).await;
        self.edited(written, within).await
    }

    /// Like `write`, but fails unless this node is the leader of `term`.
    pub(crate) async fn write_as_leader(
        &self,
        changes: &[Change],
        term: u64,
        within: Duration,
    ) -> Result<u64, Unwritten> {
        let forward = self.member.node.forward();
        let written = forward.write_as_leader(self.proposal(changes, "Kubernetes"), term, within).await;
        self.edited(written, within).await
    }

    fn proposal(&self, changes: &[Change], by: &str) -> Proposal {
        let along = stays_closed(&self.standing().holdings, changes);
        if let Some(Change { key, .. }) = &along {
            let consumer = &key.name;
            tracing::warn!(%consumer, "the last Consumer was deleted, but clients still need an API key: delete this placeholder to disable authentication");
        }
        let edits = changes.iter().chain(&along).map(|Change { key, expects, entry }| Edit {
            key: key.clone(),
            expects: *expects,
            manifest: entry.as_ref().map(|entry| self.vault.manifest(key, entry)),
        });
        if self.member.node.replica().look(State::keeps_history) {
            Proposal::AuditedEdit(edits.collect(), super::audit::of(&self.standing().holdings, changes, by))
        } else {
            Proposal::Edit(edits.collect())
        }
    }

    async fn edited(&self, written: Result<Written, CallError>, within: Duration) -> Result<u64, Unwritten> {
        match written.map_err(|error| unreachable(&error))?.applied {
            Applied::ResourcesEdited { revision } => {
                self.catch_up(within).await.map_err(|error| unreachable(&error))?;
                Ok(revision)
            }
            Applied::Refused(conflict @ Refused::Conflict { .. }) => {
                Err(Unwritten::Conflict(conflict.to_string()))
            }
            Applied::Refused(refused) => Err(Unwritten::Refused(refused.to_string())),
            other @ (Applied::Nothing
            | Applied::Quota(_)
            | Applied::Founded
            | Applied::ClusterChanged { .. }
            | Applied::Registered { .. }
            | Applied::Arrived
            | Applied::Forgotten) => {
                Err(Unwritten::Refused(format!("expected the result of a resource edit, got {other:?}")))
            }
        }
    }
}

fn unreachable(error: &CallError) -> Unwritten {
    match error {
        CallError::TooLarge { .. } => Unwritten::Refused(error.to_string()),
        CallError::Refused(_)
        | CallError::Unreachable { .. }
        | CallError::TimedOut { .. }
        | CallError::Broken { .. } => Unwritten::Unreachable(error.to_string()),
    }
}

fn unread(key: &ResourceKey, expected: String) -> Problem {
    Problem {
        resource: name_of(key),
        field: String::new(),
        value: String::new(),
        expected,
        severity: Severity::Rejected,
        at: None,
    }
}
