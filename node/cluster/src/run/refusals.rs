//! Tracks how many recent requests were refused because no leader could be reached. The readiness check uses the
//! result.
//!
//! A partitioned region that has run out of quota should not be ready, but one user who has used up an advance should
//! not take the region out of service. Refusals therefore matter only if they are *considerable*: at least a tenth of
//! the requests in the last three seconds.

use std::collections::VecDeque;

use tollgate_ratelimit::time::NodeTime;

/// The length of the sliding window over which refusals and admissions are counted.
const WINDOW_MS: u64 = 3_000;
/// Refusals are considerable if they are at least one in this many requests.
const ONE_IN: u64 = 10;
/// Refusals count as considerable for this long afterwards, so that a load balancer's probes notice it.
const HOLD_MS: u64 = 10_000;
/// How long `Refusing::Now` lasts. It is only about one probe interval, because an election affects all nodes at once,
/// and should not take them all out of service for long.
const CURRENT_MS: u64 = 2_000;

/// Whether a considerable part of the requests is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusing {
    /// Refusals were not considerable in the last 10 s.
    No,
    /// Refusals were considerable in the last 10 s.
    Recently,
    /// Refusals were considerable in the last 2 s, and the leader was silent in the last 10 s.
    Now,
}

/// The recent outcomes of one wallet's requests.
#[derive(Debug, Default)]
pub(super) struct RecentRefusals {
    /// Identifies the wallet.
    wallet: u64,
    /// The totals within the window, oldest first.
    samples: VecDeque<Sample>,
    /// When refusals were last considerable.
    considerable_at: Option<NodeTime>,
    /// When the leader was last silent.
    silent_at: Option<NodeTime>,
}

/// How many requests a wallet has admitted so far, and how many were refused.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestTotals {
    pub(super) admitted: u64,
    pub(super) refused: u64,
}

#[derive(Debug)]
struct Sample {
    at: NodeTime,
    totals: RequestTotals,
}

impl RecentRefusals {
    /// Records the running totals of the wallet with the ID `wallet`. Each wallet counts from its own start, so the
    /// samples of an earlier wallet are dropped.
    pub(super) fn record(&mut self, totals: RequestTotals, wallet: u64, now: NodeTime) {
        if self.wallet != wallet {
            self.wallet = wallet;
            self.samples.clear();
        }

        let has_new_refusal = self.samples.back().is_some_and(|last| last.totals.refused < totals.refused);
        self.samples.push_back(Sample { at: now, totals });
        // Keep one sample from before the window as the baseline.
        while self.samples.get(1).is_some_and(|sample| now.since(sample.at) >= WINDOW_MS) {
            self.samples.pop_front();
        }

        let before = self.samples[0].totals;
        let admitted = totals.admitted.saturating_sub(before.admitted);
        let refused = totals.refused - before.refused;
        if has_new_refusal && refused * ONE_IN >= admitted + refused {
            self.considerable_at = Some(now);
        }
    }

    /// Records that the leader has not responded for a while.
    pub(super) const fn record_silence(&mut self, now: NodeTime) {
        self.silent_at = Some(now);
    }

    pub(super) fn status(&self, now: NodeTime) -> Refusing {
        let within = |at: Option<NodeTime>, ms: u64| at.is_some_and(|at| now.since(at) < ms);
        if within(self.considerable_at, CURRENT_MS) && within(self.silent_at, HOLD_MS) {
            Refusing::Now
        } else if within(self.considerable_at, HOLD_MS) {
            Refusing::Recently
        } else {
            Refusing::No
        }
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
            recent.record(RequestTotals { admitted, refused }, wallet, NodeTime(at));
            let expected = if expected { Refusing::Recently } else { Refusing::No };
            assert_eq!(recent.status(NodeTime(at)), expected, "at {at}");
        }
    }

    #[test]
    fn refusals_are_current_only_briefly_and_after_the_leader_was_silent() {
        let mut recent = RecentRefusals::default();
        recent.record(RequestTotals { admitted: 0, refused: 0 }, 0, NodeTime(0));
        recent.record_silence(NodeTime(500));
        recent.record(RequestTotals { admitted: 5, refused: 1 }, 0, NodeTime(1_000));
        assert_eq!(recent.status(NodeTime(2_999)), Refusing::Now);
        assert_eq!(recent.status(NodeTime(3_000)), Refusing::Recently);
        recent.record(RequestTotals { admitted: 5, refused: 9 }, 0, NodeTime(10_500));
        assert_eq!(recent.status(NodeTime(10_500)), Refusing::Recently, "one caller's burst, with a leader");
    }
}
