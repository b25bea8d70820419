//! Access to the cluster's resource store. Reads use this node's replica, and writes go through the leader.
//!
//! The *registry* is a special entry that lists the Kubernetes clusters and the node that watches each; see
//! [`crate::clusters`].
//!
//! An *entry* is the stored, usually encrypted form of a resource. A cluster's *watcher* is the node that copies that
//! Kubernetes cluster's objects into the store. *Local* objects, such as Services, are stored once for each Kubernetes
//! cluster, and a node serves one of the copies. A *baseline* is an earlier compilation, from which the next one
//! starts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tollgate_cluster::member::Member;
use tollgate_cluster::planted::{Planted, planted};
use tollgate_cluster::raft::forward::Written;
use tollgate_cluster::run::Changes;
use tollgate_cluster::state::ciphertext::Ciphertext;
use tollgate_cluster::state::history::AuditEntry;
use tollgate_cluster::state::resources::{Edit, Expected, Manifest, Resource, ResourceKey, Resources};
use tollgate_cluster::state::{Applied, Proposal, Refused, State};
use tollgate_cluster::transport::CallError;
use tollgate_crds::{CompileSettings, CompiledBudget, Problem};
use tollgate_ratelimit::quota_state::outcome::Rejected;

use super::clusters::{ClusterNumber, Registry, SINCE_FORMAT, stored_key};
use super::entry::{DecodeError, EntryCodec, ResourceMap, StoredResource, name_of, rejection};
use super::fail_closed::placeholder_changes;
use super::identities;
use super::local_objects::ScopedResources;
use super::parallel::map_in_parallel;
use super::plan::Change;
use super::resource_map::is_numerous;
use super::revision::{Baseline, CompileContext};

/// The audit log's author name for changes from Kubernetes.
const KUBERNETES_AUTHOR: &str = "Kubernetes";

/// The data format from which every node encrypts all entries.
const ENCRYPTION_FORMAT: u32 = 8;
/// The interval, and the timeout, of the writes that encrypt old entries.
const ENCRYPTION_INTERVAL: Duration = Duration::from_secs(5);
/// The max number of entries that one write encrypts. They fit even if each has the max size.
const MAX_ENCRYPTIONS: usize = 10;

/// A node's handle to the resource store.
pub struct Store {
    member: Arc<Member>,
    codec: EntryCodec,
    /// The default resources: see `defaults`.
    pub defaults: ResourceMap,
    /// This node's own settings. The registry's platform namespaces take precedence.
    settings: CompileSettings,
    /// The last result of `view`.
    cache: Mutex<Arc<StoreView>>,
    /// The newest revision that was compiled. All compilations on this node start from it.
    baseline: Mutex<NewestBaseline>,
    caught_up: AtomicBool,
}

/// A baseline, and the revision of the store that it was compiled from.
#[derive(Default)]
struct NewestBaseline {
    revision: u64,
    baseline: Baseline,
}

/// The resources at one revision of the store.
#[derive(Clone, Default)]
pub struct StoreView {
    pub revision: u64,
    /// The resources that this node serves.
    pub resources: ResourceMap,
    pub settings: CompileSettings,
    pub registry: Registry,
    /// The registry's entry, if the store has one.
    registry_entry: Option<Arc<Resource>>,
    /// The entries that this view was decoded from.
    entries: Resources,
    /// All stored resources, including each Kubernetes cluster's copy of the local objects. `resources` is selected
    /// from these.
    pub scoped: ScopedResources,
    /// One problem for each entry that this node cannot decode.
    pub unreadable: Vec<Problem>,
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
    pub fn new(member: Arc<Member>, defaults: ResourceMap, settings: CompileSettings) -> Self {
        let codec = {
            let identity = member.node.identity();
            EntryCodec { secret: identity.secret().clone(), cluster: identity.name().cluster }
        };
        let cache = Mutex::new(Arc::new(StoreView { settings: settings.clone(), ..StoreView::default() }));
        Self {
            member,
            codec,
            defaults,
            settings,
            cache,
            baseline: Mutex::default(),
            caught_up: AtomicBool::new(false),
        }
    }

    /// Subscribes to changes of the replicated state.
    pub fn changes(&self) -> watch::Receiver<Changes> {
        self.member.node.events().changes()
    }

    /// The audit log's author name for changes from this node's files.
    pub(crate) fn files_author(&self) -> String {
        format!("files of node {}", self.member.node.member().name)
    }

    /// The runtime that runs the store's tasks.
    pub fn runtime(&self) -> &tokio::runtime::Handle {
        self.member.runtime()
    }

    /// Returns the resources in this node's replica. Only entries that changed since the last call are decoded.
    pub fn view(&self) -> Arc<StoreView> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let entries = self.member.node.replica().with_state(|state| state.resources().clone());
        if entries.revision() == cache.revision {
            return Arc::clone(&cache);
        }
        let mut view =
            StoreView { revision: entries.revision(), entries: entries.clone(), ..StoreView::clone(&cache) };
        let registry_key = Registry::key();
        // Separate the registry's entry, which is not a resource, from the other changed entries.
        let (registry, changes): (Vec<_>, Vec<_>) =
            entries.changes_since(&cache.entries).partition(|(key, _)| **key == registry_key);
        // A changed entry is decoded again, so its earlier problem no longer applies.
        if !cache.unreadable.is_empty() {
            for (key, _) in registry.iter().chain(&changes) {
                let name = name_of(key);
                view.unreadable.retain(|problem| problem.resource != name);
            }
        }
        if let Some((_, entry)) = registry.first() {
            view.set_registry(entry.cloned(), &self.settings);
        }

        let decoded =
            map_in_parallel(&changes, |(key, resource)| resource.map(|resource| self.decode(key, resource)));
        for ((key, _), decoded) in changes.iter().zip(decoded) {
            let stored = match decoded {
                Some(Ok(stored)) => Some(stored),
                Some(Err(reason)) => {
                    view.unreadable.push(rejection(name_of(key), reason.to_string()));
                    None
                }
                None => None, // The entry was deleted.
            };
            view.scoped.set(key, stored);
        }

        let node = &self.member.node;
        // Of each local object, serve the copy from the Kubernetes cluster that this node prefers.
        view.resources = view.scoped.select(&view.registry.preference(node.id(), &node.member().region));
        *cache = Arc::new(view);
        Arc::clone(&cache)
    }

    fn decode(&self, key: &ResourceKey, resource: &Resource) -> Result<Arc<StoredResource>, DecodeError> {
        let (entry, identity) = self.codec.decode(key, &resource.manifest)?;
        Ok(Arc::new(StoredResource::with_identity(resource.revision, entry, identity)))
    }

    /// Calls `compile` with the context for compiling the resources of `view`, or an edited copy of them. First
    /// advances the shared baseline if `view` is newer.
    pub fn with_context<T>(&self, view: &StoreView, compile: impl FnOnce(CompileContext<'_>) -> T) -> T {
        let context = CompileContext {
            check_budget: &|budget| self.check_budget(budget),
            max_budgets: self.member.node.replica().with_state(|state| state.quota().max_budgets()),
            defaults: &self.defaults,
            settings: &view.settings,
            ..CompileContext::empty()
        };
        let baseline = {
            let mut newest = self.baseline.lock().unwrap_or_else(PoisonError::into_inner);
            if newest.revision < view.revision {
                let baseline = newest.baseline.update(&view.resources, context);
                *newest = NewestBaseline { revision: view.revision, baseline };
            }
            newest.baseline.clone()
        };
        compile(CompileContext { baseline: &baseline, ..context })
    }

    /// The names of the quota state's budgets, oldest first.
    pub(crate) fn budgets_in_quota_state(&self) -> Vec<String> {
        crate::budgets::names_in_quota_state(&self.member)
    }

    /// Checks a budget against the quota state: see `BudgetCheck`.
    fn check_budget(&self, compiled: &CompiledBudget) -> Option<(String, String)> {
        let replica = self.member.node.replica();
        let refused = replica.with_state(|state| state.quota().check_update(&compiled.budget)).err()?;
        if let Rejected::Invalid { field, expected } = refused {
            return Some((field, expected));
        }
        // No particular field is at fault, so the field name is empty.
        Some((String::new(), format!("a budget that the cluster can store ({refused})")))
    }

    /// Whether this node's replica has caught up with the leader at least once since startup.
    pub fn has_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::Relaxed)
    }

    /// Blocks until this node has its replica's state on disk, so that a crash in a partition cannot bring back a
    /// deleted key. A slow or failed disk must not keep a change from taking effect, so this gives up after a second.
    pub(crate) fn persist(&self) {
        let sync = async { tokio::time::timeout(Duration::from_secs(1), self.member.node.sync_log()).await };
        let _reported_by_readiness = self.runtime().block_on(sync);
    }

    /// Whether this node serves although it cannot reach the cluster leader: from its regional group, or after a
    /// restart without a quorum.
    pub fn is_partitioned(&self) -> bool {
        let wallets = &self.member.wallet;
        !wallets.has_reached_leader() || (wallets.is_regional() && self.member.partition_reason().is_some())
    }

    /// Waits until this node's replica has applied all earlier writes.
    pub async fn catch_up(&self, timeout: Duration) -> Result<(), CallError> {
        self.member.node.forward().catch_up(timeout).await?;
        self.caught_up.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Writes the changes atomically and waits until this node has applied them. Returns the new revision.
    pub async fn write(
        &self,
        changes: &[Change],
        author: &str,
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
        let written = forward.write_as_leader(self.proposal(changes, KUBERNETES_AUTHOR), term, timeout).await;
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
        let author = match view.registry.clusters.get(&cluster) {
            Some(cluster) if view.registry.clusters.len() > 1 => {
                format!("{KUBERNETES_AUTHOR} cluster {}", cluster.name)
            }
            Some(_) | None => KUBERNETES_AUTHOR.to_owned(),
        };
        let before = self.view().scoped.of_cluster(cluster);
        let mut edits = self.edits(&before, &view.settings, changes, cluster);
        // Rewriting the unchanged registry makes the whole write conditional on its revision.
        edits.push(view.registry_edit(&view.registry));
        let proposal = self.audited(edits, || super::audit::entries(&before, changes, &author));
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
            if !self.has_format(ENCRYPTION_FORMAT) || !self.has_caught_up() {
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

    /// Whether the cluster's data format allows a registry of Kubernetes clusters.
    pub fn supports_registry(&self) -> bool {
        self.has_format(SINCE_FORMAT)
    }

    /// Whether all nodes support this data format.
    pub fn has_format(&self, format: u32) -> bool {
        let supports = |state: &State| state.cluster().is_some_and(|cluster| cluster.format >= format);
        self.member.node.replica().with_state(supports)
    }

    /// Builds the proposal for changes that belong to no particular Kubernetes cluster. They are encoded as for cluster
    /// 0, whose keys have no cluster suffix.
    fn proposal(&self, changes: &[Change], author: &str) -> Proposal {
        let view = self.view();
        let edits = self.edits(&view.resources, &view.settings, changes, 0);
        self.audited(edits, || super::audit::entries(&view.resources, changes, author))
    }

    /// Encodes the changes for the store, with the keys of the Kubernetes cluster `cluster`. `before` has the resources
    /// before the changes. If they delete the last Consumer, also adds a placeholder Consumer without keys, because
    /// authentication is enabled only while a Consumer exists.
    fn edits(
        &self,
        before: &ResourceMap,
        settings: &CompileSettings,
        changes: &[Change],
        cluster: ClusterNumber,
    ) -> Vec<Edit> {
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
        let identity_key = self.has_format(identities::SINCE_FORMAT).then(|| self.member.node.object_key());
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

    /// Builds the proposal, with audit entries if the cluster keeps an audit log.
    fn audited(&self, edits: Vec<Edit>, audit: impl FnOnce() -> Vec<AuditEntry>) -> Proposal {
        if self.member.node.replica().with_state(State::keeps_history) {
            Proposal::AuditedEdit(edits, audit())
        } else {
            Proposal::Edit(edits)
        }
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

impl StoreView {
    /// Returns a copy that serves other resources.
    pub(super) fn with_resources(&self, resources: ResourceMap) -> Self {
        Self { resources, ..self.clone() }
    }

    /// Decodes the registry's entry, and derives the settings from it and from this node's `own`.
    fn set_registry(&mut self, entry: Option<Arc<Resource>>, own: &CompileSettings) {
        self.registry = Registry::default();
        self.registry_entry = None;
        self.settings = own.clone();
        let Some(entry) = entry else { return };
        // The registry is always written as plain JSON. Encrypted bytes would fail to parse below.
        let (Manifest::Plain(bytes) | Manifest::Encrypted(Ciphertext(bytes))) = &entry.manifest;
        match serde_json::from_slice(bytes) {
            Ok(registry) => {
                self.registry = registry;
                self.settings.platform_namespaces.clone_from(&self.registry.platform_namespaces);
                self.settings.gateway_ports.clone_from(&self.registry.gateway_ports);
                self.registry_entry = Some(entry);
            }
            // `registry_entry` stays `None`, so every write of a watcher expects no registry and fails with a conflict.
            Err(error) => {
                self.unreadable.push(rejection(name_of(&Registry::key()), format!("valid JSON: {error}")));
            }
        }
    }

    /// The edit that writes `registry`, on condition that the stored entry is still that of this view. Writing equal
    /// content keeps the entry's revision.
    fn registry_edit(&self, registry: &Registry) -> Edit {
        let bytes = serde_json::to_vec(registry).expect("the registry is plain JSON");
        let expects =
            self.registry_entry.as_ref().map_or(Expected::Absent, |entry| Expected::Revision(entry.revision));
        Edit { key: Registry::key(), expects, manifest: Some(Manifest::Plain(bytes)) }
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
