//! Access to the cluster's resource store. Reads use this node's replica, and writes go through the leader.
//!
//! The *registry* is a special entry that lists the Kubernetes clusters and the node that watches each; see
//! [`crate::clusters`].
//!
//! An *entry* is the stored, usually encrypted form of a resource. A cluster's *watcher* is the node that copies that
//! Kubernetes cluster's objects into the store. *Local* objects, such as Services, are stored once for each Kubernetes
//! cluster, and a node serves one of the copies. A *baseline* is an earlier compilation, from which the next one
//! starts.

mod file_versions;
mod history;
mod write;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use ring::hmac;
use tokio::sync::watch;
use tollgate_cluster::formats;
use tollgate_cluster::member::Member;
use tollgate_cluster::run::Changes;
use tollgate_cluster::state::State;
use tollgate_cluster::state::ciphertext::Ciphertext;
use tollgate_cluster::state::resources::{Edit, Expected, Manifest, Resource, ResourceKey, Resources};
use tollgate_cluster::transport::CallError;
use tollgate_crds::{CompileSettings, CompiledBudget, Problem};
use tollgate_ratelimit::quota_state::outcome::Rejected;

use super::clusters::Registry;
use super::defaults::with_defaults;
use super::entry::{DecodeError, EntryCodec, ResourceMap, StoredResource, name_of, rejection};
use super::local_objects::ScopedResources;
use super::parallel::map_in_parallel;
use super::resource_map::of_kind;
use super::revision::{Baseline, CompileContext};

pub use self::history::{History, PastChange, PastRevision};
pub use self::write::{Author, StoreWriteError};

/// A node's handle to the resource store.
pub struct Store {
    member: Arc<Member>,
    codec: EntryCodec,
    /// The default resources: see `defaults`.
    pub defaults: ResourceMap,
    /// Resources generated from the environment, used while no stored resource defines routing.
    generated: OnceLock<ResourceMap>,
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

impl Store {
    pub fn new(member: Arc<Member>, defaults: ResourceMap, settings: CompileSettings) -> Self {
        let codec = EntryCodec { keyring: member.node.keyring().clone() };
        let cache = Mutex::new(Arc::new(StoreView { settings: settings.clone(), ..StoreView::default() }));
        Self {
            member,
            codec,
            defaults,
            generated: OnceLock::new(),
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

    pub(crate) fn node_id(&self) -> u64 {
        self.member.node.id()
    }

    pub(crate) fn node_name(&self) -> String {
        self.member.node.member().name.clone()
    }

    pub fn cluster_id(&self) -> [u8; 16] {
        self.codec.keyring.cluster().bytes()
    }

    /// The key for digests of resources, which is the same on all nodes.
    pub(crate) fn digest_key(&self) -> hmac::Key {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, &self.member.node.object_key());
        hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&secret, b"digests of resources").as_ref())
    }

    /// Sets the resources that are generated from the environment. Only the first call has an effect.
    pub(crate) fn set_generated(&self, generated: ResourceMap) {
        self.generated.get_or_init(|| generated);
    }

    /// Returns `view` with the default resources or, if nothing in it defines routing, with the generated ones.
    pub(crate) fn with_environment(&self, view: &Arc<StoreView>) -> Arc<StoreView> {
        let resources = match self.generated.get() {
            Some(generated) if !generated.is_empty() && !view.defines_routing() => {
                let mut resources = view.resources.clone();
                for (key, stored) in generated {
                    resources.entry(key.clone()).or_insert_with(|| Arc::clone(stored));
                }
                Some(resources)
            }
            // This is `None` if no default is needed.
            Some(_) | None => with_defaults(&view.resources, &self.defaults),
        };
        match resources {
            Some(resources) => Arc::new(view.with_resources(resources)),
            None => Arc::clone(view),
        }
    }

    /// The runtime that runs the store's tasks.
    pub fn runtime(&self) -> &tokio::runtime::Handle {
        self.member.runtime()
    }

    /// Returns the resources in this node's replica. Only entries that changed since the last call are decoded.
    pub fn view(&self) -> Arc<StoreView> {
        let mut cache = self.cache.lock();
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
            next_revision: self.has_format(formats::REVISIONS).then_some(view.revision + 1),
            ..CompileContext::empty()
        };
        let baseline = {
            let mut newest = self.baseline.lock();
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

    /// Tells the wallets that the active configuration was compiled from `view`.
    pub(crate) fn mark_served(&self, view: &StoreView) {
        self.member.node.served_revision().set(view.revision);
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

    /// Whether the cluster's data format allows a registry of Kubernetes clusters.
    pub fn supports_registry(&self) -> bool {
        self.has_format(formats::CLUSTER_REGISTRY)
    }

    /// Whether all nodes support this data format.
    pub fn has_format(&self, format: u32) -> bool {
        let supports = |state: &State| state.cluster().is_some_and(|cluster| cluster.format >= format);
        self.member.node.replica().with_state(supports)
    }
}

impl StoreView {
    /// Returns a copy that serves other resources.
    pub(super) fn with_resources(&self, resources: ResourceMap) -> Self {
        Self { resources, ..self.clone() }
    }

    /// Whether the store defines routing, or may do so in an unreadable entry. Other resources, such as a Budget, are
    /// added to the generated routes instead of replacing them.
    fn defines_routing(&self) -> bool {
        let is_defined =
            |kind: &&str| of_kind(&self.resources, kind).any(|(_, stored)| !stored.entry.is_new_and_held());
        !self.unreadable.is_empty() || ["Gateway", "AIGatewayRoute", "HTTPRoute"].iter().any(is_defined)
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
