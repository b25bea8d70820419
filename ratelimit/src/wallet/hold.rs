//! A request's reservation across all its budgets. It is taken atomically and ends exactly once. It is released on
//! drop, so no code path can leak one.

use std::mem;
use std::sync::Arc;

use smallvec::SmallVec;

use super::allotment::{Allotment, Claim, Leased, Part};
use super::balance::{Paid, Taken};
use super::notes::Notes;
use super::refused::{Refused, Why};
use crate::fault::{self, Fault};
use crate::ledger::command::LeaseId;
use crate::ledger::rows::{Row, RowKey};
use crate::time::NodeTime;
use crate::unit::Amount;

/// Budgets per request that need no heap allocation: organization, team, user and model.
const USUAL_PARTS: usize = 4;

/// The amount that one part has reserved from one lease.
#[derive(Debug)]
struct Piece {
    part: usize,
    leased: Arc<Leased>,
    taken: Taken,
}

/// The amounts that one request has reserved from a wallet, with one part per budget.
#[must_use = "dropping a reservation releases it"]
#[derive(Debug)]
pub struct Hold {
    number: u64,
    parts: usize,
    /// In part order. A part has several portions after an extension past the end of a window.
    pieces: SmallVec<[Piece; USUAL_PARTS]>,
    /// Only set if no budget applies. Other reservations reach the shared state through their leases, so that requests
    /// do not all contend on one reference count.
    notes: Option<Arc<Notes>>,
}

/// The amount reserved from one lease, as the journal records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldPart {
    /// The index of the part.
    pub part: usize,
    /// The lease. `None` if the allowance is used before the first lease arrives.
    pub lease: Option<LeaseId>,
    /// The amount from the lease.
    pub leased: Amount,
    /// The amount from the allowance.
    pub lent: Amount,
}

/// The cost of one part of a settled reservation, as the journal records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PaidPart {
    /// The index of the part.
    pub part: usize,
    /// The lease. `None` if the first lease has not arrived yet.
    pub lease: Option<LeaseId>,
    /// The amounts paid within and beyond the lease.
    pub paid: Paid,
}

/// A reservation that is settled but not yet added to a row. Write its journal record now. The ledger may receive the
/// lease totals in the meantime. Until the record is written, a restart counts the reservation as fully spent.
#[must_use = "the spend must be recorded in a row"]
#[derive(Debug)]
pub struct Spending {
    number: u64,
    /// Also provides access to the shared state, as in `WalletReservation`.
    pieces: SmallVec<[Spent; USUAL_PARTS]>,
    notes: Option<Arc<Notes>>,
}

/// The amount that one part has spent from one lease.
#[derive(Debug)]
struct Spent {
    part: usize,
    leased: Arc<Leased>,
    paid: Paid,
}

impl Spending {
    /// The reservation ID.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// The cost of each part. If the first lease arrives before the journal record is written, later calls name it.
    pub fn parts(&self) -> impl Iterator<Item = PaidPart> {
        self.pieces.iter().map(|piece| PaidPart {
            part: piece.part,
            lease: piece.leased.id.get().copied(),
            paid: piece.paid,
        })
    }

    /// Adds the request's usage to the next report to the ledger.
    pub fn book(mut self, (key, row): (impl Into<Arc<RowKey>>, Row)) {
        let (pieces, notes) = (mem::take(&mut self.pieces), self.notes.take());
        if let Some(notes) = pieces.first().map(|piece| &piece.leased.notes).or(notes.as_ref()) {
            notes.book(self.number, key.into(), &row);
        }
    }
}

impl Drop for Spending {
    fn drop(&mut self) {
        let notes = self.pieces.first().map(|piece| &piece.leased.notes).or(self.notes.as_ref());
        if let Some(notes) = notes {
            notes.end(self.number);
        }
    }
}

/// Reserves all of `parts` or nothing. `precedence` tells for each allotment whether the request is its first waiter.
pub(super) fn reserve(
    notes: &Arc<Notes>,
    parts: &[Part<'_>],
    claim: impl Fn(&Allotment) -> Claim,
    now: NodeTime,
) -> Result<Hold, Refused> {
    if notes.is_closed() {
        return Err(Refused { part: 0, why: Why::Draining });
    }
    let mut pieces: SmallVec<[Piece; USUAL_PARTS]> = SmallVec::new();
    for (part, Part { allotment, amount }) in parts.iter().enumerate() {
        match allotment.take((*amount).max(1), claim(allotment), now) {
            Ok((leased, taken)) => pieces.push(Piece { part, leased, taken }),
            Err(why) => {
                give_back(&pieces);
                return Err(Refused { part, why });
            }
        }
    }
    let number = notes.begin(pieces.last().map_or(0, |piece| piece.leased.place));
    let own = pieces.is_empty().then(|| Arc::clone(notes));
    Ok(Hold { number, parts: parts.len(), pieces, notes: own })
}

fn give_back(pieces: &[Piece]) {
    for piece in pieces {
        piece.leased.release(piece.taken);
    }
}

impl Hold {
    /// The reservation's ID in this session's journal.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// The reserved amounts, by lease.
    pub fn held(&self) -> impl Iterator<Item = HeldPart> {
        self.pieces.iter().map(|piece| HeldPart {
            part: piece.part,
            lease: piece.leased.id.get().copied(),
            leased: piece.taken.leased,
            lent: piece.taken.lent,
        })
    }

    /// The amount reserved for one part.
    pub fn amount(&self, part: usize) -> Amount {
        let of_part = self.pieces.iter().filter(|piece| piece.part == part);
        of_part.fold(0, |sum: Amount, piece| sum.saturating_add(piece.taken.total()))
    }

    /// Extends every part or none. `more` has one amount per part, in order. If the reservation's own lease cannot
    /// provide an amount, the allotment's current lease is used.
    pub fn extend(&mut self, more: &[Amount], now: NodeTime) -> Result<(), Refused> {
        let mut added: SmallVec<[Piece; USUAL_PARTS]> = SmallVec::new();
        for (part, amount) in more.iter().take(self.parts).enumerate().filter(|(_, amount)| **amount > 0) {
            match self.take_more(part, *amount, now) {
                Ok(piece) => added.push(piece),
                Err(why) => {
                    give_back(&added);
                    return Err(Refused { part, why });
                }
            }
        }
        self.join(added);
        Ok(())
    }

    fn take_more(&self, part: usize, amount: Amount, now: NodeTime) -> Result<Piece, Why> {
        let last = self.pieces.iter().rev().find(|piece| piece.part == part);
        let last = last.expect("every part has at least one portion");
        if last.leased.notes.is_closed() {
            return Err(Why::Draining);
        }
        // Try the original lease first, because the request belongs to the window in which it began.
        if let Some(taken) = last.leased.take(amount, Claim::First, now) {
            if fault::planted(Fault::GrowthUntaken) {
                last.leased.release(taken);
            }
            return Ok(Piece { part, leased: Arc::clone(&last.leased), taken });
        }
        let allotment = last.leased.allotment.upgrade().ok_or(Why::Dry)?;
        let (leased, taken) = allotment.take(amount, Claim::First, now)?;
        Ok(Piece { part, leased, taken })
    }

    /// Merges in another reservation with the same parts in the same order: the result of waiting for an extension.
    pub fn absorb(&mut self, mut other: Self) {
        let pieces = mem::take(&mut other.pieces);
        if let Some(piece) = pieces.first() {
            piece.leased.notes.end(other.number);
        }
        self.join(pieces);
    }

    fn join(&mut self, added: SmallVec<[Piece; USUAL_PARTS]>) {
        for piece in added {
            let same = |own: &&mut Piece| own.part == piece.part && Arc::ptr_eq(&own.leased, &piece.leased);
            match self.pieces.iter_mut().find(same) {
                Some(own) => {
                    own.taken.leased = own.taken.leased.saturating_add(piece.taken.leased);
                    own.taken.lent = own.taken.lent.saturating_add(piece.taken.lent);
                }
                None => self.pieces.push(piece),
            }
        }
    }

    /// Calls `spend` and then `PendingSettlement::record`, for callers that keep no journal.
    pub fn settle(self, actual: &[Amount], row: (impl Into<Arc<RowKey>>, Row)) {
        self.spend(actual).book(row);
    }

    /// Settles the reservation. `actual` has the cost of each part, in order; a missing part costs what was reserved.
    /// The unused amount is released immediately.
    pub fn spend(mut self, actual: &[Amount]) -> Spending {
        let pieces = mem::take(&mut self.pieces);
        let paid: SmallVec<[Paid; USUAL_PARTS]> = (0..pieces.len())
            .map(|at| pieces[at].leased.settle(pieces[at].taken, pays(&pieces, at, actual)))
            .collect();
        let spent = pieces.into_iter().zip(paid);
        let pieces = spent.map(|(Piece { part, leased, .. }, paid)| Spent { part, leased, paid }).collect();
        Spending { number: self.number, pieces, notes: self.notes.take() }
    }

    /// Releases the reservation of a request that never reached an upstream.
    pub fn release(self) {
        drop(self);
    }
}

/// The cost that the portion at index `at` pays.
fn pays(pieces: &[Piece], at: usize, actual: &[Amount]) -> Amount {
    let piece = &pieces[at];
    let Some(actual) = actual.get(piece.part) else { return piece.taken.total() };
    // A part's earlier portions pay first. Its last portion pays the rest, even if that exceeds what it reserved.
    let earlier = pieces[..at].iter().filter(|other| other.part == piece.part);
    let left = actual.saturating_sub(earlier.map(|other| other.taken.total()).sum());
    let is_last = !pieces[at + 1..].iter().any(|other| other.part == piece.part);
    if is_last { left } else { left.min(piece.taken.total()) }
}

impl Drop for Hold {
    fn drop(&mut self) {
        give_back(&self.pieces);
        let notes = self.pieces.first().map(|piece| &piece.leased.notes).or(self.notes.as_ref());
        if let Some(notes) = notes {
            notes.end(self.number); // Not reached after `spend`, which moves the fields out.
        }
    }
}
