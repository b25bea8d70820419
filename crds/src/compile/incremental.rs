//! Updates a compiled configuration at a cost that depends on the change, not on the number of Consumers and Budgets.
//!
//! There is one way to compile each resource. This module only decides which to compile again:
//!
//! | compiled again | if this changes |
//! | --- | --- |
//! | the base | another kind of resource, a Secret that it uses, or the set of tenants with Consumers |
//! | a Consumer | itself, its Secrets, its Team, the token issuers, or a Consumer with the same key or subject |
//! | a Budget | itself, its Team, the existence of a name that it matches, or the routes and prices that it depends on |
//!
//! A full compilation is an update of the empty configuration.
//!
//! The base is everything except Consumers and Budgets. It is always compiled as a whole. If `platformNamespaces` is
//! set, each Kubernetes namespace that it does not list is a *tenant*. The *platform* is everything else.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use imbl::OrdMap;
use tollgate_ratelimit::selector::Dimension;

use super::base::Base;
use super::changes::Changes;
use super::consumers::{Attribute, ConsumerSet};
use super::index::{Index, Secrets, duplicate};
use super::quota::{BudgetContext, BudgetSet};
use super::settings::CompileSettings;
use super::tenants::shared::SharedNamespaces;
use crate::load::Loaded;
use crate::problem::Problem;
use crate::snapshot::{BudgetTable, Position, ReferenceSet, Snapshot, TeamTable};

/// A compiled configuration, with what is needed to update it. A clone is cheap.
#[derive(Clone, Default)]
pub struct Compilation {
    /// `None` until the first update.
    settings: Option<Arc<CompileSettings>>,
    /// The resources from which the base is compiled: all but Secrets, Consumers and Budgets.
    others: Arc<Vec<Arc<Loaded>>>,
    secrets: Secrets,
    /// The number of Consumers by tenant namespace, or by `None` for the platform.
    consumer_counts: OrdMap<Option<String>, usize>,
    /// Without `platformNamespaces`, all namespaces are trusted alike. This tracks them, to warn about that.
    shared: SharedNamespaces,
    base: Arc<Base>,
    consumers: ConsumerSet,
    budgets: BudgetSet,
    /// The budgets from all sources: policies, Consumers and Budgets.
    table: BudgetTable,
}

/// The change of one resource.
#[derive(Clone)]
pub struct Replacement {
    /// The version that was compiled, if any.
    pub old: Option<Arc<Loaded>>,
    /// The version to compile. `None` removes the resource.
    pub new: Option<Arc<Loaded>>,
}

/// The changes that are not compiled yet.
#[derive(Default)]
struct Pending {
    is_base_outdated: bool,
    secrets: Vec<Arc<Loaded>>,
    /// The new resource for each changed name, or `None` if it was removed.
    consumers: Changes,
    budgets: Changes,
}

impl Compilation {
    /// Returns the configuration after `changes`. The result is the same as that of compiling all resources from
    /// scratch, sorted by file and line.
    #[must_use]
    pub fn update(&self, changes: &[Replacement], settings: &CompileSettings) -> Self {
        let mut pending = Pending::default();
        let mut next = if self.settings.as_deref() == Some(settings) {
            self.clone()
        } else {
            // The settings can affect every resource, so all are compiled again.
            let mut empty = Self::empty(settings, &mut pending);
            self.resources().for_each(|loaded| empty.add(loaded, &mut pending));
            empty
        };

        let removed: Vec<_> = changes.iter().filter_map(|change| change.old.as_ref()).collect();
        next.remove(&removed, &mut pending);
        for loaded in changes.iter().filter_map(|change| change.new.as_ref()) {
            next.add(loaded, &mut pending);
        }

        if pending.is_base_outdated {
            Arc::make_mut(&mut next.others).sort_by_cached_key(|loaded| Position(Arc::clone(loaded)));
        }
        pending.is_base_outdated |= !next.has_same_tenants_as(self);
        next.compile(pending);
        next
    }

    /// Compiles a list of resources from scratch. Also returns a problem for each repeated name of a Secret, Consumer
    /// or Budget. The index detects the duplicates of other kinds.
    pub(super) fn of_list(
        resources: impl Iterator<Item = Arc<Loaded>>,
        settings: &CompileSettings,
    ) -> (Self, Vec<Problem>) {
        let mut pending = Pending::default();
        let mut problems = Vec::new();
        let mut by_name: BTreeMap<_, Arc<Loaded>> = BTreeMap::new();
        let mut compilation = Self::empty(settings, &mut pending);
        for loaded in resources {
            if !["Secret", "Consumer", "Budget"].contains(&loaded.kind) {
                compilation.add(&loaded, &mut pending);
                continue;
            }

            // If several resources have the same name, the first valid one applies.
            let key = (loaded.kind, loaded.name.clone());
            let has_valid_predecessor = by_name.get(&key).is_some_and(|earlier| !earlier.is_rejected());
            if !has_valid_predecessor {
                by_name.insert(key, loaded);
            } else if !loaded.is_rejected() {
                problems.push(duplicate(&loaded));
            }
        }

        for loaded in by_name.values() {
            compilation.add(loaded, &mut pending);
        }
        compilation.compile(pending);
        (compilation, problems)
    }

    /// The configuration that requests use.
    pub fn snapshot(&self) -> Snapshot {
        let mut snapshot = self.base.snapshot.clone();
        snapshot.consumers = self.consumers.table.clone();
        snapshot.quota.budgets = self.table.clone();
        // Authentication is required once the platform has a Consumer or a SignIn, even an invalid one. `None` is the
        // platform's key, and `sign_in_issuers` has an element for each of its SignIns.
        if self.consumer_counts.contains_key(&None) || !snapshot.sign_in_issuers.is_empty() {
            snapshot.consumers.require_auth();
        }
        snapshot.references = ReferenceSet::of_secrets(self.consumers.secrets.clone());
        snapshot.references.include(&self.base.snapshot.references);
        snapshot
    }

    /// The budgets of the snapshot.
    pub const fn budgets(&self) -> &BudgetTable {
        &self.table
    }

    /// The problems that compilation found, such as unresolved references. Those of parsing and schema validation are
    /// not included.
    pub fn problems(&self) -> Vec<Problem> {
        let unmatched_limits = self.consumers.unmatched_limits(&self.base.known_names);
        let unmatched_models = self.budgets.unmatched_models(&self.base.known_names);
        let all = self
            .shared
            .warnings()
            .chain(&self.base.problems)
            .chain(self.base.checks.iter().filter_map(|check| check.problem(&self.consumers)))
            .chain(self.consumers.problems())
            .chain(&unmatched_limits)
            .chain(self.budgets.problems())
            .chain(&unmatched_models);

        // Each resource that uses an invalid Secret reports it, so the duplicates are removed.
        let mut secret_problems = HashSet::new();
        all.filter(|problem| !problem.resource.starts_with("Secret ") || secret_problems.insert(*problem))
            .cloned()
            .collect()
    }

    /// The invalid policies that refuse all requests of the platform or of their tenant, because nothing readable says
    /// which requests they are for.
    pub fn blanket_refusals(&self) -> Vec<Arc<Loaded>> {
        let mut found: Vec<_> = self.budgets.blanket_refusals().cloned().collect();
        for (kind, name) in &self.base.blanket_refusals {
            found
                .extend(self.others.iter().find(|other| other.kind == *kind && other.name == *name).cloned());
        }
        found
    }

    /// Finds a resource that can define budgets by its name as in [`Problem::resource`].
    pub fn find(&self, resource: &str) -> Option<&Arc<Loaded>> {
        match resource.split_once(' ')? {
            ("Consumer", name) => self.consumers.get(name),
            ("Budget", name) => self.budgets.get(name),
            (kind, name) => {
                self.others.iter().find(|other| other.kind == kind && other.name.to_string() == name)
            }
        }
    }

    /// Returns a configuration without resources, whose base is still to be compiled.
    fn empty(settings: &CompileSettings, pending: &mut Pending) -> Self {
        pending.is_base_outdated = true;
        Self { settings: Some(Arc::new(settings.clone())), ..Self::default() }
    }

    fn resources(&self) -> impl Iterator<Item = &Arc<Loaded>> {
        self.others
            .iter()
            .chain(self.secrets.values())
            .chain(self.consumers.resources())
            .chain(self.budgets.resources())
    }

    /// Whether the same tenants have Consumers in both configurations.
    fn has_same_tenants_as(&self, other: &Self) -> bool {
        // `ptr_eq` is a shortcut for a map that is unchanged. `flatten` skips the platform's key, which is `None`.
        self.consumer_counts.ptr_eq(&other.consumer_counts)
            || self.consumer_counts.keys().flatten().eq(other.consumer_counts.keys().flatten())
    }

    /// Returns the resource's namespace if it belongs to a tenant.
    fn tenant_of(&self, loaded: &Loaded) -> Option<String> {
        let settings = self.settings.as_ref()?;
        if settings.is_tenant(loaded) { Some(loaded.name.namespace.clone()) } else { None }
    }

    /// Adds a resource, and notes in `pending` what must be compiled because of it.
    fn add(&mut self, loaded: &Arc<Loaded>, pending: &mut Pending) {
        if self.settings.as_ref().is_some_and(|settings| settings.platform_namespaces.is_empty()) {
            self.shared.add(loaded);
        }

        let name = &loaded.name;
        let loaded = Arc::clone(loaded);
        match loaded.kind {
            "Secret" => {
                self.secrets.insert(name.clone(), Arc::clone(&loaded));
                pending.secrets.push(loaded);
            }
            "Consumer" => {
                *self.consumer_counts.entry(self.tenant_of(&loaded)).or_default() += 1;
                pending.consumers.insert(String::from(name).into(), Some(loaded));
            }
            "Budget" => {
                pending.budgets.insert(String::from(name).into(), Some(loaded));
            }
            _ => {
                Arc::make_mut(&mut self.others).push(loaded);
                pending.is_base_outdated = true;
            }
        }
    }

    /// Removes resources, and notes in `pending` what must be compiled because of that.
    fn remove(&mut self, resources: &[&Arc<Loaded>], pending: &mut Pending) {
        // These are identified by address, because their names may repeat.
        let mut removed_others = HashSet::new();
        for loaded in resources {
            self.shared.remove(loaded);
            match loaded.kind {
                "Secret" => pending.secrets.extend(self.secrets.remove(&loaded.name)),
                "Consumer" => {
                    let tenant = self.tenant_of(loaded);
                    match self.consumer_counts.get_mut(&tenant) {
                        Some(count) if *count > 1 => *count -= 1,
                        Some(_) | None => {
                            self.consumer_counts.remove(&tenant);
                        }
                    }
                    pending.consumers.insert(String::from(&loaded.name).into(), None);
                }
                "Budget" => {
                    pending.budgets.insert(String::from(&loaded.name).into(), None);
                }
                _ => {
                    removed_others.insert(Arc::as_ptr(loaded));
                }
            }
        }

        if !removed_others.is_empty() {
            Arc::make_mut(&mut self.others).retain(|loaded| !removed_others.contains(&Arc::as_ptr(loaded)));
            pending.is_base_outdated = true;
        }
    }

    /// Compiles the base if it is outdated, then the Consumers, and then the Budgets. Each step can add work to the
    /// later ones.
    fn compile(&mut self, pending: Pending) {
        let Pending { is_base_outdated, secrets, mut consumers, mut budgets } = pending;
        let settings = self.settings.clone().unwrap_or_default();
        let old = Arc::clone(&self.base);

        // A changed Secret affects the base only if the base refers to it.
        if is_base_outdated || secrets.iter().any(|secret| old.snapshot.references.contains(secret)) {
            let mut problems = Vec::new();
            let index = Index::new(&self.others, &self.secrets, &settings, &mut problems);
            let tenants = self.consumer_counts.keys().flatten().cloned().collect();
            self.base = Arc::new(Base::compile(index, tenants, problems));
            self.table.set_routing(&self.base.snapshot);
            self.table.replace(&old.budgets, &self.base.budgets);
            self.consumers.mark_after_base_change(&old, &self.base, &mut consumers);
            self.budgets.mark_after_base_change(&old, &self.base, &mut budgets);
        }

        for secret in secrets {
            self.consumers.mark_users_of(&secret.name, &mut consumers);
        }
        // Consumers and Budgets look up only Secrets and settings in the index, so it gets no other resources.
        let index = Index::new(&[], &self.secrets, &settings, &mut Vec::new());
        let mut changed_attributes = self.consumers.update(consumers, &index, &self.base, &mut self.table);
        if !Arc::ptr_eq(&old, &self.base) {
            changed_attributes.extend(changed_teams(&old.snapshot.teams, &self.base.snapshot.teams));
        }

        // If a team or another attribute appeared or disappeared, the Budgets that match it are checked again.
        self.budgets.mark_matching(&changed_attributes, &mut budgets);
        let context = BudgetContext::new(&index, &self.base, &self.consumers);
        self.budgets.update(budgets, &context, &mut self.table);
    }
}

/// The teams whose Team was added, changed or removed.
fn changed_teams<'a>(old: &'a TeamTable, new: &'a TeamTable) -> impl Iterator<Item = Attribute> {
    let names = old.all().chain(new.all()).map(|(name, _)| name.as_str());
    names.filter(|name| old.get(name) != new.get(name)).map(|name| Attribute::new(Dimension::Team, name))
}

#[cfg(test)]
#[path = "incremental_test.rs"]
mod tests;
