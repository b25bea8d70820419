//! Time-driven work of the reporter: deadlines, window ends, idle leases, and draining.

use std::sync::Arc;

use super::Reporter;
use super::entry::NextLease;
use super::wait::Woken;
use crate::time::NodeTime;

impl Reporter {
    pub(in crate::wallet) fn tick(&mut self, now: NodeTime) -> Vec<Woken> {
        let mut woken = Vec::new();
        while let Some((at, place)) = self.timers.first().copied() {
            if at > now {
                break;
            }
            self.set_timer(place, None);
            self.age(place, now);
            self.serve(place, now, &mut woken);
        }
        self.expire(now, &mut woken);
        woken
    }

    fn age(&mut self, place: u32, now: NodeTime) {
        let (round_trip_ms, notes) = (self.round_trip_ms, Arc::clone(&self.notes));
        let Some(entry) = self.entry(place) else { return };
        let rolled = entry.roll(now);
        entry.look(now);
        let is_used = entry.is_used(now, round_trip_ms);
        let is_idle = entry.is_idle(now, round_trip_ms);
        let is_owed = entry.owes_without_lease() && entry.owed_at.is_some_and(|at| at <= now);
        let mut has_news = rolled || entry.has_scraps(now);
        let mut has_time = false;
        if is_owed {
            entry.owed_at = None; // Set again when the spend is reported.
            has_news = true;
        }
        if entry.prefetch_at().is_some_and(|at| at <= now) {
            // An unused lease needs no successor.
            entry.next = if is_used { NextLease::Due } else { entry.next_later(now) };
            has_news |= is_used;
        }
        if is_idle && entry.may_lay_down() {
            entry.lay_down(&notes);
            has_time = true; // Not urgent: if another node needed it, it would have been recalled.
        }
        if has_news {
            self.make_urgent(place);
        } else if has_time {
            self.laid_down.insert(place);
        }
        self.reschedule(place, now);
    }

    /// Refuses new reservations, and returns the leases as the open ones end.
    pub(in crate::wallet) fn drain(&mut self, now: NodeTime) -> Vec<Woken> {
        self.notes.close();
        let woken = self.dismiss(now);
        let places: Vec<u32> = self.entries.iter().flatten().map(|entry| entry.allotment.place).collect();
        for place in places {
            self.make_urgent(place);
        }
        woken
    }

    pub(in crate::wallet) fn drained(&self) -> bool {
        self.notes.is_closed()
            && self.flight.is_none()
            && self.rows.is_empty()
            && !self.notes.expects_rows()
            && self.entries.iter().flatten().all(super::entry::Entry::is_blank)
    }
}
