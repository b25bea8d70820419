//! Compiles the stored resources into a snapshot, using the last valid version of each invalid resource.
//!
//! The time depends on the difference from a [`Baseline`] and on the number of problems, not on the number of
//! resources. This module does no I/O.
//!
//! A resource *falls back* when its last valid version is compiled instead of its latest one. That happens if the
//! latest version is invalid on its own, or conflicts with other resources. A *tenant* is a Kubernetes namespace that
//! does not belong to the platform's operators.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Arc, LazyLock};

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{
    Compilation, CompileSettings, CompiledBudget, Loaded, Problem, ProblemKind, ReferenceSet, Replacement,
    Severity, Snapshot,
};
use tollgate_ratelimit::quota_state::limits::MAX_BUDGETS;

use super::entry::{ResourceMap, StoredResource, key_of, name_of, rejection};
use super::hold::{self, Breakage};
use super::resource_map::{Difference, differences};
use super::{defaults, lifted};

/// Checks a budget against the quota state. If existing usage was counted in an incompatible way, returns the offending
/// field and its expected value.
pub(crate) type BudgetCheck<'a> = &'a dyn Fn(&CompiledBudget) -> Option<(String, String)>;

/// Node state that compilation needs in addition to the stored resources.
#[derive(Clone, Copy)]
pub struct CompileContext<'a> {
    pub(crate) check_budget: BudgetCheck<'a>,
    /// The quota state's limit.
    pub(crate) max_budgets: usize,
    /// The default resources: see `defaults`.
    pub defaults: &'a ResourceMap,
    pub settings: &'a CompileSettings,
    /// An earlier compilation to start from. It only saves time, and does not affect the result.
    pub(crate) baseline: &'a Baseline,
    /// A number above all revisions of the store so far. `None` until all nodes support [`crate::hold`].
    pub(crate) next_revision: Option<u64>,
}

impl CompileContext<'static> {
    /// No budget conflicts and no default resources.
    pub fn empty() -> Self {
        static NOTHING: LazyLock<(ResourceMap, CompileSettings, Baseline)> = LazyLock::new(Default::default);
        let (defaults, settings, baseline) = &*NOTHING;
        Self {
            check_budget: &|_| None,
            max_budgets: MAX_BUDGETS,
            defaults,
            settings,
            baseline,
            next_revision: None,
        }
    }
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
    /// A budget is omitted until the quota state has dropped a deleted budget that conflicts with it.
    pub(crate) has_deferred_budget: bool,
    /// The resources that have problems of their own, a saved last valid version or a hold.
    pub(crate) irregular: ResourceMap,
    /// The invalid policies that do not say which requests they are for. See [`crate::hold`].
    broken_policies: Vec<ResourceKey>,
    /// The resources that are held because of those policies.
    pub(crate) held: BTreeSet<ResourceKey>,
}

/// A compiled set of resources, from which a similar set can be compiled quickly. Each resource is compiled in the
/// version that `first_choice` selects. A clone is cheap.
#[derive(Clone, Default)]
pub(crate) struct Baseline {
    resources: ResourceMap,
    /// The resources that have problems of their own, a saved last valid version or a hold. Only these need attention
    /// in `revise`.
    irregular: ResourceMap,
    attempt: Attempt,
}

/// A compilation with one version chosen for each resource: the latest or the last valid one.
#[derive(Clone, Default)]
struct Attempt {
    compilation: Compilation,
    /// By budget name, the problems of the budgets that conflict with the quota state.
    conflicts: BTreeMap<String, Problem>,
}

/// A resource that has a last valid version, and the version of it that is compiled.
#[derive(Clone)]
struct SelectedVersion<'h> {
    stored: &'h StoredResource,
    version: Arc<Loaded>,
}

/// Compiles the next revision. Starts from the latest versions, and replaces those that must not take effect.
pub fn revise(resources: &ResourceMap, context: CompileContext<'_>) -> Revision {
    let Baseline { irregular, attempt, .. } = context.baseline.update(resources, context);
    let mut draft = Draft::new(&irregular, attempt);
    draft.undo_harmful_edits(context);
    draft.undo_rejected_edits(context);

    let mut broken_policies: Vec<_> =
        draft.attempt.compilation.blanket_refusals().iter().map(|one| key_of(one)).collect();
    broken_policies.extend(hold::held_broken_gateways(&irregular));
    let held = draft.apply_holds(&broken_policies, &irregular, context);

    let Draft { mut attempt, problems, invalid, fallbacks, references, .. } = draft;
    let has_deferred_budget = !attempt.conflicts.is_empty();
    if has_deferred_budget {
        attempt = attempt.without_conflicting_budgets(context);
    }
    Revision {
        snapshot: attempt.compilation.snapshot(),
        problems: deduplicate(problems),
        invalid,
        fallbacks,
        references,
        has_deferred_budget,
        irregular,
        broken_policies,
        held,
    }
}

/// A revision in progress. The last four fields become those of the [`Revision`].
struct Draft<'h> {
    attempt: Attempt,
    /// The problems of the current `attempt`. A fallback makes some disappear here, but they stay in `problems`.
    attempt_problems: Vec<Problem>,
    /// The resources that can fall back, because they have a last valid version.
    selected: Vec<SelectedVersion<'h>>,
    problems: Vec<Problem>,
    invalid: BTreeSet<String>,
    fallbacks: usize,
    references: ReferenceSet,
}

impl<'h> Draft<'h> {
    /// Records the resources that are invalid on their own. `attempt` already has their last valid versions: see
    /// `first_choice`.
    fn new(irregular: &'h ResourceMap, attempt: Attempt) -> Self {
        let mut draft = Self {
            attempt_problems: attempt.problems(),
            references: attempt.compilation.snapshot().references,
            attempt,
            selected: Vec::new(),
            problems: Vec::new(),
            invalid: BTreeSet::new(),
            fallbacks: 0,
        };
        for (key, stored) in irregular {
            draft.problems.extend(stored.problems.iter().cloned());
            if !stored.is_valid() {
                if stored.good.is_some() {
                    draft.fallbacks += 1;
                }
                draft.invalid.insert(name_of(key));
            }
            if stored.good.is_some()
                && let Some(version) = first_choice(stored)
            {
                draft.selected.push(SelectedVersion { stored, version });
            }
        }
        draft
    }

    /// Rejects the edits that are valid but harmful: see `takeovers` and `lifted_restrictions`.
    fn undo_harmful_edits(&mut self, context: CompileContext<'_>) {
        let mut harmful = takeovers(&self.attempt, &self.selected, &self.attempt_problems, context);
        harmful.extend(lifted_restrictions(&self.selected, &self.attempt_problems));
        // Drop the warnings that have become errors, so that each is reported once.
        self.problems.retain(|problem| {
            let is_now_error = problem.kind == ProblemKind::BlankField
                && harmful.contains(&Problem { severity: Severity::Rejected, ..problem.clone() });
            !is_now_error
        });
        self.reject(rejected(&harmful), context);
        self.problems.extend(harmful);
        self.problems.extend(self.attempt_problems.iter().cloned());
    }

    /// Lets the resources that the compiler has rejected fall back, one dependency layer at a time. For example,
    /// restoring a Backend may make the routes to it valid again.
    fn undo_rejected_edits(&mut self, context: CompileContext<'_>) {
        for layer in 0..LAYERS {
            let in_layer =
                self.attempt_problems.iter().filter(|problem| layer_of_resource(&problem.resource) == layer);
            let names = rejected(in_layer);
            self.reject(names, context);
        }
    }

    /// Marks the named resources as invalid, and compiles again with their last valid versions.
    fn reject(&mut self, names: BTreeSet<String>, context: CompileContext<'_>) {
        let swaps = fall_back(&mut self.selected, &names);
        if !swaps.is_empty() {
            self.fallbacks += swaps.len();
            self.attempt = self.attempt.update(&swaps, context);
            self.attempt_problems = self.attempt.problems();
            self.references.extend(&self.attempt.compilation.snapshot().references);
        }
        self.invalid.extend(names);
    }

    /// Replaces the versions that wait for a broken policy: see [`crate::hold`]. Returns the held resources.
    fn apply_holds(
        &mut self,
        broken_policies: &[ResourceKey],
        irregular: &ResourceMap,
        context: CompileContext<'_>,
    ) -> BTreeSet<ResourceKey> {
        let compiled = |stored: &StoredResource| match self.selected.iter().find(|one| one.stored == stored) {
            Some(one) => Some(Arc::clone(&one.version)),
            None => first_choice(stored),
        };
        let substitutions = hold::substitutions(broken_policies, irregular, context.settings, compiled);
        if !substitutions.replacements.is_empty() {
            self.attempt = self.attempt.update(&substitutions.replacements, context);
            self.references.extend(&self.attempt.compilation.snapshot().references);
            self.problems.extend(substitutions.warnings);
        }
        substitutions.held
    }
}

/// Compiles the result of a change from `before` to `after`. If it has a broken policy, first changes `after` so that
/// the mistake stays local: see [`crate::hold`]. Also returns a warning for each deletion that has to wait.
pub fn revise_change(
    before: &ResourceMap,
    after: &mut ResourceMap,
    context: CompileContext<'_>,
) -> (Revision, Vec<Problem>) {
    let revision = revise(after, context);
    let mut policies = revision.broken_policies.clone();
    policies.extend(hold::broken_first_gateways(before, after));
    // Without an earlier configuration, nobody is served yet, so a broken policy may refuse all requests.
    let can_contain = !policies.is_empty() && !before.is_empty();
    match context.next_revision {
        Some(since) if can_contain => {
            let breakage = Breakage { policies: &policies, since, settings: context.settings };
            let warnings = hold::contain(before, after, breakage);
            (revise(after, context), warnings)
        }
        Some(_) | None => (revision, Vec::new()),
    }
}

impl Revision {
    /// The problem of a change from `before` that adds budgets past the quota state's limit.
    pub(crate) fn too_many_budgets(&self, before: &Self, context: CompileContext<'_>) -> Option<Problem> {
        let count = self.snapshot.quota.budgets.all().len();
        let count_before = before.snapshot.quota.budgets.all().len();
        if count <= context.max_budgets || count <= count_before {
            return None;
        }
        let expected = format!("at most {} budgets and concurrency limits, not {count}", context.max_budgets);
        Some(rejection("the configuration".to_owned(), expected))
    }
}

impl Baseline {
    /// Returns the baseline of `resources` and the defaults that they need.
    pub(crate) fn update(&self, resources: &ResourceMap, context: CompileContext<'_>) -> Self {
        let resources =
            defaults::with_defaults(resources, context.defaults).unwrap_or_else(|| resources.clone());
        let mut irregular = self.irregular.clone();
        let mut changes = Vec::new();
        for Difference { key, before, after } in differences(&self.resources, &resources) {
            match after {
                Some(stored) if is_irregular(stored) => irregular.insert(key.clone(), Arc::clone(stored)),
                Some(_) | None => irregular.remove(key),
            };
            let old = before.and_then(|stored| first_choice(stored));
            let new = after.and_then(|stored| first_choice(stored));
            if old.as_ref().map(Arc::as_ptr) != new.as_ref().map(Arc::as_ptr) {
                changes.push(Replacement { old, new });
            }
        }
        Self { attempt: self.attempt.update(&changes, context), resources, irregular }
    }
}

/// Whether a resource has problems of its own, a saved last valid version or a hold.
fn is_irregular(stored: &StoredResource) -> bool {
    stored.entry.good.is_some()
        || stored.entry.hold.is_some()
        || !stored.problems.is_empty()
        || !stored.is_valid()
}

/// The version of a resource to compile first: the latest, unless it is invalid on its own and a last valid version
/// exists. An invalid version without one is still compiled, so that an invalid policy blocks requests to its targets
/// instead of leaving them unprotected.
fn first_choice(stored: &StoredResource) -> Option<Arc<Loaded>> {
    if stored.good.is_some() && !stored.is_valid() { stored.good.clone() } else { stored.written.clone() }
}

impl Attempt {
    /// Compiles `changes`. Budgets are checked against the quota state only if they changed or conflicted before: an
    /// unchanged budget cannot start to conflict, but a conflict can end.
    fn update(&self, changes: &[Replacement], context: CompileContext<'_>) -> Self {
        let compilation = self.compilation.update(changes, context.settings);
        let budgets = compilation.budgets();
        let known = self.conflicts.keys().map(String::as_str);
        let conflicts = budgets.changed_since(self.compilation.budgets()).chain(known).filter_map(|name| {
            let budget = budgets.get(name)?;
            let (field, expected) = (context.check_budget)(budget)?;
            Some((
                name.to_owned(),
                compilation.find(&budget.resource)?.problem(&format!("spec.{field}"), "", expected),
            ))
        });
        Self { conflicts: conflicts.collect(), compilation }
    }

    /// Compiles again without the budgets that conflict with the quota state.
    fn without_conflicting_budgets(&self, context: CompileContext<'_>) -> Self {
        let remove = |name: String| Replacement { old: self.compilation.find(&name).cloned(), new: None };
        let removals: Vec<_> = rejected(self.conflicts.values()).into_iter().map(remove).collect();
        self.update(&removals, context)
    }

    fn problems(&self) -> Vec<Problem> {
        let mut problems = self.compilation.problems();
        problems.extend(self.conflicts.values().cloned());
        problems
    }
}

/// Returns a problem for each edit by a tenant that takes a model, path, key or port from another namespace. If two
/// objects claim the same thing, the compiler prefers the one that was created first. A tenant could otherwise edit an
/// old object to take what a newer one already has.
fn takeovers(
    attempt: &Attempt,
    selected: &[SelectedVersion<'_>],
    found: &[Problem],
    context: CompileContext<'_>,
) -> Vec<Problem> {
    // A resource that has a last valid version was edited. Pair each tenant's edit with the problems of the resources
    // that have lost a conflict to it.
    let edits = selected.iter().filter(|item| context.settings.is_tenant(&item.version));
    let conflicts = edits.flat_map(|edit| {
        found.iter().filter(|problem| lost_to(problem, &edit.version)).map(move |problem| (edit, problem))
    });
    let conflicts: Vec<_> = conflicts.collect();
    if conflicts.is_empty() {
        return Vec::new();
    }
    // Compile without these edits. A conflict that then disappears was caused by its edit.
    let undone = fall_back(
        &mut selected.to_vec(),
        &conflicts.iter().map(|(edit, _)| display_name(&edit.version)).collect(),
    );
    let earlier = attempt.update(&undone, context).problems();
    let new = conflicts.into_iter().filter(|(_, problem)| !earlier.contains(problem));
    let expected = |problem: &Problem| {
        format!("a change that takes no model, path, key or port from {}", problem.resource)
    };
    new.map(|(edit, problem)| edit.version.problem("spec", "", expected(problem))).collect()
}

/// Returns an error for each edit that probably lifts a restriction by mistake: see [`lifted`].
fn lifted_restrictions(selected: &[SelectedVersion<'_>], found: &[Problem]) -> Vec<Problem> {
    let mut unmatched = HashMap::<&str, Vec<&Problem>>::new();
    for problem in found.iter().filter(|problem| problem.kind == ProblemKind::MatchesNothing) {
        unmatched.entry(&problem.resource).or_default().push(problem);
    }
    let mut errors = Vec::new();
    for SelectedVersion { stored, version } in selected {
        let Some(good) = &stored.good else { continue };
        let unmatched = unmatched.get(&*display_name(version)).into_iter().flatten().copied();
        errors.extend(lifted::errors(good, version, unmatched.chain(&stored.problems)));
    }
    errors
}

/// Whether `problem` says that a resource of another namespace was rejected because it conflicts with `owner`.
fn lost_to(problem: &Problem, owner: &Loaded) -> bool {
    // `problem.resource` is the loser, as `Kind namespace/name`.
    let (kind, name) = problem.resource.split_once(' ').unwrap_or_default();
    // A resource of another layer can have the same name.
    let is_same_layer = layer_of(kind) == layer_of(owner.kind);
    let is_other_namespace = name.split('/').next() != Some(&owner.name.namespace);
    problem.severity == Severity::Rejected
        && is_same_layer
        && is_other_namespace
        && problem.kind.winner() == Some(&owner.name.to_string())
}

/// Number of dependency layers; see [`layer_of`]. Referenced resources fall back first, because that may make their
/// dependents valid.
const LAYERS: usize = 5;

/// The layer of a resource that is written as `Kind namespace/name`.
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
        | "Team"
        | "ClientTrafficPolicy" => 1,
        "AIServiceBackend" | "Consumer" | "PriceList" | "InferenceObjective" => 2,
        "AIGatewayRoute" | "HTTPRoute" | "MCPRoute" => 3,
        _ => LAYERS - 1,
    }
}

/// Switches rejected resources to their last valid version, if it differs. Returns those changes.
fn fall_back(selected: &mut [SelectedVersion<'_>], rejected: &BTreeSet<String>) -> Vec<Replacement> {
    let mut swaps = Vec::new();
    for SelectedVersion { stored, version } in selected {
        let Some(last_good) = &stored.good else { continue };
        if rejected.contains(&display_name(version))
            && !last_good.is_rejected()
            && last_good.to_json() != version.to_json()
        {
            let old = std::mem::replace(version, Arc::clone(last_good));
            swaps.push(Replacement { old: Some(old), new: Some(Arc::clone(last_good)) });
        }
    }
    swaps
}

/// Removes duplicates: each resource of a document reports the problems of the whole document.
pub(super) fn deduplicate(mut problems: Vec<Problem>) -> Vec<Problem> {
    let mut seen = HashSet::new();
    problems.retain(|problem| seen.insert(problem.clone()));
    problems
}

/// The names of the resources that these problems reject.
pub(super) fn rejected<'p>(problems: impl IntoIterator<Item = &'p Problem>) -> BTreeSet<String> {
    let rejected = problems.into_iter().filter(|problem| problem.severity == Severity::Rejected);
    rejected.map(|problem| problem.resource.clone()).collect()
}

/// Formats a resource's name as in `Problem::resource`.
fn display_name(item: &Loaded) -> String {
    format!("{} {}", item.kind, item.name)
}

#[cfg(test)]
#[path = "revision_test.rs"]
mod tests;
