//! An in-memory mirror of the Kubernetes API server's objects. Turns watch events into a [`Plan`] of changes to the
//! *store*, Tollgate's replicated configuration, without I/O. The *watcher* is the node that is appointed to do this.
//!
//! Of several Kubernetes clusters, the *config cluster* supplies all resources. Any other is a *standby*, and supplies
//! only its *local* objects: Services, EndpointSlices, Pods and InferencePools.
//!
//! This file tracks the objects, and chooses which of them a plan must consider. `diff` computes the plan.
//!
//! ```text
//!  Init, Listed…, InitDone ─▶ ┐
//!  Applied, Deleted ────────▶ ├ objects by kind ─ filter by owner ─ resolve references ─ diff with the store ─▶ Plan
//!  Missing, Forbidden, Stalled┘
//! ```
//!
//! The comments refer to these rules by number:
//!
//! 1. Only a complete list proves that an object is gone. Nothing is deleted until every kind has been listed once,
//!    so that a route never briefly loses an object that another list is about to deliver. A Consumer waits only for
//!    its own list, because its deletion revokes keys.
//! 2. Nothing is written until every kind is listed or known to be unavailable, so a watcher change yields one diff.
//! 3. Resources from other sources (files, the admin API) are never changed. An object of the same name gets a problem.
//! 4. *Dependencies* (Secrets, Services and so on) are stored only while a stored resource refers to them.
//! 5. A mirror starts empty and lives for one appointment as watcher.
//! 6. The mirror of a standby cluster changes only that cluster's local objects.
//! 7. No route is added while a kind that restricts clients is still being listed, because it would be open meanwhile.
//! 8. While the API server refuses to list Consumers, a placeholder keeps authentication on.

mod diff;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::{ResourceMap, Source, StoredResource};
use tollgate_config::resource_map::{self, is_numerous};
use tollgate_config::revision::CompileContext;
use tollgate_crds::{ReferenceSet, ResourceName};

use super::mirror_plan::Plan;
use super::object::Object;
use super::watched_kind::{MISSES_UNTIL_ABSENT, SyncState, WatchedKind};

/// A watch or discovery event for one kind.
#[derive(Debug)]
pub(crate) enum Event {
    /// A full list begins.
    Init,
    /// One object of the list.
    Listed(Box<Object>),
    /// The list is complete.
    InitDone,
    /// An object was created or updated.
    Applied(Box<Object>),
    /// An object was deleted.
    Deleted(Box<Object>),
    /// Discovery did not find the kind.
    Missing,
    /// The API server denies access to the kind.
    Forbidden,
    /// The kind could not be listed in time.
    Stalled,
}

/// The watched objects, by kind.
#[derive(Debug)]
pub(crate) struct Mirror {
    /// The controller name that owned GatewayClasses specify.
    controller: String,
    kinds: BTreeMap<&'static str, WatchedKind>,
    /// The dependencies (rule 4 above) that the last plan referred to, whether or not they existed.
    referred: Option<ReferenceSet>,
    pub(super) is_standby: bool,
    /// The local objects of other clusters that this node uses. They can make a route valid.
    pub(super) foreign: ResourceMap,
    /// Narrows the next plan. Set while only Consumers, Budgets and Secrets have changed since a plan without problems.
    since_plan: Option<SincePlan>,
}

/// What has changed since the last plan, so that the next one can skip all other objects.
#[derive(Debug)]
struct SincePlan {
    /// The inputs of the last plan.
    resources: ResourceMap,
    foreign: ResourceMap,
    /// The objects that the last plan changed, and those that have had events since.
    keys: BTreeSet<ResourceKey>,
}

/// The objects that a plan considers.
#[derive(Clone, Copy)]
enum Scope<'a> {
    All,
    /// Of the dependencies (rule 4), only these.
    Referred(&'a ReferenceSet),
    /// Only these Consumers, Budgets and Secrets.
    Keys(&'a BTreeSet<ResourceKey>),
}

impl Mirror {
    /// Creates an empty mirror of `kinds`. It owns the GatewayClasses that name `controller`.
    pub(crate) fn new(controller: &str, kinds: impl Iterator<Item = &'static str>) -> Self {
        let kinds = kinds.map(|kind| (kind, WatchedKind::default())).collect();
        Self {
            controller: controller.to_owned(),
            kinds,
            referred: None,
            is_standby: false,
            foreign: ResourceMap::new(),
            since_plan: None,
        }
    }

    /// Applies an event. Returns false if the event cannot affect the store, such as a status update.
    pub(crate) fn handle_event(&mut self, kind: &str, event: Event) -> bool {
        let affects_store = if let Event::Applied(object) | Event::Deleted(object) = &event {
            self.is_relevant(object)
        } else {
            true
        };
        if affects_store {
            self.record_for_next_plan(&event);
        }

        let Some(watched) = self.kinds.get_mut(kind) else { return false };
        match event {
            // A list is staged, and replaces the kind's objects only once it is complete.
            Event::Init => watched.staged.clear(),
            Event::Listed(object) => _ = watched.staged.insert(object.key.clone(), Arc::from(object)),
            Event::InitDone => {
                watched.objects = std::mem::take(&mut watched.staged);
                watched.state = SyncState::Synced;
            }
            // `apply` records the object, and returns whether it has changed in more than its status.
            Event::Applied(object) => return watched.apply(*object) && affects_store,
            Event::Deleted(object) => {
                // The name may already belong to a newer object.
                let existing = watched.objects.get(&object.key);
                if existing.is_some_and(|existing| existing.origin.uid == object.origin.uid) {
                    watched.objects.remove(&object.key);
                }
            }
            Event::Missing => watched.record_miss(),
            Event::Forbidden if watched.state != SyncState::Synced => watched.state = SyncState::Forbidden,
            Event::Stalled if watched.state == SyncState::Unknown => watched.state = SyncState::Stalled,
            // Keep the last known objects.
            Event::Forbidden | Event::Stalled => {}
        }
        affects_store
    }

    /// Notes the key of a changed Consumer, Budget or Secret: the *numerous* kinds, of which each API key may have its
    /// own. Any other event requires a full plan.
    fn record_for_next_plan(&mut self, event: &Event) {
        if let Event::Applied(object) | Event::Deleted(object) = event
            && let Some(since) = &mut self.since_plan
            && is_numerous(&object.key)
        {
            since.keys.insert(object.key.clone());
        } else {
            self.since_plan = None;
        }
    }

    /// Whether the object may affect the store. Most Secrets and ConfigMaps belong to other applications.
    fn is_relevant(&self, object: &Object) -> bool {
        let refers_to =
            |all: &ReferenceSet| object.resource.as_ref().is_none_or(|stored| is_referred(all, stored));
        !is_dependency_kind(&object.key.kind) || self.referred.as_ref().is_none_or(refers_to)
    }

    /// The kinds that are neither listed nor known to be unavailable.
    pub(crate) fn unknown_kinds(&self) -> Vec<&'static str> {
        let unknown = self.kinds.iter().filter(|(_, watched)| watched.state == SyncState::Unknown);
        unknown.map(|(kind, _)| *kind).collect()
    }

    /// The current objects of a kind.
    pub(crate) fn objects(&self, kind: &str) -> impl Iterator<Item = &Arc<Object>> {
        self.kinds.get(kind).into_iter().flat_map(|watched| watched.objects.values())
    }

    /// The current object with this key.
    pub(super) fn object(&self, key: &ResourceKey) -> Option<&Arc<Object>> {
        self.kinds.get(&*key.kind)?.objects.get(key)
    }

    /// Whether the mirror is authoritative for a kind, so that an object absent from it does not exist.
    pub(super) fn is_authoritative(&self, kind: &str, resources: &ResourceMap) -> bool {
        match self.kinds.get(kind).map(|watched| watched.state) {
            Some(SyncState::Synced) => true,
            // Discovery may miss a kind briefly, so one miss counts only if no mirrored object would be deleted.
            Some(SyncState::Missing(misses)) => {
                misses >= MISSES_UNTIL_ABSENT
                    || !resource_map::of_kind(resources, kind).any(|(_, stored)| is_mirrored(stored))
            }
            Some(SyncState::Unknown | SyncState::Stalled | SyncState::Forbidden) | None => false,
        }
    }

    /// Whether the kinds that hold API keys are listed, or cannot be listed because access is denied.
    pub(super) fn knows_keys(&self, resources: &ResourceMap) -> bool {
        ["Consumer", "Secret"]
            .iter()
            .all(|kind| self.is_forbidden(kind) || self.is_authoritative(kind, resources))
    }

    fn is_forbidden(&self, kind: &str) -> bool {
        self.kinds.get(kind).is_some_and(|watched| watched.state == SyncState::Forbidden)
    }

    /// The controller name that owned GatewayClasses specify.
    pub(super) fn controller(&self) -> &str {
        &self.controller
    }

    /// Plans the changes to `resources`, the store's current content. `known` is the node state that compilation needs.
    /// Returns `None` while the state of any kind is unknown.
    pub(crate) fn plan(&mut self, resources: &ResourceMap, known: CompileContext<'_>) -> Option<Plan> {
        if self.kinds.values().any(|watched| watched.state == SyncState::Unknown) {
            return None;
        }
        // A full plan is slow, so a narrower one is tried first.
        let previous = self.referred.take();
        let keys = self.changed_keys(resources);
        let narrow = match (&previous, keys) {
            (Some(previous), Some(keys)) => self.plan_keys(resources, known, keys, previous),
            (Some(previous), None) => self.plan_referred(resources, known, previous),
            (None, _) => None,
        };
        let (plan, referred) = narrow.unwrap_or_else(|| self.plan_with(resources, known, Scope::All));

        self.referred = Some(referred);
        self.since_plan = (plan.problems.is_empty() && !self.is_standby).then(|| SincePlan {
            resources: resources.clone(),
            foreign: self.foreign.clone(),
            keys: plan.changes.iter().map(|change| change.key.clone()).collect(),
        });
        Some(plan)
    }

    /// Plans without the dependencies that the `previous` plan did not refer to. Returns `None` if the result needs one
    /// of them, which requires a full plan.
    fn plan_referred(
        &self,
        resources: &ResourceMap,
        known: CompileContext<'_>,
        previous: &ReferenceSet,
    ) -> Option<(Plan, ReferenceSet)> {
        let (plan, referred) = self.plan_with(resources, known, Scope::Referred(previous));
        previous.covers(&referred).then_some((plan, referred))
    }

    /// Plans only `keys`. If that starts or stops a reference to a Secret, it adds the Secret and plans again, until no
    /// new Secret appears. Returns `None` if other references change, which requires a full plan.
    fn plan_keys(
        &self,
        resources: &ResourceMap,
        known: CompileContext<'_>,
        mut keys: BTreeSet<ResourceKey>,
        previous: &ReferenceSet,
    ) -> Option<(Plan, ReferenceSet)> {
        loop {
            let (plan, referred) = self.plan_with(resources, known, Scope::Keys(&keys));
            let planned = keys.len();
            let secrets = previous.differing_secrets(&referred)?.into_iter();
            keys.extend(
                secrets.map(|ResourceName { namespace, name }| {
                    ResourceKey::new("", "Secret", &namespace, &name)
                }),
            );
            if keys.len() == planned {
                return Some((plan, referred));
            }
        }
    }

    /// The objects that may differ between the mirror and the store. Returns `None` if they are not known, or if one
    /// is not a Consumer, Budget or Secret.
    fn changed_keys(&mut self, resources: &ResourceMap) -> Option<BTreeSet<ResourceKey>> {
        let SincePlan { resources: before, foreign, mut keys } = self.since_plan.take()?;
        keys.extend(resource_map::differences(&before, resources).map(|change| change.key.clone()));
        (foreign == self.foreign && !self.is_standby && keys.iter().all(is_numerous)).then_some(keys)
    }

    /// Plans the changes that a promotion to config cluster would make. Returns `None` unless all kinds are listed.
    pub(super) fn plan_promotion(
        &mut self,
        resources: &ResourceMap,
        known: CompileContext<'_>,
    ) -> Option<Plan> {
        if !self.may_delete(resources) {
            return None;
        }
        // Plan as if this were the config cluster already.
        let was_standby = self.is_standby;
        self.is_standby = false;
        let (plan, _referred) = self.plan_with(resources, known, Scope::All);
        self.is_standby = was_standby;
        Some(plan)
    }

    /// The Service with this `namespace/name`.
    pub(super) fn service(&self, name: &str) -> Option<&Arc<Object>> {
        let (namespace, name) = name.split_once('/')?;
        let key = ResourceKey::new("", "Service", namespace, name);
        self.object(&key)
    }

    /// Whether every kind is synced or forbidden, so that deleting is safe (rule 1).
    fn may_delete(&self, resources: &ResourceMap) -> bool {
        let is_synced = |(kind, watched): (&&'static str, &WatchedKind)| {
            watched.state == SyncState::Forbidden || self.is_authoritative(kind, resources)
        };
        self.kinds.iter().all(is_synced)
    }
}

/// Whether a stored resource came from Kubernetes.
pub(super) fn is_mirrored(stored: &StoredResource) -> bool {
    is_from_kubernetes(&stored.entry.source)
}

fn is_from_kubernetes(source: &Source) -> bool {
    matches!(source, Source::Kubernetes(_))
}

/// Whether objects of this kind matter only when another resource refers to them (rule 4).
pub(super) fn is_dependency_kind(kind: &str) -> bool {
    matches!(kind, "Secret" | "ConfigMap" | "Service" | "EndpointSlice" | "Pod" | "Namespace")
}

fn is_referred(referred: &ReferenceSet, stored: &StoredResource) -> bool {
    stored.written.as_ref().is_some_and(|written| referred.contains(written))
}

#[cfg(test)]
#[path = "mirror_test.rs"]
mod tests;
