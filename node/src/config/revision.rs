//! Compiles the stored resources into a snapshot, using the last valid version of each invalid resource.
//!
//! This module does no I/O, and gives the same result on every node.

use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_crds::Loaded;
use tollgate_crds::Snapshot;
use tollgate_crds::{KeptBudget, Problem, Referred, Severity};

use super::entry::{Held, Holdings, name_of};
use super::implied;

/// Checks a budget against the ledger. If existing usage was counted in an incompatible way, returns the offending
/// field and its expected value.
pub(crate) type Counted<'a> = &'a dyn Fn(&KeptBudget) -> Option<(String, String)>;

/// Node state that compilation needs in addition to the stored resources.
#[derive(Clone, Copy)]
pub(crate) struct Known<'a> {
    pub(crate) counted: Counted<'a>,
    /// The default resources: see `defaults`.
    pub(crate) offered: &'a Holdings,
}

#[cfg(test)]
impl Known<'static> {
    /// No budget conflicts and no default resources.
    pub(crate) const NOTHING: Self = Self { counted: &|_| None, offered: &Holdings::new() };
}

/// The result of compiling the stored resources.
pub(crate) struct Revision {
    pub(crate) snapshot: Snapshot,
    /// Problems in the latest versions, including those that fall back to their last valid version.
    pub(crate) problems: Vec<Problem>,
    /// The resources whose latest version is invalid, named as in `Problem::resource`.
    pub(crate) bad: BTreeSet<String>,
    /// Number of resources that fall back to their last valid version.
    pub(crate) kept_back: usize,
    /// The Secrets, ConfigMaps and Services that the latest or the fallback versions reference.
    pub(crate) referred: Referred,
    /// A budget is omitted until the ledger has dropped a deleted budget that conflicts with it.
    pub(crate) waits: bool,
}

/// A resource and the version of it that is compiled.
struct Serving<'h> {
    held: &'h Held,
    version: Arc<Loaded>,
}

/// Compiles the next revision.
pub(crate) fn revise(holdings: &Holdings, Known { counted, offered }: Known<'_>) -> Revision {
    let complete = implied::complete(holdings, offered);
    let holdings = complete.as_ref().unwrap_or(holdings);
    let (mut problems, mut bad, mut kept_back) = (Vec::new(), BTreeSet::new(), 0);
    let mut serving = Vec::with_capacity(holdings.len());
    for (key, held) in holdings {
        problems.extend(held.problems.iter().cloned());
        let last_good = held.good.as_ref().filter(|_| !held.is_sound());
        kept_back += usize::from(last_good.is_some());
        if !held.is_sound() {
            bad.insert(name_of(key));
        }
        // Rejected resources are compiled too, so that an invalid policy still protects its targets.
        let version = last_good.or(held.written.as_ref());
        serving.extend(version.map(|version| Serving { held, version: Arc::clone(version) }));
    }
    // Report problems in file and line order.
    serving.sort_by(|a, b| place(a).cmp(&place(b)));

    let (mut snapshot, mut found) = compile(&serving, counted);
    problems.extend(found.iter().cloned());
    let mut referred = snapshot.referred.clone();
    for layer in 0..LAYERS {
        let of_layer = rejected(&found).into_iter().filter(|name| layer_of_named(name) == layer).collect();
        let swapped = go_back(&mut serving, &of_layer);
        bad.extend(of_layer);
        if swapped > 0 {
            kept_back += swapped;
            (snapshot, found) = compile(&serving, counted);
            referred.extend(&snapshot.referred);
        }
    }

    let uncounted = uncounted(&snapshot, counted);
    let waits = !uncounted.is_empty();
    if waits {
        serving.retain(|one| uncounted.iter().all(|(name, _)| key(&one.version) != *name));
        (snapshot, _) = compile(&serving, counted);
    }
    Revision { snapshot, problems: once_each(problems), bad, kept_back, referred, waits }
}

/// Number of dependency layers. Referenced resources fall back first, because that may make their dependents valid.
const LAYERS: usize = 5;

fn layer_of_named(resource: &str) -> usize {
    layer_of(resource.split(' ').next().unwrap_or_default())
}

/// Returns the dependency layer of a kind. Lower layers are referenced by higher ones.
pub(crate) fn layer_of(kind: &str) -> usize {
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
fn go_back(serving: &mut [Serving<'_>], rejected: &BTreeSet<String>) -> usize {
    let mut swapped = 0;
    for Serving { held, version } in serving {
        let last_good = held.good.as_ref().filter(|_| rejected.contains(&key(version)));
        if let Some(last_good) = last_good.filter(|one| !one.is_rejected() && one.json != version.json) {
            *version = Arc::clone(last_good);
            swapped += 1;
        }
    }
    swapped
}

fn compile(serving: &[Serving<'_>], counted: Counted<'_>) -> (Snapshot, Vec<Problem>) {
    let all: Vec<Arc<Loaded>> = serving.iter().map(|one| Arc::clone(&one.version)).collect();
    let (snapshot, mut problems) = tollgate_crds::compile(&all);
    for (name, (field, expected)) in uncounted(&snapshot, counted) {
        let written = all.iter().find(|one| key(one) == name);
        problems.extend(written.map(|one| one.problem(&format!("spec.{field}"), "", expected)));
    }
    (snapshot, problems)
}

/// Returns the budgets that conflict with the ledger, each with the offending field and its expected value.
fn uncounted(snapshot: &Snapshot, counted: Counted<'_>) -> Vec<(String, (String, String))> {
    let all = snapshot.quota.budgets.all().iter();
    all.filter_map(|kept| Some((kept.resource.clone(), counted(kept)?))).collect()
}

fn place<'h>(one: &Serving<'h>) -> (&'h str, usize) {
    let written = &one.held.entry.written;
    (&written.file, written.line)
}

/// Removes duplicates: each resource of a document reports the problems of the whole document.
fn once_each(problems: Vec<Problem>) -> Vec<Problem> {
    let mut told: Vec<Problem> = Vec::with_capacity(problems.len());
    let mut seen = BTreeSet::new();
    for problem in problems {
        if seen.insert(problem.to_string()) {
            told.push(problem);
        }
    }
    told
}

pub(super) fn rejected(problems: &[Problem]) -> BTreeSet<String> {
    let rejected = problems.iter().filter(|problem| problem.severity == Severity::Rejected);
    rejected.map(|problem| problem.resource.clone()).collect()
}

/// Formats a resource's name as in `Problem::resource`.
fn key(one: &Loaded) -> String {
    format!("{} {}", one.kind, one.name)
}

#[cfg(test)]
#[path = "revision_test.rs"]
mod tests;
