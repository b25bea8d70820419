//! Finds the policies that a change stops applying: to a caller or a model that they covered, or to a new model, alias
//! or key that extends one. This module does no I/O.
//!
//! A policy is lifted if its own conditions narrow, if a destination leaves them, or if a caller does.

mod callers;
mod destinations;

use std::collections::{BTreeMap, BTreeSet};

use tollgate_admin_types::effects::LiftedPolicy;
use tollgate_config::edit::{EditAction, Edits};
use tollgate_crds::Snapshot;

/// How many examples are listed for each policy.
const MAX_EXAMPLES: usize = 5;
/// How many policies get a sentence of their own. One more sentence names the rest.
const MAX_SENTENCES: usize = 20;

/// The configurations before and after a change.
#[derive(Clone, Copy)]
pub(super) struct Snapshots<'a> {
    pub(super) old: &'a Snapshot,
    pub(super) new: &'a Snapshot,
}

/// What each policy stops applying to, by the policy's name.
#[derive(Default)]
struct Findings(BTreeMap<String, BTreeSet<String>>);

/// Lists the lifted policies. Those that the change does not edit come first, because its author may not expect them.
pub(super) fn lifted(edits: &Edits, snapshots: Snapshots<'_>) -> Vec<LiftedPolicy> {
    let mut findings = Findings::default();
    find_narrowed(edits, snapshots, &mut findings);
    destinations::find(edits, snapshots, &mut findings);
    callers::find(edits, snapshots, &mut findings);

    let mut all = Vec::new();
    for (policy, examples) in findings.0 {
        let is_edited = edits.actions.get(&policy).is_some_and(|action| *action != EditAction::Unchanged);
        let total = examples.len();
        all.push(LiftedPolicy {
            policy,
            is_edited,
            from: examples.into_iter().take(MAX_EXAMPLES).collect(),
            total,
        });
    }
    all.sort_by_key(|lifted| lifted.is_edited);
    all
}

/// Sentences that name each policy. `verb` is `would not apply` or `does not apply`.
pub(super) fn describe(all: &[LiftedPolicy], verb: &str) -> Vec<String> {
    let (described, others) = all.split_at(all.len().min(MAX_SENTENCES));
    let mut sentences = Vec::new();
    for LiftedPolicy { policy, from, total, .. } in described {
        let more = total - from.len();
        let rest = if more == 0 { String::new() } else { format!(", and {more} more") };
        let is_caller = policy.starts_with("Team ") || policy.starts_with("Consumer ");
        let part = if is_caller { "The limitedTo of " } else { "" };
        sentences.push(format!("{part}{policy} {verb} to {}{rest}.", from.join(", ")));
    }
    if !others.is_empty() {
        let names: Vec<&str> = others.iter().map(|lifted| lifted.policy.as_str()).collect();
        sentences.push(format!("Each of these {verb} to some requests either: {}.", names.join(", ")));
    }
    sentences
}

/// Finds the policies that are deleted, no longer enforced, or given a narrower `match`.
fn find_narrowed(edits: &Edits, Snapshots { old, new }: Snapshots<'_>, findings: &mut Findings) {
    for policy in old.policies_changed_in(new) {
        let resource = policy.resource();
        // The limits of a Consumer or a key end with it, so they are compared by caller.
        let is_own_limit = resource.starts_with("Consumer ");
        // An unedited policy loses a part only together with the route or backend that the part is for.
        let action = edits.actions.get(&resource).filter(|action| **action != EditAction::Unchanged);
        let Some(action) = action.filter(|_| !is_own_limit) else { continue };

        let is_whole = *action == EditAction::Deleted || resource.starts_with("Budget ");
        let dropped = match policy.successor(new) {
            Some(successor) => policy.dropped_by(successor),
            None if is_whole => vec!["any request".to_owned()],
            None => vec!["some requests".to_owned()],
        };
        for what in dropped {
            findings.add(&resource, what);
        }
    }
}

impl Findings {
    fn add(&mut self, policy: &str, what: String) {
        self.0.entry(policy.to_owned()).or_default().insert(what);
    }
}
