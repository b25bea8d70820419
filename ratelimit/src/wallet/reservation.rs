//! A request's reservation across all its budgets. It is taken atomically and ends exactly once. It is released on
//! drop, so no code path can leak one.
//!
//! A *piece* is what a portion has taken from one lease.
//!
//! A reservation ends in one of two ways. If it is dropped, its amounts are released. Otherwise `spend` turns it into a
//! `PendingSettlement`, whose `record` adds the usage to a row. The wallet's `SharedState` collects those rows and
//! counts the open reservations.

use std::mem;
use std::sync::Arc;

use smallvec::SmallVec;

use super::balance::{Paid, Taken};
use super::local_bucket::{LeaseHandle, LocalBucket, Portion, Precedence};
use super::refused::{RefusalReason, Refused};
use super::shared::SharedState;
use crate::fault::{self, PlantedFault};
use crate::quota_state::command::LeaseId;
use crate::quota_state::rows::{Row, RowKey};
use crate::time::NodeTime;
use crate::unit::Amount;

/// A request with up to this many budgets needs no heap allocation. Four covers organization, team, user and model.
const INLINE_PORTIONS: usize = 4;

/// The amount that one portion has reserved from one lease.
#[derive(Debug)]
struct Piece {
    portion: usize,
    handle: Arc<LeaseHandle>,
    taken: Taken,
    /// Set if the piece was settled before the rest of the reservation.
    prepaid: Option<Paid>,
}

/// The amounts that one request has reserved from a wallet, with one portion per budget.
#[must_use = "dropping a reservation releases it"]
#[derive(Debug)]
pub struct WalletReservation {
    id: u64,
    portion_count: usize,
    /// One per portion at first. A portion gets another piece if it is extended from a newer lease, as happens after
    /// the end of a window.
    pieces: SmallVec<Piece, INLINE_PORTIONS>,
    /// Only set if no budget applies. Other reservations reach the shared state through their leases, so that requests
    /// do not all contend on one reference count.
    shared: Option<Arc<SharedState>>,
}

/// The amount reserved from one lease, as the journal records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReservedPortion {
    /// The index of the portion.
    pub portion: usize,
    /// The lease. `None` if the allowance is used before the first lease arrives.
    pub lease: Option<LeaseId>,
    /// The amount from the lease.
    pub leased: Amount,
    /// The amount from the allowance.
    pub allowance: Amount,
}

/// The cost of one portion of a settled reservation, as the journal records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PaidPortion {
    /// The index of the portion.
    pub portion: usize,
    /// The lease. `None` if the first lease has not arrived yet.
    pub lease: Option<LeaseId>,
    /// The amounts paid within and beyond the lease.
    pub paid: Paid,
}

/// A reservation that is settled, but whose usage is not yet in a row. The caller should write its journal record, and
/// then call `record`.
///
/// The leader may learn of the spend before the journal record is written. If the node crashes in between, the restart
/// counts the whole reservation as spent.
#[must_use = "the spend must be recorded in a row"]
#[derive(Debug)]
pub struct PendingSettlement {
    id: u64,
    pieces: SmallVec<SpentPiece, INLINE_PORTIONS>,
    /// Only set if there are no pieces, as in `WalletReservation`.
    shared: Option<Arc<SharedState>>,
}

/// The amount that one portion has spent from one lease.
#[derive(Debug)]
struct SpentPiece {
    portion: usize,
    handle: Arc<LeaseHandle>,
    paid: Paid,
}

impl PendingSettlement {
    /// The reservation ID.
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// The cost of each portion. If the first lease arrives before the journal record is written, later calls return
    /// that lease's ID.
    pub fn portions(&self) -> impl Iterator<Item = PaidPortion> {
        self.pieces.iter().map(|piece| PaidPortion {
            portion: piece.portion,
            lease: piece.handle.id.get().copied(),
            paid: piece.paid,
        })
    }

    /// Adds the request's usage to the next report to the leader.
    pub fn record(mut self, (key, row): (impl Into<Arc<RowKey>>, Row)) {
        // Emptying both fields keeps `Drop` from ending the reservation a second time.
        let pieces = mem::take(&mut self.pieces);
        let shared = self.shared.take();
        if let Some(shared) = pieces.first().map(|piece| &piece.handle.shared).or(shared.as_ref()) {
            shared.record(self.id, key.into(), &row);
        }
    }
}

impl Drop for PendingSettlement {
    /// Ends the reservation without a row, unless `record` has ended it.
    fn drop(&mut self) {
        let shared = self.pieces.first().map(|piece| &piece.handle.shared).or(self.shared.as_ref());
        if let Some(shared) = shared {
            shared.end(self.id);
        }
    }
}

/// Reserves all of `portions` or nothing. `precedence` tells for each local bucket whether the request is first in its
/// wait queue, and so may use the amount that is set aside for it.
pub(super) fn reserve(
    shared: &Arc<SharedState>,
    portions: &[Portion<'_>],
    precedence: impl Fn(&LocalBucket) -> Precedence,
    now: NodeTime,
) -> Result<WalletReservation, Refused> {
    if shared.is_draining() {
        // No particular portion is the cause, so the first one is named.
        return Err(Refused { portion: 0, reason: RefusalReason::Draining });
    }
    let mut pieces: SmallVec<Piece, INLINE_PORTIONS> = SmallVec::new();
    for (portion, Portion { local_bucket, amount }) in portions.iter().enumerate() {
        // Take at least 1, because a lease may be closed as soon as nothing is reserved from it.
        match local_bucket.take((*amount).max(1), precedence(local_bucket), now) {
            Ok((handle, taken)) => pieces.push(Piece { portion, handle, taken, prepaid: None }),
            Err(reason) => {
                release_pieces(&pieces);
                return Err(Refused { portion, reason });
            }
        }
    }
    // The shared state has several locks, to reduce contention. The index of any local bucket selects one of them.
    let lock_hint = pieces.last().map_or(0, |piece| piece.handle.index);
    let id = shared.begin(lock_hint);
    let shared = if pieces.is_empty() { Some(Arc::clone(shared)) } else { None };
    Ok(WalletReservation { id, portion_count: portions.len(), pieces, shared })
}

fn release_pieces(pieces: &[Piece]) {
    for piece in pieces {
        piece.handle.release(piece.taken);
    }
}

impl WalletReservation {
    /// The reservation's ID in this session's journal.
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// The reserved amounts, by lease.
    pub fn reserved_portions(&self) -> impl Iterator<Item = ReservedPortion> {
        self.pieces.iter().map(|piece| ReservedPortion {
            portion: piece.portion,
            lease: piece.handle.id.get().copied(),
            leased: piece.taken.leased,
            allowance: piece.taken.allowance,
        })
    }

    /// The amount reserved for one portion.
    pub fn amount(&self, portion: usize) -> Amount {
        let of_portion = self.pieces.iter().filter(|piece| piece.portion == portion);
        of_portion.fold(0, |sum: Amount, piece| sum.saturating_add(piece.taken.total()))
    }

    /// Extends every portion or none. `more` has one amount per portion, in order. If the reservation's own lease
    /// cannot provide an amount, the local bucket's current lease is used.
    pub fn extend(&mut self, more: &[Amount], now: NodeTime) -> Result<(), Refused> {
        let mut added: SmallVec<Piece, INLINE_PORTIONS> = SmallVec::new();
        for (portion, &amount) in more.iter().take(self.portion_count).enumerate() {
            if amount == 0 {
                continue;
            }
            match self.take_more(portion, amount, now) {
                Ok(piece) => added.push(piece),
                Err(reason) => {
                    release_pieces(&added);
                    return Err(Refused { portion, reason });
                }
            }
        }
        // Ask for more now if a lease no longer covers what running streams are expected to need.
        for local_bucket in added.iter().filter_map(|piece| piece.handle.local_bucket.upgrade()) {
            local_bucket.restock_for_streams(now);
        }
        self.join(added);
        Ok(())
    }

    /// Takes `amount` more for one portion.
    fn take_more(&self, portion: usize, amount: Amount, now: NodeTime) -> Result<Piece, RefusalReason> {
        let last = self.pieces.iter().rev().find(|piece| piece.portion == portion);
        let last = last.expect("every part has at least one portion");
        if last.handle.shared.is_draining() {
            return Err(RefusalReason::Draining);
        }
        // Try the lease that the portion already uses, so that the request stays in the same window. A running request
        // has the same precedence as the first waiter.
        if let Some(taken) = last.handle.take(amount, Precedence::First, now) {
            if fault::planted(PlantedFault::GrowthUntaken) {
                last.handle.release(taken);
            }
            return Ok(Piece { portion, handle: Arc::clone(&last.handle), taken, prepaid: None });
        }
        let local_bucket = last.handle.local_bucket.upgrade().ok_or(RefusalReason::NeedsLease)?;
        let (handle, taken) = local_bucket.take(amount, Precedence::First, now)?;
        Ok(Piece { portion, handle, taken, prepaid: None })
    }

    /// Adds `other`, which must have the same portions in the same order. If an extension has to wait for a lease, it
    /// is granted as a separate reservation, and this joins the two.
    pub fn merge(&mut self, mut other: Self) {
        // Without its pieces, `other` releases nothing on drop, and cannot reach the shared state. So end it here.
        let pieces = mem::take(&mut other.pieces);
        if let Some(piece) = pieces.first() {
            piece.handle.shared.end(other.id);
        }
        self.join(pieces);
    }

    /// Adds pieces. One for the same portion and lease as an existing piece is merged into it.
    fn join(&mut self, added: SmallVec<Piece, INLINE_PORTIONS>) {
        for piece in added {
            let same =
                |own: &&mut Piece| own.portion == piece.portion && Arc::ptr_eq(&own.handle, &piece.handle);
            match self.pieces.iter_mut().find(same) {
                Some(own) => {
                    own.taken.leased = own.taken.leased.saturating_add(piece.taken.leased);
                    own.taken.allowance = own.taken.allowance.saturating_add(piece.taken.allowance);
                }
                None => self.pieces.push(piece),
            }
        }
    }

    /// Settles one portion now, at a cost of `actual`, so that a rolling bucket can refill while the request runs. The
    /// cost that is later passed to `spend` for this portion is ignored.
    pub fn prepay(&mut self, portion: usize, actual: Amount) {
        let unpaid = self.pieces.iter_mut().find(|own| own.portion == portion && own.prepaid.is_none());
        // The bucket of an exact lease refills anyway. The amount stays reserved, so that a retry can use it again.
        let Some(piece) = unpaid.filter(|piece| !piece.handle.is_counted()) else { return };
        let taken = mem::take(&mut piece.taken);
        piece.prepaid = Some(piece.handle.settle(taken, actual));
    }

    /// Calls `spend` and then `PendingSettlement::record`, for callers that keep no journal.
    pub fn settle(self, actual: &[Amount], row: (impl Into<Arc<RowKey>>, Row)) {
        self.spend(actual).record(row);
    }

    /// Settles the reservation. `actual` has the cost of each portion, in order; a missing portion costs what was
    /// reserved. The unused amount is released immediately.
    pub fn spend(mut self, actual: &[Amount]) -> PendingSettlement {
        // Taking the pieces, and `shared` below, leaves nothing for `Drop` to release or end.
        let pieces = mem::take(&mut self.pieces);
        let mut paid: SmallVec<Paid, INLINE_PORTIONS> = SmallVec::with_capacity(pieces.len());
        for (at, piece) in pieces.iter().enumerate() {
            if let Some(prepaid) = piece.prepaid {
                // Release what an extension has added since the prepayment.
                piece.handle.release(piece.taken);
                paid.push(prepaid);
            } else {
                let cost = piece_cost(&pieces, at, actual);
                paid.push(piece.handle.settle(piece.taken, cost));
            }
        }

        let spent = pieces.into_iter().zip(paid);
        let pieces =
            spent.map(|(Piece { portion, handle, .. }, paid)| SpentPiece { portion, handle, paid }).collect();
        PendingSettlement { id: self.id, pieces, shared: self.shared.take() }
    }

    /// Releases the reservation of a request that never reached an upstream.
    pub fn release(self) {
        drop(self);
    }
}

/// The cost that the piece at index `at` pays. For example, if a portion has pieces of 100 and 50 and costs 170, they
/// pay 100 and 70.
fn piece_cost(pieces: &[Piece], at: usize, actual: &[Amount]) -> Amount {
    let piece = &pieces[at];
    let Some(actual) = actual.get(piece.portion) else { return piece.taken.total() };
    // A portion's earlier pieces pay first. Its last piece pays the rest, even if that exceeds what it reserved.
    let earlier = pieces[..at].iter().filter(|other| other.portion == piece.portion);
    let left = actual.saturating_sub(earlier.map(|other| other.taken.total()).sum());
    let is_last = !pieces[at + 1..].iter().any(|other| other.portion == piece.portion);
    if is_last { left } else { left.min(piece.taken.total()) }
}

impl Drop for WalletReservation {
    /// Releases and ends the reservation. After `spend`, the fields are empty and this does nothing.
    fn drop(&mut self) {
        release_pieces(&self.pieces);
        let shared = self.pieces.first().map(|piece| &piece.handle.shared).or(self.shared.as_ref());
        if let Some(shared) = shared {
            shared.end(self.id);
        }
    }
}
