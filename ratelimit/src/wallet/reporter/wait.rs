//! Requests that wait for a lease, in a FIFO queue per local bucket. They are served under the reporter's lock, as soon
//! as a grant is installed. New requests take no lock, so a part of each grant is set aside for the first waiter.
//!
//! A local bucket is *short* if it has less available than the portion needs.
//!
//! A request gets all its portions at once or none, so it holds nothing while it waits. It is queued only at the local
//! buckets that are short, and moves to another queue if a different one becomes short in the meantime.

use smallvec::SmallVec;
use std::sync::Arc;

use super::Reporter;
use crate::time::NodeTime;
use crate::unit::Amount;
use crate::wallet::local_bucket::{LocalBucket, Portion, Precedence};
use crate::wallet::refused::{RefusalReason, Refused};
use crate::wallet::reservation::{WalletReservation, reserve};

/// Max waiters per local bucket. More would not be served before their clients time out.
pub(super) const MAX_WAITERS: usize = 4_096;

/// Identifies a waiting request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The result of enqueuing a request.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is matched at once, and a box would allocate")]
pub enum Enqueued {
    /// The request is waiting. Its result will carry this ticket.
    Pending(Ticket),
    /// The result is available immediately.
    Ready(Result<WalletReservation, Refused>),
}

/// The result for a request that has finished waiting.
#[derive(Debug)]
pub struct WaitResult {
    /// The request's ticket.
    pub ticket: Ticket,
    /// The reservation or refusal, never `NeedsLease`. At the deadline, the reason is `Contended` if the leader has
    /// responded in the meantime, and `Unreachable` if it has not.
    pub result: Result<WalletReservation, Refused>,
}

/// A waiting request.
#[derive(Debug)]
pub(super) struct Waiter {
    /// What the request needs from each local bucket.
    portions: SmallVec<(Arc<LocalBucket>, Amount), 4>,
    enqueued_at: NodeTime,
    deadline: NodeTime,
}

impl Waiter {
    /// Tries to reserve all the request's portions. Each local bucket sets part of a grant aside for its first waiter,
    /// and the request may use that amount wherever it is first.
    fn try_reserve(
        &self,
        reporter: &Reporter,
        ticket: u64,
        now: NodeTime,
    ) -> Result<WalletReservation, Refused> {
        let portions: SmallVec<Portion<'_>, 4> = self
            .portions
            .iter()
            .map(|(local_bucket, amount)| Portion { local_bucket, amount: *amount })
            .collect();
        let precedence = |local_bucket: &LocalBucket| {
            let entry = reporter.entries.get(local_bucket.index as usize).and_then(Option::as_ref);
            let is_first = entry.is_some_and(|entry| entry.is_first(ticket));
            if is_first { Precedence::First } else { Precedence::New }
        };
        reserve(&reporter.shared, &portions, precedence, now)
    }

    /// The refusal for a request whose deadline has passed. `NeedsLease` is not a final reason, so it is replaced: by
    /// `Contended` if the leader has responded during the wait, and otherwise by `Unreachable`.
    fn timeout_refusal(&self, reporter: &Reporter, refused: Refused) -> Refused {
        if !refused.reason.needs_lease() {
            return refused;
        }
        let (local_bucket, _) = &self.portions[refused.portion];
        let entry = reporter.entries.get(local_bucket.index as usize).and_then(Option::as_ref);
        let has_responded = entry.is_some_and(|entry| entry.responded_at >= self.enqueued_at);
        let budget = local_bucket.name().budget;
        Refused {
            reason: if has_responded {
                RefusalReason::Contended { budget }
            } else {
                RefusalReason::Unreachable
            },
            ..refused
        }
    }

    /// Whether the local bucket `index` has less than the request needs from it.
    fn is_short_at(&self, index: u32, now: NodeTime) -> bool {
        let mut here = self.portions.iter().filter(|(local_bucket, _)| local_bucket.index == index);
        here.any(|(local_bucket, amount)| local_bucket.avail(now) < *amount)
    }
}

impl Reporter {
    /// Reserves `portions` if that is possible now, or else queues the request at each local bucket that is short. If
    /// it is queued, `on_ticket` gets its ticket while the lock is still held, before any result can be delivered.
    pub(in crate::wallet) fn enqueue(
        &mut self,
        portions: &[Portion<'_>],
        deadline: NodeTime,
        now: NodeTime,
        on_ticket: impl FnOnce(Ticket),
    ) -> Enqueued {
        // A new window may have begun since the last tick. If so, switch to the lease that was fetched for it.
        for portion in portions {
            let index = portion.local_bucket.index;
            let Some(entry) = self.entry(index) else { continue };
            let has_switched = entry.roll(now);
            if has_switched {
                self.set_timer(index, Some(now)); // Existing waiters are served at the next tick.
            }
        }
        let refused = match reserve(&self.shared, portions, |_| Precedence::New, now) {
            Err(refused) if refused.reason.needs_lease() => refused,
            result @ (Ok(_) | Err(_)) => return Enqueued::Ready(result),
        };

        // Refuse at once if a queue is full, or so overloaded that waiting is pointless.
        let short = short_portions(portions, refused.portion, now);
        let round_trip_ms = self.round_trip_ms;
        for &portion_index in &short {
            let Portion { local_bucket, amount } = portions[portion_index];
            let Some(entry) = self.entry(local_bucket.index) else { continue };
            if entry.waiting.len() >= MAX_WAITERS {
                let reason = RefusalReason::QueueFull { max: MAX_WAITERS };
                return Enqueued::Ready(Err(Refused { portion: portion_index, reason }));
            }
            if let Some(until_ms) = entry.refuse_overload(amount, now, round_trip_ms) {
                let reason = RefusalReason::Exhausted { budget: local_bucket.name().budget, until_ms };
                return Enqueued::Ready(Err(Refused { portion: portion_index, reason }));
            }
        }

        self.next_ticket += 1;
        let ticket = self.next_ticket;
        let waiter = Waiter {
            // A reservation takes at least 1 from each local bucket.
            portions: portions
                .iter()
                .map(|portion| (Arc::clone(portion.local_bucket), portion.amount.max(1)))
                .collect(),
            enqueued_at: now,
            deadline,
        };
        self.waiters.insert(ticket, waiter);
        self.deadlines.insert((deadline, ticket));
        for portion_index in short {
            let index = portions[portion_index].local_bucket.index;
            self.queue_at(index, ticket, now);
        }
        on_ticket(Ticket(ticket));
        Enqueued::Pending(Ticket(ticket))
    }

    /// Adds a waiter to the queue of the local bucket `index`.
    fn queue_at(&mut self, index: u32, ticket: u64, now: NodeTime) {
        let Some(waiter) = self.waiters.get(&ticket) else { return };
        let of_local_bucket = waiter.portions.iter().filter(|(local_bucket, _)| local_bucket.index == index);
        let amount = of_local_bucket.fold(0, |sum: Amount, (_, amount)| sum.saturating_add(*amount));
        if let Some(entry) = self.entry(index) {
            entry.join_queue(ticket, amount);
            entry.note_wait(now);
        }
        self.schedule_request(index, now);
    }

    pub(in crate::wallet) fn is_queued(&self, ticket: Ticket) -> bool {
        self.waiters.contains_key(&ticket.0)
    }

    pub(in crate::wallet) fn cancel(&mut self, ticket: Ticket) {
        self.remove_waiter(ticket.0);
    }

    fn remove_waiter(&mut self, ticket: u64) {
        let Some(waiter) = self.waiters.remove(&ticket) else { return };
        self.deadlines.remove(&(waiter.deadline, ticket));
        for (local_bucket, _) in &waiter.portions {
            self.dequeue_at(local_bucket.index, ticket);
        }
    }

    /// Serves a local bucket's waiters in order, until the balance is too low for the next one. Then schedules a lease
    /// request for those that remain.
    pub(super) fn serve(&mut self, index: u32, now: NodeTime, results: &mut Vec<WaitResult>) {
        loop {
            let Some(entry) = self.entry(index) else { return };
            let Some(ticket) = entry.waiting.keys().next().copied() else {
                break;
            };
            let Some(waiter) = self.waiters.get(&ticket) else {
                self.dequeue_at(index, ticket); // The request is no longer waiting.
                continue;
            };
            match waiter.try_reserve(self, ticket, now) {
                Err(refused) if refused.reason.needs_lease() => {
                    let (short_bucket, _) = &waiter.portions[refused.portion];
                    let short_index = short_bucket.index;
                    // The request stays first in this queue while this local bucket is short, even if another one is
                    // short too. Its lease then continues to be requested.
                    if short_index == index || waiter.is_short_at(index, now) {
                        break;
                    }
                    self.move_waiter(ticket, index, short_index, now);
                }
                // The request has its reservation, or a refusal that waiting cannot change.
                result @ (Ok(_) | Err(_)) => {
                    self.remove_waiter(ticket);
                    results.push(WaitResult { ticket: Ticket(ticket), result });
                }
            }
        }
        self.finish_exact_lease(index, now);
        self.schedule_request(index, now);
    }

    /// Moves a waiter from the local bucket `from`, which now has enough for it, to the short local bucket `to`.
    fn move_waiter(&mut self, ticket: u64, from: u32, to: u32, now: NodeTime) {
        self.dequeue_at(from, ticket);
        self.queue_at(to, ticket, now);
        let round_trip_ms = self.round_trip_ms;
        if let Some(entry) = self.entry(from) {
            entry.keep_for_other_lease(now, round_trip_ms);
        }
    }

    /// An exact lease is only for the requests that were waiting (see `exact`), so what they have left is returned at
    /// once. This has no effect on other leases.
    fn finish_exact_lease(&mut self, index: u32, now: NodeTime) {
        let Some(entry) = self.entry(index) else { return };
        entry.end_if_late(now);
        let has_amount_to_return = entry.withdraw_unused(now);
        if has_amount_to_return {
            self.make_urgent(index);
        }
    }

    fn dequeue_at(&mut self, index: u32, ticket: u64) {
        if let Some(entry) = self.entry(index) {
            entry.leave_queue(ticket);
        }
    }

    /// Schedules another lease request, now or later, if requests are still waiting.
    fn schedule_request(&mut self, index: u32, now: NodeTime) {
        let Some(entry) = self.entry(index) else { return };
        if !entry.waiting.is_empty() && now >= entry.retry_at {
            self.make_urgent(index);
        }
        self.reschedule(index, now);
    }

    /// Ends the waits whose deadline has passed. Each request gets one last try.
    pub(super) fn expire(&mut self, now: NodeTime, results: &mut Vec<WaitResult>) {
        while let Some((deadline, ticket)) = self.deadlines.first().copied() {
            if deadline > now {
                break;
            }
            let waiter = self.waiters.get(&ticket);
            let last_try = waiter.map(|waiter| {
                waiter.try_reserve(self, ticket, now).map_err(|refused| waiter.timeout_refusal(self, refused))
            });
            if let Some(Err(refused)) = &last_try {
                self.record_timeout(ticket, refused.portion);
            }
            self.remove_waiter(ticket);
            self.deadlines.remove(&(deadline, ticket)); // In case there was no waiter to remove.
            if let Some(result) = last_try {
                results.push(WaitResult { ticket: Ticket(ticket), result });
            }
        }
    }

    /// Keeps a request that has timed out in the demand of a home, which would otherwise never see its overload.
    fn record_timeout(&mut self, ticket: u64, portion: usize) {
        let Some((local_bucket, amount)) =
            self.waiters.get(&ticket).and_then(|one| one.portions.get(portion))
        else {
            return;
        };
        let (index, amount) = (local_bucket.index, *amount);
        if local_bucket.is_home()
            && let Some(state) = self.entry(index).and_then(|entry| entry.share_state.as_mut())
        {
            state.sizer.add_past_demand(amount);
        }
    }

    /// Ends all waits, because the node is shutting down or has lost its session. Each request gets one last try, whose
    /// refusal is then `Draining` or `Unreachable`.
    pub(super) fn finish_all_waits(&mut self, now: NodeTime) -> Vec<WaitResult> {
        let mut results = Vec::new();
        while let Some((ticket, waiter)) = self.waiters.first_key_value() {
            let result = waiter.try_reserve(self, *ticket, now);
            let ticket = *ticket;
            self.remove_waiter(ticket);
            results.push(WaitResult { ticket: Ticket(ticket), result });
        }
        results
    }
}

/// The indexes of all portions that are short, so that their leases are requested together. `refused_portion` is always
/// included, even if another thread has released enough for it since.
fn short_portions(portions: &[Portion<'_>], refused_portion: usize, now: NodeTime) -> SmallVec<usize, 4> {
    let lacks = |portion: &Portion<'_>| portion.local_bucket.avail(now) < portion.amount.max(1);
    (0..portions.len()).filter(|at| *at == refused_portion || lacks(&portions[*at])).collect()
}
