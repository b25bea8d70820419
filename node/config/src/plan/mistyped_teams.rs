//! Keeps a Team whose name an edit has probably mistyped.
//!
//! A Team resource sets limits for the Consumers that name its team. If an edit turns `research` into `reserach`, the
//! Consumers of `research` would silently lose those limits.

use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Problem, Severity, Snapshot};

use crate::entry::{ResourceMap, name_of, rejection};
use crate::resource_map::of_kind;

/// The configuration before an edit, and as the edit would leave it.
pub(super) struct Edit<'a> {
    pub(super) before: &'a ResourceMap,
    pub(super) old: &'a Snapshot,
    pub(super) new: &'a Snapshot,
}

/// Puts a deleted or edited Team back into `after` if its team still has Consumers and would have no valid Team, while
/// a Team of a similar name has no Consumers. Returns the key of each, with a warning.
pub(super) fn keep(
    Edit { before, old, new }: &Edit<'_>,
    after: &mut ResourceMap,
) -> Vec<(ResourceKey, Problem)> {
    let changed: Vec<_> =
        of_kind(before, "Team").filter(|(key, stored)| after.get(*key) != Some(*stored)).collect();
    if changed.is_empty() {
        return Vec::new();
    }
    let in_use: BTreeSet<&str> =
        new.consumers.all().filter_map(|consumer| consumer.team.as_deref()).collect();

    let mut warnings = Vec::new();
    for (key, stored) in changed {
        // Find the team name that this resource defined before the edit.
        let mut valid = old.teams.all().filter(|(_, team)| !team.is_invalid);
        let found = valid
            .find(|(_, team)| team.resource.name == key.name && team.resource.namespace == key.namespace);
        let Some((name, _)) = found else { continue };
        let loses_limits =
            in_use.contains(name.as_str()) && new.teams.get(name).is_none_or(|team| team.is_invalid);
        if !loses_limits {
            continue;
        }
        let Some((similar, _)) =
            new.teams.similar_to(name).find(|(other, _)| !in_use.contains(other.as_str()))
        else {
            continue;
        };

        after.insert(key.clone(), Arc::clone(stored));
        let expected = format!(
            "no Team for `{similar}` in place of this one: no Consumer has that team, so it may be a typo for `{name}`"
        );
        warnings.push((
            key.clone(),
            Problem { severity: Severity::Ignored, ..rejection(name_of(key), expected) },
        ));
    }
    warnings
}
