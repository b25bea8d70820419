//! The liveness property "room means served": 15 s after the last fault, no node responds with 429 or 503 to a request
//! for which every budget has room.
//!
//! The history does not show a budget's exact balance, so the check uses a lower bound. From the limit that the node
//! must have known, it subtracts:
//!
//! - everything that the provider or the ledger counted for requests up to that time;
//! - a reservation for each running request, and a remainder for each node that is too small for a request;
//! - after a fault that stopped a process, what the cluster reports as forfeited or withheld at the end of the run.

use std::collections::BTreeMap;

use crate::real::history::{Budget, History, Request, RequestOutcome, Switch, SwitchTarget};
use crate::real::load::{AMPLE_LIMIT, BOUNDED_LIMIT, BRIEF_LIMIT, INNER_LIMIT, SWING_LIMIT};

/// The time that a cluster may need to recover from a fault.
const RECOVERY_MS: u64 = 15_000;
/// A new limit or window reaches every node within this time plus five round trips.
const PROPAGATION_MS: u64 = 2_000;
/// A reservation is available to other nodes within this time plus two round trips after its request has ended.
const RELEASE_MS: u64 = 100;
/// An unacknowledged change may still take effect for this long, if its node was paused.
const LATE_CHANGE_MS: u64 = 120_000;
/// The most that a request with a short prompt reserves, in tokens.
const MAX_RESERVATION: u64 = 300;
/// The tokens that a node may keep although they pay for no request.
const MAX_REMAINDER: u64 = 100;
const MINUTE_MS: u64 = 60_000;

/// Lists the requests that were refused although they had room.
pub fn check(history: &History) -> Vec<String> {
    let accounts = Budget::ALL.map(|budget| Account::new(history, budget));
    let is_wrong = |request: &&Request| {
        let mut payers = accounts.iter().filter(|account| account.budget.pays(&request.model));
        matches!(request.end, RequestOutcome::Refused | RequestOutcome::Failed(503))
            && payers
                .all(|account| account.room(history, request).is_some_and(|room| room >= MAX_RESERVATION))
    };
    let describe = |request: &Request| {
        let Request { node, model, from_ms, end, .. } = request;
        format!("node-{node} did not serve a request for {model} that had room at {from_ms} ms: {end:?}")
    };
    history.requests.iter().filter(is_wrong).map(describe).collect()
}

/// Tokens that were taken from a budget at some time in an interval.
#[derive(Clone, Copy, Default)]
struct Charge {
    from_ms: u64,
    until_ms: u64,
    tokens: u64,
}

/// All charges to one budget.
struct Account {
    budget: Budget,
    spent: Vec<Charge>,
    reserved: Vec<Charge>,
}

impl Account {
    fn new(history: &History, budget: Budget) -> Self {
        let mut spent = Vec::new();
        let mut reserved = Vec::new();
        let mut served: BTreeMap<&str, Charge> = BTreeMap::new();
        for request in history.requests.iter().filter(|request| budget.pays(&request.model)) {
            let span = Charge { from_ms: request.from_ms, until_ms: request.until_ms, tokens: 0 };
            let sum = served.entry(&request.model).or_insert(span);
            sum.until_ms = sum.until_ms.max(span.until_ms);
            if let RequestOutcome::Served(tokens) = request.end {
                sum.tokens += tokens;
                spent.push(Charge { tokens, ..span });
            }
            if request.end != RequestOutcome::Refused {
                reserved.push(Charge { tokens: MAX_RESERVATION, ..span });
            }
        }
        // Clients do not see the cost of interrupted requests or of the warm-up. It is known only by model name.
        let mut counted: BTreeMap<&str, u64> =
            history.truth.iter().map(|(model, usage)| (model.as_str(), usage.tokens)).collect();
        for (model, usage) in &history.ledger {
            let tokens = counted.entry(model).or_default();
            *tokens = usage.tokens.max(*tokens);
        }
        for (model, tokens) in counted.into_iter().filter(|(model, _)| budget.pays(model)) {
            let seen = served.get(model).copied().unwrap_or_default();
            spent.push(Charge { tokens: tokens.saturating_sub(seen.tokens), ..seen });
        }
        Self { budget, spent, reserved }
    }

    /// The least that the budget had left during a request. `None` if nothing is promised at that time.
    fn room(&self, history: &History, request: &Request) -> Option<u64> {
        let known_ms = request.from_ms.saturating_sub(PROPAGATION_MS + 10 * history.distance_ms);
        let (window_ms, quiet_ms) = if self.budget == Budget::Brief {
            // Forfeits of past minutes are not reported, so the whole minute must be free of faults.
            let start_ms = known_ms.saturating_sub((history.began_ms + known_ms) % MINUTE_MS);
            (start_ms, start_ms)
        } else {
            (0, request.from_ms)
        };
        let mut earlier = history.faults.iter().filter(|fault| fault.from_ms <= request.until_ms);
        if earlier.clone().any(|fault| quiet_ms < fault.until_ms + RECOVERY_MS) {
            return None;
        }
        let stranded =
            if earlier.any(|fault| fault.stops) { *history.stranded.get(self.budget.name())? } else { 0 };
        let released_ms = request.from_ms.saturating_sub(RELEASE_MS + 4 * history.distance_ms);
        let taken = sum_within(&self.spent, window_ms, request.until_ms)
            + sum_within(&self.reserved, released_ms, request.until_ms)
            + MAX_REMAINDER * history.nodes as u64;
        self.limit(history, request, known_ms)?.checked_sub(taken + stranded)
    }

    /// The lowest limit that may have applied to a request, if its node had all changes up to `known_ms`.
    fn limit(&self, history: &History, request: &Request, known_ms: u64) -> Option<u64> {
        match self.budget {
            Budget::Scarce => {
                let acknowledged = history.changes.iter().filter(|change| change.revision.is_some());
                acknowledged.filter(|change| change.until_ms <= known_ms).map(|change| change.limit).max()
            }
            Budget::Swing => is_swing_open(history, request, known_ms).then_some(SWING_LIMIT),
            Budget::Ample => Some(AMPLE_LIMIT),
            Budget::Inner => Some(INNER_LIMIT),
            Budget::Bounded => Some(BOUNDED_LIMIT),
            Budget::Brief => Some(BRIEF_LIMIT),
        }
    }
}

fn sum_within(charges: &[Charge], from_ms: u64, until_ms: u64) -> u64 {
    let overlapping =
        charges.iter().filter(|charge| charge.from_ms <= until_ms && from_ms <= charge.until_ms);
    overlapping.map(|charge| charge.tokens).sum()
}

fn is_swing_open(history: &History, request: &Request, known_ms: u64) -> bool {
    let is_sent = |switch: &&Switch| switch.what == SwitchTarget::Limit && switch.from_ms <= request.until_ms;
    let mut sent = history.switches.iter().filter(is_sent);
    let last = sent.clone().max_by_key(|switch| switch.from_ms);
    let may_close = sent.any(|switch| {
        !switch.on && switch.acknowledged_ms.is_none() && request.from_ms < switch.from_ms + LATE_CHANGE_MS
    });
    !may_close
        && last.is_none_or(|last| last.on && last.acknowledged_ms.is_some_and(|at_ms| at_ms <= known_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::history::RequestOutcome::{Failed, Left, Refused, Served};
    use crate::real::history::{FaultRecord, LedgerUsage, LimitChange};
    use crate::real::properties::examples::request;

    /// A history of one node in which the scarce budget has 2,000 tokens, and 4,000 from 40 s on.
    fn history(requests: &[(u64, Budget, RequestOutcome)]) -> History {
        let change = |at_ms, limit| LimitChange { from_ms: at_ms, until_ms: at_ms, limit, revision: Some(0) };
        History {
            nodes: 1,
            changes: vec![change(0, 2_000), change(40_000, 4_000)],
            requests: requests.iter().map(|(at_ms, budget, end)| request(*at_ms, *budget, *end)).collect(),
            ..History::default()
        }
    }

    #[test]
    fn a_refusal_is_wrong_only_if_every_budget_has_room() {
        use Budget::{Ample, Brief, Inner, Scarce};
        #[rustfmt::skip]
        let cases = [
            // earlier request               refused request                 violations
            ((0,      Scarce, Served(1_000)), (30_000, Scarce, Refused),     1), // half is left
            ((0,      Scarce, Served(1_000)), (30_000, Ample,  Failed(503)), 1), // an error is no better
            ((0,      Scarce, Served(1_000)), (30_000, Ample,  Failed(401)), 0), // a revoked key
            ((0,      Scarce, Served(1_700)), (30_000, Scarce, Refused),     0), // too little is left
            ((0,      Scarce, Served(1_500)), (30_000, Scarce, Refused),     1), // just enough is left
            ((29_950, Scarce, Served(1_500)), (30_000, Scarce, Refused),     0), // but it is reserved
            ((0,      Scarce, Served(2_000)), (30_000, Inner,  Refused),     0), // the organization has nothing
            ((0,      Scarce, Served(2_000)), (41_000, Scarce, Refused),     0), // the new limit is in transit
            ((0,      Scarce, Served(2_000)), (43_000, Scarce, Refused),     1), // it has arrived
            ((5_000,  Brief,  Served(3_000)), (61_000, Brief,  Refused),     0), // the minute has just begun
            ((5_000,  Brief,  Served(3_000)), (63_000, Brief,  Refused),     1), // it has a new limit
        ];
        for (earlier, refused, found) in cases {
            assert_eq!(check(&history(&[earlier, refused])).len(), found, "{earlier:?} {refused:?}");
        }
    }

    #[test]
    fn usage_that_no_client_saw_counts_as_spent() {
        let mut history = history(&[(0, Budget::Scarce, Left), (30_000, Budget::Scarce, Refused)]);
        assert_eq!(check(&history).len(), 1);
        history
            .ledger
            .insert("scarce.0.0".to_owned(), LedgerUsage { tokens: 1_900, ..LedgerUsage::default() });
        assert_eq!(check(&history).len(), 0);
    }

    #[test]
    fn a_fault_excuses_only_its_recovery_and_what_it_strands() {
        #[rustfmt::skip]
        let cases = [
            // repaired  stops  stranded     violations
            (20_000,     false, Some(0),     0), // still recovering
            (10_000,     false, Some(0),     1),
            (10_000,     true,  Some(0),     1), // a node that returns with its journal strands nothing
            (10_000,     true,  Some(1_900), 0), // a replaced node forfeited the rest
            (10_000,     false, Some(1_900), 1), // no node was stopped, so nothing may be forfeited
            (10_000,     true,  None,        0), // the amount is unknown
        ];
        for (until_ms, stops, stranded, found) in cases {
            let mut history = history(&[(30_000, Budget::Scarce, Refused)]);
            history.faults.push(FaultRecord { until_ms, stops, ..FaultRecord::default() });
            history.stranded.extend(stranded.map(|tokens| ("scarce".to_owned(), tokens)));
            assert_eq!(check(&history).len(), found, "{until_ms} {stops} {stranded:?}");
        }
    }

    #[test]
    fn a_lowered_limit_has_room_again_once_it_is_raised() {
        let switch =
            |from_ms, acknowledged_ms, on| Switch { from_ms, acknowledged_ms, what: SwitchTarget::Limit, on };
        let off = switch(9_000, Some(9_100), false);
        let on = switch(20_000, Some(20_100), true);
        for (switches, found) in [
            (vec![], 1),
            (vec![off.clone()], 0),
            (vec![off.clone(), on.clone()], 1),
            (vec![off.clone(), switch(20_000, None, true)], 0),
            (vec![switch(8_000, None, false), off, on], 0), // The first attempt may take effect late.
        ] {
            let history = History { switches, ..history(&[(30_000, Budget::Swing, Refused)]) };
            assert_eq!(check(&history).len(), found, "{:?}", history.switches);
        }
    }
}
