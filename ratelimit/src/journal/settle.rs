//! Builds the batches that a restarted node sends for its previous session, so that the ledger records every request
//! once and the buckets get back what was not spent.
//!
//! A batch of the previous session may have been applied without its response arriving, or may still be in transit and
//! arrive after these batches. The node may also crash again during recovery. All of this is harmless, because a
//! sequence number always has the same contents. If n is the last batch in the journal:
//!
//! ```text
//! … n    the batches in flight with the rows that they had, sent again only if the quota state has not applied them
//! n + 1  empty, because the old session may have used this number in a record that the crash lost
//! n + 2… all other rows, and the spend that had no lease
//! ```
//!
//! Lease items are the exception: they depend on the quota state's view of the leases, and carry totals, which can be
//! repeated safely. They are added from batch n + 2 onward.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::record::{FundingSource, Spent};
use super::replay::Replayed;
use super::state::JournalState;
use super::sums::{merge, sorted};
use crate::budget::BucketName;
use crate::fault::{self, PlantedFault};
use crate::quota_state::command::{Batch, Item, Keep, LeaseId, SessionId, Target};
use crate::quota_state::limits::{MAX_BATCH_ROWS, MAX_BATCHES_IN_FLIGHT, MAX_ITEMS};
use crate::quota_state::outcome::{LeaseRecord, UnfinishedSession};
use crate::quota_state::rows::{Row, RowKey};
use crate::unit::Amount;

/// Max items, and max rows, per recovery batch.
const MAX_BATCH_SIZE: usize = 4096;
const _: () =
    assert!(MAX_BATCH_SIZE <= MAX_ITEMS && MAX_BATCH_SIZE <= MAX_BATCH_ROWS, "exceeds the batch limits");

/// The step that remains after the batches are applied: closing the session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingClose {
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

/// Returns the batches to send, and the close that follows them. Send them in order, and repeat each until it gets a
/// response. `unfinished` is the quota state's view of the session. `replayed` is `None` if the journal is lost, in
/// which case the balance of every lease is forfeited.
///
/// If the item count of a response differs from that of its batch, the response is for a batch of the previous session
/// that arrived first and may have changed leases. In that case, fetch the session's state again and repeat the call.
pub fn settle_previous_session(
    unfinished: &UnfinishedSession,
    replayed: Option<&Replayed>,
) -> Result<(Vec<Batch>, PendingClose), WrongSession> {
    let session = unfinished.session;
    let Some(replayed) = replayed else {
        let forfeited = unfinished.leases.iter().filter_map(remainder).collect();
        return Ok((Vec::new(), PendingClose { session, forfeited }));
    };
    let got = replayed.opened().session;
    if got != session {
        return Err(WrongSession { expected: session, got });
    }

    let next_sequence = unfinished.last_sequence.saturating_add(1);
    let mut contents = batch_contents(replayed, next_sequence);
    if replayed.truncation.is_some() && unfinished.last_sequence > replayed.state.sent {
        // The journal is damaged, and the quota state has applied batches whose records were cut off. Those batches
        // carried the rows that the journal still lists as unsent, so sending them would count them twice.
        for content in &mut contents {
            content.rows.clear();
        }
    }

    let first_in_flight = first_in_flight(&replayed.state);
    let last_planned = first_in_flight.saturating_add(contents.len() as u64 - 1);
    // An earlier attempt at recovery can have sent batches up to `last_planned`. If the quota state has applied even
    // later ones, the end of the journal must be missing.
    let complete = replayed.complete && unfinished.last_sequence <= last_planned;
    let LeaseReport { items, forfeited } = report_leases(unfinished, replayed, complete);

    let numbered = (first_in_flight..).zip(contents);
    let unapplied = numbered.filter(|(sequence, _)| *sequence >= next_sequence).collect();
    // Lease items start at batch n + 2, or at the next unapplied batch if that is later.
    let first_with_leases = next_sequence.max(replayed.state.sent.saturating_add(FIXED_BATCHES));
    let batches = build_batches(session, first_with_leases, unapplied, items);
    Ok((batches, PendingClose { session, forfeited }))
}

/// The unreported rows of a journal whose quota state no longer exists, as when a regional group is lost. They are
/// split into chunks that are the same on every call.
///
/// `last_applied` is the session's last batch according to a copy of that quota state. Without it, or if the copy is
/// out of date, the batch that was in flight is left out, because it may have been applied.
pub fn unreported_rows(replayed: &Replayed, last_applied: Option<u64>) -> Vec<Vec<(RowKey, Row)>> {
    let opened = replayed.opened();
    let sent = replayed.state.sent;
    let last_sequence = match last_applied {
        // Only the journal's last batch can be unapplied. A copy that lacks more than that is out of date.
        Some(last) if last.saturating_add(1) >= sent => last,
        Some(_) | None => sent,
    };
    // Plan an ordinary recovery without leases, and keep only its rows, because there is no session left to close. The
    // session matches, so this cannot fail.
    let unfinished = UnfinishedSession {
        session: opened.session,
        incarnation: opened.incarnation,
        last_sequence,
        leases: Vec::new(),
    };
    let Ok((batches, _close)) = settle_previous_session(&unfinished, Some(replayed)) else {
        return Vec::new();
    };
    batches.into_iter().map(|batch| batch.rows).filter(|rows| !rows.is_empty()).collect()
}

/// The number of batches that never carry lease items: n and n + 1.
const FIXED_BATCHES: u64 = 2;

/// The part of a batch that is identical on every attempt.
#[derive(Default)]
struct BatchContent {
    rows: Vec<(RowKey, Row)>,
    /// The items for spend without a lease.
    unleased: Vec<Item>,
}

/// The oldest batch that may still have been in flight, or else the last batch.
fn first_in_flight(state: &JournalState) -> u64 {
    let oldest_possible = state.sent.saturating_sub(MAX_BATCHES_IN_FLIGHT as u64 - 1);
    state.reported.saturating_add(1).clamp(oldest_possible, state.sent)
}

/// The contents of the batches from `first_in_flight` on, without lease items.
fn batch_contents(replayed: &Replayed, next_sequence: u64) -> Vec<BatchContent> {
    let state = &replayed.state;
    let to_owned = |rows: Vec<(&Arc<RowKey>, &Row)>| {
        rows.into_iter().map(|(key, row)| ((**key).clone(), *row)).collect::<Vec<_>>()
    };
    let mut contents = Vec::new();
    for sequence in first_in_flight(state)..=state.sent {
        let has_rows = sequence == state.rows_sequence();
        let rows = if has_rows { to_owned(sorted(&state.in_flight)) } else { Vec::new() };
        contents.push(BatchContent { rows, unleased: Vec::new() });
    }
    contents.push(BatchContent::default());

    let mut rows = state.rows.clone();
    // A deliberate bug, which only the simulator switches on.
    if next_sequence > state.rows_sequence() && fault::planted(PlantedFault::RowsSentTwice) {
        merge(&mut rows, &state.in_flight);
    }
    // A request that never settled is recorded with its max usage, and marked as unknown.
    for open in state.open.values() {
        merge(&mut rows, [(&open.intent.key, &open.intent.as_unknown())]);
    }

    let mut unleased = spent_by_source(replayed).into_iter().filter_map(|(source, spent)| match source {
        FundingSource::Bucket(bucket) => Some(without_lease(bucket, spent)),
        FundingSource::Lease(_) => None,
    });
    // Split the rest into batches n + 2 and later.
    let mut rows = to_owned(sorted(&rows)).into_iter();
    loop {
        let content = BatchContent {
            rows: rows.by_ref().take(MAX_BATCH_SIZE).collect(),
            unleased: unleased.by_ref().take(MAX_BATCH_SIZE).collect(),
        };
        if content.rows.is_empty() && content.unleased.is_empty() {
            return contents;
        }
        contents.push(content);
    }
}

/// Builds the unapplied batches. Lease items go into those numbered `first_with_leases` or later, and into extra
/// batches if needed.
fn build_batches(
    session: SessionId,
    first_with_leases: u64,
    unapplied: Vec<(u64, BatchContent)>,
    leases: Vec<Item>,
) -> Vec<Batch> {
    let mut leases = leases.into_iter().peekable();
    let mut batches: Vec<Batch> = Vec::new();
    for (sequence, BatchContent { rows, unleased }) in unapplied {
        // The items for existing leases come first. Each item in `unleased` then opens and closes a lease of its own.
        let max = if sequence < first_with_leases { 0 } else { MAX_BATCH_SIZE };
        let items = leases.by_ref().take(max).chain(unleased).collect();
        batches.push(Batch { session, sequence, items, rows });
    }
    let mut sequence = batches.last().map_or(first_with_leases, |batch| batch.sequence.saturating_add(1));
    while leases.peek().is_some() {
        let items = leases.by_ref().take(MAX_BATCH_SIZE).collect();
        batches.push(Batch { session, sequence, items, rows: Vec::new() });
        sequence = sequence.saturating_add(1);
    }
    batches
}

/// Spend by source, counting open reservations as fully spent.
fn spent_by_source(replayed: &Replayed) -> BTreeMap<FundingSource, Spent> {
    let settled = replayed.state.spent.iter().map(|(source, spent)| (source.clone(), *spent));
    let mut spent: BTreeMap<FundingSource, Spent> = settled.collect();
    if fault::planted(PlantedFault::JournalForgotten) {
        return spent;
    }
    for portion in replayed.state.open.values().flat_map(|open| &open.portions) {
        let source = spent.entry(portion.source.clone()).or_default();
        *source = source.plus(portion.spent);
    }
    spent
}

/// What recovery does with the session's leases.
struct LeaseReport {
    /// The totals to send.
    items: Vec<Item>,
    /// The balances that the journal cannot prove to be unspent.
    forfeited: Vec<(LeaseId, Amount)>,
}

/// Compares each lease with the journal. `complete` says that no record is missing from the end of the journal.
fn report_leases(unfinished: &UnfinishedSession, replayed: &Replayed, complete: bool) -> LeaseReport {
    let mut spent = spent_by_source(replayed);
    let mut items = Vec::new();
    let mut forfeited = Vec::new();
    for record in &unfinished.leases {
        let journal = spent.remove(&FundingSource::Lease(record.lease)).unwrap_or_default();
        let known = merged_totals(record, journal);
        // The rest of a lease is returned only if the journal proves that it is unspent: the journal is complete, and
        // knows of all spend that the quota state knows of.
        let proven = complete && journal.leased >= record.settled && journal.overrun >= record.overrun;
        if proven {
            let returned = record.granted.saturating_sub(known.settled);
            items.push(item(Target::Lease(record.lease), LeaseRecord { returned, ..known }, Keep::Close));
        } else {
            // Report any spend that only the journal knows of. Closing the session then forfeits the rest.
            if (known.settled, known.overrun) != (record.settled, record.overrun) {
                items.push(item(Target::Lease(record.lease), known, Keep::Open));
            }
            forfeited.extend(remainder(&known));
        }
    }
    // Leases that the quota state does not list are already closed.
    LeaseReport { items, forfeited }
}

/// An item for spend that preceded the first lease. The quota state resolves the bucket name to a lease.
fn without_lease(bucket: BucketName, spent: Spent) -> Item {
    // `item` reads only the totals, so the lease ID is a placeholder.
    let placeholder = LeaseId { index: 0, generation: 0 };
    // Without a lease, all of the spend is overrun.
    let overrun = spent.leased.saturating_add(spent.overrun);
    let total = LeaseRecord { lease: placeholder, granted: 0, settled: 0, overrun, returned: 0 };
    item(Target::Current(bucket), total, Keep::Close)
}

/// The totals to report for a lease, never less than the quota state already has. Spend beyond the lease is overrun.
fn merged_totals(record: &LeaseRecord, journal: Spent) -> LeaseRecord {
    let capacity = record.granted.saturating_sub(record.returned);
    let settled = journal.leased.min(capacity);
    let overrun = journal.overrun.saturating_add(journal.leased - settled);
    LeaseRecord { settled: settled.max(record.settled), overrun: overrun.max(record.overrun), ..*record }
}

/// The amount that is neither spent nor returned.
fn remainder(record: &LeaseRecord) -> Option<(LeaseId, Amount)> {
    let rest = record.granted.saturating_sub(record.settled).saturating_sub(record.returned);
    (rest > 0).then_some((record.lease, rest))
}

/// An item that only reports a lease's totals, and asks for nothing.
const fn item(target: Target, total: LeaseRecord, keep: Keep) -> Item {
    let LeaseRecord { settled, overrun, returned, .. } = total;
    Item { target, want: 0, need: 0, settled, overrun, returned, idle: 0, keep }
}

#[cfg(test)]
#[path = "settle_test.rs"]
mod tests;
