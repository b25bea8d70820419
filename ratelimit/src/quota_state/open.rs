//! The lifecycle of buckets and leases. A bucket opens on first use, and closes into its budget's history after its
//! leases have ended. A *check* is a scheduled visit by `tick`, which closes the bucket if it can. A *calendar* is the
//! list of a budget's window boundaries. `slot` is the index of a bucket, or of a lease in the functions that end one.

use super::bucket::{Bucket, base_capacity};
use super::command::SessionId;
use super::index::BucketLookup;
use super::lease::{Lease, NONE};
use super::limits::{MAX_BUCKETS, MAX_CLOSED_WINDOWS, MAX_LEASES};
use super::outcome::Rejected;
use super::{BudgetEntry, ClosedWindow, QuotaState};
use crate::budget::{BucketName, Budget};
use crate::fault::{self, PlantedFault};
use crate::key::MAX_KEY_BYTES;
use crate::time::{Span, Timestamp};
use crate::unit::Amount;

/// Leases for the next window are available in the last tenth of a window.
const PREFETCH_DIVISOR: u64 = 10;
/// Shares of a window are available this long before it begins.
const MAX_AHEAD_MS: u64 = 10_000;

impl QuotaState {
    /// Finds or opens the named bucket in the current window.
    pub(super) fn current_bucket(&mut self, name: &BucketName) -> Result<u32, Rejected> {
        let window = self.current_window(name)?;
        self.bucket_in(name, window)
    }

    /// The bucket to charge for spend that is reported only once and so cannot wait for a window. If the calendar has
    /// run out, this is the bucket of the next window, which grants nothing before that window is known.
    pub(super) fn bucket_to_charge(&mut self, name: &BucketName) -> Result<u32, Rejected> {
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

    /// Sets the end of a bucket's open-ended window, if the calendar now has it.
    pub(super) fn resolve_window_end(&mut self, slot: u32) {
        let bucket = &self.buckets[slot];
        let Some(entry) = self.budgets.get(&bucket.budget) else { return };
        if let Some(window) = entry.budget.window.span_at(bucket.window.start)
            && bucket.window.end == Timestamp::NEVER
        {
            self.buckets[slot].window = window;
            self.schedule_check(slot, window.end);
        }
    }

    /// Finds or opens the named bucket in the next window. Only allowed shortly before that window starts.
    pub(super) fn next_bucket(&mut self, name: &BucketName) -> Result<u32, Rejected> {
        let current = self.current_window(name)?;
        let length = current.end.since(current.start);
        let next = self.budgets[&name.budget].budget.window.span_after(current).ok_or(Rejected::NoWindow)?;
        if current.end.since(self.now) > length / PREFETCH_DIVISOR {
            return Err(Rejected::NoWindow);
        }
        self.bucket_in(name, next)
    }

    /// Finds or opens the named bucket in the window that begins at `start`, which must be current or begin soon.
    pub(super) fn bucket_ahead(&mut self, name: &BucketName, start: Timestamp) -> Result<u32, Rejected> {
        self.current_window(name)?; // Fails unless the budget exists.
        let window = self.budgets[&name.budget].budget.window.span_at(start);
        let is_near = |window: &Span| self.now < window.end && window.start <= self.now.plus(MAX_AHEAD_MS);
        self.bucket_in(name, window.filter(is_near).ok_or(Rejected::NoWindow)?)
    }

    /// The current window of the named bucket's budget. Fails with `NoWindow` if the budget's calendar has run out, or
    /// if this is a regional group that has not received the budget yet.
    pub(super) fn current_window(&self, name: &BucketName) -> Result<Span, Rejected> {
        if self.awaits_budget(name.budget) {
            return Err(Rejected::NoWindow); // Temporary: the node reports its unleased spend again.
        }
        let entry = self.budgets.get(&name.budget).filter(|entry| !entry.deleted);
        let entry = entry.ok_or(Rejected::UnknownBudget)?;
        // The simulator can plant a bug here that extends each window by 50 ms. In production, `late` is 0.
        let late = if fault::planted(PlantedFault::WindowOffByOne) { 50 } else { 0 };
        let at = Timestamp(self.now.0.saturating_sub(late));
        entry.budget.window.span_at(at).ok_or(Rejected::NoWindow)
    }

    /// The open bucket with this name whose window begins at `start`.
    pub(super) fn find(&self, name: &BucketName, start: Timestamp) -> Option<u32> {
        self.index.find(BucketLookup { budget: name.budget, key: &name.key, start }, &self.buckets)
    }

    /// Finds or opens the named bucket in `window`.
    fn bucket_in(&mut self, name: &BucketName, window: Span) -> Result<u32, Rejected> {
        if let Some(slot) = self.find(name, window.start) {
            return Ok(slot);
        }
        if name.key.0.len() > MAX_KEY_BYTES {
            return Err(Rejected::invalid("key", format!("at most {MAX_KEY_BYTES} bytes")));
        }
        if self.buckets.len() >= MAX_BUCKETS {
            return Err(Rejected::full("buckets", MAX_BUCKETS));
        }
        self.open_bucket(name, window).ok_or_else(|| Rejected::full("buckets", MAX_BUCKETS))
    }

    /// Opens a bucket and returns its slot. Returns `None` if the budget is unknown or no slot is left.
    pub(super) fn open_bucket(&mut self, name: &BucketName, window: Span) -> Option<u32> {
        let entry = self.budgets.get_mut(&name.budget)?;
        let bucket = Bucket::new(name.budget, entry.rule(&name.key), name.key.clone(), window, self.now);
        let slot = self.buckets.insert(bucket)?;
        entry.open_buckets += 1;
        let idle_at = entry.budget.idle_ms().map_or(Timestamp::NEVER, |idle_ms| self.now.plus(idle_ms));
        self.index.insert(slot, &self.buckets);
        self.schedule_check(slot, window.end.min(idle_at));
        // In a regional group, a new bucket starts with the group's advance.
        self.take_advance(slot);
        Some(slot)
    }

    /// Schedules the bucket's next check for `at`.
    pub(super) fn schedule_check(&mut self, slot: u32, at: Timestamp) {
        self.cancel_check(slot);
        self.buckets[slot].due = at;
        if at < Timestamp::NEVER {
            self.due.entry(at).or_default().insert(slot);
        }
    }

    /// Cancels a bucket's check. Keeps `due` consistent with `Bucket::due`, from which it is rebuilt on restore. A
    /// bucket is listed at most once.
    fn cancel_check(&mut self, slot: u32) {
        let at = std::mem::replace(&mut self.buckets[slot].due, Timestamp::NEVER);
        if let Some(slots) = self.due.get_mut(&at) {
            slots.remove(&slot);
            if slots.is_empty() {
                self.due.remove(&at);
            }
        }
    }

    /// Opens a new lease on the bucket at the slot `bucket`, and returns the lease's slot. A session only requests a
    /// lease by bucket name if it has no active lease on that bucket. It may still have an older lease there, which
    /// stays open until its running requests have settled.
    pub(super) fn open_lease(&mut self, bucket: u32, session: SessionId) -> Result<u32, Rejected> {
        let state = &self.buckets[bucket];
        let lease = Lease::new(bucket, session, state.first_lease);
        let slot = self.leases.insert(lease).ok_or_else(|| Rejected::full("leases", MAX_LEASES))?;
        let state = &mut self.buckets[bucket];
        state.first_lease = slot;
        state.leases += 1;
        self.session_leases.entry(session).or_default().insert(slot);
        Ok(slot)
    }

    /// Ends a lease normally and returns its balance to the bucket.
    pub(super) fn end_lease(&mut self, slot: u32) {
        let left = self.leases[slot].outstanding();
        self.give_back(slot, left);
        self.unlink(slot);
    }

    /// Ends a lease whose holder will never report. Its balance counts as spent.
    pub(super) fn forfeit(&mut self, slot: u32) {
        self.count_as_spent(slot);
        self.unlink(slot);
    }

    /// Forfeits a lease's balance, but leaves the lease open.
    pub(super) fn count_as_spent(&mut self, slot: u32) {
        let lease = &self.leases[slot];
        let bucket = lease.bucket;
        let left = lease.outstanding();
        self.mint(bucket);
        if fault::planted(PlantedFault::ForfeitFreed) {
            self.give_back(slot, left);
        } else if left > 0 {
            self.spend(slot, left);
            *self.forfeited.entry(bucket).or_default() += left;
        }
    }

    /// Removes a lease from its bucket and its session, and closes the bucket if it is over.
    fn unlink(&mut self, slot: u32) {
        let Some(lease) = self.leases.remove(slot) else { return };
        if let Some(slots) = self.session_leases.get_mut(&lease.session) {
            slots.remove(&slot);
        }
        self.regions.forget_lease(lease.session, slot);
        self.shares.forget_lease(slot);
        self.forget_lease_demand(lease.session, slot);

        let bucket = &mut self.buckets[lease.bucket];
        bucket.leases -= 1;
        // `denied` counts the bucket's leases whose last request was denied.
        if lease.denied_need > 0 {
            bucket.denied -= 1;
        }
        // A bucket's leases form a singly linked list.
        if bucket.first_lease == slot {
            bucket.first_lease = lease.next;
        } else {
            let mut at = bucket.first_lease;
            while let Some(other) = self.leases.get_mut(at) {
                if other.next == slot {
                    other.next = lease.next;
                    break;
                }
                at = other.next;
            }
        }
        self.close_if_over(lease.bucket);
    }

    /// Closes a bucket without leases if it is over: its window has ended, its budget is deleted, or it is equivalent
    /// to a new bucket. Schedules another check for a rolling bucket that is still refilling, and for one with an idle
    /// timeout.
    pub(super) fn close_if_over(&mut self, slot: u32) {
        if self.group_state().is_some() {
            return self.mark_changed(slot); // In a regional quota state, a report closes the bucket.
        }
        let now = self.now;
        if self.buckets.get(slot).is_none_or(|bucket| bucket.first_lease != NONE) {
            return;
        }
        // The part of a rolling bucket that nodes and groups refill by themselves, and that is not refilled here.
        let elsewhere = self.refilled_elsewhere(slot);
        let bucket = &mut self.buckets[slot];
        let Some(entry) = self.budgets.get(&bucket.budget) else { return };
        let is_untouched = bucket.spent == 0 && bucket.adjusted == 0;
        if entry.deleted || bucket.window.end <= now || is_untouched {
            if !self.has_unpayable_debt(slot) {
                self.close(slot);
            }
            return;
        }
        // A bucket that does not refill stays open until its window ends or, in a per-session budget, until it is idle.
        if bucket.minted.is_none() {
            if let Some(idle_ms) = entry.budget.idle_ms() {
                let at = now.plus(idle_ms).min(bucket.window.end);
                self.schedule_check(slot, at);
            }
            return;
        }

        // A rolling bucket that is full again is equivalent to a new one. `mint` refills it up to now, and `minted` is
        // its refill state, which other buckets lack.
        let rule = entry.rule(&bucket.key);
        bucket.mint(rule, elsewhere, now);
        let missing = i128::from(base_capacity(rule)) - bucket.free(rule);
        match Amount::try_from(missing) {
            Ok(0) => self.close(slot),
            Ok(missing) => {
                let full_at = bucket.available_at(rule, now, missing);
                self.schedule_check(slot, full_at);
            }
            Err(_) => {} // An operator's credit remains, which a new bucket would not have.
        }
    }

    /// Removes a bucket, adds it to its budget's history, and carries its debt forward.
    pub(super) fn close(&mut self, slot: u32) {
        let debt = self.debt(slot);
        self.cancel_check(slot);
        self.index.remove(slot, &self.buckets);
        self.overruns.remove(&slot);
        self.excess.remove(&slot);
        self.regions.forget_bucket(slot);
        self.shares.forget_bucket(slot);
        let Some(bucket) = self.buckets.remove(slot) else { return };
        let forfeited = self.forfeited.remove(&slot).unwrap_or_default();
        let Some(entry) = self.budgets.get_mut(&bucket.budget) else { return };
        entry.open_buckets -= 1;
        if bucket.spent == 0 && bucket.adjusted == 0 {
            return; // The bucket was never used.
        }
        entry.add_closed(&ClosedWindow {
            window: bucket.window,
            buckets: 1,
            spent: bucket.spent,
            forfeited,
            adjusted: bucket.adjusted,
        });
        if debt > 0 {
            self.carry_debt(&BucketName { budget: bucket.budget, key: bucket.key }, debt);
        }
    }
}

impl BudgetEntry {
    pub(super) const fn new(budget: Budget) -> Self {
        Self {
            budget,
            deleted: false,
            open_buckets: 0,
            lowered: false,
            overran: false,
            closed: std::collections::BTreeMap::new(),
            earlier: ClosedWindow::EMPTY,
            ceded: 0,
            overridden: std::collections::BTreeMap::new(),
        }
    }

    /// Adds a closed bucket to its window's total, and merges the oldest windows into one.
    fn add_closed(&mut self, closed: &ClosedWindow) {
        self.closed.entry(closed.window.start).and_modify(|sum| sum.add(closed)).or_insert(*closed);
        while self.closed.len() > MAX_CLOSED_WINDOWS {
            let Some((_, oldest)) = self.closed.pop_first() else { return };
            self.earlier.add(&oldest);
        }
    }
}

impl ClosedWindow {
    pub(super) const EMPTY: Self = Self {
        window: Span { start: Timestamp(0), end: Timestamp(0) },
        buckets: 0,
        spent: 0,
        forfeited: 0,
        adjusted: 0,
    };

    fn add(&mut self, other: &Self) {
        if self.buckets == 0 {
            self.window = other.window;
        }
        self.window.start = self.window.start.min(other.window.start);
        self.window.end = self.window.end.max(other.window.end);
        self.buckets += other.buckets;
        self.spent = self.spent.saturating_add(other.spent);
        self.forfeited = self.forfeited.saturating_add(other.forfeited);
        self.adjusted = self.adjusted.saturating_add(other.adjusted);
    }
}
