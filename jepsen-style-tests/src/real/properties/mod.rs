//! The properties that real nodes must satisfy under any fault, one per file. Each checks a complete history.

pub mod batches_are_booked;
pub mod connected_majority;
pub mod durable_settings;
pub mod every_request_is_answered;
pub mod groups_are_open;
pub mod healed_nodes_serve;
pub mod ledger_accuracy;
pub mod linearizability;
pub mod no_secret_is_logged;
pub mod nothing_overspent;
pub mod printed_deadlines;
pub mod readiness;
pub mod revocation;
pub mod room_means_served;

use super::history::History;

/// A property and its checker.
#[derive(Clone, Copy, Debug)]
pub struct Property {
    /// The name that is printed in results.
    pub name: &'static str,
    /// Returns a description of each violation.
    pub check: fn(&History) -> Vec<String>,
}

/// All properties.
pub const PROPERTIES: [Property; 14] = [
    Property { name: "nothing is overspent", check: nothing_overspent::check },
    Property { name: "the ledger is true", check: ledger_accuracy::check },
    Property { name: "batches are booked once", check: batches_are_booked::check },
    Property { name: "acknowledged settings stay", check: durable_settings::check },
    Property { name: "current means current", check: linearizability::check },
    Property { name: "what is ended ends", check: revocation::check },
    Property { name: "printed deadlines hold", check: printed_deadlines::check },
    Property { name: "every request is answered", check: every_request_is_answered::check },
    Property { name: "healed nodes serve", check: healed_nodes_serve::check },
    Property { name: "a connected majority serves", check: connected_majority::check },
    Property { name: "ready means served", check: readiness::check },
    Property { name: "room means served", check: room_means_served::check },
    Property { name: "groups are open", check: groups_are_open::check },
    Property { name: "no secret is logged", check: no_secret_is_logged::check },
];

#[cfg(test)]
pub(super) mod examples {
    use crate::real::history::{Budget, Request, RequestOutcome};

    /// A request to node 0 that took 100 ms.
    pub(in crate::real) fn request(from_ms: u64, budget: Budget, end: RequestOutcome) -> Request {
        let model = format!("{}.0.0", budget.name());
        Request { from_ms, until_ms: from_ms + 100, node: 0, budget, by_guest: false, model, end }
    }
}
