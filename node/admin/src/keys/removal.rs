//! Removes keys from a Consumer, together with what only they have needed: their Budgets, and a Consumer that was
//! created for them.

use std::collections::BTreeSet;

use tollgate_config::created_keys::ConsumerManifest;
use tollgate_crds::{Caller, ResourceName, Role, Snapshot};

use super::target::consumer_key;
use crate::change::FormChange;
use crate::limit_budgets::{Current, LimitHolder};
use crate::principal::has_self_service;

/// The annotation on a Consumer that a team admin has created. Its value is the team's name, converted to a label.
pub(super) const MANAGED_BY_TEAM: &str = "tollgate.dev/managed-by-team";
/// The annotation on a Consumer that is deleted with its last key.
pub(super) const ENDS_WITH_KEYS: &str = "tollgate.dev/ends-with-keys";

/// Who removes keys, and from which Consumer.
pub(crate) struct KeyRemoval<'a> {
    pub(crate) consumer: &'a ResourceName,
    /// The Budgets that a higher role has set stay, so that they bind the next key.
    pub(crate) role: Role,
    pub(crate) current: Current<'a>,
}

impl KeyRemoval<'_> {
    /// Adds the removal of the keys `names` to `change`.
    pub(crate) fn remove(&self, mut manifest: ConsumerManifest, names: &[String], change: &mut FormChange) {
        let bucket_of = |name: &str| manifest.successors.bucket_name(name).to_owned();
        let mut ended: BTreeSet<String> = names.iter().map(|name| bucket_of(name)).collect();
        let is_removed = |name: &str| names.iter().any(|removed| removed == name);
        let all_names = manifest.keys.iter().filter_map(|key| key["name"].as_str());
        for kept in all_names.filter(|name| !is_removed(name)) {
            ended.remove(&bucket_of(kept));
        }
        manifest.keys.retain(|key| !key["name"].as_str().is_some_and(is_removed));

        let resources = self.current.resources;
        let mut keeps_budgets = false;
        for bucket in ended {
            let holder = LimitHolder::key(self.consumer, &bucket);
            keeps_budgets |= holder.is_imposed_on(self.role, resources);
            change.deleted.extend(holder.removable_by(self.role, resources));
        }
        if !keeps_budgets && self.ends_with_keys(&manifest) {
            change.deleted.push(consumer_key(self.consumer));
        } else {
            change.sources.push(manifest.into_source());
        }
    }

    /// Whether the Consumer has no purpose left.
    fn ends_with_keys(&self, manifest: &ConsumerManifest) -> bool {
        let spec = &manifest.object["spec"];
        let has_credential =
            !manifest.keys.is_empty() || !spec["jwt"].is_null() || !spec["certificate"].is_null();
        if has_credential || manifest.object["metadata"]["annotations"][ENDS_WITH_KEYS] != "true" {
            return false;
        }
        let snapshot = self.current.snapshot;
        let Some(consumer) = snapshot.consumers.by_name(&self.consumer.to_string()) else { return false };
        let policies = snapshot.policies_of(Caller { consumer, key: None });
        !policies.iter().any(|policy| policy.names_consumer(consumer))
    }
}

/// The lowest role that can add a key to this Consumer. A removal that nobody has asked for acts with this role, so that
/// waiting for it lifts no imposed limit.
pub(super) fn lowest_role(manifest: &ConsumerManifest, snapshot: &Snapshot) -> Role {
    let annotations = &manifest.object["metadata"]["annotations"];
    if !has_self_service(snapshot) {
        Role::Admin
    } else if manifest.object["spec"]["user"].is_string() && annotations[ENDS_WITH_KEYS].is_null() {
        Role::Member
    } else if annotations[MANAGED_BY_TEAM].is_string() {
        Role::TeamAdmin
    } else {
        Role::Admin
    }
}
