//! The time-driven work of the reporter, which is the part of the wallet that talks to the leader.
//!
//! Each local bucket has one timer, for its next event: the end of a window, a prefetch of the next window's lease, the
//! refill of a share, or the return of an idle lease. `tick` runs the timers that are due, and ends the *waits*
//! (requests that wait for a lease) whose deadline has passed. `drain` begins the shutdown.
//!
//! An `index` identifies a local bucket, and its `entry` is the reporter's state for it.

use std::sync::Arc;

use super::Reporter;
use super::local_bucket_state::{LocalBucketState, NextLease};
use super::wait::WaitResult;
use crate::time::NodeTime;

impl Reporter {
    /// Runs the timers that are due, and returns the waits that were served or have expired.
    pub(in crate::wallet) fn tick(&mut self, now: NodeTime) -> Vec<WaitResult> {
        let mut results = Vec::new();
        // A share with new spend must start to refill, so its timer runs now.
        for index in self.shared.take_spent_shares() {
            self.set_timer(index, Some(now));
        }
        while let Some((at, index)) = self.timers.first().copied() {
            if at > now {
                break;
            }
            self.set_timer(index, None);
            self.run_timer(index, now);
            self.serve(index, now, &mut results);
        }
        self.expire(now, &mut results);
        self.update_backlog();
        results
    }

    /// Does what is due for one local bucket, and schedules its report if there is something to report.
    fn run_timer(&mut self, index: u32, now: NodeTime) {
        let round_trip_ms = self.round_trip_ms;
        let shared = Arc::clone(&self.shared);
        let Some(entry) = self.entry(index) else { return };
        // If the window has ended, the next window's lease takes over.
        let has_switched_lease = entry.roll(now);
        entry.sample_demand(now);
        // These are not opposites. After a short time without requests, a lease is no longer used and gets no
        // successor. After a longer time, it is idle and is returned.
        let is_used = entry.is_used(now, round_trip_ms);
        let is_idle = entry.is_idle(now, round_trip_ms);
        let must_report_unleased = entry.has_unleased_spend() && entry.owed_at.is_some_and(|at| at <= now);

        // An urgent local bucket is reported to the leader at once. A surplus is what can be returned after a recall.
        let has_share_news = entry.maintain_shares(now, round_trip_ms);
        let mut is_urgent = has_share_news || has_switched_lease || entry.has_surplus(now);
        // A lease that is larger than needed returns the excess with the next regular report.
        let mut has_amount_to_return = entry.check_for_unneeded(now, round_trip_ms);
        has_amount_to_return |= entry.is_stock_retry_due(now);
        is_urgent |= entry.has_uncounted_exact_spend();
        if must_report_unleased {
            entry.owed_at = None; // Set again when the spend is reported.
            is_urgent = true;
        }
        if entry.prefetch_at().is_some_and(|at| at <= now) {
            if is_used {
                entry.next = NextLease::Due; // The next batch asks for the next window's lease.
                is_urgent = true;
            } else {
                entry.next = entry.postpone_prefetch(now);
            }
        }
        if is_idle && entry.can_release(now) {
            entry.release_lease(&shared);
            has_amount_to_return = true; // Not urgent: the leader recalls a lease that another node needs.
        }

        if is_urgent {
            self.make_urgent(index);
        } else if has_amount_to_return {
            self.released.insert(index);
        }
        self.reschedule(index, now);
    }

    /// Begins the shutdown: refuses new reservations, and has each lease given back once its open reservations have
    /// ended. Returns the results of the requests that were waiting.
    pub(in crate::wallet) fn drain(&mut self, now: NodeTime) -> Vec<WaitResult> {
        self.shared.start_draining();
        let results = self.finish_all_waits(now);
        let indexes: Vec<u32> = self.entries.iter().flatten().map(|entry| entry.local_bucket.index).collect();
        for index in indexes {
            self.make_urgent(index);
        }
        results
    }

    /// Whether the wallet is draining, and has nothing left to report.
    pub(in crate::wallet) fn drained(&self) -> bool {
        self.shared.is_draining()
            && self.in_flight.is_empty()
            && self.rows.is_empty()
            && !self.shared.expects_rows()
            && self.entries.iter().flatten().all(LocalBucketState::is_empty)
    }
}
