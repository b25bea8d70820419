//! Writes changes to the store through the leader, with their audit entries and their revision.

use std::sync::Arc;
use std::time::Duration;

use tollgate_cluster::formats;
use tollgate_cluster::planted::{Planted, planted};
use tollgate_cluster::raft::forward::Written;
use tollgate_cluster::state::resources::{Edit, Expected, Resource, Resources};
use tollgate_cluster::state::revisions::{Authorship, ChangeSource, RecordedEdit};
use tollgate_cluster::state::{Applied, Proposal, Refused, State};
use tollgate_cluster::transport::CallError;
use tollgate_cluster::wallet::clock;
use tollgate_crds::CompileSettings;

use super::{Store, StoreView};
use crate::clusters::{ClusterNumber, Registry, stored_key};
use crate::entry::ResourceMap;
use crate::fail_closed::placeholder_changes;
use crate::parallel::map_in_parallel;
use crate::plan::Change;
use crate::resource_map::is_numerous;
use crate::{audit, identities};

/// The audit log's author name for changes from Kubernetes.
const KUBERNETES_AUTHOR: &str = "Kubernetes";

/// The interval, and the timeout, of the writes that encrypt old entries.
const ENCRYPTION_INTERVAL: Duration = Duration::from_secs(5);
/// The max number of entries that one write encrypts. They fit even if each has the max size.
const MAX_ENCRYPTIONS: usize = 10;

/// Who makes a change, and by which means.
#[derive(Clone, Copy)]
pub struct Author<'a> {
    /// The name in the audit log and in the history.
    pub name: &'a str,
    pub source: ChangeSource,
}

/// The changes of one write, and the store that they were planned against.
#[derive(Clone, Copy)]
struct Batch<'a> {
    changes: &'a [Change],
    before: &'a ResourceMap,
    settings: &'a CompileSettings,
    /// The Kubernetes cluster whose local objects they change. The keys of cluster 0 have no suffix.
    cluster: ClusterNumber,
}

/// Why a write failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub enum StoreWriteError {
    /// Another writer changed a resource first. Recompute the changes and retry.
    Conflict(String),
    /// The cluster rejected the write.
    Refused(String),
    /// The leader was unreachable, or the outcome of the write is unknown.
    Unreachable(String),
}

impl Store {
    /// Writes the changes atomically and waits until this node has applied them. Returns the new revision.
    pub async fn write(
        &self,
        changes: &[Change],
        author: Author<'_>,
        timeout: Duration,
    ) -> Result<u64, StoreWriteError> {
        // A deliberate bug that only test builds can enable, to prove that the tests detect it.
        if planted(Planted::AcknowledgedEarly) {
            let forward = self.member.node.forward().clone();
            let proposal = self.proposal(changes, author);
            self.member.runtime().spawn(async move { forward.write(proposal, timeout).await });
            return Ok(self.view().revision);
        }
        let written = self.member.node.forward().write(self.proposal(changes, author), timeout).await;
        self.finish_write(written, timeout).await
    }

    /// Like `write`, for changes from Kubernetes, which the audit log names as their author. Fails unless this node is
    /// the leader of `term`.
    pub async fn write_as_leader(
        &self,
        changes: &[Change],
        term: u64,
        timeout: Duration,
    ) -> Result<u64, StoreWriteError> {
        let forward = self.member.node.forward();
        let author = Author { name: KUBERNETES_AUTHOR, source: ChangeSource::Kubernetes };
        let written = forward.write_as_leader(self.proposal(changes, author), term, timeout).await;
        self.finish_write(written, timeout).await
    }

    /// Writes the changes of a cluster's watcher. Fails with a conflict if the registry has changed since `view`.
    pub async fn write_as_watcher(
        &self,
        changes: &[Change],
        view: &StoreView,
        cluster: ClusterNumber,
        timeout: Duration,
    ) -> Result<u64, StoreWriteError> {
        let name = match view.registry.clusters.get(&cluster) {
            Some(cluster) if view.registry.clusters.len() > 1 => {
                format!("{KUBERNETES_AUTHOR} cluster {}", cluster.name)
            }
            Some(_) | None => KUBERNETES_AUTHOR.to_owned(),
        };
        let before = self.view().scoped.of_cluster(cluster);
        let batch = Batch { changes, before: &before, settings: &view.settings, cluster };
        let mut edits = self.edits(batch);
        // Rewriting the unchanged registry makes the whole write conditional on its revision.
        edits.push(view.registry_edit(&view.registry));
        let proposal = self.recorded(edits, batch, Author { name: &name, source: ChangeSource::Kubernetes });
        self.finish_write(self.member.node.forward().write(proposal, timeout).await, timeout).await
    }

    /// Replaces the registry of `view`, and deletes the local objects of the clusters that it no longer has.
    pub async fn write_registry(
        &self,
        view: &StoreView,
        registry: &Registry,
        timeout: Duration,
    ) -> Result<u64, StoreWriteError> {
        let removed = view.registry.clusters.keys().filter(|number| !registry.clusters.contains_key(number));
        let keys =
            removed.flat_map(|number| view.scoped.local_keys(*number).map(|key| stored_key(key, *number)));
        let deletions = keys.map(|key| Edit { key, expects: Expected::Any, manifest: None });
        let proposal = Proposal::Edit(deletions.chain([view.registry_edit(registry)]).collect());
        self.finish_write(self.member.node.forward().write(proposal, timeout).await, timeout).await
    }

    /// Encrypts the entries with secrets that an earlier release stored in the clear. Waits until all nodes can read
    /// encrypted entries of every kind, and returns when no such entry is left.
    pub async fn encrypt_old_entries(self: Arc<Self>) {
        loop {
            tokio::time::sleep(ENCRYPTION_INTERVAL).await;
            if !self.has_format(formats::ENCRYPTED_ENTRIES) || !self.has_caught_up() {
                continue;
            }
            let entries = self.member.node.replica().with_state(|state| state.resources().clone());
            // The changes since an empty store are all entries. Consumers, Budgets and Secrets are skipped: there may
            // be very many.
            let none = Resources::default();
            let stored = entries.changes_since(&none).filter(|(key, _)| !is_numerous(key));
            let edits = stored.filter_map(|(key, resource)| {
                let Resource { revision, manifest } = &**resource?;
                Some(Edit {
                    key: key.clone(),
                    expects: Expected::Revision(*revision),
                    manifest: Some(self.codec.encrypt_old(key, manifest)?),
                })
            });
            let edits: Vec<Edit> = edits.take(MAX_ENCRYPTIONS).collect();
            if edits.is_empty() {
                return;
            }
            let _retried_later =
                self.member.node.forward().write(Proposal::Edit(edits), ENCRYPTION_INTERVAL).await;
        }
    }

    /// Builds the proposal for changes that belong to no particular Kubernetes cluster.
    fn proposal(&self, changes: &[Change], author: Author<'_>) -> Proposal {
        let view = self.view();
        let batch = Batch { changes, before: &view.resources, settings: &view.settings, cluster: 0 };
        self.recorded(self.edits(batch), batch, author)
    }

    /// Encodes the changes for the store, in their order. If they delete the last Consumer, then adds a placeholder
    /// Consumer without keys, because authentication is enabled only while a Consumer exists.
    fn edits(&self, Batch { changes, before, settings, cluster }: Batch<'_>) -> Vec<Edit> {
        let placeholders = placeholder_changes(before, settings, changes);
        for Change { key, .. } in &placeholders {
            tracing::warn!(
                consumer = %key.name,
                namespace = %key.namespace,
                "the last Consumer was deleted, but clients still need an API key: delete this placeholder to \
                 disable authentication"
            );
        }
        // Each Consumer gets an identity: a number that tells it apart from earlier Consumers of its name. It is
        // derived with the cluster's secret key for object IDs, once the data format allows it.
        let identity_key = self.has_format(formats::IDENTITY_NUMBERS).then(|| self.member.node.object_key());
        let edit = |change @ Change { key, expects, entry }: &Change| {
            let key = stored_key(key, cluster);
            let identity = identities::assign(before, change, identity_key.as_ref());
            Edit {
                manifest: entry.as_ref().map(|entry| self.codec.encode(&key, entry, identity)),
                expects: *expects,
                key,
            }
        };
        map_in_parallel(changes, edit).into_iter().chain(placeholders.iter().map(edit)).collect()
    }

    /// Builds the proposal, with the audit entries and the revision that the cluster's data format has.
    fn recorded(&self, edits: Vec<Edit>, batch: Batch<'_>, author: Author<'_>) -> Proposal {
        if !self.member.node.replica().with_state(State::keeps_history) {
            return Proposal::Edit(edits);
        }
        let audit = audit::entries(batch.before, batch.changes, author.name);
        if !self.has_format(formats::REVISIONS) {
            return Proposal::AuditedEdit(edits, audit);
        }
        let listed = audit::listed_changes(batch.before, batch.changes);
        let authorship = Authorship { at: clock::stamp(), by: author.name.to_owned(), source: author.source };
        Proposal::RecordedEdit(Box::new(RecordedEdit { edits, listed, audit, authorship }))
    }

    /// Interprets the outcome of a write, and waits until this node has applied it.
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
