//! The state that results from applying journal records in order. Replay rebuilds it from a file. The writer may also
//! maintain it, and a checkpoint is then a copy of it.
//!
//! `hold` is the ID of a reservation. A *funding source* is the lease or bucket that an amount was taken from. A
//! reservation has one portion per source. A *checkpoint* starts each later journal file, and is written in several
//! *chunks*.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::record::{CheckpointEntry, FundingSource, Intent, OpenReservation, Opened, Portion, Record};
use super::sums::{OpenReservations, RowsByKey, SpentBySource, merge, sorted, subtract};
use crate::budget::BucketName;
use crate::fault::{self, PlantedFault};
use crate::quota_state::command::LeaseId;
use crate::quota_state::limits::MAX_BATCH_ROWS;
use crate::quota_state::rows::{Row, RowKey};

/// Max funding sources per reservation. Far more than the number of budgets that match one request.
pub const MAX_PORTIONS: usize = 64;

/// The accumulated state of a session's journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JournalState {
    /// The session that owns the journal.
    pub(super) opened: Opened,
    pub(super) phase: Phase,
    /// Spend of finished requests.
    pub(super) spent: SpentBySource,
    /// The reservations that are neither settled nor released.
    pub(super) open: OpenReservations,
    /// The IDs of the open reservations that have a portion on a bucket without a lease yet. When that lease arrives,
    /// only these reservations have to be updated.
    pub(super) unleased: BTreeSet<u64>,
    /// Settled rows that have not been sent in a batch.
    pub(super) rows: RowsByKey,
    /// Sequence number of the last batch sent.
    pub(super) sent: u64,
    /// The rows that are sent and not acknowledged. Of the batches in flight, only one has rows.
    pub(super) in_flight: RowsByKey,
    /// The number of batches that were sent after that one.
    pub(super) sent_after_rows: u64,
    /// Sequence number of the last batch that the quota state acknowledged.
    pub(super) reported: u64,
}

/// The lifecycle phase of a journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// No record has been applied.
    #[default]
    Empty,
    /// This many checkpoint chunks are still missing.
    Restoring(u32),
    /// The journal accepts records.
    Open,
    /// The session shut down cleanly.
    Clean,
}

/// What happened to the last batch with rows of a session that the quota state has closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastBatch {
    /// The batch was sent once and refused because the session is unknown. Its rows are reported again.
    Refused,
    /// The batch was sent more than once. The first copy may have been applied, so its rows are not reported again.
    Unknown,
}

/// A record that is inconsistent with the records before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordOrderError {
    /// The first record is neither `Opened` nor a checkpoint.
    NotOpened,
    /// An `Opened` or checkpoint record in a journal that is already open.
    OpenedAgain,
    /// Another record interrupts a checkpoint.
    Unfinished {
        /// The number of missing checkpoint chunks.
        missing_chunks: u32,
    },
    /// A record after `Clean`.
    AfterEnd,
    /// The reservation is already open.
    DuplicateReservation {
        /// The reservation ID.
        hold: u64,
    },
    /// The reservation is not open.
    UnknownReservation {
        /// The reservation ID.
        hold: u64,
    },
    /// The reservation has more than `MAX_PORTIONS` portions.
    TooManyPortions {
        /// The reservation ID.
        hold: u64,
    },
    /// The batch has rows that were not settled or were already sent.
    NotSettled {
        /// The batch's sequence number.
        sequence: u64,
    },
    /// The batch has more rows than the quota state accepts.
    TooManyRows {
        /// The batch's sequence number.
        sequence: u64,
    },
    /// Sequence numbers are not consecutive, or a batch is acknowledged before it was sent.
    Sequence {
        /// The expected number, or the highest valid one.
        expected: u64,
        /// The number in the record.
        got: u64,
    },
}

impl JournalState {
    /// Applies a record. An error leaves the state unchanged, except in the middle of a checkpoint.
    pub fn apply(&mut self, record: Record<'_>) -> Result<(), RecordOrderError> {
        self.check_phase(&record)?;
        match record {
            Record::Opened(opened) => {
                self.opened = opened;
                self.phase = Phase::Open;
            }
            Record::Reserved { hold, portions, intent } => {
                self.reserve(hold, portions.into_owned(), intent.into_owned())?;
            }
            // A deliberate bug, which only the simulator switches on.
            Record::Extended { .. } if fault::planted(PlantedFault::GrowthForgotten) => {}
            Record::Extended { hold, portions, usage, cost_nano_usd } => {
                // Work on a copy, so that an error leaves the state unchanged.
                let mut open =
                    self.open.get(&hold).ok_or(RecordOrderError::UnknownReservation { hold })?.clone();
                open.portions = merge_portions(open.portions, &portions)
                    .ok_or(RecordOrderError::TooManyPortions { hold })?;
                open.intent.usage = open.intent.usage.plus(usage);
                open.intent.cost_nano_usd = open.intent.cost_nano_usd.saturating_add(cost_nano_usd);
                self.insert(hold, open);
            }
            Record::Settled { hold, portions, key, row } => {
                let open = self.remove(hold)?;
                for portion in portions.iter() {
                    self.spend(portion.clone());
                }
                let key = key.unwrap_or(open.intent.key);
                self.rows.entry(key).or_default().merge(&row);
            }
            // The request cost nothing, so its reservation is only dropped.
            Record::Released { hold } => {
                self.remove(hold)?;
            }
            Record::Leased { bucket, lease } => self.move_to_lease(bucket.into_owned(), lease),
            // The quota state has closed the lease, so recovery no longer needs its totals.
            Record::Ended { lease } => {
                self.spent.remove(&FundingSource::Lease(lease));
            }
            Record::Sent { sequence, rows } => self.send(sequence, &rows)?,
            Record::Reported { sequence } => self.acknowledge(sequence)?,
            Record::Checkpoint { chunks_left, entries } => {
                for entry in entries {
                    self.restore(entry);
                }
                self.phase = if chunks_left == 0 { Phase::Open } else { Phase::Restoring(chunks_left) };
            }
            Record::Clean => self.phase = Phase::Clean,
        }
        Ok(())
    }

    /// The state with which a running process starts a new session, after the quota state has closed its old one
    /// (`Wallet::resume`). Unreported rows and running requests move to the new session.
    ///
    /// After this call the old file must receive no more records, and it is never settled. The writer must create and
    /// flush the new file before the wallet resumes.
    #[must_use]
    pub fn resumed(&self, opened: Opened, last: LastBatch) -> Self {
        let rows = match last {
            LastBatch::Refused => self.unsent(),
            LastBatch::Unknown => self.rows.clone(),
        };
        // Closing the old session counted its leases as fully spent. Only spend that had no lease is still to report.
        let mut spent = self.spent.clone();
        spent.retain(|source, _| matches!(source, FundingSource::Bucket(_)));
        let open = self.open.clone();
        let unleased = self.unleased.clone();
        Self { opened, phase: Phase::Open, spent, open, unleased, rows, ..Self::default() }
    }

    /// The number of open reservations.
    pub fn open_reservations(&self) -> usize {
        self.open.len()
    }

    /// The sequence number of the batch that has the rows in flight, or else of the last batch.
    pub(super) const fn rows_sequence(&self) -> u64 {
        self.sent.saturating_sub(self.sent_after_rows)
    }

    /// The state as checkpoint entries.
    pub fn entries(&self) -> Vec<CheckpointEntry> {
        // The two extra entries are `Opened` and `Batches`.
        let count = 2 + self.spent.len() + self.open.len() + self.rows.len() + self.in_flight.len();
        let mut entries = Vec::with_capacity(count);
        entries.push(CheckpointEntry::Opened(self.opened));
        entries.push(CheckpointEntry::Batches { sent: self.sent, reported: self.reported });
        if self.sent_after_rows > 0 {
            entries.push(CheckpointEntry::RowsSentIn(self.rows_sequence()));
        }
        for (source, spent) in sorted(&self.spent) {
            entries.push(CheckpointEntry::Spent(Portion { source: source.clone(), spent: *spent }));
        }
        for (hold, open) in sorted(&self.open) {
            entries.push(CheckpointEntry::Hold { hold: *hold, open: open.clone() });
        }
        for (key, row) in sorted(&self.rows) {
            entries.push(CheckpointEntry::Row { key: RowKey::clone(key), row: *row });
        }
        for (key, row) in sorted(&self.in_flight) {
            entries.push(CheckpointEntry::InFlight { key: RowKey::clone(key), row: *row });
        }
        entries
    }

    /// Checks that this kind of record is allowed in the current phase.
    fn check_phase(&self, record: &Record<'_>) -> Result<(), RecordOrderError> {
        match (self.phase, record) {
            (Phase::Empty, Record::Opened(_) | Record::Checkpoint { .. }) => Ok(()),
            (Phase::Empty, _) => Err(RecordOrderError::NotOpened),
            // The chunks of a checkpoint must count down without a gap.
            (Phase::Restoring(chunks), Record::Checkpoint { chunks_left, .. })
                if chunks.checked_sub(1) == Some(*chunks_left) =>
            {
                Ok(())
            }
            (Phase::Restoring(chunks), _) => Err(RecordOrderError::Unfinished { missing_chunks: chunks }),
            (Phase::Open, Record::Opened(_) | Record::Checkpoint { .. }) => {
                Err(RecordOrderError::OpenedAgain)
            }
            (Phase::Open, _) => Ok(()),
            (Phase::Clean, _) => Err(RecordOrderError::AfterEnd),
        }
    }

    fn reserve(&mut self, hold: u64, portions: Vec<Portion>, intent: Intent) -> Result<(), RecordOrderError> {
        if self.open.contains_key(&hold) {
            return Err(RecordOrderError::DuplicateReservation { hold });
        }
        // Portions with the same source must be merged. In most reservations all sources differ, so the vector is kept
        // as it is.
        let is_new_source =
            |index: usize| portions[..index].iter().all(|earlier| earlier.source != portions[index].source);
        let portions = if portions.len() <= MAX_PORTIONS && (1..portions.len()).all(is_new_source) {
            portions
        } else {
            merge_portions(Vec::new(), &portions).ok_or(RecordOrderError::TooManyPortions { hold })?
        };
        self.insert(hold, OpenReservation { portions, intent });
        Ok(())
    }

    fn insert(&mut self, hold: u64, open: OpenReservation) {
        if is_unleased(&open) {
            self.unleased.insert(hold);
        }
        self.open.insert(hold, open);
    }

    fn remove(&mut self, hold: u64) -> Result<OpenReservation, RecordOrderError> {
        self.unleased.remove(&hold);
        self.open.remove(&hold).ok_or(RecordOrderError::UnknownReservation { hold })
    }

    /// Moves the amounts recorded under a bucket's name to its first lease.
    fn move_to_lease(&mut self, bucket: BucketName, lease: LeaseId) {
        let from = FundingSource::Bucket(bucket);
        let to = FundingSource::Lease(lease);
        if let Some(spent) = self.spent.remove(&from) {
            self.spend(Portion { source: to.clone(), spent });
        }
        // Update the open reservations too. One stays in `unleased` only if another of its buckets still has no lease.
        self.unleased.retain(|hold| {
            let Some(open) = self.open.get_mut(hold) else { return false };
            for portion in open.portions.iter_mut().filter(|portion| portion.source == from) {
                portion.source = to.clone();
            }
            is_unleased(open)
        });
    }

    fn spend(&mut self, portion: Portion) {
        let spent = self.spent.entry(portion.source).or_default();
        *spent = spent.plus(portion.spent);
    }

    /// Moves the rows of a batch from `rows` to `in_flight`.
    fn send(&mut self, sequence: u64, rows: &[(RowKey, Row)]) -> Result<(), RecordOrderError> {
        let next = self.sent.saturating_add(1);
        if sequence <= self.reported || sequence > next {
            return Err(RecordOrderError::Sequence { expected: next, got: sequence });
        }
        if rows.len() > MAX_BATCH_ROWS {
            return Err(RecordOrderError::TooManyRows { sequence });
        }

        if sequence == next && rows.is_empty() && !self.in_flight.is_empty() {
            self.sent = sequence;
            self.sent_after_rows += 1;
            return Ok(());
        }

        let mut batch = RowsByKey::default();
        for (key, row) in rows {
            // Reuse the key's allocation if the row is known.
            let shared_key = match self.rows.get_key_value(key) {
                Some((known, _)) => Arc::clone(known),
                None => Arc::new(key.clone()),
            };
            batch.entry(shared_key).or_default().merge(row);
        }

        // A repeated number means that the previous batch was refused as too large. Its rows count as unsent again, and
        // this batch is taken from all unsent rows. `subtract` fails if the batch has more than those.
        let is_retry = sequence < next;
        let not_settled = RecordOrderError::NotSettled { sequence };
        if is_retry {
            let mut unsent = self.unsent();
            subtract(&mut unsent, &batch).ok_or(not_settled)?;
            self.rows = unsent;
        } else {
            subtract(&mut self.rows, &batch).ok_or(not_settled)?;
        }
        self.sent = sequence;
        self.in_flight = batch;
        self.sent_after_rows = 0;
        Ok(())
    }

    /// Records that the quota state has acknowledged the batches up to `sequence`.
    fn acknowledge(&mut self, sequence: u64) -> Result<(), RecordOrderError> {
        if sequence > self.sent {
            return Err(RecordOrderError::Sequence { expected: self.sent, got: sequence });
        }
        if sequence >= self.rows_sequence() {
            self.in_flight = RowsByKey::default();
            self.sent_after_rows = 0;
        }
        self.reported = self.reported.max(sequence);
        Ok(())
    }

    /// The rows to send if the last batch was not applied: `rows` and `in_flight` together.
    fn unsent(&self) -> RowsByKey {
        let mut rows = self.rows.clone();
        merge(&mut rows, &self.in_flight);
        rows
    }

    fn restore(&mut self, entry: CheckpointEntry) {
        match entry {
            CheckpointEntry::Opened(opened) => self.opened = opened,
            CheckpointEntry::Batches { sent, reported } => {
                self.sent = sent;
                self.reported = reported;
            }
            CheckpointEntry::Spent(portion) => self.spend(portion),
            CheckpointEntry::Hold { hold, open } => self.insert(hold, open),
            CheckpointEntry::Row { key, row } => {
                self.rows.insert(Arc::new(key), row);
            }
            CheckpointEntry::InFlight { key, row } => {
                self.in_flight.insert(Arc::new(key), row);
            }
            CheckpointEntry::RowsSentIn(sequence) => {
                self.sent_after_rows = self.sent.saturating_sub(sequence);
            }
        }
    }
}

/// Whether a portion of the reservation still awaits its first lease.
fn is_unleased(open: &OpenReservation) -> bool {
    open.portions.iter().any(|portion| matches!(portion.source, FundingSource::Bucket(_)))
}

/// Merges `more` into `portions`, with one portion per source. `None` if the result has too many portions.
fn merge_portions(mut portions: Vec<Portion>, more: &[Portion]) -> Option<Vec<Portion>> {
    for one in more {
        match portions.iter_mut().find(|portion| portion.source == one.source) {
            Some(portion) => portion.spent = portion.spent.plus(one.spent),
            None => portions.push(one.clone()),
        }
    }
    (portions.len() <= MAX_PORTIONS).then_some(portions)
}
