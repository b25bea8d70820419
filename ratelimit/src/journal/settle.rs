//! Builds the batches that a restarted node sends for its previous session, so that the ledger records every request
//! once and gets back what was not spent.
//!
//! A batch of the previous session may have been applied without its response arriving, or may still be in transit and
//! arrive after these batches. The node may also crash again during recovery. All of this is harmless, because a
//! sequence number always has the same contents. If n is the last batch in the journal:
//!
//! ```text
//! n      only its rows, if the ledger has not applied it
//! n + 1  empty: stands in for a batch whose record may have been lost with the end of the journal
//! n + 2… all other rows, and the spend without a lease; identical on every attempt
//! ```
//!
//! Lease items depend on the ledger's view of the leases. They are added from batch n + 2 onward.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::record::{Place, Spent};
use super::replay::Replayed;
use super::sums::{in_order, merge};
use crate::budget::BucketName;
use crate::fault::{self, Fault};
use crate::ledger::command::{Batch, Item, Keep, LeaseId, SessionId, Target};
use crate::ledger::limits::{MOST_BATCH_ROWS, MOST_ITEMS};
use crate::ledger::outcome::{LeaseRecord, Unfinished};
use crate::ledger::rows::{Row, RowKey};
use crate::unit::Amount;

/// Max items, and max rows, per recovery batch.
const MOST_IN_BATCH: usize = 4096;
const _: () =
    assert!(MOST_IN_BATCH <= MOST_ITEMS && MOST_IN_BATCH <= MOST_BATCH_ROWS, "exceeds the ledger's limit");

/// The step that remains after the batches are applied: closing the session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    /// The session to close.
    pub session: SessionId,
    /// The amounts that closing will count as spent, because nothing proves that they are unspent.
    pub forfeited: Vec<(LeaseId, Amount)>,
}

/// The journal belongs to another session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected the journal of session {}, got session {}", .expected.0, .got.0)]
pub struct WrongSession {
    /// The session to settle.
    pub expected: SessionId,
    /// The session in the journal.
    pub got: SessionId,
}

/// Returns the batches to send, in order and each until it gets a response, and the close that follows them. `replayed`
/// is `None` if the journal is lost, in which case everything is forfeited.
///
/// A response whose item count differs from its batch's belongs to a batch of the previous session that arrived first
/// and may have changed leases. In that case, fetch the session's state again and repeat the call.
pub fn settle_old(
    unfinished: &Unfinished,
    replayed: Option<&Replayed>,
) -> Result<(Vec<Batch>, Ending), WrongSession> {
    let session = unfinished.session;
    let Some(replayed) = replayed else {
        let forfeited = unfinished.leases.iter().filter_map(rest).collect();
        return Ok((Vec::new(), Ending { session, forfeited }));
    };
    let got = replayed.opened().session;
    if got != session {
        return Err(WrongSession { expected: session, got });
    }
    let due = unfinished.last_sequence.saturating_add(1);
    let mut pieces = pieces(replayed, due);
    if replayed.cut.is_some() && unfinished.last_sequence > replayed.books.sent {
        // The ledger applied batches whose records were cut off. They carried the rows that the journal lists as
        // unsent.
        for (rows, _) in &mut pieces {
            rows.clear();
        }
    }
    let last = replayed.books.sent.saturating_add(pieces.len() as u64 - 1);
    // If the ledger has more batches than the journal and an earlier recovery explain, the journal's end is missing.
    let complete = replayed.complete && unfinished.last_sequence <= last;
    let (items, forfeited) = items(unfinished, replayed, complete);
    let left = (replayed.books.sent..).zip(pieces).filter(|(sequence, _)| *sequence >= due);
    let batches =
        numbered(session, due.max(replayed.books.sent.saturating_add(FIXED)), left.collect(), items);
    Ok((batches, Ending { session, forfeited }))
}

/// The number of batches that never carry lease items: n and n + 1.
const FIXED: u64 = 2;

/// Rows and spend without a lease: the part of a batch that is identical on every attempt.
type Piece = (Vec<(RowKey, Row)>, Vec<Item>);

/// The contents of batches n and later, without lease items.
fn pieces(replayed: &Replayed, due: u64) -> Vec<Piece> {
    let books = &replayed.books;
    let told = |rows: Vec<(&Arc<RowKey>, &Row)>| {
        rows.into_iter().map(|(key, row)| ((**key).clone(), *row)).collect::<Vec<_>>()
    };
    let in_flight = told(in_order(&books.in_flight));
    let mut pieces = vec![(in_flight, Vec::new()), Piece::default()];
    let mut rows = books.rows.clone();
    if due > books.sent && fault::planted(Fault::RowsSentTwice) {
        merge(&mut rows, &books.in_flight);
    }
    for open in books.open.values() {
        merge(&mut rows, [(&open.intent.key, &open.intent.as_unknown())]);
    }
    let mut spent = spent(replayed).into_iter().filter_map(|(place, spent)| match place {
        Place::Bucket(bucket) => Some(without_lease(bucket, spent)),
        Place::Lease(_) => None,
    });
    let mut rows = told(in_order(&rows)).into_iter();
    loop {
        let piece: Piece =
            (rows.by_ref().take(MOST_IN_BATCH).collect(), spent.by_ref().take(MOST_IN_BATCH).collect());
        if piece.0.is_empty() && piece.1.is_empty() {
            return pieces;
        }
        pieces.push(piece);
    }
}

/// Builds the remaining batches. Lease items go into those numbered `first` or later, and into extra batches if needed.
fn numbered(session: SessionId, first: u64, left: Vec<(u64, Piece)>, leases: Vec<Item>) -> Vec<Batch> {
    let mut leases = leases.into_iter().peekable();
    let mut batches: Vec<Batch> = Vec::new();
    for (sequence, (rows, named)) in left {
        // Lease items come first, so that an item that names a bucket gets a lease of its own.
        let most = if sequence < first { 0 } else { MOST_IN_BATCH };
        let items = leases.by_ref().take(most).chain(named).collect();
        batches.push(Batch { session, sequence, items, rows });
    }
    let mut sequence = batches.last().map_or(first, |batch| batch.sequence.saturating_add(1));
    while leases.peek().is_some() {
        let items = leases.by_ref().take(MOST_IN_BATCH).collect();
        batches.push(Batch { session, sequence, items, rows: Vec::new() });
        sequence = sequence.saturating_add(1);
    }
    batches
}

/// Spend by source, counting open reservations as fully spent.
fn spent(replayed: &Replayed) -> BTreeMap<Place, Spent> {
    let settled = replayed.books.spent.iter().map(|(place, spent)| (place.clone(), *spent));
    let mut spent: BTreeMap<Place, Spent> = settled.collect();
    if fault::planted(Fault::JournalForgotten) {
        return spent;
    }
    for part in replayed.books.open.values().flat_map(|open| &open.parts) {
        let place = spent.entry(part.place.clone()).or_default();
        *place = place.plus(part.spent);
    }
    spent
}

/// The items to report for the leases, and the amounts to forfeit.
fn items(
    unfinished: &Unfinished,
    replayed: &Replayed,
    complete: bool,
) -> (Vec<Item>, Vec<(LeaseId, Amount)>) {
    let mut spent = spent(replayed);
    let (mut items, mut forfeited) = (Vec::new(), Vec::new());
    for record in &unfinished.leases {
        let journal = spent.remove(&Place::Lease(record.lease)).unwrap_or_default();
        let known = told(record, journal);
        let proven = complete && journal.leased >= record.settled && journal.overrun >= record.overrun;
        if proven {
            let returned = record.granted.saturating_sub(known.settled);
            items.push(item(Target::Lease(record.lease), LeaseRecord { returned, ..known }, Keep::Close));
        } else {
            if (known.settled, known.overrun) != (record.settled, record.overrun) {
                items.push(item(Target::Lease(record.lease), known, Keep::Open));
            }
            forfeited.extend(rest(&known));
        }
    }
    // Leases that the ledger does not list are already closed.
    (items, forfeited)
}

/// An item for spend that preceded the first lease. The ledger resolves the bucket name to a lease.
fn without_lease(bucket: BucketName, spent: Spent) -> Item {
    let none = LeaseId { slot: 0, generation: 0 };
    let overrun = spent.leased.saturating_add(spent.overrun);
    let total = LeaseRecord { lease: none, granted: 0, settled: 0, overrun, returned: 0 };
    item(Target::Current(bucket), total, Keep::Close)
}

/// The totals to report for a lease, never less than the ledger already has. Spend beyond the lease is overrun.
fn told(record: &LeaseRecord, journal: Spent) -> LeaseRecord {
    let room = record.granted.saturating_sub(record.returned);
    let settled = journal.leased.min(room);
    let overrun = journal.overrun.saturating_add(journal.leased - settled);
    LeaseRecord { settled: settled.max(record.settled), overrun: overrun.max(record.overrun), ..*record }
}

/// The amount that is neither spent nor returned.
fn rest(record: &LeaseRecord) -> Option<(LeaseId, Amount)> {
    let rest = record.granted.saturating_sub(record.settled).saturating_sub(record.returned);
    (rest > 0).then_some((record.lease, rest))
}

const fn item(target: Target, total: LeaseRecord, keep: Keep) -> Item {
    let LeaseRecord { settled, overrun, returned, .. } = total;
    Item { target, want: 0, need: 0, settled, overrun, returned, idle: 0, keep }
}

#[cfg(test)]
#[path = "settle_test.rs"]
mod tests;
