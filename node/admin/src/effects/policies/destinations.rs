//! Finds the policies that a change of routes stops applying.
//!
//! Each way to a backend in the new configuration is compared with what it extends in the old one: the same request,
//! any request for the same real model, and for a new model the other requests to its backend.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use tollgate_config::edit::Edits;
use tollgate_crds::{Allowlist, Candidate, Destination, Policy, Probe, ResourceName, Rule, Snapshot};
use tollgate_ratelimit::selector::Dimension;

use super::callers::{Limits, all_limits};
use super::{Findings, Snapshots};

/// One way from a request to a backend.
struct Path<'a> {
    probe: &'a Probe,
    rule: Arc<Rule>,
    candidate: usize,
    /// The model that the backend is asked for.
    real_model: String,
    /// The EnvoyExtensionPolicies that the rule has on any of its listeners, by kind and name.
    extension_policies: Vec<String>,
}

/// The paths of the old configuration.
#[derive(Default)]
struct Earlier<'a> {
    probes: HashMap<&'a Probe, Vec<&'a Path<'a>>>,
    real_models: HashMap<&'a str, Vec<&'a Path<'a>>>,
    backends: HashMap<&'a ResourceName, BTreeMap<&'a str, Vec<&'a Path<'a>>>>,
}

/// The old paths that a new one takes over or extends.
#[derive(Default)]
struct Origins<'a> {
    /// The paths of the same request, and those to the same real model.
    related: Vec<&'a Path<'a>>,
    /// For a model that is new at its backend, all paths to that backend.
    of_backend: Vec<&'a Path<'a>>,
    /// The paths to a model of the same name at any backend. They count for policies that select models.
    of_model: Vec<&'a Path<'a>>,
}

pub(super) fn find(edits: &Edits, Snapshots { old, new }: Snapshots<'_>, findings: &mut Findings) {
    // The routes that a node generates from its environment are compiled again with every change, even of a key.
    let is_about_callers = |name: &String| name.starts_with("Consumer ") || name.starts_with("Budget ");
    let has_same_rules = edits.actions.keys().all(is_about_callers)
        || (Arc::ptr_eq(&old.routes, &new.routes) && Arc::ptr_eq(&old.http, &new.http));
    if has_same_rules && !old.policies_changed_in(new).any(Policy::targets_rules) {
        return;
    }
    // A policy without a successor is reported as a whole.
    let selective = old.policies().filter(|policy| policy.selects_destinations());
    let policies: Vec<_> = selective.filter_map(|policy| Some((policy, policy.successor(new)?))).collect();
    let attached: Vec<_> = policies.iter().copied().filter(|(policy, _)| policy.targets_rules()).collect();

    let models = models_of_interest(old, new, &policies);
    let models = models.iter().map(String::as_str).collect();
    let probes: HashSet<Probe> = old.probes(&models).into_iter().chain(new.probes(&models)).collect();
    let old_paths = paths(old, &probes);
    let earlier = Earlier::index(&old_paths);
    let new_paths = paths(new, &probes);
    let per_model: Vec<_> = old.policies().filter(|policy| policy.is_per(&Dimension::Model)).collect();
    let mut changed = Vec::new();
    for path in &new_paths {
        let origins = earlier.origins(path);
        let is_unchanged = earlier.same(path).is_some_and(|same| same.rule.route == path.rule.route);
        for (policy, successor) in if is_unchanged { &attached } else { &policies } {
            if !successor.applies_at(path.destination()) && origins.were_under(*policy, path) {
                findings.add(&policy.resource(), path.describe());
            }
        }
        for origin in origins.related.iter().chain(&origins.of_backend) {
            for resource in
                origin.route_policies().filter(|one| !path.route_policies().any(|own| own == *one))
            {
                findings.add(resource, path.describe());
            }
        }
        if !is_unchanged {
            find_new_buckets(&per_model, path, &earlier, findings);
            changed.push(path);
        }
    }
    if !changed.is_empty() {
        for limits in all_limits(old) {
            find_reached(&limits, &changed, &earlier, findings);
        }
    }
}

/// The names to try at each rule that takes many models: those that a policy or an alias singles out, and one of each
/// rule that it could take requests from.
fn models_of_interest(
    old: &Snapshot,
    new: &Snapshot,
    policies: &[(Policy<'_>, Policy<'_>)],
) -> BTreeSet<String> {
    let rules = old.routes.rules().iter().chain(new.routes.rules());
    let candidates: Vec<&Candidate> = rules.flat_map(|rule| &rule.candidates).collect();
    let of_policies = policies.iter().flat_map(|(policy, _)| policy.model_patterns());
    let mut models: BTreeSet<String> = of_policies.map(str::to_owned).collect();
    let renamed = models.iter().flat_map(|model| candidates.iter().flat_map(|one| one.names_for(model)));
    let renamed: Vec<String> = renamed.collect();
    models.extend(renamed);

    models.extend(candidates.iter().filter_map(|one| one.fixed_model()).map(str::to_owned));
    models.extend(old.routes.rules().iter().filter_map(|rule| rule.models.first()).cloned());
    let patterns = old.probes(&BTreeSet::new()).into_iter().filter(|probe| probe.model().contains('*'));
    models.extend(patterns.map(|probe| probe.model().to_owned()));
    models
}

fn paths<'a>(snapshot: &Snapshot, probes: &'a HashSet<Probe>) -> Vec<Path<'a>> {
    let mut paths = Vec::new();
    for probe in probes {
        for rule in snapshot.rules_for(probe) {
            for (index, candidate) in rule.candidates.iter().enumerate().filter(|(_, one)| one.weight > 0) {
                let real_model = candidate.real_model(probe.model());
                let extension_policies = extension_policies(snapshot, &rule);
                paths.push(Path {
                    probe,
                    rule: Arc::clone(&rule),
                    candidate: index,
                    real_model,
                    extension_policies,
                });
            }
        }
    }
    paths
}

fn extension_policies(snapshot: &Snapshot, rule: &Rule) -> Vec<String> {
    if snapshot.processors.is_empty() {
        return Vec::new();
    }
    let listeners =
        snapshot.listeners.iter().enumerate().filter(|(_, listener)| listener.gateway == rule.gateway);
    let policies = listeners.filter_map(|(id, _)| snapshot.processors.find(Some(id), Some(rule)));
    policies.map(|policy| format!("EnvoyExtensionPolicy {}", policy.name)).collect()
}

/// Finds the budgets with a bucket for each model name, in which a new name for a real model starts afresh.
fn find_new_buckets(
    per_model: &[Policy<'_>],
    path: &Path<'_>,
    earlier: &Earlier<'_>,
    findings: &mut Findings,
) {
    let name = path.probe.model();
    let before = earlier.to_same_model(path);
    if before.iter().any(|old| old.probe.model() == name) {
        return;
    }
    for policy in per_model {
        let covered = before.iter().filter(|old| policy.applies_at(old.destination()));
        if let Some(other) = covered.map(|old| old.probe.model()).min() {
            findings.add(
                &policy.resource(),
                format!("{name} and {other} together (each name has its own bucket)"),
            );
        }
    }
}

/// Finds the allowlists that kept a caller from a real model, which one of the `changed` paths now leads to.
fn find_reached(limits: &Limits<'_>, changed: &[&Path<'_>], earlier: &Earlier<'_>, findings: &mut Findings) {
    let allows = |list: &Allowlist, path: &Path<'_>| {
        let model = path.probe.model();
        let aliases =
            limits.aliases.iter().filter(|(_, target)| *target == model).map(|(alias, _)| alias.as_str());
        list.allows_backend(&path.candidate().backend)
            && aliases.chain([model]).any(|name| list.check(&path.rule, name).is_ok())
    };
    let can_use = |path: &Path<'_>| limits.lists.iter().all(|(_, list)| allows(list, path));
    for path in changed.iter().filter(|path| can_use(path)) {
        let before = earlier.to_same_model(path);
        if before.iter().any(|old| can_use(old)) {
            continue;
        }
        let is_alias = path.real_model != path.probe.model();
        for (resource, list) in &limits.lists {
            if before.iter().any(|old| !allows(list, old))
                || (is_alias && !list.allows_model(&path.real_model))
            {
                let what = format!(
                    "{} at {} (it allows the name {})",
                    path.real_model,
                    path.backend(),
                    path.probe.model()
                );
                findings.add(resource, if is_alias { what } else { path.describe() });
            }
        }
    }
}

impl<'a> Earlier<'a> {
    fn index(paths: &'a [Path<'a>]) -> Self {
        let mut index = Self::default();
        for path in paths {
            index.probes.entry(path.probe).or_default().push(path);
            index.real_models.entry(&path.real_model).or_default().push(path);
            index.backends.entry(path.backend()).or_default().entry(&path.real_model).or_default().push(path);
        }
        index
    }

    fn origins(&self, path: &Path<'_>) -> Origins<'a> {
        if let Some(same) = self.same(path) {
            return Origins { related: vec![same], ..Origins::default() };
        }
        let to_same_model = self.to_same_model(path);
        let mut origins =
            Origins { related: [self.of_same_request(path), to_same_model].concat(), ..Origins::default() };
        origins.of_model.extend(self.real_models.get(&*path.real_model).into_iter().flatten());
        if to_same_model.is_empty() {
            let by_model = self.backends.get(path.backend()).into_iter().flat_map(BTreeMap::values);
            origins.of_backend = by_model.flatten().copied().collect();
        }
        origins
    }

    /// The path by which the same request reached the same real model.
    fn same(&self, path: &Path<'_>) -> Option<&'a Path<'a>> {
        let mut paths = self.of_same_request(path).iter().copied();
        paths.find(|old| old.backend() == path.backend() && old.real_model == path.real_model)
    }

    fn of_same_request(&self, path: &Path<'_>) -> &[&'a Path<'a>] {
        self.probes.get(path.probe).map_or(&[], Vec::as_slice)
    }

    fn to_same_model(&self, path: &Path<'_>) -> &[&'a Path<'a>] {
        let by_model = self.backends.get(path.backend());
        by_model.and_then(|by_model| by_model.get(&*path.real_model)).map_or(&[], Vec::as_slice)
    }
}

impl Origins<'_> {
    /// Whether `path` should have inherited the policy.
    fn were_under(&self, policy: Policy<'_>, path: &Path<'_>) -> bool {
        // A Capacity is a limit of a backend, so traffic that moves to another backend rightly leaves it.
        let is_relevant =
            |origin: &Path<'_>| !matches!(policy, Policy::Capacity(_)) || origin.backend() == path.backend();
        let applied = |origin: &&Path<'_>| is_relevant(origin) && policy.applies_at(origin.destination());
        // A policy for some of a backend's models is not meant for a new one, unless it covered them all.
        let was_covered = if policy.selects_models() {
            let covered_all = !self.of_backend.is_empty() && self.of_backend.iter().all(applied);
            covered_all || self.of_model.iter().any(applied)
        } else {
            self.of_backend.iter().any(applied)
        };
        was_covered || self.related.iter().any(applied)
    }
}

impl Path<'_> {
    fn candidate(&self) -> &Candidate {
        &self.rule.candidates[self.candidate]
    }

    fn backend(&self) -> &ResourceName {
        &self.candidate().backend.name
    }

    fn destination(&self) -> Destination<'_> {
        Destination { model: self.probe.model(), rule: &self.rule, candidate: self.candidate() }
    }

    /// The kinds and names of the policies that target the rule, its route or its Gateway.
    fn route_policies(&self) -> impl Iterator<Item = &String> {
        self.rule.access.iter().flat_map(|access| &access.resources).chain(&self.extension_policies)
    }

    /// Such as `the model fast (gpt-5 at default/openai)`.
    fn describe(&self) -> String {
        let request = self.probe.describe();
        if self.probe.model().is_empty() {
            request
        } else if self.real_model == self.probe.model() {
            format!("{request} at {}", self.backend())
        } else {
            format!("{request} ({} at {})", self.real_model, self.backend())
        }
    }
}
