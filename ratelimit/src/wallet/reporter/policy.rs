//! Chooses how a local bucket is leased. The section "Fast limits" of `PROTOCOL.md` gives the reasons.

use crate::budget::Enforcement;
use crate::wallet::local_bucket::Terms;
use crate::wallet::shared::SharedState;
use crate::window::Refill;

/// How a local bucket gets the amounts that its requests reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Policy {
    /// The node keeps a balance, and restocks it before requests have to wait.
    Stocked(SizedFor),
    /// The node holds a share of a bucket that refills in this way.
    Shared(Refill),
    /// The node leases only for requests that are waiting.
    PerRequest(Grant),
}

/// What a stocked balance is sized for. If the machine is lost, all of it counts as spent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SizedFor {
    /// What requests reserve, because the bucket recovers from a loss within a minute.
    Reservations,
    /// What requests spend, which is often a thousandth of that.
    Spend,
}

/// How a bucket that is leased per request grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grant {
    /// For one request at a time, because a provider's capacity has its own queue.
    Paced,
    /// For all waiting requests, and the grant counts as spent at once.
    Exact,
}

/// Whether requests come often enough to keep a share in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    Light,
    Steady,
}

/// Where a bucket is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Users {
    /// Only on this node or through it, as far as it knows, so a small limit need not be divided.
    Here,
    Anywhere,
}

impl Policy {
    pub(super) fn choose(terms: &Terms, wallet: &SharedState, load: Load, users: Users) -> Self {
        if terms.refill == Refill::Paced {
            return Self::PerRequest(Grant::Paced);
        }
        let is_too_small = users == Users::Anywhere && terms.is_too_small_to_divide(wallet.node_count());
        if is_too_small && wallet.uses_exact_leases(terms.refill) {
            return Self::PerRequest(Grant::Exact);
        }
        let can_share = terms.enforcement == Enforcement::Strict
            && terms.refill.fast_fill_ms().is_some()
            && wallet.is_distributed()
            && !wallet.is_draining();
        if can_share && load == Load::Steady {
            return Self::Shared(terms.refill);
        }
        Self::Stocked(if terms.refill.is_slow() { SizedFor::Spend } else { SizedFor::Reservations })
    }
}

#[cfg(test)]
mod tests {
    use super::Enforcement::{Bounded, Strict};
    use super::Load::{Light, Steady};
    use super::Policy::{PerRequest, Shared, Stocked};
    use super::Refill::{EveryMinute, EverySecond, Paced, Rarely, Rolling};
    use super::*;
    use crate::time::{NodeTime, Timestamp};
    use crate::unit::Unit::{Requests, TotalTokens};

    #[test]
    fn the_policy_follows_the_budget_the_cluster_and_the_load() {
        let fast = Rolling { burst: 100, fill_ms: 1_000 };
        let tiny = Rolling { burst: 5, fill_ms: 3_600_000 };
        let loose = Bounded { per_node: 1 };
        let by_reservations = Stocked(SizedFor::Reservations);
        #[rustfmt::skip]
        let cases = [
            // unit       limit  refill       enforcement  nodes  distributed  load    policy
            (TotalTokens, 100,   Rarely,      Strict,      3,     true,        Steady, Stocked(SizedFor::Spend)),
            (TotalTokens, 100,   EveryMinute, Strict,      3,     true,        Steady, by_reservations),
            (TotalTokens, 100,   Paced,       Strict,      3,     true,        Steady, PerRequest(Grant::Paced)),
            (Requests,    100,   fast,        Strict,      3,     true,        Steady, Shared(fast)),
            (Requests,    100,   fast,        Strict,      3,     true,        Light,  by_reservations),
            (Requests,    100,   fast,        Strict,      3,     false,       Steady, by_reservations),
            (Requests,    100,   fast,        loose,       3,     true,        Steady, by_reservations),
            (Requests,    100,   tiny,        Strict,      3,     false,       Light,  PerRequest(Grant::Exact)),
            (Requests,    9,     EverySecond, Strict,      3,     true,        Steady, PerRequest(Grant::Exact)),
            (Requests,    10,    EverySecond, Strict,      10,    true,        Steady, Shared(EverySecond)),
            (Requests,    10,    EverySecond, Strict,      11,    true,        Steady, PerRequest(Grant::Exact)),
            (Requests,    9,     EverySecond, loose,       3,     true,        Steady, by_reservations),
            (TotalTokens, 9,     EverySecond, Strict,      3,     true,        Steady, Shared(EverySecond)),
        ];
        for (unit, limit, refill, enforcement, nodes, is_distributed, load, expected) in cases {
            let terms = Terms {
                unit,
                enforcement,
                limit,
                refill,
                idle_ms: None,
                has_slots: false,
                stock_ms: None,
                max_parallel_stock: 0,
            };
            let wallet = SharedState::new();
            wallet.enable_exact_leases();
            wallet.set_node_count(nodes);
            wallet.set_cluster_time(is_distributed.then_some(Timestamp(1_000)), NodeTime(0));
            assert_eq!(
                Policy::choose(&terms, &wallet, load, Users::Anywhere),
                expected,
                "{terms:?}, {nodes} nodes, {load:?}"
            );
        }
    }
}
