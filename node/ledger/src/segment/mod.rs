//! A segment stores ledger rows in one Parquet file.
//!
//! Rows are sorted by consumer and stored in small row groups, so that a query for one caller reads one group per file.
//! A segment's *summary* has the same columns, but those that identify callers (consumer, key, user and end user) are
//! empty. The summary serves all queries that do not use those columns.

mod read;
mod rewrite;
mod write;

use tollgate_crds::ConsumerTable;
use tollgate_ratelimit::quota_state::rows::{Column, ColumnValues, Entry};

pub(crate) use self::read::scan;
pub(crate) use self::rewrite::{count_changes, rewrite};
pub use self::write::write;
pub(crate) use self::write::{rollup, summary};
use crate::counters::{COUNTER_NAMES, Counters, PROVISIONAL, REQUESTS};
use crate::query::is_provisional;

/// Column order: the text columns up to `tags`, `start`, `until`, `prices`, the counters, then the other text columns.
/// Older files lack those.
const START_COLUMN: usize = Column::Tags as usize + 1;
const UNTIL_COLUMN: usize = START_COLUMN + 1;
const FIRST_COUNTER_COLUMN: usize = START_COLUMN + 3;
const END_OF_COUNTERS: usize = FIRST_COUNTER_COLUMN + COUNTER_NAMES.len();
const HOUR_MS: i64 = 3_600_000;

/// The index of a text column in a file.
const fn position(column: Column) -> usize {
    let index = column as usize;
    if index < START_COLUMN { index } else { index - START_COLUMN + END_OF_COUNTERS }
}

/// The current consumers by name. They supply the organization, team and user of rows recorded without them.
#[derive(Debug, Default)]
pub struct Consumers(ConsumerTable);

/// A row in the column layout of a segment.
#[derive(Clone, Debug)]
pub(crate) struct FlatRow<'a> {
    pub(crate) texts: ColumnValues<'a>,
    /// The start (inclusive) and end (exclusive), in hours since the Unix epoch.
    pub(crate) hours: (u32, u32),
    pub(crate) counters: Counters,
}

impl Consumers {
    /// Indexes the consumers of a configuration.
    pub fn new(all: &ConsumerTable) -> Self {
        Self(all.clone())
    }

    pub(crate) fn flatten<'a>(&'a self, entry: &'a Entry) -> FlatRow<'a> {
        let mut texts = entry.values();
        // Only rows recorded without the detailed columns have no route.
        if texts[Column::Route as usize].is_empty()
            && let Some(known) = self.0.by_name(texts[Column::Consumer as usize])
        {
            for (column, value) in [
                (Column::Organization, &known.organization),
                (Column::Team, &known.team),
                (Column::User, &known.user),
            ] {
                texts[column as usize] = value.as_deref().unwrap_or_default();
            }
        }
        let mut counters = Counters::from_row(&entry.row, &entry.change);
        if is_provisional(texts[Column::Tags as usize]) {
            counters.0[PROVISIONAL] = counters.0[REQUESTS];
        }
        FlatRow { texts, hours: (entry.term.first_hour, entry.term.end_hour()), counters }
    }
}
