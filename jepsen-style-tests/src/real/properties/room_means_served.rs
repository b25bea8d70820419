//! The liveness property "room means served": 15 s after the last fault, no node responds with 429 or 503 to a request
//! for which every budget has room.
//!
//! The history does not show a budget's exact balance, so the check uses a lower bound. From the limit that the node
//! must have known, it subtracts:
//!
//! - everything that the provider or the ledger counted for requests up to that time;
//! - a reservation for each running request;
//! - for each node, the remainder of a lease that is too small to pay for a request;
//! - after a fault that stopped a process, the *stranded* tokens: those that the cluster reports at the end of the run
//!   as forfeited by lost nodes or withheld for lost regional groups.
//!
//! Three of the test's budgets need special care. The limit of `scarce` is raised regularly, that of `swing` is
//! switched between almost zero and a high value, and `brief` resets every minute.
//!
//! The provider and the ledger count usage by model name. Clients use a separate name for each budget, node and time
//! slice, such as `scarce.2.17`, so a name shows who paid for its usage and roughly when.

use std::collections::BTreeMap;

use crate::real::history::{Budget, History, Request, RequestOutcome, Switch, SwitchTarget};
use crate::real::load::{AMPLE_LIMIT, BOUNDED_LIMIT, BRIEF_LIMIT, INNER_LIMIT, SWING_LIMIT};

/// The time that a cluster may need to recover from a fault.
const RECOVERY_MS: u64 = 15_000;
/// A new limit or window reaches every node within this time plus `PROPAGATION_ROUND_TRIPS` between regions.
const PROPAGATION_MS: u64 = 2_000;
const PROPAGATION_ROUND_TRIPS: u64 = 5;
/// After a request has ended, its reservation is available to other nodes within this time plus `RELEASE_ROUND_TRIPS`.
const RELEASE_MS: u64 = 100;
const RELEASE_ROUND_TRIPS: u64 = 2;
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
    let mut violations = Vec::new();
    for request in &history.requests {
        if !matches!(request.end, RequestOutcome::Refused | RequestOutcome::Failed(503)) {
            continue;
        }
        // A request's model name starts with the name of its budget, which tells which budgets pay for it.
        let mut payers = accounts.iter().filter(|account| account.budget.pays(&request.model));
        let had_room = payers
            .all(|account| account.min_room(history, request).is_some_and(|room| room >= MAX_RESERVATION));
        if had_room {
            let Request { node, model, from_ms, end, .. } = request;
            violations.push(format!(
                "node-{node} did not serve a request for {model} that had room at {from_ms} ms: {end:?}"
            ));
        }
    }
    violations
}

/// Tokens that were taken from a budget at some time in an interval.
#[derive(Clone, Copy, Default)]
struct Charge {
    from_ms: u64,
    until_ms: u64,
    tokens: u64,
}

impl Charge {
    const fn during(request: &Request, tokens: u64) -> Self {
        Self { from_ms: request.from_ms, until_ms: request.until_ms, tokens }
    }
}

/// All charges to one budget.
struct Account {
    budget: Budget,
    /// What requests have cost.
    spent: Vec<Charge>,
    /// What requests may have reserved while they ran.
    reserved: Vec<Charge>,
}

impl Account {
    fn new(history: &History, budget: Budget) -> Self {
        let requests: Vec<&Request> =
            history.requests.iter().filter(|request| budget.pays(&request.model)).collect();
        let mut spent = Vec::new();
        let mut reserved = Vec::new();
        for request in &requests {
            if let RequestOutcome::Served(tokens) = request.end {
                spent.push(Charge::during(request, tokens));
            }
            if request.end != RequestOutcome::Refused {
                reserved.push(Charge::during(request, MAX_RESERVATION));
            }
        }
        spent.extend(unseen_charges(history, budget, &requests));
        Self { budget, spent, reserved }
    }

    /// The least that the budget had left during a request. `None` means that a refusal is excused: the cluster may
    /// still be recovering, the limit or the stranded amount is uncertain, or the budget may be exhausted.
    fn min_room(&self, history: &History, request: &Request) -> Option<u64> {
        let round_trip_ms = 2 * history.distance_ms;
        // The node must know of everything that happened up to this time.
        let known_ms =
            request.from_ms.saturating_sub(PROPAGATION_MS + PROPAGATION_ROUND_TRIPS * round_trip_ms);
        // Requests that ended before this time no longer hold a reservation.
        let released_ms = request.from_ms.saturating_sub(RELEASE_MS + RELEASE_ROUND_TRIPS * round_trip_ms);

        let is_per_minute = self.budget == Budget::Brief;
        let window_start_ms = if is_per_minute { minute_start_ms(history, known_ms) } else { 0 };
        // Forfeits of past minutes are not reported, so a per-minute budget needs a whole minute without faults.
        let fault_free_from_ms = if is_per_minute { window_start_ms } else { request.from_ms };

        let earlier_faults = || history.faults.iter().filter(|fault| fault.from_ms <= request.until_ms);
        let may_be_recovering =
            earlier_faults().any(|fault| fault_free_from_ms < fault.until_ms + RECOVERY_MS);
        if may_be_recovering {
            return None;
        }
        // Only a stopped process can strand tokens, which the cluster then reports as forfeited or withheld.
        let had_stop = earlier_faults().any(|fault| fault.stops);
        let stranded = if had_stop { *history.stranded.get(self.budget.name())? } else { 0 };

        let spent = sum_within(&self.spent, window_start_ms, request.until_ms);
        let reserved = sum_within(&self.reserved, released_ms, request.until_ms);
        let remainders = MAX_REMAINDER * history.nodes as u64;
        let limit = self.min_limit(history, request, known_ms)?;
        limit.checked_sub(spent + reserved + remainders + stranded)
    }

    /// The lowest limit that may have applied to a request, if its node had all changes up to `known_ms`. `None`
    /// if no limit had been acknowledged by then, or the swing budget may have been switched off.
    fn min_limit(&self, history: &History, request: &Request, known_ms: u64) -> Option<u64> {
        match self.budget {
            Budget::Scarce => {
                // A change has a revision once it is acknowledged. This limit only rises, so the highest is the latest.
                let acknowledged = history.changes.iter().filter(|change| change.revision.is_some());
                acknowledged.filter(|change| change.until_ms <= known_ms).map(|change| change.limit).max()
            }
            Budget::Swing => is_swing_on(history, request, known_ms).then_some(SWING_LIMIT),
            Budget::Ample => Some(AMPLE_LIMIT),
            Budget::Inner => Some(INNER_LIMIT),
            Budget::Bounded => Some(BOUNDED_LIMIT),
            Budget::Brief => Some(BRIEF_LIMIT),
        }
    }
}

/// The usage that the provider or the ledger counted, but that no client saw in a response. It comes from interrupted
/// requests, and from the warm-up requests before the run. `requests` are those that `budget` pays for.
///
/// This usage is known only by model name, so it is charged to the interval that spans all requests with that name. The
/// warm-up's requests are not in the history, and are charged at time 0.
fn unseen_charges(history: &History, budget: Budget, requests: &[&Request]) -> Vec<Charge> {
    // For each model name, the interval of all its requests, and the tokens that clients saw in responses.
    let mut seen_by_model: BTreeMap<&str, Charge> = BTreeMap::new();
    for request in requests {
        let seen = seen_by_model.entry(&request.model).or_insert(Charge::during(request, 0));
        seen.until_ms = seen.until_ms.max(request.until_ms);
        if let RequestOutcome::Served(tokens) = request.end {
            seen.tokens += tokens;
        }
    }

    let mut unseen = Vec::new();
    for (model, counted) in counted_tokens(history).into_iter().filter(|(model, _)| budget.pays(model)) {
        let seen = seen_by_model.get(model).copied().unwrap_or_default();
        unseen.push(Charge { tokens: counted.saturating_sub(seen.tokens), ..seen });
    }
    unseen
}

/// For each model name, the provider's token count (`history.truth`) or the ledger's, whichever is higher.
fn counted_tokens(history: &History) -> BTreeMap<&str, u64> {
    let mut counted: BTreeMap<&str, u64> =
        history.truth.iter().map(|(model, usage)| (model.as_str(), usage.tokens)).collect();
    for (model, usage) in &history.ledger {
        let tokens = counted.entry(model).or_default();
        *tokens = usage.tokens.max(*tokens);
    }
    counted
}

/// The start of the wall-clock minute that contains `at_ms`. Both times count from the start of the run.
const fn minute_start_ms(history: &History, at_ms: u64) -> u64 {
    at_ms.saturating_sub((history.began_ms + at_ms) % MINUTE_MS)
}

/// The tokens of all charges that overlap the interval.
fn sum_within(charges: &[Charge], from_ms: u64, until_ms: u64) -> u64 {
    let overlapping =
        charges.iter().filter(|charge| charge.from_ms <= until_ms && from_ms <= charge.until_ms);
    overlapping.map(|charge| charge.tokens).sum()
}

/// Whether the swing budget certainly had its high limit during a request.
fn is_swing_on(history: &History, request: &Request, known_ms: u64) -> bool {
    let is_sent = |switch: &&Switch| switch.what == SwitchTarget::Limit && switch.from_ms <= request.until_ms;
    let sent: Vec<&Switch> = history.switches.iter().filter(is_sent).collect();

    let may_switch_off_late = sent.iter().any(|switch| {
        !switch.on && switch.acknowledged_ms.is_none() && request.from_ms < switch.from_ms + LATE_CHANGE_MS
    });
    if may_switch_off_late {
        return false;
    }
    match sent.iter().max_by_key(|switch| switch.from_ms) {
        Some(last) => last.on && last.acknowledged_ms.is_some_and(|at_ms| at_ms <= known_ms),
        // The budget starts with its high limit.
        None => true,
    }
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
