//! Finds what a new model name extends. The name joins that route, so that the route's policies cover it.

use tollgate_crds::ResourceName;
use tollgate_ratelimit::selector::matches;

use super::table::{Entry, Table, Target, as_list};

/// The limit of a route's `rules`.
const MAX_ROUTE_RULES: usize = 1_000;

impl Table {
    /// The entry that already leads to the model which `name` has at `target`. The model's own name is preferred to a
    /// wildcard, and that to an alias.
    pub(super) fn entry_of_model(&self, name: &str, target: &Target) -> Option<Entry> {
        let model = target.model.as_deref().unwrap_or(name);
        let mut entries = self.open_entries(&target.backend);
        let has_target = |entry: &Entry, renamed_to: Option<&str>| {
            entry
                .targets
                .iter()
                .any(|one| one.backend == target.backend && one.model.as_deref() == renamed_to)
        };
        let is_direct = |entry: &Entry| matches(&entry.name, model) && has_target(entry, None);
        entries.retain(|entry| is_direct(entry) || has_target(entry, Some(model)));
        // `rev` lets the first entry win a tie.
        entries.into_iter().rev().max_by_key(|entry| (is_direct(entry), entry.specificity(model)))
    }

    /// The position of the route that has the backend's models. Of several, it prefers the one that is named after the
    /// backend, then one in which the backend is no fallback, then one in which it serves a model's own name.
    pub(super) fn route_of_backend(&self, backend: &ResourceName) -> Option<usize> {
        let rank = |entry: &Entry| {
            let own = entry.targets.iter().filter(|target| target.backend == *backend);
            let best = own.map(|target| (target.priority, target.model.is_some())).min();
            (self.routes[entry.route].name != *backend, best)
        };
        self.open_entries(backend).into_iter().min_by_key(rank).map(|entry| entry.route)
    }

    /// The entries with this backend whose route a form can add a rule to.
    fn open_entries(&self, backend: &ResourceName) -> Vec<Entry> {
        let mut entries = self.entries();
        entries.retain(|entry| {
            let route = &self.routes[entry.route];
            route.is_editable
                && route.name.namespace == backend.namespace
                && as_list(&route.object["spec"]["rules"]).len() < MAX_ROUTE_RULES
                && entry.targets.iter().any(|target| target.backend == *backend)
        });
        entries
    }
}
