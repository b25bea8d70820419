//! Finds and opens buckets, and opens leases on them. A bucket opens on its first use, when a node's batch, a job or an
//! adjustment names it. `close` has the other half of their lifecycle.
//!
//! A bucket's name does not include its window, so the caller picks one:
//!
//! | function | window |
//! | --- | --- |
//! | `current_bucket` | the current one |
//! | `next_bucket` | the next one, so that a node has a lease when it starts |
//! | `bucket_ahead` | one of the next few, for windows that are too short for a round trip |
//! | `bucket_to_charge` | the current one, or a provisional one if that is unknown |
//!
//! A budget's windows come from its *calendar*, a finite list of boundaries such as the first of each month. If the
//! calendar runs out before the leader extends it, the current window is unknown.

use super::QuotaState;
use super::accounts::BucketIndex;
use super::limits::MAX_BUCKETS;
use super::outcome::Rejected;
use crate::budget::BucketName;
use crate::fault::{self, PlantedFault};
use crate::key::MAX_KEY_BYTES;
use crate::time::{Span, Timestamp};

/// The next window is leased in the last part of a window: its length divided by this.
/// Larger: the lease arrives after a short window has begun. Smaller: more leases go to callers who have left by then.
pub(crate) const PREFETCH_DIVISOR: u64 = 10;
/// `bucket_ahead` opens a window at most this long before it begins.
/// Larger: a wrong clock opens many buckets. Smaller: the shares that nodes request ahead are rejected.
const MAX_AHEAD_MS: u64 = 10_000;

impl QuotaState {
    /// Finds or opens the named bucket in the current window.
    pub(super) fn current_bucket(&mut self, name: &BucketName) -> Result<BucketIndex, Rejected> {
        let window = self.current_window(name)?;
        self.bucket_in(name, window)
    }

    /// Finds or opens the bucket to charge for spend that has already happened, and that will not be reported again.
    ///
    /// Unlike `current_bucket`, this succeeds if the calendar has run out. It then uses a provisional window that
    /// starts at the last boundary and ends at `Timestamp::NEVER`, until `resolve_window_end` sets the real end.
    pub(super) fn bucket_to_charge(&mut self, name: &BucketName) -> Result<BucketIndex, Rejected> {
        let window = match self.current_window(name) {
            Ok(window) => window,
            Err(Rejected::NoWindow) => {
                let budget = self.budget_by_id(name.budget).ok_or(Rejected::NoWindow)?;
                budget.window.span_to_charge(self.now).ok_or(Rejected::NoWindow)?
            }
            Err(rejected) => return Err(rejected),
        };
        self.bucket_in(name, window)
    }

    /// Replaces a bucket's provisional window (see `bucket_to_charge`) with the real one, if the calendar now has it.
    pub(super) fn resolve_window_end(&mut self, bucket_index: BucketIndex) {
        let bucket = &self.accounts[bucket_index];
        let Some(entry) = self.accounts.budgets.get(&bucket.budget) else { return };
        let is_open_ended = bucket.window.end == Timestamp::NEVER;
        if let Some(window) = entry.budget.window.span_at(bucket.window.start)
            && is_open_ended
        {
            self.accounts[bucket_index].window = window;
            self.accounts.schedule_check(bucket_index, window.end);
        }
    }

    /// Finds or opens the named bucket in the next window. Only allowed shortly before that window starts.
    pub(super) fn next_bucket(&mut self, name: &BucketName) -> Result<BucketIndex, Rejected> {
        let current = self.current_window(name)?;
        let length = current.end.since(current.start);
        let next = self.accounts.budgets[&name.budget]
            .budget
            .window
            .span_after(current)
            .ok_or(Rejected::NoWindow)?;
        let is_too_early = current.end.since(self.now) > length / PREFETCH_DIVISOR;
        if is_too_early {
            return Err(Rejected::NoWindow);
        }
        self.bucket_in(name, next)
    }

    /// Finds or opens the named bucket in the window that begins at `start`, which must be current or begin soon.
    pub(super) fn bucket_ahead(
        &mut self,
        name: &BucketName,
        start: Timestamp,
    ) -> Result<BucketIndex, Rejected> {
        // Only the error is used. It makes sure that the budget exists.
        self.current_window(name)?;
        let window = self.accounts.budgets[&name.budget].budget.window.span_at(start);
        let window = window.ok_or(Rejected::NoWindow)?;
        let has_ended = window.end <= self.now;
        let is_too_far_ahead = window.start > self.now.plus(MAX_AHEAD_MS);
        if has_ended || is_too_far_ahead {
            return Err(Rejected::NoWindow);
        }
        self.bucket_in(name, window)
    }

    /// The current window of the named bucket's budget. Fails with `NoWindow` if the budget's calendar has run out, or
    /// if this is a regional group that has not received the budget yet.
    pub(super) fn current_window(&self, name: &BucketName) -> Result<Span, Rejected> {
        if self.awaits_budget(name.budget) {
            // Unlike `UnknownBudget`, this error is temporary, so the node will report its spend again.
            return Err(Rejected::NoWindow);
        }
        let entry = self.accounts.budgets.get(&name.budget).filter(|entry| !entry.deleted);
        let entry = entry.ok_or(Rejected::UnknownBudget)?;
        // The simulator can plant a bug here that extends each window by 50 ms. In production, `late` is 0.
        let late = if fault::planted(PlantedFault::WindowOffByOne) { 50 } else { 0 };
        let at = Timestamp(self.now.0.saturating_sub(late));
        entry.budget.window.span_at(at).ok_or(Rejected::NoWindow)
    }

    /// Finds or opens the named bucket in `window`.
    fn bucket_in(&mut self, name: &BucketName, window: Span) -> Result<BucketIndex, Rejected> {
        if let Some(bucket) = self.accounts.find(name, window.start) {
            return Ok(bucket);
        }
        if name.key.0.len() > MAX_KEY_BYTES {
            return Err(Rejected::invalid("key", format!("at most {MAX_KEY_BYTES} bytes")));
        }
        if self.accounts.buckets.len() >= MAX_BUCKETS {
            return Err(Rejected::full("buckets", MAX_BUCKETS));
        }
        self.open_bucket(name, window).ok_or_else(|| Rejected::full("buckets", MAX_BUCKETS))
    }

    /// Opens a bucket. Returns `None` if the budget is unknown or the table is full.
    pub(super) fn open_bucket(&mut self, name: &BucketName, window: Span) -> Option<BucketIndex> {
        let bucket = self.accounts.add_bucket(name, window, self.now)?;
        self.take_advance(bucket);
        Some(bucket)
    }
}
