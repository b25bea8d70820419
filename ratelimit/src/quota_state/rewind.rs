//! Sets cluster time back at an operator's request, after a wrong clock has moved it ahead. Since data format 9.
//!
//! No budget gains by this. A window that becomes current again gets back the spend that it had, and is also charged
//! the spend of the open windows that now lie in the future. Leases on those future windows are forfeited, because
//! their holders would otherwise go on spending them.
//!
//! A *calendar* is the list of a budget's window boundaries.

use std::collections::{BTreeMap, BTreeSet};

use super::accounts::{BucketIndex, LeaseIndex, Recall};
use super::command::Command;
use super::legacy::OldRule;
use super::outcome::{Outcome, Rejected};
use super::timeline::SkippedBucket;
use super::{ClosedWindow, QuotaState};
use crate::budget::BucketName;
use crate::time::Timestamp;
use crate::window::{self, Fixed, Period, Window};

/// The window boundaries for each period and time zone.
type Calendars<'a> = BTreeMap<(Period, &'a str), &'a Fixed>;

impl QuotaState {
    /// The command that sets cluster time back to `now`. It must be proposed with that time as its stamp.
    pub fn rewind_command(&self, now: Timestamp) -> Command {
        let mut seen = BTreeSet::new();
        let mut calendars = Vec::new();
        for (_, budget) in self.budgets() {
            if let Window::Fixed(Fixed { every, zone, .. }) = &budget.window
                && seen.insert((*every, zone))
                && let Ok(boundaries) = window::upcoming(*every, zone, now, every.stored_boundaries())
            {
                calendars.push(Fixed { every: *every, zone: zone.clone(), boundaries });
            }
        }
        Command::Rewind { calendars }
    }

    /// Sets cluster time back to `to`. Does nothing if it is not ahead of that.
    pub(super) fn rewind(&mut self, to: Timestamp, calendars: &[Fixed]) -> Outcome {
        let by_ms = self.now.since(to);
        if by_ms == 0 {
            return Outcome::Done;
        }
        let calendars: Calendars<'_> =
            calendars.iter().map(|fixed| ((fixed.every, fixed.zone.as_str()), fixed)).collect();
        if let Err(rejected) = self.validate_rewind(to, &calendars) {
            return Outcome::Rejected(rejected);
        }

        let timeline = std::mem::take(&mut self.timeline);
        let future_buckets = self.take_future_buckets(to);
        self.move_times_back(by_ms);
        self.replace_calendars(&calendars);

        // Reopen the buckets that the jump ahead had closed early, and that are current again.
        for SkippedBucket { name, totals } in timeline.into_skipped_at(to) {
            self.accounts.remove_from_history(&name, &totals);
            self.charge_current_window(&name, &totals);
        }
        for (name, totals) in future_buckets {
            self.charge_current_window(&name, &totals);
        }
        if !self.behavior.has(OldRule::TopUpsNotKept) {
            self.recover_top_ups();
        }
        self.reschedule_checks();
        Outcome::Done
    }

    fn validate_rewind(&self, to: Timestamp, calendars: &Calendars<'_>) -> Result<(), Rejected> {
        // A group has its own time, and holds advances for windows that would lie in the future.
        if !self.groups().is_empty() || self.is_regional() {
            return Err(Rejected::invalid("groups", "no regional groups"));
        }
        for (_, budget) in self.budgets() {
            let Window::Fixed(fixed) = &budget.window else { continue };
            let Some(calendar) = calendars.get(&(fixed.every, fixed.zone.as_str())) else {
                return Err(Rejected::invalid("calendars", "one for each period and time zone"));
            };
            let is_valid = Window::Fixed((*calendar).clone()).check().is_ok();
            if !is_valid || calendar.span_at(to).is_none() {
                return Err(Rejected::invalid("calendars", "windows that contain the new time"));
            }
        }
        Ok(())
    }

    /// Removes the buckets whose windows begin after `at`, and returns their totals.
    fn take_future_buckets(&mut self, at: Timestamp) -> Vec<(BucketName, ClosedWindow)> {
        let future = self.accounts.buckets.iter().filter(|(_, bucket)| bucket.window.start > at);
        let buckets: Vec<BucketIndex> = future.map(|(bucket_index, _)| bucket_index).collect();
        let mut taken = Vec::new();
        for bucket_index in buckets {
            let leases: Vec<LeaseIndex> =
                self.accounts.bucket_leases(bucket_index).map(|(lease, _)| lease).collect();
            for lease in &leases {
                self.count_as_spent(*lease);
            }

            self.top_ups.remove(&bucket_index);
            taken.push((self.accounts[bucket_index].name(), self.accounts.take_totals(bucket_index)));

            // The bucket now looks unused, so it closes without a trace once it has no leases.
            for lease in leases {
                self.end_lease(lease);
            }
            self.close_if_over(bucket_index);
        }
        taken
    }

    /// Moves cluster time back, together with the times that are measured against it.
    fn move_times_back(&mut self, by_ms: u64) {
        for bucket in self.accounts.buckets.indexes() {
            if let Some(progress) = self.accounts[bucket].progress_mut() {
                progress.upto = progress.upto.minus(by_ms);
            }
        }
        for lease in self.accounts.leases.indexes() {
            if let Recall::Requested(at) | Recall::Acknowledged(at) = &mut self.accounts[lease].recall {
                *at = at.minus(by_ms);
            }
        }
        for session in self.sessions.values_mut() {
            session.last_seen_at = session.last_seen_at.minus(by_ms);
        }
        for excess in self.accounts.excess.values_mut() {
            excess.rewind(by_ms);
        }
        self.shares.rewind(by_ms);
        self.forfeits.rewind(by_ms);
        self.now = self.now.minus(by_ms);
    }

    /// Gives each budget the window boundaries for the new time, and merges the history of windows that now lie in the
    /// future into its oldest total.
    fn replace_calendars(&mut self, calendars: &Calendars<'_>) {
        for entry in self.accounts.budgets.values_mut() {
            if let Window::Fixed(fixed) = &mut entry.budget.window
                && let Some(calendar) = calendars.get(&(fixed.every, fixed.zone.as_str()))
            {
                fixed.boundaries.clone_from(&calendar.boundaries);
            }
            entry.merge_windows_after(self.now);
        }
    }

    /// Adds `totals` to the named bucket in the current window. Does nothing if the budget has been deleted.
    fn charge_current_window(&mut self, name: &BucketName, totals: &ClosedWindow) {
        if let Ok(bucket) = self.current_bucket(name) {
            self.accounts.add_totals(bucket, totals);
        }
    }

    /// Schedules each bucket's next check for the new time.
    fn reschedule_checks(&mut self) {
        for bucket in self.accounts.buckets.indexes() {
            self.accounts.schedule_check(bucket, self.accounts[bucket].window.end);
            self.close_if_over(bucket);
        }
    }
}
