//! Requests that wait for a lease, in a FIFO queue per allotment. They are served under the reporter's lock, so that
//! other requests cannot take their grants first.

use smallvec::SmallVec;
use std::sync::Arc;

use super::Reporter;
use crate::time::NodeTime;
use crate::unit::Amount;
use crate::wallet::allotment::{Allotment, Claim, Part};
use crate::wallet::hold::{Hold, reserve};
use crate::wallet::refused::{Refused, Why};

/// Max waiters per allotment. More would not be served before their clients time out.
pub(super) const MOST_WAITERS: usize = 4_096;

/// Identifies a waiting request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The result of enqueuing a request.
#[derive(Debug)]
pub enum Asked {
    /// The request is waiting. Its result will carry this ticket.
    Wait(Ticket),
    /// The result is available immediately.
    Known(Result<Hold, Refused>),
}

/// The result for a request that has finished waiting.
#[derive(Debug)]
pub struct Woken {
    /// The request's ticket.
    pub ticket: Ticket,
    /// The reservation or refusal, never `NeedsLease`. At the deadline, the reason is `Contended` if the ledger has
    /// responded in the meantime, and `Unreachable` if it has not.
    pub result: Result<Hold, Refused>,
}

/// A waiting request.
#[derive(Debug)]
pub(super) struct Waiter {
    parts: SmallVec<[(Arc<Allotment>, Amount); 4]>,
    asked_at: NodeTime,
    deadline: NodeTime,
}

impl Waiter {
    fn try_reserve(&self, reporter: &Reporter, ticket: u64, now: NodeTime) -> Result<Hold, Refused> {
        let parts: SmallVec<[Part<'_>; 4]> =
            self.parts.iter().map(|(allotment, amount)| Part { allotment, amount: *amount }).collect();
        let claim = |allotment: &Allotment| match reporter.entries.get(allotment.place as usize) {
            Some(Some(entry)) if entry.is_first(ticket) => Claim::First,
            Some(_) | None => Claim::New,
        };
        reserve(&reporter.notes, &parts, claim, now)
    }

    /// The refusal for a request whose deadline has passed.
    fn too_late(&self, reporter: &Reporter, refused: Refused) -> Refused {
        if !refused.why.is_dry() {
            return refused;
        }
        let allotment = &self.parts[refused.part].0;
        let entry = reporter.entries.get(allotment.place as usize).and_then(Option::as_ref);
        let is_answered = entry.is_some_and(|entry| entry.answered_at >= self.asked_at);
        let budget = allotment.name().budget;
        Refused { why: if is_answered { Why::Held { budget } } else { Why::Unreachable }, ..refused }
    }

    fn lacks_at(&self, place: u32, now: NodeTime) -> bool {
        let mut here = self.parts.iter().filter(|(allotment, _)| allotment.place == place);
        here.any(|(allotment, amount)| allotment.avail(now) < *amount)
    }
}

impl Reporter {
    pub(in crate::wallet) fn ask(
        &mut self,
        parts: &[Part<'_>],
        deadline: NodeTime,
        now: NodeTime,
        ticketed: impl FnOnce(Ticket),
    ) -> Asked {
        for part in parts {
            if self.entry(part.allotment.place).is_some_and(|entry| entry.roll(now)) {
                self.set_timer(part.allotment.place, Some(now)); // Existing waiters are served at the next tick.
            }
        }
        let refused = match reserve(&self.notes, parts, |_| Claim::New, now) {
            Err(refused) if refused.why.is_dry() => refused,
            known @ (Ok(_) | Err(_)) => return Asked::Known(known),
        };
        let lacking = lacking(parts, refused.part, now);
        for part in &lacking {
            let place = parts[*part].allotment.place;
            if self.entry(place).is_some_and(|entry| entry.waiting.len() >= MOST_WAITERS) {
                let why = Why::Crowded { most: MOST_WAITERS };
                return Asked::Known(Err(Refused { part: *part, why }));
            }
        }
        self.next_ticket += 1;
        let ticket = self.next_ticket;
        let waiter = Waiter {
            parts: parts.iter().map(|part| (Arc::clone(part.allotment), part.amount.max(1))).collect(),
            asked_at: now,
            deadline,
        };
        self.waiters.insert(ticket, waiter);
        self.deadlines.insert((deadline, ticket));
        for part in lacking {
            let place = parts[part].allotment.place;
            self.queue_at(place, ticket, now);
        }
        ticketed(Ticket(ticket));
        Asked::Wait(Ticket(ticket))
    }

    fn queue_at(&mut self, place: u32, ticket: u64, now: NodeTime) {
        let Some(waiter) = self.waiters.get(&ticket) else { return };
        let of_allotment = waiter.parts.iter().filter(|(allotment, _)| allotment.place == place);
        let amount = of_allotment.fold(0, |sum: Amount, (_, amount)| sum.saturating_add(*amount));
        if let Some(entry) = self.entry(place) {
            entry.join_queue(ticket, amount);
        }
        self.ask_on(place, now);
    }

    pub(in crate::wallet) fn cancel(&mut self, ticket: Ticket) {
        self.forget_waiter(ticket.0);
    }

    fn forget_waiter(&mut self, ticket: u64) {
        let Some(waiter) = self.waiters.remove(&ticket) else { return };
        self.deadlines.remove(&(waiter.deadline, ticket));
        for (allotment, _) in &waiter.parts {
            self.forget_at(allotment.place, ticket);
        }
    }

    /// Serves an allotment's waiters in order, until the balance is too low for the next one.
    pub(super) fn serve(&mut self, place: u32, now: NodeTime, woken: &mut Vec<Woken>) {
        loop {
            let Some(entry) = self.entry(place) else { return };
            let Some(ticket) = entry.waiting.keys().next().copied() else {
                break;
            };
            let Some(waiter) = self.waiters.get(&ticket) else {
                self.forget_at(place, ticket);
                continue;
            };
            match waiter.try_reserve(self, ticket, now) {
                Err(refused) if refused.why.is_dry() => {
                    let lacks_at = waiter.parts[refused.part].0.place;
                    // If both allotments are short, the request stays queued here, so both are requested concurrently.
                    if lacks_at == place || waiter.lacks_at(place, now) {
                        break;
                    }
                    // This allotment has enough, so the request waits at the other one.
                    self.forget_at(place, ticket);
                    self.queue_at(lacks_at, ticket, now);
                }
                result @ (Ok(_) | Err(_)) => {
                    self.forget_waiter(ticket);
                    woken.push(Woken { ticket: Ticket(ticket), result });
                }
            }
        }
        self.ask_on(place, now);
    }

    fn forget_at(&mut self, place: u32, ticket: u64) {
        if let Some(entry) = self.entry(place) {
            entry.leave_queue(ticket);
        }
    }

    /// Schedules another lease request, now or later, if requests are still waiting.
    fn ask_on(&mut self, place: u32, now: NodeTime) {
        let Some(entry) = self.entry(place) else { return };
        if !entry.waiting.is_empty() && now >= entry.ask_again_at {
            self.make_urgent(place);
        }
        self.reschedule(place, now);
    }

    /// Ends the waits whose deadline has passed.
    pub(super) fn expire(&mut self, now: NodeTime, woken: &mut Vec<Woken>) {
        while let Some((deadline, ticket)) = self.deadlines.first().copied() {
            if deadline > now {
                break;
            }
            let waiter = self.waiters.get(&ticket);
            let last_try = waiter.map(|waiter| {
                waiter.try_reserve(self, ticket, now).map_err(|refused| waiter.too_late(self, refused))
            });
            self.forget_waiter(ticket);
            self.deadlines.remove(&(deadline, ticket));
            if let Some(result) = last_try {
                woken.push(Woken { ticket: Ticket(ticket), result });
            }
        }
    }

    /// Ends all waits.
    pub(super) fn dismiss(&mut self, now: NodeTime) -> Vec<Woken> {
        let mut woken = Vec::new();
        while let Some((ticket, waiter)) = self.waiters.first_key_value() {
            let (ticket, result) = (*ticket, waiter.try_reserve(self, *ticket, now));
            self.forget_waiter(ticket);
            woken.push(Woken { ticket: Ticket(ticket), result });
        }
        woken
    }
}

/// The indexes of all parts that are short, so that their leases are requested together. `known` is always included.
fn lacking(parts: &[Part<'_>], known: usize, now: NodeTime) -> SmallVec<[usize; 4]> {
    let lacks = |part: &Part<'_>| part.allotment.avail(now) < part.amount.max(1);
    (0..parts.len()).filter(|at| *at == known || lacks(&parts[*at])).collect()
}
