//! A segment stores ledger rows in one Parquet file.
//!
//! Rows are sorted by consumer and stored in small row groups, so that a query for one caller reads one group per file.
//! A segment's *summary* has the same columns, but those that identify callers (consumer, key, user and end user) are
//! empty. The summary serves all queries that do not use those columns.

mod read;
mod rewrite;
mod write;

use tollgate_ratelimit::quota_state::rows::Column;

pub(crate) use self::read::scan;
pub(crate) use self::rewrite::{count_changes, rewrite};
pub use self::write::write;
pub(crate) use self::write::{rollup, summary};
use crate::counters::SAVINGS_OFFSET;
pub use crate::query::flat_row::Consumers;

/// Column order: the text columns up to `tags`, `start`, `until`, `prices`, the counters, the other text columns, and
/// the counters of savings. Older files end after the first counters, or after the text columns.
const START_COLUMN: usize = Column::Tags as usize + 1;
const UNTIL_COLUMN: usize = START_COLUMN + 1;
const FIRST_COUNTER_COLUMN: usize = START_COLUMN + 3;
const END_OF_COUNTERS: usize = FIRST_COUNTER_COLUMN + SAVINGS_OFFSET;
const FIRST_SAVINGS_COLUMN: usize = END_OF_COUNTERS + Column::ALL.len() - START_COLUMN;
const HOUR_MS: i64 = 3_600_000;

/// The index of a text column in a file.
const fn position(column: Column) -> usize {
    let index = column as usize;
    if index < START_COLUMN { index } else { index - START_COLUMN + END_OF_COUNTERS }
}

/// The index of a counter's column in a file.
const fn counter_position(counter: usize) -> usize {
    if counter < SAVINGS_OFFSET {
        FIRST_COUNTER_COLUMN + counter
    } else {
        FIRST_SAVINGS_COLUMN + counter - SAVINGS_OFFSET
    }
}
