//! The regional group's side of regional quota (see `regions` for the terms). A regional quota state has ordinary
//! sessions and leases, but its buckets hold what the global quota state has lent instead of the budget's limit.
//! `notices` applies notices, `report` drafts reports, and `refuse` decides denials.
//!
//! - The group sends *reports* and receives *notices*. It *claims* an advance by reporting that it took it.
//! - Its *grant permit* is the deadline until which it may use advances.
//! - It is *partitioned* once a report has been unconfirmed for `PARTITIONED_AFTER_MS`. It is *disconnected* after the
//!   longer `DISCONNECTED_AFTER_MS` without a confirmation, and then refills rolling buckets on its own.
//! - A bucket's `supply.total` is all that the group has borrowed or refilled, less what it has returned.

mod follow_ups;
mod notices;
mod refuse;
mod report;
mod restore;
mod stock;
mod stock_expiry;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use self::follow_ups::FollowUps;
pub(in crate::quota_state) use self::restore::UnconfirmedRestore;
use self::stock::Stocks;
use super::messages::{Advance, Availability, Report, Urgency};
use super::{DISCONNECTED_AFTER_MS, SKEW_MS};
use crate::budget::{BudgetId, Key};
use crate::quota_state::accounts::{BucketIndex, base_capacity};
use crate::quota_state::rows::{Row, RowKey};
use crate::quota_state::{Budget, QuotaState};
use crate::time::Timestamp;
use crate::unit::Amount;
use crate::window::Window;
use crate::window::rolling::SubBucket;

/// The interval between reports if there are changes, none of them urgent.
/// Larger: the global quota state decides on older figures. Smaller: both logs grow faster.
const REPORT_MS: u64 = 250;
/// The interval between reports if nothing has changed.
/// Larger: an idle group counts as disconnected. Smaller: an idle cluster writes more.
const HEARTBEAT_MS: u64 = 1_000;
/// The group is partitioned if a report is unconfirmed for this long.
/// Larger: requests wait longer for a loan that cannot come. Smaller: an election gives 503s.
const PARTITIONED_AFTER_MS: u64 = 4_000;

/// A regional group's record of its exchange with the global quota state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Borrower {
    /// The number of notices applied.
    pub notices_applied: u64,
    /// The oldest report that the global quota state has not confirmed yet.
    pub report: Option<Report>,
    /// The number of confirmed reports, and the local time of the last confirmation.
    confirmed_reports: u64,
    confirmed_at: Timestamp,
    /// When `report` was drafted, or else the last report.
    drafted_at: Timestamp,
    /// The end of the grant permit. Advances apply only to windows that begin before this time.
    until: Timestamp,
    /// What the group may take from each new bucket of a budget.
    advances: BTreeMap<BudgetId, Advance>,
    /// The global quota state has told the group to shut down.
    pub is_closing: bool,
    /// More notices are pending. No report is drafted meanwhile, because a report must not come between a larger
    /// advance and the recalls that make room for it.
    is_behind: bool,
    /// One entry per open bucket.
    buckets: BTreeMap<BucketIndex, Borrowed>,
    /// Buckets with changes that a request is waiting for.
    urgent: BTreeSet<BucketIndex>,
    /// Buckets with any changes to report.
    changed: BTreeSet<BucketIndex>,
    /// Usage totals for the ledger ("rows") that are not yet reported.
    rows: BTreeMap<RowKey, Row>,
    /// `None` until the notice `KeepStock`.
    #[serde(skip)]
    pub(in crate::quota_state) extension: Option<BorrowerExtension>,
}

/// The fields of a [`Borrower`] that exist since data format 10. They have a snapshot section of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::quota_state) struct BorrowerExtension {
    follow_ups: FollowUps,
    stocks: Stocks,
    /// By budget and key, the most that the group may take from a bucket with a lower override.
    override_advances: BTreeMap<BudgetId, BTreeMap<Key, Amount>>,
}

/// The group's lease on one bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Borrowed {
    /// The initial advance, and the sequence number of the report that claims it.
    advance: Amount,
    claimed_in: Option<u64>,
    /// The amounts that the group has refilled locally, and has returned, since the last report.
    refilled: Amount,
    returned: Amount,
    /// Total returned since the claim.
    returned_ever: Amount,
    /// The bucket's total spend as of the last report, and the part of it that lost nodes forfeited.
    spent: Amount,
    forfeited: Amount,
    /// Reported spend beyond what the group had borrowed, as far as the global bucket has not paid for it yet.
    owed: Amount,
    /// When the global quota state last said how much more it could lend, and what it said.
    availability: Option<(Timestamp, Availability)>,
    /// The smallest amount that was denied to a node since the last report.
    smallest_new_denial: Option<Amount>,
    /// When a node last requested a grant.
    used_at: Timestamp,
    /// The earliest time to ask for the rest of a full advance again, and the current backoff between such requests.
    quiet_until: Timestamp,
    pause_ms: u64,
    /// The last recall for which the group passes on what its nodes return.
    recalled: Option<Recalled>,
}

/// A recall in progress. Until it expires or the global quota state lends again, amounts that nodes return are passed
/// on to the global quota state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Recalled {
    until: Timestamp,
    urgency: Urgency,
    /// The amount that may stay in the region: the rest of its reserve.
    keep: Amount,
}

impl Borrower {
    /// Whether the next report is due. An urgent change waits neither for the interval nor for a pending report.
    pub fn is_due(&self, now: Timestamp) -> bool {
        if self.is_behind {
            return false;
        }
        if self.report.is_some() {
            return self.is_follow_up_due(now);
        }
        let pause_ms = if self.changed.is_empty() && self.rows.is_empty() { HEARTBEAT_MS } else { REPORT_MS };
        !self.urgent.is_empty() || now.since(self.drafted_at) >= pause_ms
    }

    /// Whether a report has been unconfirmed for several seconds.
    pub const fn is_partitioned(&self, now: Timestamp) -> bool {
        self.report.is_some() && now.since(self.drafted_at) >= PARTITIONED_AFTER_MS
    }

    /// Whether the group's grant permit has expired. It counts as expired `SKEW_MS` early, because the group's clock
    /// may be behind. Nodes' leases must not be renewed after that.
    pub fn is_grant_permit_expired(&self, now: Timestamp) -> bool {
        self.until <= now.plus(SKEW_MS)
    }

    /// The number of rows that the global quota state has not confirmed.
    pub fn unconfirmed_rows(&self) -> usize {
        self.rows.len() + self.pending_reports().map(|report| report.rows.len()).sum::<usize>()
    }

    /// The rows that the global quota state lacks, given that it has applied `applied_reports` of the group's reports.
    /// `None` if it has applied more than this replica knows of, because the replica is then too old to tell.
    pub fn unreported_rows(&self, applied_reports: u64) -> Option<Vec<(RowKey, Row)>> {
        if self.drafted_reports() < applied_reports {
            return None;
        }

        let unapplied = self.pending_reports().filter(|report| report.sequence > applied_reports);
        let mut rows: Vec<_> = unapplied.flat_map(|report| report.rows.iter().cloned()).collect();
        rows.extend(self.rows.iter().map(|(key, row)| (key.clone(), *row)));
        Some(rows)
    }

    /// Whether the group has drafted its final report.
    pub fn has_closed(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.is_last)
    }

    fn advance(&self, budget: BudgetId) -> Advance {
        self.advances.get(&budget).copied().unwrap_or_default()
    }
}

impl QuotaState {
    /// Whether this is a regional quota state that has not received `budget` yet.
    pub fn awaits_budget(&self, budget: BudgetId) -> bool {
        // Budget IDs ascend, and `last_budget_id` holds the highest one that the group has received.
        self.is_regional() && budget.0 > self.accounts.last_budget_id
    }

    /// Funds a new bucket with the advance, or with nothing if its window begins after the grant permit has ended. Does
    /// nothing in the global quota state.
    pub(in crate::quota_state) fn take_advance(&mut self, bucket: BucketIndex) {
        let advance = self.advance_of(bucket).amount;
        let Some(borrower) = self.role.as_borrower_mut() else { return };
        let advance = if self.accounts[bucket].window.start < borrower.until { advance } else { 0 };
        self.accounts.fund(bucket, advance, self.now);
        borrower.buckets.insert(bucket, Borrowed { advance, ..Borrowed::default() });
        borrower.changed.insert(bucket);
    }

    /// The group's advance on a bucket. With an override below the budget's limit, it is smaller and has no rate.
    fn advance_of(&self, bucket_index: BucketIndex) -> Advance {
        let bucket = &self.accounts[bucket_index];
        let Some(borrower) = self.borrower() else { return Advance::default() };
        let advance = borrower.advance(bucket.budget);
        if !self.accounts.budgets[&bucket.budget].is_reduced(&bucket.key) {
            return advance;
        }
        let amounts = borrower.extension.as_ref().and_then(|own| own.override_advances.get(&bucket.budget));
        let max = amounts.and_then(|amounts| amounts.get(&bucket.key)).copied().unwrap_or(0);
        Advance { amount: advance.amount.min(max), rate: 0 }
    }

    /// What the group tries to hold of a bucket that is in use. This is its advance. If an override lowers the bucket's
    /// capacity, it is at least the budget's advance scaled down: half the capacity gives half the advance.
    fn restock_level(&self, bucket: BucketIndex) -> Amount {
        let budget = self.accounts[bucket].budget;
        let advance = self.borrower().map_or(0, |borrower| borrower.advance(budget).amount);
        let bucket_capacity = base_capacity(self.accounts.rule_of(bucket));
        let budget_capacity = base_capacity(&self.accounts.budgets[&budget].budget);
        if bucket_capacity >= budget_capacity {
            return advance;
        }
        let reduced =
            (u128::from(advance) * u128::from(bucket_capacity)).div_ceil(u128::from(budget_capacity));
        Amount::try_from(reduced).unwrap_or(advance).max(self.advance_of(bucket).amount)
    }

    /// Queues a row for the next report.
    pub(in crate::quota_state) fn queue_row(&mut self, key: &RowKey, row: &Row) {
        self.borrower_mut().rows.entry(key.clone()).or_default().merge(row);
    }

    /// Refills a rolling bucket locally. Unless the bucket fills within seconds, this happens only while the group is
    /// disconnected.
    ///
    /// The group refills only spend that it has not reported. The global quota state still counts that amount as leased
    /// and does not refill it, so the two together never exceed the burst.
    pub(in crate::quota_state) fn refill_borrowed(&mut self, bucket_index: BucketIndex) {
        if self.refills_itself(bucket_index) {
            self.refill_fast(bucket_index);
            return;
        }

        let rate = self.advance_of(bucket_index).rate;
        let Some(borrower) = self.role.as_borrower_mut() else { return };
        let budget = self.accounts[bucket_index].budget;
        let Window::Rolling(rolling) = self.accounts.budgets[&budget].budget.window else { return };
        let disconnected_at = borrower.confirmed_at.plus(DISCONNECTED_AFTER_MS);
        if self.now <= disconnected_at || borrower.is_grant_permit_expired(self.now) {
            return;
        }
        let Some(lease) = borrower.buckets.get_mut(&bucket_index) else { return };
        let unrefilled = self.accounts[bucket_index].spent() - lease.spent - lease.refilled;
        let Some(progress) = self.accounts[bucket_index].progress_mut() else { return };

        // The time before the disconnection earns nothing, because the global quota state refilled for it.
        progress.upto = progress.upto.max(disconnected_at);
        let fresh = rolling.refill(rate, progress, self.now, unrefilled);
        self.accounts.add_supply(bucket_index, fresh);
        lease.refilled += fresh;

        // What a disconnected group refills is for its own nodes, so a recall without a deadline no longer applies.
        if fresh > 0 && lease.recalled.is_some_and(|recalled| recalled.until == Timestamp::NEVER) {
            lease.recalled = None;
        }
    }

    /// Whether the group refills its part of the bucket even while it is connected. See `shares`.
    fn refills_itself(&self, bucket: BucketIndex) -> bool {
        !self.follows_format_3() && self.accounts.refill_of(bucket).is_fast_rolling()
    }

    /// Refills a bucket that fills within seconds. The group's part of it is what the group has not leased out, plus
    /// the spend that it may refill. That part refills in proportion to its size: a fifth of the burst gets a fifth of
    /// the rate.
    fn refill_fast(&mut self, bucket_index: BucketIndex) {
        // `headroom` is the most that this refill may add. `capacity` is the size of the group's part.
        let headroom = if self.has_lost_grant_permit() { 0 } else { self.unrefilled(bucket_index) };
        let capacity = headroom.saturating_add(self.unlent(bucket_index));
        let &Budget { window: Window::Rolling(rolling), limit, .. } = self.accounts.rule_of(bucket_index)
        else {
            return;
        };
        let Some(progress) = self.accounts[bucket_index].progress_mut() else { return };
        let fresh = rolling.refill_for(SubBucket { limit, capacity }, progress, self.now, headroom);
        self.accounts.add_supply(bucket_index, fresh);
        self.report_refilled(bucket_index, fresh);
    }

    /// The spend that the group has neither reported nor refilled, if the bucket is rolling.
    pub(in crate::quota_state) fn unrefilled(&self, bucket: BucketIndex) -> Amount {
        let borrowed = self.borrower().and_then(|borrower| borrower.buckets.get(&bucket));
        match borrowed {
            Some(borrowed) if self.accounts.is_rolling(bucket) => {
                self.accounts[bucket].spent() - borrowed.spent - borrowed.refilled
            }
            Some(_) | None => 0,
        }
    }

    /// In a regional quota state, adds a refill by the group or by one of its nodes to the next report.
    pub(in crate::quota_state) fn report_refilled(&mut self, bucket: BucketIndex, amount: Amount) {
        if self.is_regional() {
            self.borrowed_mut(bucket).refilled += amount;
        }
    }

    /// Includes a bucket in the next report, and makes that report due.
    pub(in crate::quota_state) fn mark_urgent(&mut self, bucket: BucketIndex) {
        self.borrower_mut().urgent.insert(bucket);
    }

    /// Marks a bucket as changed for the next report, and returns any surplus to the global quota state.
    pub(in crate::quota_state) fn mark_changed(&mut self, bucket: BucketIndex) {
        let now = self.now;
        // During a recall, pass on what nodes have returned.
        if let Some(recall) = self.borrowed_mut(bucket).recalled
            && now < recall.until
        {
            self.return_to_global(bucket, self.unlent(bucket), recall.keep);
        }
        // If the group holds a share of the global bucket, return what exceeds its size.
        if let Some(share) = self.shares.borrowed(bucket) {
            self.return_to_global(bucket, self.unlent(bucket), share.size);
        }
        self.return_expired_stock(bucket);
        // Report at once if the bucket runs low, unless the global quota state is known to have nothing to lend.
        if self.restock_amount(bucket) > 0
            && self.current_availability(bucket).is_none_or(|availability| availability.soon > 0)
        {
            self.borrower_mut().urgent.insert(bucket);
        }
        self.borrower_mut().changed.insert(bucket);
    }

    /// Withdraws up to `max` from the bucket, to be reported as returned. At least `keep` stays in the region, counting
    /// both the group's own amount and its nodes' leases.
    fn return_to_global(&mut self, bucket: BucketIndex, max: Amount, keep: Amount) {
        let amount = max.min(self.in_region(bucket).saturating_sub(keep));
        if amount == 0 {
            return;
        }

        self.accounts.remove_supply(bucket, amount);
        let borrowed = self.borrowed_mut(bucket);
        borrowed.returned += amount;
        borrowed.returned_ever = borrowed.returned_ever.saturating_add(amount);
        self.borrower_mut().urgent.insert(bucket);
    }

    /// The part of a bucket that the group holds and has not leased to a node.
    fn unlent(&self, bucket: BucketIndex) -> Amount {
        Amount::try_from(self.accounts.free(bucket)).unwrap_or(0)
    }

    /// The part of a bucket that the group and its nodes hold.
    fn in_region(&self, bucket: BucketIndex) -> Amount {
        self.unlent(bucket) + self.accounts[bucket].outstanding()
    }

    fn borrowed_mut(&mut self, bucket: BucketIndex) -> &mut Borrowed {
        self.borrower_mut().buckets.entry(bucket).or_default()
    }
}
