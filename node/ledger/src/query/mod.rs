//! What a usage and cost query asks for, and how its rows are summed. `executor` runs it.

mod filter;
pub(crate) mod flat_row;
pub(crate) mod sums;
pub mod time;

use std::time::Duration;

use jiff::tz::TimeZone;

pub(crate) use self::filter::is_provisional;
pub use self::filter::{Field, Filter};
pub use self::sums::Line;
pub use self::time::Period;

/// A query with more result lines is aborted. This many lines use about 600 MB of memory. A line has the sums of one
/// group in one period.
pub(crate) const MAX_LINES: usize = 2_010_000;
/// A query that runs longer is aborted.
pub const MAX_QUERY_DURATION: Duration = Duration::from_mins(5);

/// A ledger query.
#[derive(Clone, Debug)]
pub struct Query {
    /// The start (inclusive) and end (exclusive), in hours since the Unix epoch.
    pub hours: (u32, u32),
    /// A row must match all filters.
    pub filters: Vec<Filter>,
    /// The fields to group by.
    pub group_by: Vec<Field>,
    /// The calendar period to group by.
    pub period: Option<Period>,
    /// The time zone for day and month boundaries.
    pub zone: TimeZone,
    /// Limits the result to this many groups, those with the highest cost.
    pub top: Option<usize>,
    /// Whether to return a result even if this node lacks some segments.
    pub allow_partial: bool,
}

/// The result of a query.
#[derive(Debug)]
pub struct QueryResult {
    /// The result lines, ordered by group values and then by time.
    pub lines: Vec<Line>,
    /// The number of segments omitted because this node lacks them.
    pub missing: usize,
    /// Whether some rows cover whole days or months and extend beyond the requested range or period.
    pub is_coarse: bool,
    /// The first hour that the result covers, if the requested range starts earlier and has partly expired.
    pub expired_before: Option<u32>,
}

/// The reason why a query failed.
#[derive(Debug, thiserror::Error)]
pub enum LedgerQueryError {
    /// The query exceeds the size or time limit.
    #[error("{0}")]
    TooLarge(String),
    /// This node temporarily cannot run the query.
    #[error("{0}")]
    Unavailable(String),
    /// A file was damaged or expired while the query ran.
    #[error("{0}; retry the query")]
    Interrupted(String),
}

impl Default for Query {
    fn default() -> Self {
        Self {
            hours: (0, u32::MAX),
            filters: Vec::new(),
            group_by: Vec::new(),
            period: None,
            zone: TimeZone::UTC,
            top: None,
            allow_partial: false,
        }
    }
}

impl Query {
    /// The start of the time range (inclusive).
    pub(crate) const fn first_hour(&self) -> u32 {
        let (first, _) = self.hours;
        first
    }

    /// The end of the time range (exclusive).
    pub(crate) const fn end_hour(&self) -> u32 {
        let (_, end) = self.hours;
        end
    }

    /// Whether any of these hours is in the time range.
    pub(crate) const fn overlaps(&self, (first, end): (u32, u32)) -> bool {
        self.first_hour() < end && first < self.end_hour()
    }
}
