//! Copies rows out of a table in pages, so that a reader never blocks the writer for long.

use std::ops::Bound;
use std::sync::Arc;

use super::columns::{self, ColumnValues};
use super::{Change, Row, RowId, Rows, TimePeriod};

/// A row, or an operator's correction to a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The names of the consumer, the model and the backend.
    names: [Arc<str>; 3],
    /// The time period that the row covers.
    pub term: TimePeriod,
    /// The settled usage.
    pub row: Row,
    /// The operator's correction.
    pub change: Change,
}

/// A reader's position in a table.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cursor {
    /// The last row that was read.
    settled: Option<RowId>,
    /// The last correction that was read.
    changes: Option<RowId>,
}

impl Entry {
    /// The entry's column values.
    pub fn values(&self) -> ColumnValues<'_> {
        columns::split(self.names.each_ref().map(|name| &**name))
    }
}

impl Rows {
    /// The next page: up to `max` rows and up to `max` corrections. Empty at the end.
    pub fn entries(&self, cursor: &mut Cursor, max: usize) -> Vec<Entry> {
        let entry = |row_id: &RowId, row, change| Entry {
            names: [
                self.names.shared(row_id.consumer),
                self.names.shared(row_id.model),
                self.names.shared(row_id.backend),
            ],
            term: row_id.term,
            row,
            change,
        };

        let mut entries = Vec::new();
        for (row_id, row) in self.settled.range(after(cursor.settled)).take(max) {
            cursor.settled = Some(*row_id);
            entries.push(entry(row_id, *row, Change::default()));
        }
        for (row_id, change) in self.changes.range(after(cursor.changes)).take(max) {
            cursor.changes = Some(*row_id);
            entries.push(entry(row_id, Row::default(), *change));
        }
        entries
    }

    /// The number of rows and corrections.
    pub fn count(&self) -> usize {
        self.settled.len() + self.changes.len()
    }

    /// The oldest hour in the table. Scans every row.
    pub fn first_hour(&self) -> Option<u32> {
        self.settled.keys().chain(self.changes.keys()).map(|row_id| row_id.term.first_hour).min()
    }

    /// The day of the last rollup. A [`Cursor`] from before a rollup is invalid.
    pub const fn rolled_up_on(&self) -> u32 {
        self.rolled_up_on
    }

    /// Switches to archiving old rows in segments. Rollups stop, and names may contain all columns. The flag is not
    /// stored in snapshots, because it follows from the cluster's data format.
    pub const fn archive(&mut self) {
        self.is_archived = true;
    }
}

/// The range of the IDs after `last_read`, or of all IDs if nothing was read yet.
const fn after(last_read: Option<RowId>) -> (Bound<RowId>, Bound<RowId>) {
    match last_read {
        Some(row_id) => (Bound::Excluded(row_id), Bound::Unbounded),
        None => (Bound::Unbounded, Bound::Unbounded),
    }
}
