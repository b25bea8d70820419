//! Keeps a broken policy from stopping clients that are already served.
//!
//! A policy is *broken* if it is invalid, has no last valid version, and is too damaged to tell which requests it
//! applies to. Compiled as it is, it would refuse all requests. Ignoring it would leave new clients without the limit
//! that it was meant to set. So if the store had a configuration before, existing access stays and new access waits.
//!
//! A version of a resource that waits is *held*: its entry has a [`Hold`], which names the version to serve instead.
//!
//! | Change while a policy is broken | Effect |
//! | --- | --- |
//! | The broken policy itself | Its earlier version applies, or none |
//! | A new Consumer, SignIn or route | It grants nothing yet |
//! | An edit that grants more | The earlier access stays. A Consumer's keys are those of the edit |
//! | A deleted policy of the same kind | It stays, because the broken one may be its replacement |
//! | Anything else, such as a revocation | It applies |
//!
//! An invalid Gateway counts as such a policy if it would displace the default Gateway.
//!
//! [`contain`] sets the holds when a change is planned, so all nodes agree on them, also after a restart.
//! [`substitutions`] chooses their versions when the store is compiled. This module does no I/O.

mod widening;

use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{CompileSettings, Loaded, Problem, Replacement, ResourceSource, Severity};

use self::widening::{merge_consumer, widens};
use super::defaults::needs_default_gateway;
use super::entry::{Entry, Hold, ResourceMap, StoredResource, key_of, name_of, rejection};
use super::fail_closed::{AUTH_KINDS, CONSUMER};
use super::resource_map::{differences, of_kind};

/// The policies that select requests with `match` or by their team, in any namespace. All others have targets in their
/// own namespace.
const MATCHING_KINDS: [&str; 4] = ["Budget", "Guardrail", "ContentLog", "Team"];
const ROUTE_KINDS: [&str; 3] = ["AIGatewayRoute", "HTTPRoute", "MCPRoute"];

/// A broken policy that is held.
struct Broken {
    key: ResourceKey,
    /// The revision at which the policy broke.
    since: u64,
    /// Whether the policy belongs to a tenant, and so can apply only within its own namespace.
    is_tenant: bool,
}

/// A resource that a change creates, edits or deletes.
struct Changed {
    key: ResourceKey,
    before: Option<Arc<StoredResource>>,
    after: Option<Arc<StoredResource>>,
}

/// What [`contain`] needs to know about a change.
#[derive(Clone, Copy)]
pub(crate) struct Breakage<'a> {
    /// The broken policies after the change.
    pub(crate) policies: &'a [ResourceKey],
    /// The revision that the change will have. It becomes `Hold::since` for the policies that it breaks.
    pub(crate) since: u64,
    pub(crate) settings: &'a CompileSettings,
}

/// The versions that serve in place of the held ones.
#[derive(Default)]
pub(crate) struct Substitutions {
    pub(crate) replacements: Vec<Replacement>,
    pub(crate) warnings: Vec<Problem>,
    /// The entries whose hold still has an effect. Other holds are stale, and may be removed.
    pub(crate) held: BTreeSet<ResourceKey>,
}

/// Sets a hold on each entry of `after` that must wait for a broken policy. Also restores the deleted policies that a
/// broken one may be meant to replace, and returns a warning for each of those.
pub(crate) fn contain(before: &ResourceMap, after: &mut ResourceMap, breakage: Breakage<'_>) -> Vec<Problem> {
    let changes = differences(before, after).map(|difference| Changed {
        key: difference.key.clone(),
        before: difference.before.cloned(),
        after: difference.after.cloned(),
    });
    let changes: Vec<Changed> = changes.collect();
    let (policies, others): (Vec<_>, Vec<_>) =
        changes.iter().partition(|change| breakage.policies.contains(&change.key));
    for policy in policies {
        set_hold(after, &policy.key, hold_of_policy(policy, &changes, breakage.since));
    }

    let broken = broken_policies(breakage.policies, after, breakage.settings);
    let mut warnings = Vec::new();
    for change in others {
        if change.after.is_some() {
            set_hold(after, &change.key, hold_of_grant(change, &broken));
        } else if let Some(deleted) = &change.before
            && !deleted.entry.is_new_and_held()
            && let Some(policy) = broken.iter().find(|policy| may_replace(&policy.key, &change.key))
        {
            after.insert(change.key.clone(), Arc::clone(deleted));
            let expected = format!("a valid {} before this is deleted", name_of(&policy.key));
            warnings
                .push(Problem { severity: Severity::Ignored, ..rejection(name_of(&change.key), expected) });
        }
    }
    warnings
}

/// The hold for a broken policy that a change writes. `since` is the revision of that change.
fn hold_of_policy(policy: &Changed, changes: &[Changed], since: u64) -> Option<Hold> {
    let Some(before) = &policy.before else {
        // The new policy may be a renamed one that was already broken. It then inherits the old `since`, so that the
        // access which is held because of the old name stays held.
        let deleted =
            changes.iter().filter(|other| other.after.is_none() && may_replace(&policy.key, &other.key));
        let inherited = deleted.filter_map(|other| Some(other.before.as_ref()?.entry.hold.as_ref()?.since));
        return Some(Hold { since: inherited.min().unwrap_or(since), earlier: None });
    };
    // The policy was already broken and held.
    if before.entry.hold.is_some() {
        return before.entry.hold.clone();
    }
    // The policy has only moved, so this change has not broken it.
    if before.entry.written.has_same_content(&policy.after.as_ref()?.entry.written) {
        return None;
    }
    Some(Hold { since, earlier: Some(before.entry.active().clone()) })
}

/// The hold for any other resource that a change writes. It gets one if it grants new access that a broken policy may
/// have been meant to restrict.
fn hold_of_grant(change: &Changed, broken: &[Broken]) -> Option<Hold> {
    let covering = || broken.iter().filter(|policy| policy.may_cover(&change.key));
    let since = covering().map(|policy| policy.since).max()?;
    let Some(before) = &change.before else {
        // A new resource is held, unless it is a policy, which can only restrict access.
        let is_policy = MATCHING_KINDS.contains(&&*change.key.kind);
        return if is_policy { None } else { Some(Hold { since, earlier: None }) };
    };
    // If the resource is already held, the same earlier version keeps serving.
    if let Some(hold) = &before.entry.hold
        && covering().any(|policy| policy.since <= hold.since)
    {
        return Some(Hold { since, earlier: hold.earlier.clone() });
    }

    // An edit is held only if it widens access.
    let earlier = before.entry.active();
    let written = change.after.as_ref()?.written.as_ref()?;
    if earlier.has_same_content(written.source()) || !widens(&load(earlier)?, written) {
        return None;
    }
    Some(Hold { since, earlier: Some(earlier.clone()) })
}

fn set_hold(resources: &mut ResourceMap, key: &ResourceKey, hold: Option<Hold>) {
    if let Some(stored) = resources.get(key)
        && stored.entry.hold != hold
    {
        let marked = stored.with_entry(Entry { hold, ..stored.entry.clone() });
        resources.insert(key.clone(), Arc::new(marked));
    }
}

/// Whether one policy may be another under a new name.
fn may_replace(new: &ResourceKey, old: &ResourceKey) -> bool {
    new.kind == old.kind && new.namespace == old.namespace
}

/// The invalid Gateways in `after`, if the routes have been served by the default Gateway so far.
pub(crate) fn broken_first_gateways(before: &ResourceMap, after: &ResourceMap) -> Vec<ResourceKey> {
    if !needs_default_gateway(before) {
        return Vec::new();
    }
    let invalid = of_kind(after, "Gateway").filter(|(_, stored)| !stored.is_valid());
    invalid.map(|(key, _)| key.clone()).collect()
}

/// The invalid Gateways that an earlier change has held.
pub(crate) fn held_broken_gateways(resources: &ResourceMap) -> impl Iterator<Item = ResourceKey> {
    let held = of_kind(resources, "Gateway")
        .filter(|(_, stored)| stored.entry.is_new_and_held() && !stored.is_valid());
    held.map(|(key, _)| key.clone())
}

/// Returns the broken `policies` that have a hold. One without a hold was part of the first configuration, and refuses
/// all requests.
fn broken_policies(
    policies: &[ResourceKey],
    resources: &ResourceMap,
    settings: &CompileSettings,
) -> Vec<Broken> {
    let read = |key: &ResourceKey| {
        let stored = resources.get(key)?;
        let since = stored.entry.hold.as_ref()?.since;
        let is_tenant = stored.written.as_ref().is_some_and(|written| settings.is_tenant(written));
        Some(Broken { key: key.clone(), since, is_tenant })
    };
    policies.iter().filter_map(read).collect()
}

impl Broken {
    /// Whether a change to this resource can grant access that the policy was meant to restrict.
    fn may_cover(&self, key: &ResourceKey) -> bool {
        let kind = key.kind.as_str();
        let is_same_namespace = key.namespace == self.key.namespace;
        if self.is_tenant && !is_same_namespace {
            return false;
        }
        // A Consumer or a SignIn admits clients, which any policy may be meant for.
        if AUTH_KINDS.contains(&kind) {
            return true;
        }
        if MATCHING_KINDS.contains(&&*self.key.kind) {
            // Another policy of the same kind may have been narrowed to leave some requests to the broken one.
            return ROUTE_KINDS.contains(&kind) || kind == self.key.kind;
        }
        // The policy has targets, which are routes or Gateways in its own namespace.
        is_same_namespace && (ROUTE_KINDS.contains(&kind) || kind == "Gateway")
    }
}

/// Chooses the versions that serve in place of the held ones. `policies` are the broken policies, `irregular` includes
/// all entries with a hold, and `compiled` returns the version of an entry that is compiled so far.
pub(crate) fn substitutions(
    policies: &[ResourceKey],
    irregular: &ResourceMap,
    settings: &CompileSettings,
    compiled: impl Fn(&StoredResource) -> Option<Arc<Loaded>>,
) -> Substitutions {
    let broken = broken_policies(policies, irregular, settings);
    let mut found = Substitutions::default();
    if broken.is_empty() {
        return found;
    }
    for (key, stored) in irregular {
        let (Some(hold), Some(current)) = (&stored.entry.hold, compiled(stored)) else { continue };
        let earlier = hold.earlier.as_ref().and_then(load);
        let substitute = if policies.contains(key) {
            earlier
        } else {
            // The hold is stale if the policies that caused it are all fixed.
            let holds = |policy: &&Broken| policy.since <= hold.since && policy.may_cover(key);
            let Some(policy) = broken.iter().find(holds) else { continue };
            // A later edit has taken the new access back, so the current version can serve. The hold stays.
            if earlier.as_ref().is_some_and(|earlier| !widens(earlier, &current)) {
                found.held.insert(key.clone());
                continue;
            }
            let expected = format!(
                "a valid {}, which may be meant for this (the new access stays closed until then)",
                name_of(&policy.key)
            );
            found.warnings.push(current.ignored("", expected));
            without_new_access(&current, earlier)
        };
        found.held.insert(key_of(&current));
        found.replacements.push(Replacement { old: Some(current), new: substitute.map(Arc::new) });
    }
    found
}

/// The version of a Consumer, a route or the like that grants only what `earlier` did.
fn without_new_access(current: &Loaded, earlier: Option<Loaded>) -> Option<Loaded> {
    match earlier {
        Some(earlier) if current.kind == CONSUMER => {
            Some(merge_consumer(&earlier, current).unwrap_or_else(|| current.to_placeholder()))
        }
        // The placeholder keeps authentication on.
        None if AUTH_KINDS.contains(&current.kind) => Some(current.to_placeholder()),
        earlier => earlier,
    }
}

fn load(source: &ResourceSource) -> Option<Loaded> {
    let (loaded, _problems) = source.load();
    loaded
}

#[cfg(test)]
mod hold_test;
