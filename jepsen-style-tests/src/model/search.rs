//! Runs the model checker on a scope and collects the results.

use std::time::{Duration, Instant};

use stateright::{Checker, Expectation, HasDiscoveries, Model};
use tollgate_ratelimit::fault::Fault;

use super::{Action, Quota, Scope};

/// The result and cost of a search.
pub struct Search {
    /// Property violations, and examples of the reachability properties.
    pub found: Vec<Found>,
    /// The number of reachability properties, each of which needs an example.
    pub examples: usize,
    /// The number of distinct states.
    pub states: usize,
    /// The duration of the search.
    pub took: Duration,
}

/// A state that violates a property or is an example of one.
pub struct Found {
    /// The name of the property.
    pub promise: &'static str,
    /// Whether this is a violation or an example.
    pub kind: Kind,
    /// The actions that lead to the state.
    pub steps: Vec<Action>,
}

/// The kind of a discovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A safety property is violated.
    Broken,
    /// A reachability property is satisfied.
    Example,
}

/// Searches the whole scope.
pub fn exhaust(scope: Scope) -> Search {
    // Depth-first search needs far less memory, but finds long paths.
    told(Quota { scope, fault: None }.checker().spawn_dfs())
}

/// Finds a shortest path to any violation, by iterative deepening up to `max_steps`.
pub fn break_with(fault: Fault, scope: Scope, most_steps: usize) -> Option<Search> {
    (1..=most_steps).find_map(|steps| {
        let checker = Quota { scope, fault: Some(fault) }.checker();
        // The checker's depth counts states from 1, and it does not check the states at the maximum depth.
        let checker = checker.finish_when(HasDiscoveries::AnyFailures).target_max_depth(steps + 2);
        let mut search = told(checker.spawn_bfs());
        search.found.retain(|one| one.kind == Kind::Broken);
        (!search.found.is_empty()).then_some(search)
    })
}

/// Searches until `property` is violated, ignoring violations of other properties.
pub fn break_promise(fault: Fault, scope: Scope, promise: &'static str) -> Search {
    let until = HasDiscoveries::AllOf([promise].into());
    let mut search = told(Quota { scope, fault: Some(fault) }.checker().finish_when(until).spawn_bfs());
    search.found.retain(|one| one.promise == promise);
    search
}

/// Runs a search to completion on one thread.
fn told(checker: impl Checker<Quota>) -> Search {
    let begun = Instant::now();
    let checker = checker.join();
    let properties = checker.model().properties();
    let examples: Vec<&str> = properties
        .iter()
        .filter(|property| property.expectation == Expectation::Sometimes)
        .map(|property| property.name)
        .collect();
    let found = checker.discoveries().into_iter().map(|(promise, path)| {
        let kind = if examples.contains(&promise) { Kind::Example } else { Kind::Broken };
        Found { promise, kind, steps: path.into_actions() }
    });
    let mut found: Vec<Found> = found.collect();
    found.sort_by_key(|one| one.steps.len());
    let states = checker.unique_state_count();
    Search { found, examples: examples.len(), states, took: begun.elapsed() }
}
