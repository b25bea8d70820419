//! Applies the ledger's responses and notifications. Grants carry totals, so handling a response twice has no effect.

use std::sync::Arc;

use super::Reporter;
use super::entry::{Entry, NextLease};
use super::say::{self, About, Asked, BEATS, Flight};
use super::tracked::{Role, Totals, TrackedLease};
use super::wait::Woken;
use crate::fault::{self, Fault};
use crate::ledger::command::{Item, Keep, LeaseId, SessionId};
use crate::ledger::outcome::{Answer, BatchVerdict, ItemAnswer, LeaseState, Nudge, Rejected, Verdict, Why};
use crate::time::{NodeTime, Span, Timestamp};
use crate::unit::{Amount, MOST_AMOUNT};
use crate::wallet::allotment::HELD_MS;
use crate::wallet::denial::{Denied, Sought};
use crate::wallet::notes::Notes;

/// During a recall, the request is retried after two round trips or this time, whichever is longer.
const ASK_AGAIN_MS: u64 = 20;

/// Relates the cluster time of a response to this node's clock.
#[derive(Clone, Copy)]
struct Clocks {
    at: Timestamp,
    sent_at: NodeTime,
    now: NodeTime,
}

impl Clocks {
    /// The earliest node time at which cluster time can reach `moment`: if the batch was applied when it was sent.
    fn not_before(self, moment: Timestamp) -> NodeTime {
        self.sent_at.plus(moment.since(self.at))
    }

    /// The latest node time at which cluster time can reach `moment`: if the batch was applied just now.
    fn surely_at(self, moment: Timestamp) -> NodeTime {
        self.now.plus(moment.since(self.at))
    }
}

impl Reporter {
    pub(in crate::wallet) fn handle(&mut self, answer: &Answer, now: NodeTime) -> Vec<Woken> {
        let mut woken = Vec::new();
        let is_ours = |flight: &Flight| flight.batch.sequence == answer.sequence;
        if answer.session != self.session || !self.flight.as_ref().is_some_and(is_ours) {
            return woken;
        }
        let Some(flight) = self.flight.take() else { return woken };
        match answer.verdict {
            BatchVerdict::Applied => self.applied(&flight, answer, now, &mut woken),
            BatchVerdict::TooLarge => self.take_back(flight, now),
            BatchVerdict::OutOfSequence { expected } if expected < flight.batch.sequence => {
                // The ledger is missing earlier batches. Resend this one under the number that it expects.
                self.sequence = expected;
                let batch = crate::ledger::command::Batch { sequence: expected, ..flight.batch };
                self.flight = Some(Flight { batch, again_at: now, ..flight });
            }
            // Another process has used this session, or the session is closed.
            BatchVerdict::OutOfSequence { .. } | BatchVerdict::NoSession => {
                self.lose(flight, now, &mut woken);
            }
        }
        woken
    }

    fn applied(&mut self, flight: &Flight, answer: &Answer, now: NodeTime, woken: &mut Vec<Woken>) {
        // Cap the sample, so that even after a long suspend a lost response is retried before the leases expire.
        let most_ms = (self.settings.validity_ms / BEATS / say::PATIENCE).max(1);
        let seen_ms = now.since(flight.sent_at).clamp(1, most_ms);
        if flight.copies == 1 {
            self.round_trip_ms = (3 * self.round_trip_ms + seen_ms).div_ceil(4);
        } else if !fault::planted(Fault::SequenceUnchecked) {
            // It is unknown which copy got the response (Karn's algorithm), so the timeout doubles until one copy is
            // enough. The planted fault skips this, because it only shows when batches are resent.
            self.round_trip_ms = seen_ms.min(2 * self.round_trip_ms);
        }
        if fault::planted(Fault::RowsSentTwice) && flight.copies > 1 {
            self.rejoin_rows(flight.batch.rows.clone());
        }
        let valid_until = flight.sent_at.plus(self.settings.validity_ms);
        self.notes.set_valid_until(valid_until.max(self.notes.valid_until()).max(NodeTime(1)));
        self.heartbeat_at = flight.sent_at.plus(self.settings.validity_ms / BEATS);
        let clocks = Clocks { at: answer.at, sent_at: flight.sent_at, now };
        let heard = flight.batch.items.iter().zip(&flight.about).zip(&answer.items);
        for ((item, about), item_answer) in heard {
            self.hear(item, *about, item_answer, clocks);
        }
        for about in &flight.about {
            self.serve(about.place, now, woken);
        }
    }

    fn hear(&mut self, item: &Item, about: About, answer: &ItemAnswer, clocks: Clocks) {
        let (round_trip_ms, validity_ms) = (self.round_trip_ms, self.settings.validity_ms);
        let notes = Arc::clone(&self.notes);
        let is_doubtful = matches!(answer, ItemAnswer::Lease(state) if self.changed.contains(&state.lease));
        let Some(entry) = self.entry(about.place) else { return };
        let window = entry.current().window;
        entry.lent.forget_before(clocks.at, window);
        if let Asked::Lease(id) = about.target {
            entry.note_told(id, item, clocks.sent_at);
        }
        if about.question.is_some_and(|question| question.need > 0) {
            entry.answered_at = clocks.now;
        }
        match answer {
            ItemAnswer::Lease(state) => {
                entry.install(about, state, clocks);
                let now = clocks.now;
                match state.verdict {
                    Verdict::Granted => {}
                    // A later notification has made this denial stale.
                    Verdict::Held | Verdict::Exhausted { .. } | Verdict::TooLarge { .. } if is_doubtful => {}
                    Verdict::Wait => {
                        entry.ask_again_at = now.plus(ASK_AGAIN_MS.max(2 * round_trip_ms));
                    }
                    Verdict::Held => entry.deny(about, Denied::Held, now.plus(HELD_MS), now),
                    // The window has already ended at the ledger, so request the current one.
                    Verdict::Exhausted { until } if until <= clocks.at => entry.end_window(state.lease, now),
                    Verdict::Exhausted { until } => {
                        let until = clocks.surely_at(until);
                        // Cache the denial until it ends, but at most for one heartbeat interval.
                        let forget_at = until.min(now.plus(validity_ms / BEATS));
                        entry.deny(about, Denied::Exhausted { until }, forget_at, now);
                    }
                    Verdict::TooLarge { limit } => {
                        let forget_at = now.plus(validity_ms / BEATS);
                        entry.deny(about, Denied::TooLarge { limit }, forget_at, now);
                    }
                    Verdict::Unreachable => entry.deny(about, Denied::Unreachable, now.plus(HELD_MS), now),
                    Verdict::NotKept => entry.not_kept(NodeTime(u64::MAX), now),
                }
                let has_more = item.keep == Keep::Open && entry.has_more_to_tell(about);
                if let Some(tracked) = entry.find(state.lease) {
                    entry.leases[tracked].recalled |= state.recalled;
                    self.leases.insert(state.lease, about.place);
                }
                if state.recalled {
                    self.make_urgent(about.place);
                } else if has_more {
                    self.report_later(about.place);
                }
            }
            ItemAnswer::Closed => {
                entry.drop_lease(about.target, &notes);
                self.forget_lease(about.target);
            }
            ItemAnswer::Rejected(rejected) => {
                entry.reject(about, rejected, clocks.now, &notes);
                self.rejected += 1;
                self.forget_lease(about.target);
            }
        }
    }

    fn forget_lease(&mut self, target: Asked) {
        if let Asked::Lease(id) = target {
            self.leases.remove(&id);
        }
    }

    /// Requeues the contents of a batch that was too large, to be sent in smaller batches.
    fn take_back(&mut self, flight: Flight, now: NodeTime) {
        self.most_items = (self.most_items / 2).max(1);
        self.rejoin_rows(flight.batch.rows);
        for about in flight.about {
            if let Some(entry) = self.entry(about.place)
                && about.target == Asked::Next
            {
                entry.next = NextLease::Due;
            }
            self.make_urgent(about.place);
        }
        self.heartbeat_at = now;
    }

    fn rejoin_rows(&mut self, rows: Vec<(crate::ledger::rows::RowKey, crate::ledger::rows::Row)>) {
        for (key, row) in rows {
            self.rows.entry(key).or_default().merge(&row);
        }
    }

    /// Handles a lost session. The ledger counted its leases as spent when it closed the session.
    fn lose(&mut self, flight: Flight, now: NodeTime, woken: &mut Vec<Woken>) {
        // A batch that was sent once and refused was not applied. A resent batch may have been, so its rows are dropped
        // to avoid counting them twice.
        if flight.copies == 1 {
            self.rejoin_rows(flight.batch.rows);
        } else {
            self.unsure_rows += flight.batch.rows.len() as u64;
        }
        self.is_lost = true;
        self.notes.set_valid_until(NodeTime(1));
        let notes = Arc::clone(&self.notes);
        for entry in self.entries.iter_mut().flatten() {
            entry.lose_all(&notes);
        }
        self.leases.clear();
        woken.extend(self.dismiss(now));
    }

    pub(in crate::wallet) const fn is_lost(&self) -> bool {
        self.is_lost
    }

    pub(in crate::wallet) fn resume(&mut self, session: SessionId, now: NodeTime) {
        if !self.is_lost {
            return;
        }
        self.is_lost = false;
        self.session = session;
        self.sequence = 0;
        self.heartbeat_at = now;
        self.notes.set_valid_until(NodeTime(0));
        self.notes.hurry();
    }

    pub(in crate::wallet) fn nudge(&mut self, nudge: &Nudge, now: NodeTime) {
        if nudge.session != self.session {
            return;
        }
        match nudge.why {
            Why::Changed if self.flight.is_some() => drop(self.changed.insert(nudge.lease)),
            Why::Changed | Why::Recalled => {}
        }
        let Some(place) = self.leases.get(&nudge.lease).copied() else { return };
        let Some(entry) = self.entry(place) else { return };
        let Some(tracked) = entry.find(nudge.lease) else { return };
        match nudge.why {
            Why::Recalled => entry.leases[tracked].recalled = true,
            Why::Changed => {
                entry.allotment.forget_denials();
                entry.ask_again_at = now;
                entry.quiet_until = now;
            }
        }
        self.make_urgent(place);
    }
}

impl Entry {
    fn note_told(&mut self, id: LeaseId, item: &Item, sent_at: NodeTime) {
        if let Some(tracked) = self.find(id) {
            let Item { settled, overrun, returned, .. } = *item;
            let told = &mut self.leases[tracked].told;
            if (settled, overrun) != (told.settled, told.overrun) {
                self.told_at = Some(sent_at);
            }
            *told = Totals { settled, overrun, returned };
        }
    }

    /// Whether there is something to report that no dirty flag will signal: allowance spend from before the lease
    /// arrived, or a lease that ended while the batch was in flight. A lease with open reservations is reported when
    /// they end.
    fn has_more_to_tell(&self, about: About) -> bool {
        let current = self.current();
        let is_left = |tracked: &TrackedLease| {
            tracked.leased.balance.lease.avail() > 0 || tracked.leased.balance.is_over()
        };
        about.target == Asked::Current && current.totals() != current.told
            || self.leases.iter().any(|tracked| tracked.role == Role::Ended && is_left(tracked))
    }

    fn install(&mut self, about: About, state: &LeaseState, clocks: Clocks) {
        let LeaseState { lease, window, granted, covered, scarce, .. } = *state;
        let place = match (self.find(lease), about.target) {
            (Some(known), _) => known,
            (None, Asked::Current) => self.begin(lease, window),
            (None, Asked::Next) => self.prepare(lease, window),
            (None, Asked::Lease(_)) => return, // The lease was dropped in the meantime.
        };
        let tracked = &mut self.leases[place];
        tracked.window = Some(window);
        let more = tracked.install(granted, covered);
        let balance = &tracked.leased.balance;
        // No request waits for a shadow budget, so it is never scarce.
        balance.set_scarce(scarce && self.allotment.terms().allowance() != MOST_AMOUNT);
        let mut until =
            if window.end == Timestamp::NEVER { NodeTime(u64::MAX) } else { clocks.not_before(window.end) };
        match (about.target, tracked.role) {
            (Asked::Next, Role::Next) => balance.open_between(clocks.surely_at(window.start), until),
            (Asked::Current, Role::Current) => {
                // The ledger says that this window is current, whatever this node's clock says.
                if until <= clocks.now && window.end != Timestamp::NEVER {
                    until = clocks.surely_at(window.end);
                }
                balance.open_between(NodeTime(0), until.max(clocks.now.plus(1)));
            }
            (Asked::Lease(_) | Asked::Next, Role::Current) => balance.open_between(NodeTime(0), until),
            (Asked::Lease(_) | Asked::Current, Role::Next) | (_, Role::Ended) => return,
        }
        self.adjust_allowances();
        if about.target != Asked::Next {
            self.counted(about, more, clocks.now);
        }
    }

    /// Installs a window's first lease: into the current balance if that has no lease, or else into a new one.
    fn begin(&mut self, lease: LeaseId, window: Span) -> usize {
        for tracked in self
            .leases
            .iter_mut()
            .filter(|tracked| tracked.role == Role::Next && tracked.window == Some(window))
        {
            tracked.role = Role::Ended; // The new lease replaces the one prefetched for this window.
        }
        if self.current().id().is_some() {
            let notes = Arc::clone(&self.current().leased.notes);
            self.retire_current();
            self.make_current(TrackedLease::new(self.allotment.fresh(0, &notes), Role::Current));
            self.allotment.forget_denials();
        }
        self.current().leased.id.set(lease).expect("the current balance had no lease");
        self.find(lease).expect("the lease ID was just set")
    }

    fn prepare(&mut self, lease: LeaseId, window: Span) -> usize {
        let notes = Arc::clone(&self.current().leased.notes);
        let fresh = self.allotment.fresh(0, &notes);
        fresh.id.set(lease).expect("a fresh balance has no lease");
        // The lease is not needed if the allotment has since returned its lease or is already in that window.
        let current = self.current();
        let is_wanted = current.id().is_some() && current.window != Some(window);
        self.leases.push(TrackedLease::new(fresh, if is_wanted { Role::Next } else { Role::Ended }));
        self.leases.len() - 1
    }

    fn counted(&mut self, about: About, more: Amount, now: NodeTime) {
        self.granted(more);
        let Some(question) = about.question else { return };
        if more > 0 {
            self.allotment.granted(question.need, now);
        } else if question.want > 0 {
            // Nothing is available for restocking now.
            self.quiet_until = now.plus(HELD_MS);
        }
    }

    fn end_window(&mut self, lease: LeaseId, now: NodeTime) {
        if let Some(tracked) = self.find(lease) {
            self.leases[tracked].leased.balance.open_between(NodeTime(0), now);
        }
    }

    /// Caches a denial, at most until the end of the window that it applies to.
    fn deny(&mut self, about: About, what: Denied, forget_at: NodeTime, now: NodeTime) {
        let ends = self.current().window.map(|_| self.current().leased.balance.until());
        let forget_at = ends.map_or(forget_at, |ends| forget_at.min(ends));
        if let Some(question) = about.question.filter(|question| question.need > 0) {
            let sought = Sought { amount: question.amount, need: question.need };
            self.allotment.deny(sought, what, forget_at, now);
        }
    }

    fn drop_lease(&mut self, target: Asked, notes: &Arc<Notes>) {
        let Asked::Lease(id) = target else { return };
        let Some(tracked) = self.find(id) else { return };
        if self.leases[tracked].role == Role::Current {
            self.leases[tracked].leased.balance.lease.withdraw(Amount::MAX);
            self.lay_down(notes); // The unused allowance carries over.
        } else {
            self.leases[tracked].leased.balance.empty();
        }
        self.leases.retain(|tracked| tracked.id() != Some(id));
    }

    fn reject(&mut self, about: About, rejected: &Rejected, now: NodeTime, notes: &Arc<Notes>) {
        match (about.target, rejected) {
            (Asked::Next, Rejected::UnknownBudget) => self.next = NextLease::Settled,
            (Asked::Next, _) => self.next = self.next_later(now),
            (Asked::Lease(_), _) => self.drop_lease(about.target, notes),
            // The budget was deleted, so its unleased spend can no longer be reported.
            (Asked::Current, Rejected::UnknownBudget) => {
                self.not_kept(now.plus(HELD_MS), now);
                if self.current().id().is_none() {
                    self.lay_down(notes);
                }
            }
            (Asked::Current, _) => self.not_kept(now.plus(HELD_MS), now),
        }
    }

    fn not_kept(&self, forget_at: NodeTime, now: NodeTime) {
        self.allotment.deny(Sought { amount: 0, need: 0 }, Denied::NotKept, forget_at, now);
    }

    /// Drops all leases. Open reservations settle into the old balances, which are never reported.
    pub(super) fn lose_all(&mut self, notes: &Arc<Notes>) {
        if self.current().id().is_some() {
            self.lay_down(notes);
        }
        for tracked in &self.leases {
            if tracked.role != Role::Current {
                tracked.leased.balance.empty();
            }
        }
        self.leases.retain(|tracked| tracked.role == Role::Current);
        self.next = NextLease::NotBefore(NodeTime(0));
    }
}
