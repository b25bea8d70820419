//! Drafts a regional group's next report to the global quota state: bucket deltas, requests and rows. The report
//! becomes part of the group's state before it is sent, so a new leader sends the same report.
//!
//! A *delta* is the change to one bucket since the last report. A bucket's first delta *claims* the advance that the
//! group took, which turns it into a lease.
//!
//! A group asks for more in three cases: its nodes' requests are waiting (a *need*), a bucket in use runs low (a
//! *restock*), or an unused bucket lacks part of its advance (a *top-up*).

use std::collections::BTreeSet;
use std::mem::take;

use super::notices::IN_USE_MS;
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{BucketIndex, base_capacity};
use crate::quota_state::limits::{MAX_BATCH_ROWS, MAX_ITEMS};
use crate::quota_state::regions::messages::{BucketDelta, BucketRequest, Report};
use crate::quota_state::rows::{Row, RowKey};
use crate::unit::Amount;

/// Max total length of the names in one report's rows.
const MAX_ROW_BYTES: usize = 4 << 20;
/// A bucket is restocked if nodes requested from it within this time.
/// Larger: quiet regions take from busy ones. Smaller: slow callers wait for another region.
const WANTED_MS: u64 = 1_000;
/// Initial backoff between top-up requests, which doubles each time. Larger: a partition more often finds the group
/// with a partial advance. Smaller: reports fill with requests for exhausted buckets.
pub(super) const TOP_UP_MS: u64 = 10_000;

impl QuotaState {
    /// Drafts the next report. Urgent buckets come first, and what does not fit is left for a later report.
    pub(super) fn draft_report(&mut self) {
        let sequence = self.borrower_mut().drafted_reports() + 1;
        let (deltas, is_complete) = self.draft_deltas(sequence);
        let rows = self.take_unreported_rows();
        let now = self.now;
        // A closing group's report is its last once no bucket, session or row is left.
        let is_empty = self.accounts.buckets.len() == 0 && self.sessions().next().is_none();
        let borrower = self.borrower_mut();
        let report = Report {
            sequence,
            notices_applied: borrower.notices_applied,
            deltas,
            rows,
            is_complete,
            is_last: borrower.is_closing && is_empty && borrower.rows.is_empty(),
        };
        borrower.add_pending(report, now);
    }

    /// The deltas of the changed buckets, except for those in a pending report. Also returns whether all of them fit.
    fn draft_deltas(&mut self, sequence: u64) -> (Vec<BucketDelta>, bool) {
        let mut deltas = Vec::new();
        let mut still_urgent = BTreeSet::new();
        let mut still_changed = BTreeSet::new();
        while deltas.len() < MAX_ITEMS {
            let borrower = self.borrower_mut();
            let urgent = borrower.urgent.pop_first();
            let Some(bucket) = urgent.or_else(|| borrower.changed.pop_first()) else { break };
            borrower.changed.remove(&bucket);
            if borrower.is_pending(bucket) {
                still_urgent.extend(urgent);
                still_changed.insert(bucket);
                continue;
            }
            let delta = self.bucket_delta(bucket);
            // The index of a closed bucket may be reused.
            if delta.request != BucketRequest::Close {
                self.borrower_mut().mark_pending(bucket, sequence);
            }
            deltas.push(delta);
        }

        let borrower = self.borrower_mut();
        let is_complete = borrower.urgent.is_empty() && borrower.changed.is_empty();
        borrower.urgent.append(&mut still_urgent);
        borrower.changed.append(&mut still_changed);
        (deltas, is_complete)
    }

    /// Removes as many rows from the queue as fit into one report.
    fn take_unreported_rows(&mut self) -> Vec<(RowKey, Row)> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        while rows.len() < MAX_BATCH_ROWS
            && bytes < MAX_ROW_BYTES
            && let Some((key, row)) = self.borrower_mut().rows.pop_first()
        {
            bytes += key.consumer.len() + key.model.len() + key.backend.len();
            rows.push((key, row));
        }
        rows
    }

    /// What has changed in a bucket since the last report. Marks those changes as reported, and closes the bucket if
    /// the delta's request is `Close`.
    fn bucket_delta(&mut self, bucket_index: BucketIndex) -> BucketDelta {
        let request = self.take_bucket_request(bucket_index);
        let unlent = self.unlent(bucket_index);
        let sequence = self.borrower_mut().drafted_reports() + 1;
        // The amount by which the bucket is overdrawn, or 0.
        let deficit = Amount::try_from(-self.accounts.free(bucket_index)).unwrap_or(0);
        // The part of the spend that is the balance of lost nodes' leases.
        let forfeited = self.accounts.forfeited_in(bucket_index);
        let is_refilling = matches!(request, BucketRequest::Stock { .. }) && self.refills_stock(bucket_index);
        let unreported = if is_refilling { self.unrefilled(bucket_index) } else { 0 };
        let bucket = &self.accounts[bucket_index];
        let window = bucket.window;
        let total_spent = bucket.spent() - unreported;
        let bucket = bucket.name();
        let now = self.now;

        let borrowed = self.borrowed_mut(bucket_index);
        let newly_spent = total_spent - borrowed.spent;
        let newly_forfeited = forfeited - borrowed.forfeited;
        borrowed.spent = total_spent;
        borrowed.forfeited = forfeited;
        // Spend beyond what the group has borrowed is reported as overrun. `owed` is the part of the deficit that
        // earlier reports have already stated.
        let overrun = deficit.saturating_sub(borrowed.owed).min(newly_spent);
        borrowed.owed += overrun;
        let delta = BucketDelta {
            bucket,
            window,
            claim: borrowed.claimed_in.is_none().then_some(borrowed.advance),
            refilled: take(&mut borrowed.refilled),
            settled: newly_spent - overrun,
            forfeited: newly_forfeited,
            overrun,
            returned: take(&mut borrowed.returned),
            idle: unlent,
            is_in_use: now.since(borrowed.used_at) < IN_USE_MS,
            request,
        };
        borrowed.claimed_in.get_or_insert(sequence);
        self.record_ceiling(bucket_index, request.expiring());
        if request == BucketRequest::Close {
            self.forget_stock(bucket_index);
            self.borrower_mut().buckets.remove(&bucket_index);
            self.close(bucket_index);
        }
        delta
    }

    /// Decides what the group asks of the global quota state for a bucket. This consumes the bucket's new denials, and
    /// ends its share unless the group asks for one.
    fn take_bucket_request(&mut self, bucket_index: BucketIndex) -> BucketRequest {
        let smallest_new_denial = self.borrowed_mut(bucket_index).smallest_new_denial.take();

        // If nodes hold shares, the group asks for one share that covers them all. The exception is a denied amount
        // that may exceed the bucket's capacity. Only the response to `More` says whether it can ever be granted, and
        // the node needs that to give its client a final refusal.
        let capacity = base_capacity(self.accounts.rule_of(bucket_index));
        let may_exceed_capacity = smallest_new_denial.is_some_and(|amount| amount > capacity);
        let share_demand = if may_exceed_capacity { None } else { self.total_demand(bucket_index) };
        if share_demand.is_none() {
            self.shares.forget_bucket(bucket_index);
        }

        let bucket = &self.accounts[bucket_index];
        let is_over = bucket.window.end <= self.now || self.accounts.budgets[&bucket.budget].deleted;
        let is_leased = bucket.leases > 0;
        if is_over {
            return if is_leased { BucketRequest::Nothing } else { BucketRequest::Close };
        }
        if let Some(demand) = share_demand {
            return BucketRequest::Share { demand, need: self.total_need(bucket_index) };
        }

        let stock = self.stock_request(bucket_index);
        if !is_leased && stock.is_none() {
            return self.idle_request(bucket_index);
        }
        let (need, min_need) = self.lacking(bucket_index, smallest_new_denial);
        let want = self.restock_amount(bucket_index);
        match stock {
            Some(stock) => BucketRequest::Stock { want, need, min_need, stock },
            None if want == 0 && need == 0 => BucketRequest::Nothing,
            None => BucketRequest::More { want, need, min_need },
        }
    }

    /// What the denied requests lack: the amount that serves all of them, and the amount that serves the smallest.
    fn lacking(&self, bucket_index: BucketIndex, smallest_new_denial: Option<Amount>) -> (Amount, Amount) {
        let free = self.accounts.free(bucket_index); // Negative if the bucket is overdrawn.
        let lacking = |need: Amount| Amount::try_from(i128::from(need) - free).unwrap_or(0);
        let total_denied = self
            .accounts
            .bucket_leases(bucket_index)
            .map(|(_, lease)| lease.denied_need)
            .fold(0, Amount::saturating_add);
        match smallest_new_denial {
            // The total is the smaller one if that denial has been served or withdrawn since.
            Some(smallest) => (lacking(total_denied), lacking(smallest.min(total_denied))),
            // There was no new denial, and earlier ones have been reported.
            None => (0, 0),
        }
    }

    /// The request for a bucket that no node has a lease on.
    ///
    /// The group takes a full advance whenever it opens a bucket. It may therefore close the bucket only while it holds
    /// a full advance, or reopening would create quota. Until then, it asks for top-ups, with a backoff.
    fn idle_request(&mut self, bucket: BucketIndex) -> BucketRequest {
        let now = self.now;
        let unlent = self.unlent(bucket);
        let end = self.accounts[bucket].window.end;
        let missing = self.advance_of(bucket).amount.saturating_sub(unlent);
        let borrowed = self.borrowed_mut(bucket);
        // Do not close the bucket in the report that claims it, because the global quota state may be
        // sending a larger advance, which the group does not hold yet.
        if missing == 0 && borrowed.claimed_in.is_some() {
            return BucketRequest::Close;
        }
        let is_due = missing > 0 && borrowed.quiet_until <= now;
        if is_due {
            borrowed.pause_ms = borrowed.pause_ms.saturating_mul(2).max(TOP_UP_MS);
            borrowed.quiet_until = now.plus(borrowed.pause_ms);
        }
        // Look at the bucket again: at once if it only waits for its claim, and otherwise when the backoff ends.
        let next_check = if missing == 0 { now } else { borrowed.quiet_until };
        self.accounts.schedule_check(bucket, next_check.min(end));
        if is_due { BucketRequest::TopUp(missing) } else { BucketRequest::Nothing }
    }

    /// The amount that brings a bucket in use back to its target level, which is normally a full advance. It is 0 until
    /// less than three quarters of that level are left, and for a bucket with shares, whose demand sets its size.
    pub(super) fn restock_amount(&mut self, bucket: BucketIndex) -> Amount {
        let now = self.now;
        // One reservation comes back when its request ends, and a stock refills what it has spent of a fast bucket.
        let lent = self.accounts[bucket].outstanding().min(self.stocked_reservation(bucket));
        let refilling = if self.refills_stock(bucket) { self.unrefilled(bucket) } else { 0 };
        let unlent = self.unlent(bucket) + lent + refilling;
        let level = self.restock_level(bucket);
        let is_wanted = now.since(self.borrowed_mut(bucket).used_at) < WANTED_MS;
        let is_low = unlent < level - level / 4;
        if is_wanted && is_low && !self.has_shares(bucket) { level - unlent } else { 0 }
    }
}
