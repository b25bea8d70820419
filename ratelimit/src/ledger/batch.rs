//! Applies a session's batch exactly once. The sequence number is checked first and the response is stored, so a batch
//! that is resent after a lost response or a leader change has no effect and gets the original response.

use super::Ledger;
use super::command::{Batch, Item, Keep, LeaseId, SessionId, Target};
use super::grant::Ask;
use super::lease::Recall;
use super::limits::{MOST_BATCH_ROWS, MOST_ITEMS, MOST_LEASES};
use super::outcome::{Answer, BatchVerdict, Field, ItemAnswer, Nudge, Rejected};
use super::session::Standing;
use crate::fault::{self, Fault};
use crate::unit::{Amount, MOST_AMOUNT};

impl Ledger {
    pub(super) fn batch(&mut self, batch: &Batch, nudges: &mut Vec<Nudge>) -> Answer {
        let answer = |verdict, items| Answer {
            session: batch.session,
            sequence: batch.sequence,
            at: self.now,
            verdict,
            items,
        };
        let Some(session) = self.sessions.get(&batch.session) else {
            return answer(BatchVerdict::NoSession, Vec::new());
        };
        if session.standing == Standing::Forgotten {
            // The process is alive and will move its unreported usage to a new session. Remove this session, so that
            // nothing more of it, such as a second copy of this batch, is applied as well.
            self.sessions.remove(&batch.session);
            return answer(BatchVerdict::NoSession, Vec::new());
        }
        let expected = session.last_sequence + 1;
        if batch.sequence != expected && !fault::planted(Fault::SequenceUnchecked) {
            return match &session.last_answer {
                Some(last) if last.sequence == batch.sequence => last.clone(),
                Some(_) | None => answer(BatchVerdict::OutOfSequence { expected }, Vec::new()),
            };
        }

        // The sequence number is consumed either way. Otherwise two batches could share it and get each other's
        // response.
        let (verdict, items) = if batch.items.len() > MOST_ITEMS || batch.rows.len() > MOST_BATCH_ROWS {
            (BatchVerdict::TooLarge, Vec::new())
        } else {
            for (key, row) in &batch.rows {
                self.book(key, row);
            }
            let items = batch.items.iter().map(|item| self.item(batch.session, item, nudges));
            (BatchVerdict::Applied, items.collect())
        };
        let answer =
            Answer { session: batch.session, sequence: batch.sequence, at: self.now, verdict, items };
        let now = self.now;
        if let Some(session) = self.sessions.get_mut(&batch.session) {
            session.last_sequence = batch.sequence;
            session.last_answer = Some(answer.clone());
            session.heard_at = now;
            session.standing = session.standing.heard();
        }
        answer
    }

    /// Applies one item atomically.
    fn item(&mut self, session: SessionId, item: &Item, nudges: &mut Vec<Nudge>) -> ItemAnswer {
        let slot = match self.resolve(session, item) {
            Ok(slot) => slot,
            Err(rejected) => return ItemAnswer::Rejected(rejected),
        };
        self.absorb(slot, item);
        let bucket = self.leases[slot].bucket;
        let answer = match item.keep {
            Keep::Close => {
                self.end_lease(slot);
                ItemAnswer::Closed
            }
            Keep::Open => {
                let ask = Ask { want: item.want, need: item.need, idle: item.idle };
                ItemAnswer::Lease(self.grant(slot, ask, nudges))
            }
        };
        self.tell_denied(bucket, nudges);
        answer
    }

    /// Finds or creates the lease that an item refers to. Nothing is created for an invalid item.
    fn resolve(&mut self, session: SessionId, item: &Item) -> Result<u32, Rejected> {
        let bucket = match &item.target {
            Target::Lease(id) => {
                let slot = self.own_lease(session, *id)?;
                self.check_totals(slot, item)?;
                return Ok(slot);
            }
            Target::Current(_) | Target::Next(_) if self.leases.len() >= MOST_LEASES => {
                return Err(Rejected::full("leases", MOST_LEASES));
            }
            Target::Current(name) => {
                check_new(item)?;
                match item.keep {
                    Keep::Open => self.current_bucket(name)?,
                    Keep::Close => self.bucket_to_charge(name)?,
                }
            }
            Target::Next(name) => {
                check_new(item)?;
                self.next_bucket(name)?
            }
        };
        self.lease_in(bucket, session)
    }

    fn own_lease(&self, session: SessionId, id: LeaseId) -> Result<u32, Rejected> {
        let lease = self.leases.get(id.slot).ok_or(Rejected::UnknownLease)?;
        if self.leases.generation(id.slot) != id.generation {
            return Err(Rejected::UnknownLease);
        }
        if lease.session == session { Ok(id.slot) } else { Err(Rejected::NotYours) }
    }

    /// Checks that totals only grow and do not exceed what was granted.
    fn check_totals(&self, slot: u32, item: &Item) -> Result<(), Rejected> {
        let lease = &self.leases[slot];
        for (field, got, before) in
            [(Field::Settled, item.settled, lease.settled), (Field::Returned, item.returned, lease.returned)]
        {
            if got < before {
                return Err(Rejected::Impossible { field, bound: before, got });
            }
        }
        let ended = item.settled.saturating_add(item.returned);
        if ended > lease.granted {
            let field = Field::SettledAndReturned;
            return Err(Rejected::Impossible { field, bound: lease.granted, got: ended });
        }
        check_overrun(lease.overrun, item.overrun)
    }

    /// Records the increase of the item's totals over the stored ones.
    fn absorb(&mut self, slot: u32, item: &Item) {
        self.mint(self.leases[slot].bucket);
        let lease = &self.leases[slot];
        let returned = item.returned - lease.returned;
        let settled = item.settled - lease.settled;
        let overrun = item.overrun.saturating_sub(lease.overrun);
        if returned > 0 {
            self.give_back(slot, returned);
        }
        if settled > 0 {
            self.spend(slot, settled);
        }
        if overrun > 0 {
            self.overrun(slot, overrun);
        }
        self.cover(slot);
        let now = self.now;
        let lease = &mut self.leases[slot];
        if matches!(lease.recall, Recall::Asked(_)) {
            lease.recall = Recall::Answered(now);
        }
    }

    /// Refills a rolling bucket up to now. Call this before recording spend, because a bucket that was full gained
    /// nothing in the meantime.
    pub(super) fn mint(&mut self, bucket: u32) {
        if self.borrower().is_some() {
            return self.refill(bucket);
        }
        let bucket = &mut self.buckets[bucket];
        if let Some(entry) = self.budgets.get(&bucket.budget) {
            bucket.mint(entry, self.now);
        }
    }

    /// The part of a bucket that is neither spent nor leased.
    pub(super) fn free(&self, slot: u32) -> i128 {
        let bucket = &self.buckets[slot];
        self.budgets.get(&bucket.budget).map_or(0, |entry| bucket.free(&entry.budget))
    }

    /// Moves an unspent amount from a lease back to its bucket.
    pub(super) fn give_back(&mut self, slot: u32, amount: Amount) {
        let lease = &mut self.leases[slot];
        lease.returned += amount;
        let bucket = &mut self.buckets[lease.bucket];
        bucket.outstanding -= amount;
        if fault::planted(Fault::ReturnedTwice) {
            bucket.adjusted += i64::try_from(amount).unwrap_or(0);
        }
    }

    /// Moves a leased amount to spent.
    pub(super) fn spend(&mut self, slot: u32, amount: Amount) {
        let lease = &mut self.leases[slot];
        lease.settled += amount;
        let bucket = &mut self.buckets[lease.bucket];
        bucket.outstanding -= amount;
        bucket.spent += amount;
        self.spend_reserved(slot, amount);
    }
}

/// A new lease cannot have settled or returned anything, but it can have overrun from an allowance.
fn check_new(item: &Item) -> Result<(), Rejected> {
    match item.settled.max(item.returned) {
        0 => check_overrun(0, item.overrun),
        got => Err(Rejected::Impossible { field: Field::SettledAndReturned, bound: 0, got }),
    }
}

fn check_overrun(before: Amount, got: Amount) -> Result<(), Rejected> {
    let field = Field::Overrun;
    match got {
        got if got < before => Err(Rejected::Impossible { field, bound: before, got }),
        got if got > MOST_AMOUNT => Err(Rejected::Impossible { field, bound: MOST_AMOUNT, got }),
        _ => Ok(()),
    }
}
