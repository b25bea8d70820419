//! Computes a [`Plan`]: the changes that make the store, Tollgate's replicated configuration, match a [`Mirror`] of a
//! Kubernetes cluster.
//!
//! It edits a copy of the store's resources, compiles the copy to learn which *dependencies* (Secrets, Services and so
//! on) are referred to, and compares it with the original. The numbered rules are in the header of `mirror`.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::clusters::is_local_kind;
use tollgate_config::entry::{ResourceMap, StoredResource, name_of};
use tollgate_config::plan::{changes, deletions};
use tollgate_config::resource_map;
use tollgate_config::revision::{CompileContext, Revision, layer_of, revise, revise_change};
use tollgate_crds::{Problem, ReferenceSet};

use super::{Mirror, Scope, is_dependency_kind, is_from_kubernetes, is_mirrored, is_referred};
use crate::mirror_plan::{Plan, add_unlisted_consumer};
use crate::object::Object;
use crate::ownership::Ownership;
use crate::watched_kind::SyncState;

const ROUTE_KINDS: [&str; 3] = ["AIGatewayRoute", "HTTPRoute", "MCPRoute"];
/// The kinds whose objects can restrict who calls a route, or how much.
const GUARD_KINDS: [&str; 9] = [
    "Consumer",
    "Team",
    "SignIn",
    "SecurityPolicy",
    "ClientTrafficPolicy",
    "EnvoyExtensionPolicy",
    "Budget",
    "QuotaPolicy",
    "BackendTrafficPolicy",
];

impl Mirror {
    /// Plans the changes for the objects in `scope`. Also returns the dependencies that the result refers to.
    pub(super) fn plan_with(
        &self,
        resources: &ResourceMap,
        known: CompileContext<'_>,
        scope: Scope<'_>,
    ) -> (Plan, ReferenceSet) {
        let desired = self.desired_objects(resources, scope);
        // Compiling is slow, so the invalid stored resources are found only if a stored object has changed.
        let invalid = LazyCell::new(|| self.compile(resources, known).invalid);
        let mut plan = Plan::default();
        let mut after = resources.clone();
        let may_delete = self.may_delete(resources);

        // First, delete the mirrored resources that are certainly gone or no longer owned (rule 1).
        scope.remove_if(&mut after, |key, stored| {
            let is_safe = may_delete || key.kind == "Consumer";
            is_safe
                && self.may_change(key, stored)
                && !desired.contains_key(key)
                && self.is_authoritative(&key.kind, resources)
        });
        // Rule 8: a placeholder keeps authentication on.
        if !self.is_standby && self.is_forbidden("Consumer") {
            add_unlisted_consumer(&mut after);
        }

        // Second, add the new and changed objects.
        for (key, object) in &desired {
            let is_invalid = || invalid.contains(&name_of(key));
            if let Some(next) = plan.next_entry(object, resources.get(key), is_invalid) {
                after.insert(key.clone(), next);
            }
        }

        // Third, drop the dependencies that nothing refers to (rule 4). Stored ones stay until deleting is safe.
        let (compiled, waiting) = self.compile_change(resources, &mut after, known);
        plan.problems.extend(waiting);
        scope.remove_if(&mut after, |key, stored| {
            let is_unused = is_dependency_kind(&key.kind) && !is_referred(&compiled.references, stored);
            is_unused && self.may_change(key, stored) && (may_delete || !resources.contains_key(key))
        });
        // The compiler reports its own problems, so they are not repeated.
        plan.problems.retain(|problem| !compiled.problems.contains(problem));

        // Finally, order the changes: a resource is written after those that it refers to, and deleted before them.
        plan.changes.extend(changes(resources, &after, &compiled, is_from_kubernetes));
        plan.changes.retain(|change| self.manages(&change.key.kind));
        plan.changes.sort_by_key(|change| layer_of(&change.key.kind));
        let mut deleted = deletions(resources, &after);
        deleted.sort_by_key(|change| std::cmp::Reverse(layer_of(&change.key.kind)));
        plan.changes.extend(deleted);
        plan.after = after;
        (plan, compiled.references)
    }

    /// Whether this mirror may change a stored resource (rules 3 and 6).
    fn may_change(&self, key: &ResourceKey, stored: &StoredResource) -> bool {
        is_mirrored(stored) && self.manages(&key.kind)
    }

    /// The objects in `scope` that this controller owns.
    fn desired_objects(
        &self,
        resources: &ResourceMap,
        scope: Scope<'_>,
    ) -> BTreeMap<ResourceKey, Arc<Object>> {
        let referred_only = match scope {
            Scope::All => None,
            Scope::Referred(referred) => Some(referred),
            Scope::Keys(keys) => {
                let objects = keys.iter().filter_map(|key| self.object(key));
                return objects.map(|object| (object.key.clone(), Arc::clone(object))).collect();
            }
        };
        let owned = Ownership::compute(self, resources);
        let is_included = |object: &Object| {
            let refers = |all| object.resource.as_ref().is_some_and(|stored| is_referred(all, stored));
            !is_dependency_kind(&object.key.kind) || referred_only.is_none_or(refers)
        };
        let managed = self.kinds.iter().filter(|(kind, _)| self.manages(kind));
        let all = managed.flat_map(|(_, watched)| watched.objects.values());

        // Rule 7: new routes wait until the kinds that restrict clients are listed.
        let lacks_guards = GUARD_KINDS
            .iter()
            .any(|kind| self.kinds.get(kind).is_some_and(|watched| watched.state == SyncState::Stalled));
        let must_wait = |key: &ResourceKey| {
            lacks_guards && ROUTE_KINDS.contains(&&*key.kind) && !resources.contains_key(key)
        };
        let desired =
            all.filter(|object| is_included(object) && owned.contains(object) && !must_wait(&object.key));
        desired.map(|object| (object.key.clone(), Arc::clone(object))).collect()
    }

    /// Whether this mirror may change objects of the kind. A standby's mirror may change only local kinds.
    fn manages(&self, kind: &str) -> bool {
        !self.is_standby || is_local_kind(kind)
    }

    /// Compiles `resources` together with the local objects of other clusters.
    fn compile(&self, resources: &ResourceMap, known: CompileContext<'_>) -> Revision {
        revise(&self.with_foreign(resources), known)
    }

    /// Like `compile`, for the result of a change. See [`revise_change`], which may edit `after`. The other clusters'
    /// objects are added only for the compilation, and do not stay in `after`.
    fn compile_change(
        &self,
        before: &ResourceMap,
        after: &mut ResourceMap,
        known: CompileContext<'_>,
    ) -> (Revision, Vec<Problem>) {
        let mut all = self.with_foreign(after);
        let compiled = revise_change(&self.with_foreign(before), &mut all, known);
        for key in self.foreign.keys().filter(|key| !after.contains_key(*key)) {
            all.remove(key);
        }
        *after = all;
        compiled
    }

    /// `resources`, plus the local objects of other clusters whose keys it lacks.
    fn with_foreign(&self, resources: &ResourceMap) -> ResourceMap {
        let mut all = resources.clone();
        for (key, stored) in &self.foreign {
            all.entry(key.clone()).or_insert_with(|| Arc::clone(stored));
        }
        all
    }
}

impl Scope<'_> {
    /// Removes the resources in this scope that satisfy `should_remove`.
    fn remove_if(
        self,
        resources: &mut ResourceMap,
        should_remove: impl Fn(&ResourceKey, &Arc<StoredResource>) -> bool,
    ) {
        let Self::Keys(keys) = self else {
            return resource_map::retain(resources, |key, stored| !should_remove(key, stored));
        };
        for key in keys {
            if resources.get(key).is_some_and(|stored| should_remove(key, stored)) {
                resources.remove(key);
            }
        }
    }
}
