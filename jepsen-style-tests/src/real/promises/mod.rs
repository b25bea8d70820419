//! The properties that real nodes must satisfy under any fault, one per file. Each checks a complete history.

pub mod current_means_current;
pub mod every_request_is_answered;
pub mod healed_nodes_serve;
pub mod ledger_is_true;
pub mod no_secret_is_logged;
pub mod nothing_overspent;
pub mod ready_means_served;
pub mod settings_stay;
pub mod what_is_ended_ends;

use super::history::History;

/// A property and its checker.
#[derive(Clone, Copy, Debug)]
pub struct Promise {
    /// The name that is printed in results.
    pub name: &'static str,
    /// Returns a description of each violation.
    pub check: fn(&History) -> Vec<String>,
}

/// All properties.
pub const PROMISES: [Promise; 9] = [
    Promise { name: "nothing is overspent", check: nothing_overspent::check },
    Promise { name: "the ledger is true", check: ledger_is_true::check },
    Promise { name: "acknowledged settings stay", check: settings_stay::check },
    Promise { name: "current means current", check: current_means_current::check },
    Promise { name: "what is ended ends", check: what_is_ended_ends::check },
    Promise { name: "every request is answered", check: every_request_is_answered::check },
    Promise { name: "healed nodes serve", check: healed_nodes_serve::check },
    Promise { name: "ready means served", check: ready_means_served::check },
    Promise { name: "no secret is logged", check: no_secret_is_logged::check },
];

#[cfg(test)]
pub(super) mod examples {
    use crate::real::history::{Budget, End, Request};

    /// A request to node 0 that took 100 ms.
    pub(in crate::real) fn request(from_ms: u64, budget: Budget, end: End) -> Request {
        let model = format!("{}.0.0", budget.name());
        Request { from_ms, until_ms: from_ms + 100, node: 0, budget, by_guest: false, model, end }
    }
}
