//! Tracks how many recent requests were refused because no ledger could be reached. A partitioned region that has run
//! out of quota should not be ready, but one user who has used up an advance should not take the region out of service.

use std::collections::VecDeque;

use tollgate_ratelimit::time::NodeTime;

/// The requests in this time are compared.
const WINDOW_MS: u64 = 3_000;
/// Refusals are considerable if they are at least one in this many requests.
const ONE_IN: u64 = 10;
/// They count as considerable for this long afterwards, so that a load balancer's probes notice it.
const HOLD_MS: u64 = 10_000;

/// The recent outcomes of one wallet's requests.
#[derive(Debug, Default)]
pub(super) struct RecentRefusals {
    /// Identifies the wallet.
    wallet: u64,
    /// Totals of admitted and refused requests, oldest first.
    samples: VecDeque<(NodeTime, (u64, u64))>,
    considerable_until: NodeTime,
}

impl RecentRefusals {
    /// Records a wallet's totals of admitted and refused requests.
    pub(super) fn record(&mut self, (admitted, refused): (u64, u64), wallet: u64, now: NodeTime) {
        if std::mem::replace(&mut self.wallet, wallet) != wallet {
            self.samples.clear();
        }
        let has_new_refusal = self.samples.back().is_some_and(|(_, last)| last.1 < refused);
        self.samples.push_back((now, (admitted, refused)));
        while self.samples.get(1).is_some_and(|(at, _)| now.since(*at) >= WINDOW_MS) {
            self.samples.pop_front();
        }
        let (_, before) = self.samples[0];
        let (admitted, refused) = (admitted - before.0, refused - before.1);
        if has_new_refusal && refused * ONE_IN >= admitted + refused {
            self.considerable_until = now.plus(HOLD_MS);
        }
    }

    pub(super) fn is_considerable(&self, now: NodeTime) -> bool {
        now < self.considerable_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_and_recent_refusals_are_considerable() {
        let mut recent = RecentRefusals::default();
        #[rustfmt::skip]
        let rows = [
            // at    admitted  refused  wallet  considerable
            (0,           0,    0,      0,      false),
            (1_000,     100,    5,      0,      false), // one user of many
            (5_000,     200,    5,      0,      false),
            (8_000,     209,    6,      0,      true),  // a tenth
            (17_999,    209,    6,      0,      true),  // the load balancer sends nothing
            (18_000,    209,    6,      0,      false),
            (19_000,      3,   50,      1,      false), // another wallet's past
        ];
        for (at, admitted, refused, wallet, expected) in rows {
            recent.record((admitted, refused), wallet, NodeTime(at));
            assert_eq!(recent.is_considerable(NodeTime(at)), expected, "at {at}");
        }
    }
}
