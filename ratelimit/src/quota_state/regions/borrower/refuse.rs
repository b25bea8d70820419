//! Decides how a regional group responds when it cannot grant what a node needs. The group uses the last `Availability`
//! that the global quota state sent, and refreshes it in the background. A request therefore waits for another region
//! only if that is likely to help.
//!
//! The *global* quota state is the leader's. Its `Availability` says how much more it could lend to this group: `soon`
//! on request or through a recall, and `at_best` if all other holders returned everything. `silent` is the amount that
//! unresponsive holders have.

use serde::{Deserialize, Serialize};

use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{BucketIndex, Lease, Recall, base_capacity};
use crate::quota_state::grant::{Decision, GrantRequest, SILENT_RETRY_MS, Shortfall};
use crate::quota_state::outcome::{LeaseNotification, Verdict};
use crate::quota_state::regions::messages::{Availability, Urgency};
use crate::time::Timestamp;
use crate::unit::{Amount, Unit};
use crate::window::{RefillProgress, Window};

/// How long an availability stays valid. Larger: the group refuses on outdated figures. Smaller: it expires before a
/// node's denial, and hopeless requests wait for another region.
const AVAILABILITY_TTL_MS: u64 = 15_000;

/// If the region's own requests keep holding what another waits for, the group asks other regions after this long.
/// Larger: that request waits although others have room. Smaller: parallel requests take the other regions' advances.
const ASK_AFTER_CROWDED_MS: u64 = 200;
/// Denials that are further apart than this are for different requests.
/// Larger: parallel requests take the other regions' advances. Smaller: a request that keeps asking is never served.
const CROWDING_GAP_MS: u64 = 1_000;

/// The time that spend takes to reach the global quota state, and its refill to come back.
/// Larger: clients retry later than they could. Smaller: their first retry is refused.
const REFILL_TRANSIT_MS: u64 = 1_000;

/// A series of denials because the region's own requests hold a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Crowding {
    since: Timestamp,
    last_at: Timestamp,
}

impl QuotaState {
    /// Records that a node requested a grant from the bucket. This also resets the backoff (`pause_ms`) between the
    /// group's requests for more.
    pub(in crate::quota_state) fn mark_used(&mut self, bucket: BucketIndex) {
        let now = self.now;
        let own = self.borrowed_mut(bucket);
        own.used_at = now;
        own.pause_ms = 0;
        // Local demand ends a recall, unless the global bucket is overdrawn (`Owed`).
        if own.recalled.is_some_and(|recalled| recalled.urgency != Urgency::Owed) {
            own.recalled = None;
        }
    }

    /// Decides what to do about a request that the group cannot grant from what it holds. `local` describes the
    /// shortfall within the region. `local.missing` is what would still be missing if the region's responsive nodes
    /// returned their leases.
    pub(in crate::quota_state) fn refuse_borrowed(
        &mut self,
        bucket: BucketIndex,
        request: GrantRequest,
        local: Shortfall,
    ) -> Decision {
        let now = self.now;
        let crowded_ms = self.crowded_ms(bucket, request, local);
        if crowded_ms.is_none_or(|ms| ms >= ASK_AFTER_CROWDED_MS) {
            let own = self.borrowed_mut(bucket);
            own.smallest_new_denial =
                Some(own.smallest_new_denial.map_or(request.need, |smallest| smallest.min(request.need)));
        }
        if crowded_ms.is_some() && !self.borrower_mut().is_partitioned(now) {
            return if local.may_recall { Decision::Recall } else { Decision::Deny(Verdict::Held) };
        }

        if let Some(verdict) = self.final_denial(bucket, request, local) {
            return Decision::Deny(self.with_steady_retry_time(bucket, verdict));
        }
        let verdict = if self.borrower_mut().is_partitioned(now) {
            // The group is cut off. The request can wait only if its own nodes hold enough, or it will refill enough.
            let has_enough_in_region = local.missing == 0 || self.can_refill(bucket, local.missing);
            if has_enough_in_region { Verdict::Held } else { Verdict::Unreachable }
        } else {
            // Unlike `local.missing`, this is what the group lacks right now, before any node has returned anything.
            let lacking = request.need.saturating_sub(self.unlent(bucket));
            // The amount exists. Unless it is known to be in use, the global quota state can probably lend it.
            let is_in_use = self.current_availability(bucket).is_some_and(|global| lacking > global.soon);
            if is_in_use { Verdict::Held } else { Verdict::Wait }
        };

        if verdict == Verdict::Unreachable {
            return Decision::Deny(verdict);
        }

        // `Wait` (the amount can be fetched) and `Held` (it comes back as running requests end) are temporary, so for
        // both the group asks for more at once and recalls its nodes' leases.
        self.mark_urgent(bucket);
        if local.may_recall { Decision::Recall } else { Decision::Deny(verdict) }
    }

    /// Makes the retry time of a slow rolling limit on requests count down. The group does not know how far the next
    /// request has been refilled, so each denial would name a whole interval again.
    fn with_steady_retry_time(&mut self, bucket: BucketIndex, verdict: Verdict) -> Verdict {
        let Verdict::Exhausted { until } = verdict else { return verdict };
        let now = self.now;
        let is_refilled_globally =
            self.accounts.is_rolling(bucket) && !self.accounts.refill_of(bucket).is_fast_rolling();
        let applies = is_refilled_globally && self.accounts.rule_of(bucket).unit == Unit::Requests;
        let Some(stock) = self.stock_mut(bucket).filter(|_| applies) else { return verdict };
        let due = stock.refill_due.filter(|due| now < *due).unwrap_or(until.plus(REFILL_TRANSIT_MS));
        stock.refill_due = Some(due);
        Verdict::Exhausted { until: due }
    }

    /// How long requests have been denied because the region's own leases hold most of the bucket. `None` if that is
    /// not the reason. Other regions are not asked at first, because the node may settle for a shorter response.
    fn crowded_ms(&mut self, bucket: BucketIndex, request: GrantRequest, local: Shortfall) -> Option<u64> {
        let now = self.now;
        let reserved = self.accounts[bucket].outstanding().saturating_add(request.need);
        let is_most = reserved > base_capacity(self.accounts.rule_of(bucket)) / 2;
        // A request gives nothing of a limit on requests back, so there is no reason to wait for it.
        let is_crowded =
            local.missing == 0 && is_most && self.accounts.rule_of(bucket).unit != Unit::Requests;
        let stock = self.stock_mut(bucket).filter(|_| is_crowded)?;
        let ongoing = stock.crowding.filter(|crowding| now.since(crowding.last_at) < CROWDING_GAP_MS);
        let since = ongoing.map_or(now, |crowding| crowding.since);
        stock.crowding = Some(Crowding { since, last_at: now });
        Some(now.since(since))
    }

    /// Records that a waiting request was served.
    pub(in crate::quota_state) fn end_crowding(&mut self, bucket: BucketIndex) {
        if let Some(stock) = self.stock_mut(bucket) {
            stock.crowding = None;
        }
    }

    /// In a group that keeps a stock, tells the waiting nodes to ask again once the last holder has answered a recall.
    pub(in crate::quota_state) fn end_local_recall(
        &mut self,
        bucket: BucketIndex,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        let is_crowded = self.stock_mut(bucket).is_some_and(|stock| stock.crowding.is_some());
        let is_unanswered = |lease: &Lease| matches!(lease.recall, Recall::Requested(_));
        if is_crowded && !self.accounts.bucket_leases(bucket).any(|(_, lease)| is_unanswered(lease)) {
            self.notify_all_denied(bucket, notifications);
        }
    }

    /// The denial of a request that the global quota state is known to be unable to help with.
    fn final_denial(&self, bucket: BucketIndex, request: GrantRequest, local: Shortfall) -> Option<Verdict> {
        let global = self.current_availability(bucket)?;
        // `need` is only what the node asks for on top of the unreserved balance that it has (`idle`).
        let request_size = request.need.saturating_add(local.idle);
        if request_size > global.capacity {
            return Some(Verdict::TooLarge { limit: global.capacity });
        }
        // The bucket would lack the amount even if every holder in every region returned its part.
        if local.missing > global.at_best {
            return Some(self.exhausted(bucket, local, global));
        }
        None
    }

    /// The denial of a request that neither the group nor the global quota state can pay for.
    fn exhausted(&self, bucket_index: BucketIndex, local: Shortfall, global: Availability) -> Verdict {
        let bucket = &self.accounts[bucket_index];
        // What would be missing even if the global quota state lent all that it could.
        let missing = local.missing - global.at_best;
        let now = self.now;
        let rule = self.accounts.rule_of(bucket_index);
        let until = match &rule.window {
            Window::Rolling(_) if self.refills_stock(bucket_index) => bucket.available_at(rule, now, missing),
            Window::Rolling(rolling) => {
                // When `missing` will have been refilled, counting from now. `RefillProgress` is the refill's starting
                // point.
                rolling.available_at(rule.limit, &RefillProgress { upto: now, remainder: 0 }, now, missing)
            }
            Window::Fixed(_) | Window::Lifetime => bucket.window.end,
        };
        // If unresponsive ("silent") holders have enough, retry sooner, because they may come back.
        let may_return = missing <= local.silent.saturating_add(global.silent);
        Verdict::Exhausted { until: if may_return { until.min(now.plus(SILENT_RETRY_MS)) } else { until } }
    }

    /// Whether `missing` will be refilled locally, without the global quota state. The group must have that much spend
    /// left to refill, and either always refill this bucket itself or have a part of its rate.
    fn can_refill(&self, bucket: BucketIndex, missing: Amount) -> bool {
        missing <= self.unrefilled(bucket)
            && (self.refills_itself(bucket) || self.advance_of(bucket).rate > 0)
    }

    /// The most that the global quota state could still lend, if known.
    pub(in crate::quota_state) fn global_remaining(&self, bucket: BucketIndex) -> Option<Amount> {
        self.current_availability(bucket).map(|global| global.at_best)
    }

    /// The last availability from the global quota state, plus what was returned and refilled since.
    pub(super) fn current_availability(&self, bucket: BucketIndex) -> Option<Availability> {
        let own = self.borrower()?.buckets.get(&bucket)?;
        let (at, global) = own.availability?;
        if self.now.since(at) >= AVAILABILITY_TTL_MS {
            return None;
        }

        // Both are running totals, so the difference is what the group has returned since the availability was
        // computed.
        let returned = own.returned_ever.saturating_sub(global.returned);
        let rule = self.accounts.rule_of(bucket);
        // What a rolling bucket has refilled between `at` and now, up to its burst.
        let more = match &rule.window {
            Window::Rolling(rolling) => rolling.refill(
                rule.limit,
                &mut RefillProgress { upto: at, remainder: 0 },
                self.now,
                rolling.burst,
            ),
            Window::Fixed(_) | Window::Lifetime => 0,
        };
        // The global quota state does not refill the part of a fast bucket that the group keeps.
        let kept =
            if self.refills_stock(bucket) { self.in_region(bucket) + self.unrefilled(bucket) } else { 0 };
        let elsewhere = if kept > 0 { global.capacity.saturating_sub(kept) } else { Amount::MAX };
        let soon = global.soon.saturating_add(more).min(elsewhere);
        let at_best = global.at_best.saturating_add(more).saturating_add(returned).min(elsewhere);
        Some(Availability { soon, at_best, ..global })
    }
}
