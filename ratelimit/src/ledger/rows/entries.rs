//! Copies rows out of a table in pages, so that a reader never blocks the writer for long.

use std::ops::Bound;
use std::sync::Arc;

use super::columns::{self, Texts};
use super::{Change, Place, Row, Rows, Term};

/// A row, or an operator's correction to a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    names: [Arc<str>; 3],
    /// The time period.
    pub term: Term,
    /// The settled usage.
    pub row: Row,
    /// The operator's correction.
    pub change: Change,
}

/// A reader's position in a table.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cursor {
    booked: Option<Place>,
    changes: Option<Place>,
}

impl Entry {
    /// The entry's column values.
    pub fn texts(&self) -> Texts<'_> {
        columns::split(self.names.each_ref().map(|name| &**name))
    }
}

impl Rows {
    /// The next page: up to `max` rows and up to `max` corrections. Empty at the end.
    pub fn entries(&self, cursor: &mut Cursor, most: usize) -> Vec<Entry> {
        let after =
            |place: Option<Place>| (place.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let entry = |place: &Place, row, change| Entry {
            names: [place.consumer, place.model, place.backend].map(|id| self.names.shared(id)),
            term: place.term,
            row,
            change,
        };
        let mut entries = Vec::new();
        for (place, row) in self.booked.range(after(cursor.booked)).take(most) {
            cursor.booked = Some(*place);
            entries.push(entry(place, *row, Change::default()));
        }
        for (place, change) in self.changes.range(after(cursor.changes)).take(most) {
            cursor.changes = Some(*place);
            entries.push(entry(place, Row::default(), *change));
        }
        entries
    }

    /// The number of rows and corrections.
    pub fn count(&self) -> usize {
        self.booked.len() + self.changes.len()
    }

    /// The oldest hour in the table. Scans every row.
    pub fn first_hour(&self) -> Option<u32> {
        self.booked.keys().chain(self.changes.keys()).map(|place| place.term.first_hour).min()
    }

    /// The day of the last rollup. A [`Cursor`] from before a rollup is invalid.
    pub const fn folded_on(&self) -> u32 {
        self.folded_on
    }

    /// Switches to archiving old rows in volumes. Rollups stop, and names may contain all columns. The flag is not
    /// stored in snapshots, because it follows from the cluster's data format.
    pub const fn archive(&mut self) {
        self.is_archived = true;
    }
}
