//! Compiles the stored resources into a snapshot, using the last valid version of each invalid resource.
//!
//! This module does no I/O.

use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_crds::{CompileSettings, CompiledBudget, Loaded, Problem, ReferenceSet, Severity, Snapshot};

use super::defaults;
use super::entry::{ResourceMap, StoredResource, name_of};

/// Checks a budget against the ledger. If existing usage was counted in an incompatible way, returns the offending
/// field and its expected value.
pub(crate) type BudgetCheck<'a> = &'a dyn Fn(&CompiledBudget) -> Option<(String, String)>;

/// Node state that compilation needs in addition to the stored resources.
#[derive(Clone, Copy)]
pub struct CompileContext<'a> {
    pub(crate) check_budget: BudgetCheck<'a>,
    /// The default resources: see `defaults`.
    pub defaults: &'a ResourceMap,
    pub settings: &'a CompileSettings,
}

impl CompileContext<'static> {
    /// No budget conflicts and no default resources.
    pub const EMPTY: Self =
        Self { check_budget: &|_| None, defaults: &ResourceMap::new(), settings: &CompileSettings::NONE };
}

/// The result of compiling the stored resources.
pub struct Revision {
    pub snapshot: Snapshot,
    /// Problems in the latest versions, including those that fall back to their last valid version.
    pub problems: Vec<Problem>,
    /// The resources whose latest version is invalid, named as in `Problem::resource`.
    pub invalid: BTreeSet<String>,
    /// Number of resources that fall back to their last valid version.
    pub fallbacks: usize,
    /// The Secrets, ConfigMaps and Services that the latest or the fallback versions reference.
    pub references: ReferenceSet,
    /// A budget is omitted until the ledger has dropped a deleted budget that conflicts with it.
    pub(crate) has_deferred_budget: bool,
}

/// A resource and the version of it that is compiled.
#[derive(Clone)]
struct SelectedVersion<'h> {
    stored: &'h StoredResource,
    version: Arc<Loaded>,
}

/// Compiles the next revision.
pub fn revise(
    resources: &ResourceMap,
    context @ CompileContext { check_budget, defaults, .. }: CompileContext<'_>,
) -> Revision {
    let complete = defaults::with_defaults(resources, defaults);
    let resources = complete.as_ref().unwrap_or(resources);
    let (mut problems, mut invalid, mut fallbacks) = (Vec::new(), BTreeSet::new(), 0);
    let mut selected = Vec::with_capacity(resources.len());
    for (key, stored) in resources {
        problems.extend(stored.problems.iter().cloned());
        let last_good = stored.good.as_ref().filter(|_| !stored.is_valid());
        fallbacks += usize::from(last_good.is_some());
        if !stored.is_valid() {
            invalid.insert(name_of(key));
        }
        // Rejected resources are compiled too, so that an invalid policy still protects its targets.
        let version = last_good.or(stored.written.as_ref());
        selected.extend(version.map(|version| SelectedVersion { stored, version: Arc::clone(version) }));
    }
    // Report problems in file and line order.
    selected.sort_by(|a, b| location(a).cmp(&location(b)));

    let (mut snapshot, mut found) = compile(&selected, context);
    let mut references = snapshot.references.clone();
    let takeovers = takeovers(&selected, &found, context);
    if !takeovers.is_empty() {
        fallbacks += fall_back(&mut selected, &rejected(&takeovers));
        invalid.extend(rejected(&takeovers));
        problems.extend(takeovers);
        (snapshot, found) = compile(&selected, context);
        references.extend(&snapshot.references);
    }
    problems.extend(found.iter().cloned());
    for layer in 0..LAYERS {
        let of_layer = rejected(&found).into_iter().filter(|name| layer_of_resource(name) == layer).collect();
        let swapped = fall_back(&mut selected, &of_layer);
        invalid.extend(of_layer);
        if swapped > 0 {
            fallbacks += swapped;
            (snapshot, found) = compile(&selected, context);
            references.extend(&snapshot.references);
        }
    }

    let conflicts = budget_conflicts(&snapshot, check_budget);
    let has_deferred_budget = !conflicts.is_empty();
    if has_deferred_budget {
        selected.retain(|item| conflicts.iter().all(|(name, _)| display_name(&item.version) != *name));
        (snapshot, _) = compile(&selected, context);
    }
    let problems = deduplicate(problems);
    Revision { snapshot, problems, invalid, fallbacks, references, has_deferred_budget }
}

/// Returns a problem for each edit by a tenant that takes a model, path, key or port from another namespace. The compiler
/// gives these to the older object, even if the newer one had them first.
fn takeovers(
    selected: &[SelectedVersion<'_>],
    found: &[Problem],
    context: CompileContext<'_>,
) -> Vec<Problem> {
    let edits = selected
        .iter()
        .filter(|item| item.stored.good.is_some() && context.settings.is_tenant(&item.version));
    let conflicts = edits.flat_map(|edit| {
        found.iter().filter(|problem| lost_to(problem, &edit.version)).map(move |problem| (edit, problem))
    });
    let conflicts: Vec<_> = conflicts.collect();
    if conflicts.is_empty() {
        return Vec::new();
    }
    let mut before = selected.to_vec();
    fall_back(&mut before, &conflicts.iter().map(|(edit, _)| display_name(&edit.version)).collect());
    let (_, earlier) = compile(&before, context);
    let new = conflicts.into_iter().filter(|(_, problem)| !earlier.contains(problem));
    let expected = |problem: &Problem| {
        format!("a change that takes no model, path, key or port from {}", problem.resource)
    };
    new.map(|(edit, problem)| edit.version.problem("spec", "", expected(problem))).collect()
}

/// Whether a resource of another namespace was rejected because of a conflict with `owner`, which the problem then names.
fn lost_to(problem: &Problem, owner: &Loaded) -> bool {
    let (kind, name) = problem.resource.split_once(' ').unwrap_or_default();
    let is_owner = |word: &str| word.split('/').take(2).eq([&*owner.name.namespace, &*owner.name.name]);
    problem.severity == Severity::Rejected
        && layer_of(kind) == layer_of(owner.kind)
        && name.split('/').next() != Some(&owner.name.namespace)
        && problem.expected.split([' ', ')']).any(is_owner)
}

/// Number of dependency layers. Referenced resources fall back first, because that may make their dependents valid.
const LAYERS: usize = 5;

fn layer_of_resource(resource: &str) -> usize {
    layer_of(resource.split(' ').next().unwrap_or_default())
}

/// Returns the dependency layer of a kind. Lower layers are referenced by higher ones.
pub fn layer_of(kind: &str) -> usize {
    match kind {
        "Secret" | "ConfigMap" | "Service" | "EndpointSlice" | "Pod" | "Namespace" | "GatewayClass"
        | "GatewayConfig" | "ReferenceGrant" => 0,
        "Gateway"
        | "Backend"
        | "InferencePool"
        | "BackendTLSPolicy"
        | "BackendSecurityPolicy"
        | "SecurityPolicy"
        | "EnvoyExtensionPolicy"
        | "ClientTrafficPolicy" => 1,
        "AIServiceBackend" | "Consumer" | "PriceList" => 2,
        "AIGatewayRoute" | "HTTPRoute" | "MCPRoute" => 3,
        _ => LAYERS - 1,
    }
}

/// Switches rejected resources to their last valid version, if it differs. Returns how many were switched.
fn fall_back(selected: &mut [SelectedVersion<'_>], rejected: &BTreeSet<String>) -> usize {
    let mut swapped = 0;
    for SelectedVersion { stored, version } in selected {
        let last_good = stored.good.as_ref().filter(|_| rejected.contains(&display_name(version)));
        if let Some(last_good) = last_good.filter(|item| !item.is_rejected() && item.json != version.json) {
            *version = Arc::clone(last_good);
            swapped += 1;
        }
    }
    swapped
}

fn compile(
    selected: &[SelectedVersion<'_>],
    CompileContext { check_budget, settings, .. }: CompileContext<'_>,
) -> (Snapshot, Vec<Problem>) {
    let all: Vec<Arc<Loaded>> = selected.iter().map(|item| Arc::clone(&item.version)).collect();
    let (snapshot, mut problems) = tollgate_crds::compile_with(&all, settings);
    for (name, (field, expected)) in budget_conflicts(&snapshot, check_budget) {
        let written = all.iter().find(|item| display_name(item) == name);
        problems.extend(written.map(|item| item.problem(&format!("spec.{field}"), "", expected)));
    }
    (snapshot, problems)
}

/// Returns the budgets that conflict with the ledger, each with the offending field and its expected value.
fn budget_conflicts(snapshot: &Snapshot, check_budget: BudgetCheck<'_>) -> Vec<(String, (String, String))> {
    let all = snapshot.quota.budgets.all().iter();
    all.filter_map(|budget| Some((budget.resource.clone(), check_budget(budget)?))).collect()
}

fn location<'h>(item: &SelectedVersion<'h>) -> (&'h str, usize) {
    let written = &item.stored.entry.written;
    (&written.file, written.line)
}

/// Removes duplicates: each resource of a document reports the problems of the whole document.
pub(super) fn deduplicate(mut problems: Vec<Problem>) -> Vec<Problem> {
    let mut seen = BTreeSet::new();
    problems.retain(|problem| seen.insert(problem.to_string()));
    problems
}

pub(super) fn rejected(problems: &[Problem]) -> BTreeSet<String> {
    let rejected = problems.iter().filter(|problem| problem.severity == Severity::Rejected);
    rejected.map(|problem| problem.resource.clone()).collect()
}

/// Formats a resource's name as in `Problem::resource`.
fn display_name(item: &Loaded) -> String {
    format!("{} {}", item.kind, item.name)
}

#[cfg(test)]
#[path = "revision_test.rs"]
mod tests;
