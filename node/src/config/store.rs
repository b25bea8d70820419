//! Access to the cluster's resource store. Reads use this node's replica, and writes go through the leader.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tollgate_cluster::planted::{Planted, planted};
use tollgate_cluster::raft::forward::Written;
use tollgate_cluster::run::Changes;
use tollgate_cluster::state::resources::Edit;
use tollgate_cluster::state::{Applied, Proposal, Refused, State};
use tollgate_cluster::transport::CallError;
use tollgate_crds::{CompiledBudget, Problem};
use tollgate_ratelimit::ledger::outcome::Rejected;

use super::entry::{EntryCodec, ResourceMap, StoredResource, name_of, rejection};
use super::fail_closed::placeholder_change;
use super::plan::Change;
use crate::member::Member;

/// A node's handle to the resource store.
pub(crate) struct Store {
    member: Arc<Member>,
    codec: EntryCodec,
    /// The default resources: see `defaults`.
    pub(crate) defaults: ResourceMap,
    cache: Mutex<Arc<StoreView>>,
    caught_up: AtomicBool,
}

/// The resources at one revision of the store.
#[derive(Default)]
pub(crate) struct StoreView {
    pub(crate) revision: u64,
    pub(crate) resources: ResourceMap,
    /// One problem for each entry that this node cannot decode.
    pub(crate) unreadable: Vec<Problem>,
}

/// Why a write failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) enum StoreWriteError {
    /// Another writer changed a resource first. Recompute the changes and retry.
    Conflict(String),
    /// The cluster rejected the write.
    Refused(String),
    /// The leader was unreachable, or the outcome of the write is unknown.
    Unreachable(String),
}

impl Store {
    pub(crate) fn new(member: Arc<Member>, defaults: ResourceMap) -> Self {
        let codec = {
            let identity = member.node.identity();
            EntryCodec { secret: identity.secret().clone(), cluster: identity.name().cluster }
        };
        let cache = Mutex::default();
        Self { member, codec, defaults, cache, caught_up: AtomicBool::new(false) }
    }

    /// Subscribes to changes of the replicated state.
    pub(crate) fn changes(&self) -> watch::Receiver<Changes> {
        self.member.node.events().changes()
    }

    /// The audit log's author name for changes from this node's files.
    pub(crate) fn files_author(&self) -> String {
        format!("files of node {}", self.member.node.member().name)
    }

    /// The runtime that runs the store's tasks.
    pub(crate) fn runtime(&self) -> &tokio::runtime::Handle {
        self.member.runtime()
    }

    /// Returns the resources in this node's replica. Only entries that changed since the last call are decoded.
    pub(crate) fn view(&self) -> Arc<StoreView> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let stored = self.member.node.replica().with_state(|state| {
            let resources = state.resources();
            let all = || {
                resources.all().map(|(key, resource)| (key.clone(), Arc::clone(resource))).collect::<Vec<_>>()
            };
            (resources.revision() != cache.revision).then(|| (resources.revision(), all()))
        });
        let Some((revision, all)) = stored else { return Arc::clone(&cache) };
        let mut view = StoreView { revision, ..StoreView::default() };
        for (key, resource) in all {
            let cached = cache.resources.get(&key).filter(|parsed| parsed.revision == resource.revision);
            let decode = || {
                let entry = self.codec.decode(&key, &resource.manifest);
                entry.map(|entry| Arc::new(StoredResource::parse(resource.revision, entry)))
            };
            let parsed = cached.cloned().map_or_else(decode, Ok);
            match parsed {
                Ok(parsed) => _ = view.resources.insert(key, parsed),
                Err(reason) => view.unreadable.push(rejection(name_of(&key), reason)),
            }
        }
        *cache = Arc::new(view);
        Arc::clone(&cache)
    }

    /// Checks a budget against the ledger: see `BudgetCheck`.
    pub(crate) fn check_budget(&self, compiled: &CompiledBudget) -> Option<(String, String)> {
        let replica = self.member.node.replica();
        let refused = replica.with_state(|state| state.quota().check_update(&compiled.budget)).err()?;
        if let Rejected::Invalid { field, expected } = refused {
            return Some((field, expected));
        }
        Some((String::new(), format!("a budget that the cluster can store ({refused})")))
    }

    /// Whether this node's replica has caught up with the leader at least once since startup.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::Relaxed)
    }

    /// Blocks until this node has its replica's state on disk, so that a crash in a partition cannot bring back a
    /// deleted key. A slow or failed disk must not keep a change from taking effect, so this gives up after a second.
    pub(crate) fn persist(&self) {
        let sync = async { tokio::time::timeout(Duration::from_secs(1), self.member.node.sync_log()).await };
        let _reported_by_readiness = self.runtime().block_on(sync);
    }

    /// Whether this node serves from its regional group and cannot reach the cluster leader.
    pub(crate) fn is_partitioned(&self) -> bool {
        let wallets = &self.member.wallet;
        wallets.is_regional() && (!wallets.has_reached_leader() || self.member.partition_reason().is_some())
    }

    /// Waits until this node's replica has applied all earlier writes.
    pub(crate) async fn catch_up(&self, timeout: Duration) -> Result<(), CallError> {
        self.member.node.forward().catch_up(timeout).await?;
        self.caught_up.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Writes the changes atomically and waits until this node has applied them. Returns the new revision.
    pub(crate) async fn write(
        &self,
        changes: &[Change],
        author: &str,
        timeout: Duration,
    ) -> Result<u64, StoreWriteError> {
        // A deliberate bug that only test builds can enable, to prove that the tests detect it.
        if planted(Planted::AcknowledgedEarly) {
            let (forward, proposal) = (self.member.node.forward().clone(), self.proposal(changes, author));
            self.member.runtime().spawn(async move { forward.write(proposal, timeout).await });
            return Ok(self.view().revision);
        }
        let written = self.member.node.forward().write(self.proposal(changes, author), timeout).await;
        self.finish_write(written, timeout).await
    }

    /// Like `write`, but fails unless this node is the leader of `term`.
    pub(crate) async fn write_as_leader(
        &self,
        changes: &[Change],
        term: u64,
        timeout: Duration,
    ) -> Result<u64, StoreWriteError> {
        let forward = self.member.node.forward();
        let written = forward.write_as_leader(self.proposal(changes, "Kubernetes"), term, timeout).await;
        self.finish_write(written, timeout).await
    }

    fn proposal(&self, changes: &[Change], author: &str) -> Proposal {
        let placeholder = placeholder_change(&self.view().resources, changes);
        if let Some(Change { key, .. }) = &placeholder {
            let consumer = &key.name;
            tracing::warn!(%consumer, "the last Consumer was deleted, but clients still need an API key: delete this placeholder to disable authentication");
        }
        let edits = changes.iter().chain(&placeholder).map(|Change { key, expects, entry }| Edit {
            key: key.clone(),
            expects: *expects,
            manifest: entry.as_ref().map(|entry| self.codec.encode(key, entry)),
        });
        if self.member.node.replica().with_state(State::keeps_history) {
            let audit = super::audit::entries(&self.view().resources, changes, author);
            Proposal::AuditedEdit(edits.collect(), audit)
        } else {
            Proposal::Edit(edits.collect())
        }
    }

    async fn finish_write(
        &self,
        written: Result<Written, CallError>,
        timeout: Duration,
    ) -> Result<u64, StoreWriteError> {
        match written.map_err(|error| from_call_error(&error))?.applied {
            Applied::ResourcesEdited { revision } => {
                self.catch_up(timeout).await.map_err(|error| from_call_error(&error))?;
                Ok(revision)
            }
            Applied::Refused(conflict @ Refused::Conflict { .. }) => {
                Err(StoreWriteError::Conflict(conflict.to_string()))
            }
            Applied::Refused(refused) => Err(StoreWriteError::Refused(refused.to_string())),
            other @ (Applied::Nothing
            | Applied::Quota(_)
            | Applied::Bootstrapped
            | Applied::ClusterChanged { .. }
            | Applied::Registered { .. }
            | Applied::StartRecorded
            | Applied::Forgotten) => Err(StoreWriteError::Refused(format!(
                "expected the result of a resource edit, got {other:?}"
            ))),
        }
    }
}

fn from_call_error(error: &CallError) -> StoreWriteError {
    match error {
        CallError::TooLarge { .. } => StoreWriteError::Refused(error.to_string()),
        CallError::Refused(_)
        | CallError::Unreachable { .. }
        | CallError::TimedOut { .. }
        | CallError::Broken { .. } => StoreWriteError::Unreachable(error.to_string()),
    }
}
