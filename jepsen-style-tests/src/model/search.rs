//! Runs the model checker on a scope (the bounds of a search) and collects the results.
//!
//! A *safety* property must hold in every state. A *reachability* property must hold in at least one state, which is
//! its example. A `PlantedFault` or `Bug` is a deliberate bug, for which the search must find a violation.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use stateright::{Checker, Expectation, HasDiscoveries, Model};
use tollgate_ratelimit::fault::PlantedFault;

use super::groups::scopes::GroupScope;
use super::groups::{Bug, GroupModel};
use super::{QuotaModel, Scope};

/// The result and cost of a search.
pub struct SearchResult {
    /// Property violations, and examples of the reachability properties.
    pub discoveries: Vec<Discovery>,
    /// The number of reachability properties, each of which needs an example.
    pub examples: usize,
    /// The number of distinct states.
    pub states: usize,
    /// The duration of the search.
    pub elapsed: Duration,
}

/// A state that violates a property or is an example of one.
pub struct Discovery {
    /// The name of the property.
    pub property: &'static str,
    /// Whether this is a violation or an example.
    pub kind: DiscoveryKind,
    /// The actions that lead to the state.
    pub steps: Vec<String>,
}

/// The kind of a discovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiscoveryKind {
    /// A safety property is violated.
    Violation,
    /// A reachability property is satisfied.
    Example,
}

/// Searches the whole scope.
pub fn exhaust(scope: Scope) -> SearchResult {
    // Depth-first search needs far less memory, but finds long paths.
    run_to_completion(QuotaModel { scope, fault: None }.checker().spawn_dfs())
}

/// Finds a shortest path to any violation, by iterative deepening up to `max_steps`.
pub fn shortest_violation(fault: PlantedFault, scope: Scope, max_steps: usize) -> Option<SearchResult> {
    (1..=max_steps).find_map(|steps| {
        let checker = QuotaModel { scope, fault: Some(fault) }.checker();
        // The initial state has depth 1, so `steps` actions lead to depth `steps + 1`. The checker skips the states at
        // its maximum depth, so that must be one more.
        let checker = checker.finish_when(HasDiscoveries::AnyFailures).target_max_depth(steps + 2);
        let mut search = run_to_completion(checker.spawn_bfs());
        search.discoveries.retain(|discovery| discovery.kind == DiscoveryKind::Violation);
        (!search.discoveries.is_empty()).then_some(search)
    })
}

/// Searches until `property` is violated, ignoring violations of other properties.
pub fn find_violation(fault: PlantedFault, scope: Scope, property: &'static str) -> SearchResult {
    let checker = QuotaModel { scope, fault: Some(fault) }.checker();
    run_to_completion(checker.finish_when(HasDiscoveries::AllOf([property].into())).spawn_bfs())
        .only(property)
}

/// Searches the whole scope of the model with a regional group.
pub fn exhaust_group(scope: GroupScope) -> SearchResult {
    run_to_completion(GroupModel { scope, bug: None }.checker().spawn_dfs())
}

/// Like [`find_violation`], for the model with a regional group.
pub fn find_group_violation(bug: Bug, scope: GroupScope, property: &'static str) -> SearchResult {
    let checker = GroupModel { scope, bug: Some(bug) }.checker();
    run_to_completion(checker.finish_when(HasDiscoveries::AllOf([property].into())).spawn_bfs())
        .only(property)
}

impl SearchResult {
    /// Drops the discoveries of all other properties.
    fn only(mut self, property: &str) -> Self {
        self.discoveries.retain(|discovery| discovery.property == property);
        self
    }
}

/// Runs a search to completion on one thread.
fn run_to_completion<M>(checker: impl Checker<M>) -> SearchResult
where
    M: Model,
    M::State: Clone + PartialEq,
    M::Action: Clone + PartialEq + Debug,
{
    let started = Instant::now();
    let checker = checker.join();
    let properties = checker.model().properties();
    let reachability: Vec<&str> = properties
        .iter()
        .filter(|property| property.expectation == Expectation::Sometimes)
        .map(|property| property.name)
        .collect();
    let discoveries = checker.discoveries().into_iter().map(|(name, path)| {
        let kind =
            if reachability.contains(&name) { DiscoveryKind::Example } else { DiscoveryKind::Violation };
        let steps = path.into_actions().iter().map(|action| format!("{action:?}")).collect();
        Discovery { property: name, kind, steps }
    });
    let mut discoveries: Vec<Discovery> = discoveries.collect();
    discoveries.sort_by_key(|discovery| discovery.steps.len());
    let states = checker.unique_state_count();
    SearchResult { discoveries, examples: reachability.len(), states, elapsed: started.elapsed() }
}
