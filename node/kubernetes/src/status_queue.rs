//! Tracks the Consumers and Budgets whose Kubernetes status may be outdated.
//!
//! There may be very many of them, so `status::status_updates` rebuilds only the statuses of the objects in this queue.
//! Each call is one *round*, which visits a limited number of objects, so that a backlog does not delay the next
//! configuration change.

use std::collections::{BTreeSet, HashSet};

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::ResourceMap;
use tollgate_config::resource_map::differences;
use tollgate_crds::Problem;

use super::mirror::Event;
use super::status::{StatusInputs, StatusUpdate};

pub(super) const QUEUED_KINDS: [&str; 2] = ["Consumer", "Budget"];
/// Max objects that one round visits.
const MAX_VISITS: usize = 2_000;
/// Max updates in one round. An object stays queued until the API server has its status.
const MAX_UPDATES: usize = 500;

/// The objects to visit, and the inputs that the others were last compared with.
#[derive(Default)]
pub(crate) struct StatusQueue {
    keys: BTreeSet<ResourceKey>,
    resources: ResourceMap,
    problems: HashSet<Problem>,
    /// Whether the last round ended at `MAX_VISITS`.
    pub(super) has_backlog: bool,
}

impl StatusQueue {
    pub(super) fn add_event(&mut self, event: &Event) {
        if let Event::Listed(object) | Event::Applied(object) = event {
            self.add(&object.key);
        }
    }

    /// Adds the objects whose stored version or problems have changed since the last call.
    pub(super) fn add_changes(&mut self, view: &StatusInputs<'_>) {
        let before = std::mem::replace(&mut self.resources, view.resources.clone());
        for change in differences(&before, view.resources) {
            self.add(change.key);
        }

        let problems: HashSet<Problem> =
            view.compile_problems.iter().chain(view.store_problems).cloned().collect();
        let changed: Vec<ResourceKey> =
            problems.symmetric_difference(&self.problems).filter_map(key_of_problem).collect();
        for key in &changed {
            self.add(key);
        }
        self.problems = problems;
    }

    /// Runs one round. `update` returns `None` if there is nothing to write until the object or its inputs change.
    pub(super) fn next_updates(
        &mut self,
        update: impl Fn(&ResourceKey) -> Option<StatusUpdate>,
    ) -> Vec<StatusUpdate> {
        let mut updates = Vec::new();
        let mut visits = 0;
        while visits < MAX_VISITS
            && updates.len() < MAX_UPDATES
            && let Some(key) = self.keys.pop_first()
        {
            updates.extend(update(&key));
            visits += 1;
        }
        self.has_backlog = visits == MAX_VISITS;
        // Queue the updated objects again. A later round drops each once its status is on the API server.
        self.keys.extend(updates.iter().map(|update| update.key.clone()));
        updates
    }

    fn add(&mut self, key: &ResourceKey) {
        if QUEUED_KINDS.contains(&&*key.kind) {
            self.keys.insert(key.clone());
        }
    }
}

/// The key of the resource that a problem names, assuming that its kind is one of Tollgate's own.
fn key_of_problem(problem: &Problem) -> Option<ResourceKey> {
    let (kind, full_name) = problem.resource.split_once(' ')?;
    let (namespace, name) = full_name.split_once('/')?;
    Some(ResourceKey::new("tollgate.dev", kind, namespace, name))
}
