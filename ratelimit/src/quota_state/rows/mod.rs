//! The quota state's table of usage. A row is the total for one consumer, model, backend and hour. Its totals only
//! grow, so operators' corrections (`Change`) are stored separately.
//!
//! The table is kept small in one of two ways. A cluster that writes segments exports the whole table periodically
//! (module `entries`). Any other cluster rolls old hours up into days, months and years (module `rollup`).
//!
//! A *name* is the consumer, model or backend string of a row. Names are interned (module `names`), so a row takes
//! about 200 bytes regardless of their length. All collections are bounded. Usage that does not fit goes to an
//! *overflow row*, whose names are [`Rows::OTHER`], so that totals stay correct. Wallets keep their rows long before
//! that happens (see [`Rows::room`]).

mod columns;
mod entries;
mod names;
mod period;
mod query;
mod rollup;
mod savings;
mod snapshot;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::unit::Amount;
use crate::usage::{Usage, subtract_sub_bucket};
pub use columns::{Column, ColumnValues, PriceSource, SEARCH};
pub use entries::{Cursor, Entry};
use names::{NameId, Names};
pub use period::{Granularity, TimePeriod};
pub use query::{GroupBy, Line, Query};
pub use rollup::Retention;
pub use savings::Savings;

/// The name and value of the tag that marks a row as priced by a fallback price list.
pub const PROVISIONAL_TAG: (&str, &str) = ("tollgate.price", "provisional");

/// Max rows with real names, and likewise max corrections. Beyond this, new usage goes to its hour's overflow row.
/// Tests use a lower limit, so that they can reach it.
const MAX_ROWS: usize = if cfg!(test) { 20_000 } else { 2_000_000 };
/// Max overflow rows for single hours. Beyond this, usage goes to one overflow row per year. Those need no limit,
/// because there are fewer than 9,000 possible years.
const MAX_OTHER_ROWS: usize = 4_000;
/// Max length of a name.
const MAX_NAME_BYTES: usize = 256;
/// Max length of a name in a cluster that writes segments. There, a name packs several columns (module `columns`).
const MAX_DETAILED_BYTES: usize = 2_048;

/// Identifies a row.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RowKey {
    /// The consumer and its API key. See [`RowKey::caller`].
    pub consumer: String,
    /// The model that the client requested.
    pub model: String,
    /// The backend that responded, as `namespace/name`.
    pub backend: String,
    /// Hours since 1970-01-01, UTC.
    pub hour: u32,
}

impl RowKey {
    /// Joins a consumer and the name of its API key into one string.
    pub fn caller(consumer: &str, key: Option<&str>) -> String {
        key.map_or_else(|| consumer.to_owned(), |key| format!("{consumer}{}{key}", columns::SEPARATOR))
    }
}

/// Totals of one row. The module `savings` has its encoding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// Settled requests.
    pub requests: u64,
    /// Requests whose usage was estimated.
    pub estimated_requests: u64,
    /// Token usage of all requests.
    pub usage: Usage,
    /// The part of `usage` that was estimated.
    pub estimated_usage: Usage,
    /// Requests whose outcome is unknown. Their reservations count as spent.
    pub unknown_requests: u64,
    /// The part of `usage` that comes from those reservations.
    pub unknown_usage: Usage,
    /// Total cost, by the price list in effect when each request was admitted.
    pub cost_nano_usd: Amount,
    /// The newest price list version used, or 0 if no price was known.
    pub prices: u32,
    /// What the response cache has saved. It is not part of `usage` or the cost.
    pub saved: Savings,
}

/// An operator's correction to a row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Change in requests.
    pub requests: i64,
    /// Change in input tokens.
    pub input: i64,
    /// Change in output tokens.
    pub output: i64,
    /// Change in total tokens.
    pub total: i64,
    /// Change in cost.
    pub cost_nano_usd: i64,
}

impl Row {
    /// Adds another row's totals.
    pub fn merge(&mut self, other: &Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.estimated_requests = self.estimated_requests.saturating_add(other.estimated_requests);
        self.usage = self.usage.plus(other.usage);
        self.estimated_usage = self.estimated_usage.plus(other.estimated_usage);
        self.unknown_requests = self.unknown_requests.saturating_add(other.unknown_requests);
        self.unknown_usage = self.unknown_usage.plus(other.unknown_usage);
        self.cost_nano_usd = self.cost_nano_usd.saturating_add(other.cost_nano_usd);
        self.prices = self.prices.max(other.prices);
        self.saved = self.saved.plus(other.saved);
    }

    /// Subtracts a row that was merged into this one. `None` if `other` is larger in any field. `prices` is not a sum
    /// and stays unchanged.
    pub(crate) fn minus(&self, other: &Self) -> Option<Self> {
        Some(Self {
            requests: subtract_sub_bucket(self.requests, other.requests)?,
            estimated_requests: subtract_sub_bucket(self.estimated_requests, other.estimated_requests)?,
            usage: self.usage.minus(other.usage)?,
            estimated_usage: self.estimated_usage.minus(other.estimated_usage)?,
            unknown_requests: subtract_sub_bucket(self.unknown_requests, other.unknown_requests)?,
            unknown_usage: self.unknown_usage.minus(other.unknown_usage)?,
            cost_nano_usd: subtract_sub_bucket(self.cost_nano_usd, other.cost_nano_usd)?,
            prices: self.prices,
            saved: self.saved.minus(other.saved)?,
        })
    }

    /// Whether the row has tokens, but none of its requests had a price. If a price was added during the row's period,
    /// the row counts as priced, although its earlier requests cost nothing.
    pub fn is_unpriced(&self) -> bool {
        self.prices == 0 && self.cost_nano_usd == 0 && self.usage.total > 0
    }

    /// Whether all totals are zero. `prices` is a version and not a total, so it is ignored.
    pub(crate) fn is_empty(&self) -> bool {
        Self { prices: 0, ..*self } == Self::default()
    }
}

impl Change {
    /// Adds another change to this one.
    pub fn merge(&mut self, other: &Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.input = self.input.saturating_add(other.input);
        self.output = self.output.saturating_add(other.output);
        self.total = self.total.saturating_add(other.total);
        self.cost_nano_usd = self.cost_nano_usd.saturating_add(other.cost_nano_usd);
    }
}

/// A table of rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rows {
    names: Names,
    /// The usage of settled requests.
    settled: BTreeMap<RowId, Row>,
    /// Operators' corrections.
    changes: BTreeMap<RowId, Change>,
    /// The day of the last rollup.
    rolled_up_on: u32,
    /// The cluster writes segments, so there are no rollups and names may be longer.
    is_archived: bool,
}

/// Whether wallets should send rows to a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LedgerRoom {
    /// They should.
    Ample,
    /// They should wait until the table has been closed into a segment.
    Scarce,
}

/// The internal key of a row: interned names and a period, which is longer than an hour after a rollup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct RowId {
    consumer: NameId,
    model: NameId,
    backend: NameId,
    /// The period that the row covers.
    term: TimePeriod,
}

impl Rows {
    /// The placeholder name. It replaces consumer, model and backend when the table is full. It also replaces any name
    /// that is too long or does not fit in the name table.
    pub const OTHER: &'static str = "_other";

    /// Adds usage that a node has reported.
    pub fn add(&mut self, key: &RowKey, row: &Row) {
        let row_id = self.row_id(key);
        row_or_overflow(&mut self.settled, row_id).merge(row);
    }

    /// Room is scarce once the table is half full. The other half is for rows that cannot wait: those in flight, of
    /// jobs, and of nodes that stop or restart. Without segments, waiting would not help.
    pub fn room(&self) -> LedgerRoom {
        if self.is_archived && self.settled.len() >= MAX_ROWS / 2 {
            LedgerRoom::Scarce
        } else {
            LedgerRoom::Ample
        }
    }

    /// Records an operator's correction. The row's settled totals are not modified.
    pub fn change(&mut self, key: &RowKey, change: &Change) {
        let row_id = self.row_id(key);
        row_or_overflow(&mut self.changes, row_id).merge(change);
    }

    /// Adds all of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (other_id, row) in &other.settled {
            let row_id = self.import_row_id(other_id, &other.names);
            row_or_overflow(&mut self.settled, row_id).merge(row);
        }
        for (other_id, change) in &other.changes {
            let row_id = self.import_row_id(other_id, &other.names);
            row_or_overflow(&mut self.changes, row_id).merge(change);
        }
    }

    /// All rows, ordered by consumer, model, backend and hour. A rolled-up row is keyed by its first hour; use
    /// [`Rows::query`] to see its period.
    pub fn rows(&self) -> impl Iterator<Item = (RowKey, &Row)> {
        let mut rows: Vec<_> = self.settled.iter().map(|(row_id, row)| (self.key(row_id), row)).collect();
        rows.sort_by(|(one, _), (other, _)| one.cmp(other));
        rows.into_iter()
    }

    /// The internal key for `key`, whose names are interned if they are new.
    fn row_id(&mut self, key: &RowKey) -> RowId {
        RowId {
            consumer: self.intern(&key.consumer),
            model: self.intern(&key.model),
            backend: self.intern(&key.backend),
            term: TimePeriod::of(Granularity::Hour, key.hour),
        }
    }

    /// Translates a row ID of another table, whose names are `names`, into one of this table.
    fn import_row_id(&mut self, other_id: &RowId, names: &Names) -> RowId {
        RowId {
            consumer: self.intern(names.name(other_id.consumer)),
            model: self.intern(names.name(other_id.model)),
            backend: self.intern(names.name(other_id.backend)),
            term: other_id.term,
        }
    }

    /// Returns a name's ID, and interns the name if it is new. A full table gets no new rows, so there a new name
    /// becomes [`Rows::OTHER`].
    fn intern(&mut self, name: &str) -> NameId {
        if self.settled.len() < MAX_ROWS {
            let max_bytes = if self.is_archived { MAX_DETAILED_BYTES } else { MAX_NAME_BYTES };
            self.names.intern(name, max_bytes)
        } else {
            self.names.lookup(name).unwrap_or(NameId::OTHER)
        }
    }

    fn key(&self, row_id: &RowId) -> RowKey {
        let name = |id| self.names.name(id).to_owned();
        RowKey {
            consumer: name(row_id.consumer),
            model: name(row_id.model),
            backend: name(row_id.backend),
            hour: row_id.term.first_hour,
        }
    }
}

/// The value for `row_id`, which is created if needed. If the table has no room for it, returns an overflow row.
fn row_or_overflow<T: Default>(table: &mut BTreeMap<RowId, T>, row_id: RowId) -> &mut T {
    if table.len() < MAX_ROWS || table.contains_key(&row_id) {
        return table.entry(row_id).or_default();
    }
    let is_overflow_full = table.len() >= MAX_ROWS + MAX_OTHER_ROWS;
    let term = if is_overflow_full { row_id.term.within(Granularity::Year) } else { row_id.term };
    let overflow = RowId { consumer: NameId::OTHER, model: NameId::OTHER, backend: NameId::OTHER, term };
    table.entry(overflow).or_default()
}

#[cfg(test)]
#[path = "rows_test.rs"]
mod tests;
