//! The table of a snapshot's budgets. Admission uses it to find the budgets that apply to a request.
//!
//! The maps are persistent (`imbl`), so a new snapshot clones the table cheaply, replaces only the budgets that
//! changed, and can list its differences from the previous snapshot.

use std::collections::HashMap;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use tollgate_ratelimit::key::KeyTooLong;
use tollgate_ratelimit::selector::{Dimension, RequestAttributes};

use super::budget_index::BudgetIndex;
use super::budgets::CompiledBudget;
use super::request::{AddressText, BudgetRequest, FormattedValues, to_limiter_attributes};
use crate::snapshot::name_index::{NameIndex, Spellings};
use crate::snapshot::policy_names::selected_names;
use crate::snapshot::{ResourceName, Snapshot};

/// All budgets.
#[derive(Clone, Debug, Default)]
pub struct BudgetTable {
    /// The valid budgets.
    by_name: OrdMap<Box<str>, Shared>,
    /// The names of the valid budgets that have overrides, including temporary ones.
    overridden: OrdSet<Box<str>>,
    /// The organizations, teams and users that the valid budgets match.
    caller_names: NameIndex,
    /// The valid budgets, indexed by the requests that they may cover.
    valid: BudgetIndex,
    /// Invalid budgets, except for shadow budgets. Requests that they match are refused, because the balance is
    /// unknown.
    invalid: BudgetIndex,
    names: Arc<Names>,
    /// The number of budgets that depend on a request's headers, address, method, path or session.
    attribute_budget_count: usize,
    /// The number of budgets that depend on the end user.
    end_user_budget_count: usize,
    /// The number of budgets that depend on the model.
    model_budget_count: usize,
    /// The number of budgets that depend on the session.
    session_budget_count: usize,
    /// The model patterns of the valid budgets, and how often each occurs.
    model_patterns: OrdMap<String, usize>,
    /// How many budgets lookups have checked, so that tests can tell that the index is effective.
    #[cfg(test)]
    pub(crate) checked_count: Arc<std::sync::atomic::AtomicUsize>,
}

/// A budget that is compared by address. Snapshots share the `Arc` of an unchanged budget, so `changed_since` need not
/// compare contents.
#[derive(Clone, Debug)]
struct Shared(Arc<CompiledBudget>);

impl PartialEq for Shared {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// The names that budgets match, as `namespace/name`.
#[derive(Debug, Default)]
struct Names {
    /// The name of each rule's route, by rule index.
    routes: Vec<String>,
    backends: HashMap<ResourceName, String>,
}

impl BudgetTable {
    /// Calls `visit` with each budget that applies to the request, and with the request's bucket key. If a key is too
    /// long, refuse the request: truncating the key could merge the buckets of two clients.
    ///
    /// Does not allocate for up to 16 budgets, once `buffer` is large enough.
    pub fn for_request(
        &self,
        request: &BudgetRequest<'_>,
        buffer: &mut String,
        mut visit: impl FnMut(&Arc<CompiledBudget>, Result<&str, KeyTooLong>),
    ) {
        self.with_attributes(request, |attributes| {
            for budget in self.valid.candidates(request.rule.index, attributes) {
                #[cfg(test)]
                self.checked_count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                if budget.covers(request, attributes)
                    && let Some(key) = budget.key(attributes, buffer)
                {
                    visit(budget, key);
                }
            }
        });
    }

    /// See [`BudgetIndex::caller_candidates`].
    pub(in crate::snapshot) fn caller_candidates(
        &self,
        caller: &RequestAttributes<'_>,
    ) -> Vec<&CompiledBudget> {
        self.valid.caller_candidates(caller)
    }

    /// Returns the resource name of an invalid budget that applies to the request.
    pub fn find_invalid(&self, request: &BudgetRequest<'_>) -> Option<&str> {
        if self.invalid.is_empty() {
            return None;
        }
        self.with_attributes(request, |attributes| {
            let mut candidates = self.invalid.candidates(request.rule.index, attributes).into_iter();
            candidates.find(|budget| budget.covers(request, attributes)).map(|budget| &*budget.resource)
        })
    }

    /// Calls `read` with the request in the form that selectors match.
    pub(in crate::snapshot) fn with_attributes<T>(
        &self,
        request: &BudgetRequest<'_>,
        read: impl FnOnce(&RequestAttributes<'_>) -> T,
    ) -> T {
        let address = AddressText::new(request.source);
        let label = |name: &str| request.label(name);
        let header = |name: &str| request.header(name);
        read(&to_limiter_attributes(request, self.names(request, &address), &label, &header))
    }

    /// Whether any budget depends on a request's headers, source address, method or path. If none does, requests with
    /// the same consumer, key, model, rule and candidate match the same budgets.
    pub const fn uses_request_attributes(&self) -> bool {
        self.attribute_budget_count > 0
    }

    /// Whether any budget depends on the end user. If none does, the end user need not be read from the request.
    pub const fn uses_end_user(&self) -> bool {
        self.end_user_budget_count > 0
    }

    /// Whether any budget depends on the model. If none does, the models inside a request select no further budgets.
    pub const fn uses_model(&self) -> bool {
        self.model_budget_count > 0
    }

    pub(super) const fn uses_sessions(&self) -> bool {
        self.session_budget_count > 0
    }

    /// Returns the valid budgets, ordered by name.
    pub fn all(&self) -> impl ExactSizeIterator<Item = &Arc<CompiledBudget>> {
        self.by_name.values().map(|Shared(budget)| budget)
    }

    /// Returns the valid budgets that have overrides, ordered by name.
    pub fn with_overrides(&self) -> impl Iterator<Item = &Arc<CompiledBudget>> {
        self.overridden.iter().filter_map(|name| self.get(name))
    }

    /// Returns the distinct patterns of the valid budgets for organizations, teams or users.
    pub(in crate::snapshot) fn caller_names<'a>(
        &'a self,
        dimension: Dimension,
        wanted: Spellings<'a>,
    ) -> impl Iterator<Item = &'a str> {
        self.caller_names.find(dimension, wanted)
    }

    /// Returns the distinct model patterns of the valid budgets.
    pub fn model_patterns(&self) -> impl Iterator<Item = &str> {
        self.model_patterns.keys().map(String::as_str)
    }

    /// Looks up a valid budget by its name in the quota state.
    pub fn get(&self, name: &str) -> Option<&Arc<CompiledBudget>> {
        self.by_name.get(name).map(|Shared(budget)| budget)
    }

    /// The names of the budgets that were added, removed or compiled again since `earlier`. If this table was compiled
    /// from `earlier`, the running time is proportional to the number of changes.
    pub fn changed_since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = &'a str> {
        earlier.by_name.diff(&self.by_name).map(|item| match item {
            DiffItem::Add(name, _) | DiffItem::Remove(name, _) | DiffItem::Update { new: (name, _), .. } => {
                &**name
            }
        })
    }

    /// The request's route, backend and client address, as the text that budgets match.
    fn names<'a>(&'a self, request: &BudgetRequest<'_>, address: &'a AddressText) -> FormattedValues<'a> {
        FormattedValues {
            route: self.names.routes.get(request.rule.index).map_or("", String::as_str),
            backend: self.names.backends.get(&request.candidate.backend.name).map_or("", String::as_str),
            source: address.get(),
        }
    }

    /// Puts the temporary overrides that have not ended at the Unix time `now_s` into effect. Returns when the first of
    /// them ends. Call it once, on a table as it was compiled.
    pub fn apply_temporary(&mut self, now_s: u64) -> Option<u64> {
        let mut ends = Vec::new();
        let temporary = self.with_overrides().filter(|compiled| !compiled.temporary_overrides.is_empty());
        for compiled in temporary.cloned().collect::<Vec<_>>() {
            let mut current = CompiledBudget::clone(&compiled);
            let running = compiled.temporary_overrides.iter().filter(|(_, one)| now_s < one.until_s);
            for (key, temporary) in running {
                Arc::make_mut(&mut current.overrides).insert(key.clone(), temporary.limit);
                ends.push(temporary.until_s);
            }
            self.replace(&[compiled], &[Arc::new(current)]);
        }
        ends.into_iter().min()
    }

    /// Takes the names of the routes and backends from `snapshot`.
    pub(crate) fn set_routing(&mut self, snapshot: &Snapshot) {
        let routes = snapshot.routes.rules().iter().map(|rule| rule.route.to_string()).collect();
        let backends =
            snapshot.backends.iter().map(|backend| (backend.name.clone(), backend.name.to_string()));
        self.names = Arc::new(Names { routes, backends: backends.collect() });
    }

    /// Removes the `old` budgets, which are in the table, and adds the `new` ones.
    pub(crate) fn replace(&mut self, old: &[Arc<CompiledBudget>], new: &[Arc<CompiledBudget>]) {
        for budget in old {
            self.remove(budget);
        }
        for budget in new {
            self.insert(budget);
        }
    }

    fn insert(&mut self, budget: &Arc<CompiledBudget>) {
        self.attribute_budget_count += usize::from(budget.uses_request_attributes());
        self.model_budget_count += usize::from(budget.depends_on_model());
        self.session_budget_count += usize::from(is_per_session(budget));
        self.end_user_budget_count += usize::from(depends_on_end_user(budget));
        if budget.is_invalid {
            self.invalid.insert(budget);
            return;
        }

        let name = budget.budget.name.as_str();
        self.valid.insert(budget);
        self.by_name.insert(name.into(), Shared(Arc::clone(budget)));
        if !budget.overrides.is_empty() || !budget.temporary_overrides.is_empty() {
            self.overridden.insert(name.into());
        }
        self.caller_names.add(selected_names(&budget.budget.covers));
        for pattern in budget.model_patterns() {
            *self.model_patterns.entry(pattern.clone()).or_default() += 1;
        }
    }

    fn remove(&mut self, budget: &Arc<CompiledBudget>) {
        self.attribute_budget_count -= usize::from(budget.uses_request_attributes());
        self.model_budget_count -= usize::from(budget.depends_on_model());
        self.session_budget_count -= usize::from(is_per_session(budget));
        self.end_user_budget_count -= usize::from(depends_on_end_user(budget));
        if budget.is_invalid {
            self.invalid.remove(budget);
            return;
        }

        let name = budget.budget.name.as_str();
        self.valid.remove(budget);
        self.by_name.remove(name);
        self.overridden.remove(name);
        self.caller_names.remove(selected_names(&budget.budget.covers));
        for pattern in budget.model_patterns() {
            // Decrement the pattern's count, and leave it out if no budget has it any more.
            if let Some(count) = self.model_patterns.remove(pattern)
                && count > 1
            {
                self.model_patterns.insert(pattern.clone(), count - 1);
            }
        }
    }
}

/// Whether the budget has a bucket for each session. Only such a budget has an idle time.
fn is_per_session(budget: &CompiledBudget) -> bool {
    budget.budget.idle_ms().is_some()
}

fn depends_on_end_user(budget: &CompiledBudget) -> bool {
    budget.dimensions().any(|dimension| *dimension == Dimension::EndUser)
}

#[cfg(test)]
#[path = "budgets_test.rs"]
mod tests;
