//! Drafts a regional group's next report to the global quota state: bucket deltas, requests and rows. The report
//! becomes part of the group's state before it is sent, so a new leader sends the same report.
//!
//! A *delta* is the change to one bucket since the last report. A bucket's first delta *claims* the advance that the
//! group took, which turns it into a lease. `slot` is the index of a bucket.

use std::mem::take;

use super::notices::IN_USE_MS;
use crate::quota_state::QuotaState;
use crate::quota_state::bucket::base_capacity;
use crate::quota_state::limits::{MAX_BATCH_ROWS, MAX_ITEMS};
use crate::quota_state::regions::messages::{BucketDelta, BucketRequest, Report};
use crate::quota_state::rows::{Row, RowKey};
use crate::unit::Amount;

/// Max total length of the names in one report's rows.
const MAX_ROW_BYTES: usize = 4 << 20;
/// A bucket is restocked if nodes requested from it within this time.
const WANTED_MS: u64 = 1_000;
/// Initial backoff between top-up requests. It doubles each time.
pub(super) const TOP_UP_MS: u64 = 10_000;

impl QuotaState {
    /// Drafts the next report. Urgent buckets come first, and what does not fit is left for a later report.
    pub(super) fn draft_report(&mut self) {
        let mut deltas = Vec::new();
        while deltas.len() < MAX_ITEMS {
            let group_state = self.group_state_mut();
            let Some(slot) = group_state.urgent.pop_first().or_else(|| group_state.changed.pop_first())
            else {
                break;
            };
            group_state.changed.remove(&slot);
            deltas.push(self.bucket_delta(slot));
        }
        let rows = self.take_unreported_rows();
        let now = self.now;
        let is_empty = self.buckets.len() == 0 && self.sessions().next().is_none();
        let group_state = self.group_state_mut();
        group_state.drafted_at = now;
        group_state.report = Some(Report {
            sequence: group_state.confirmed_reports + 1,
            notices_applied: group_state.notices_applied,
            deltas,
            rows,
            is_complete: group_state.urgent.is_empty() && group_state.changed.is_empty(),
            is_last: group_state.is_closing && is_empty && group_state.rows.is_empty(),
        });
    }

    fn take_unreported_rows(&mut self) -> Vec<(RowKey, Row)> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        while rows.len() < MAX_BATCH_ROWS
            && bytes < MAX_ROW_BYTES
            && let Some((key, row)) = self.group_state_mut().rows.pop_first()
        {
            bytes += key.consumer.len() + key.model.len() + key.backend.len();
            rows.push((key, row));
        }
        rows
    }

    /// What has changed in a bucket since the last report. Marks those changes as reported.
    fn bucket_delta(&mut self, slot: u32) -> BucketDelta {
        let request = self.bucket_request(slot);
        let idle = self.unlent(slot);
        let sequence = self.group_state_mut().confirmed_reports + 1;
        let lacking = Amount::try_from(-self.free(slot)).unwrap_or(0);
        let forfeited = self.forfeited.get(&slot).copied().unwrap_or(0);
        let bucket = &self.buckets[slot];
        let window = bucket.window;
        let total_spent = bucket.spent;
        let bucket = bucket.name();
        let now = self.now;

        let own = self.borrowed_mut(slot);
        let spent = total_spent - own.spent;
        let newly_forfeited = forfeited - own.forfeited;
        own.spent = total_spent;
        own.forfeited = forfeited;
        // New spend is an overrun as far as it overdraws what the group has borrowed, and was not reported as one yet.
        let overrun = lacking.saturating_sub(own.owed).min(spent);
        own.owed += overrun;
        let delta = BucketDelta {
            bucket,
            window,
            claim: own.claimed_in.is_none().then_some(own.advance),
            refilled: take(&mut own.refilled),
            settled: spent - overrun,
            forfeited: newly_forfeited,
            overrun,
            returned: take(&mut own.returned),
            idle,
            is_in_use: now.since(own.used_at) < IN_USE_MS,
            request,
        };
        own.claimed_in.get_or_insert(sequence);
        if request == BucketRequest::Close {
            self.group_state_mut().buckets.remove(&slot);
            self.close(slot);
        }
        delta
    }

    /// What the group asks of the global quota state for a bucket.
    fn bucket_request(&mut self, slot: u32) -> BucketRequest {
        let refused = self.borrowed_mut(slot).refused.take();
        let free = self.free(slot);
        let demand = self.total_demand(slot);
        let need = self.total_need(slot);
        // Only an ordinary request can find out that a need exceeds the bucket's capacity.
        let capacity = base_capacity(self.rule_of(slot));
        let may_exceed_capacity = refused.is_some_and(|min_need| min_need > capacity);
        let share = if may_exceed_capacity { None } else { demand };
        if share.is_none() {
            self.shares.forget_bucket(slot);
        }

        let bucket = &self.buckets[slot];
        let is_over = bucket.window.end <= self.now || self.budgets[&bucket.budget].deleted;
        let is_leased = bucket.leases > 0;
        if is_over {
            return if is_leased { BucketRequest::Nothing } else { BucketRequest::Close };
        }
        if !is_leased {
            return self.idle_request(slot);
        }
        if let Some(demand) = share {
            return BucketRequest::Share { demand, need };
        }

        // Ask for what the denied requests lack: `need` serves all of them, and `min_need` the smallest.
        let lacking = |need: Amount| Amount::try_from(i128::from(need) - free).unwrap_or(0);
        let denied =
            self.bucket_leases(bucket).map(|(_, lease)| lease.denied_need).fold(0, Amount::saturating_add);
        let min_need = refused.map_or(0, |smallest| lacking(smallest.min(denied)));
        let need = if refused.is_some() { lacking(denied) } else { 0 };
        let want = self.restock_amount(slot);
        if want == 0 && need == 0 {
            return BucketRequest::Nothing;
        }
        BucketRequest::More { want, need, min_need }
    }

    /// The request for a bucket that no node has a lease on. It is closed once it holds a full advance, because the
    /// group takes a full advance when it opens the bucket again. Until then, the group asks for the rest with a
    /// backoff.
    fn idle_request(&mut self, slot: u32) -> BucketRequest {
        let now = self.now;
        let unlent = self.unlent(slot);
        let end = self.buckets[slot].window.end;
        let missing = self.advance_of(slot).amount.saturating_sub(unlent);
        let own = self.borrowed_mut(slot);
        // Do not close the bucket before its claim is confirmed, because a larger advance may be in transit.
        if missing == 0 && own.claimed_in.is_some() {
            return BucketRequest::Close;
        }
        let is_due = missing > 0 && own.quiet_until <= now;
        if is_due {
            own.pause_ms = own.pause_ms.saturating_mul(2).max(TOP_UP_MS);
            own.quiet_until = now.plus(own.pause_ms);
        }
        let next_check = if missing == 0 { now } else { own.quiet_until };
        self.schedule_check(slot, next_check.min(end));
        if is_due { BucketRequest::TopUp(missing) } else { BucketRequest::Nothing }
    }

    /// The amount that restocks an active bucket to a full advance, once a quarter of the advance is lent.
    pub(super) fn restock_amount(&mut self, slot: u32) -> Amount {
        let now = self.now;
        let unlent = self.unlent(slot);
        let level = self.stock_level(slot);
        let is_wanted = now.since(self.borrowed_mut(slot).used_at) < WANTED_MS && unlent < level - level / 4;
        if is_wanted && !self.has_shares(slot) { level - unlent } else { 0 }
    }
}
