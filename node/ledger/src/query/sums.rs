//! Aggregates rows into the result lines of a query. A *line* has the sums of one group in one period, like a row of a
//! SQL `GROUP BY` result.
//!
//! Rows are added in batches: `stage` queues each row, `resolve_staged` finds the lines of all queued rows, and
//! `add_counter` adds the rows' amounts to those lines.

use std::cmp::{Ordering, Reverse};
use std::hash::BuildHasher as _;
use std::hint::black_box;
use std::ops::Range;

use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use tollgate_ratelimit::quota_state::rows::{ColumnValues, Entry};

use super::Query;
use super::flat_row::{Consumers, FlatRow};
use crate::counters::{Counters, PROVISIONAL};

/// Terminates each group value of a line. This byte never occurs in UTF-8.
const END: u8 = 0xff;

/// One line of a query result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The group values, each followed by `END`.
    values: Box<[u8]>,
    /// The start (inclusive) and end (exclusive) hour, if the query groups by period.
    pub hours: (u32, u32),
    /// The start hour of the line's newest row.
    pub last_hour: u32,
    /// The summed counters.
    pub counters: Counters,
}

/// The running sums of one query: one line per combination of group values and period.
pub(crate) struct Sums<'q> {
    query: &'q Query,
    headers: Vec<LineHeader>,
    /// The group values of all lines, concatenated.
    values: Vec<u8>,
    /// One vector per counter, indexed by line. Most counters are 0 in all rows and allocate nothing. `PROVISIONAL` is
    /// the index of the last counter.
    counters: [Vec<i64>; PROVISIONAL + 1],
    /// Finds a line's index by the hash of its group values and period.
    line_index: HashTable<usize>,
    hasher: DefaultHashBuilder,
    /// Caches the period that contains each hour.
    periods: HashMap<u32, (u32, u32)>,
    /// Rows awaiting line lookup, with their hashes. Their group values are in `buffer`.
    staged: Vec<(u64, LineHeader)>,
    buffer: Vec<u8>,
    /// Whether some row covers hours outside the requested range or its period, which makes the sums inexact.
    pub(crate) is_coarse: bool,
}

/// A line without its counters.
struct LineHeader {
    /// The position of the group values in `Sums::values` or, for a staged row, in `Sums::buffer`.
    values: Range<usize>,
    hours: (u32, u32),
    last_hour: u32,
}

impl Line {
    /// The group values, one per `group_by` field.
    pub fn values(&self) -> impl Iterator<Item = &str> {
        let values = self.values.split_inclusive(|byte| *byte == END);
        values.map(|value| std::str::from_utf8(&value[..value.len() - 1]).unwrap_or_default())
    }
}

impl<'q> Sums<'q> {
    pub(crate) fn new(query: &'q Query) -> Self {
        Self {
            query,
            headers: Vec::new(),
            values: Vec::new(),
            counters: Default::default(),
            staged: Vec::new(),
            line_index: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            periods: HashMap::new(),
            buffer: Vec::new(),
            is_coarse: false,
        }
    }

    /// Adds the entries that match the query. Returns false if `entries` is empty.
    pub(crate) fn add(&mut self, entries: &[Entry], consumers: &Consumers) -> bool {
        for FlatRow { texts, hours, counters } in entries.iter().map(|entry| consumers.flatten(entry)) {
            if self.query.filters.iter().all(|filter| filter.matches(texts[filter.field.column() as usize]))
                && self.stage(&texts, hours)
            {
                // Each row is a batch of its own here, so there is exactly one line.
                let line = self.resolve_staged()[0];
                for (index, amount) in counters.0.into_iter().enumerate().filter(|(_, amount)| *amount != 0) {
                    self.add_counter(index, [(line, amount)]);
                }
            }
        }
        !entries.is_empty()
    }

    /// Stages a row that has passed the filters. Returns false if the row is outside the time range. `texts` has the
    /// row's value in each column, and `first` and `end` are its hours.
    pub(crate) fn stage(&mut self, texts: &ColumnValues<'_>, (first, end): (u32, u32)) -> bool {
        let Self { query, staged, hasher, periods, buffer, is_coarse, .. } = self;
        if !query.overlaps((first, end)) {
            return false;
        }
        *is_coarse |= first < query.first_hour() || query.end_hour() < end;
        // Without a period, all rows have the same placeholder range. A row that outlasts its period keeps its own.
        let hours = query.period.map_or((0, 0), |period| {
            let (period_start, period_end) =
                *periods.entry(first).or_insert_with(|| period.bounds(first, &query.zone));
            let exceeds_period = end > period_end;
            *is_coarse |= exceeds_period;
            if exceeds_period { (first, end) } else { (period_start, period_end) }
        });

        let from = buffer.len();
        for field in &query.group_by {
            buffer.extend_from_slice(field.value(texts[field.column() as usize]).as_bytes());
            buffer.push(END);
        }
        staged.push((
            hasher.hash_one((&buffer[from..], hours)),
            LineHeader { values: from..buffer.len(), hours, last_hour: first },
        ));
        true
    }

    /// Finds or creates the line of each staged row and returns the line indexes.
    pub(crate) fn resolve_staged(&mut self) -> Vec<usize> {
        self.prefetch_staged();
        let Self { headers, values, line_index, hasher, staged, buffer, .. } = self;

        let mut lines = Vec::with_capacity(staged.len());
        for (hash, row) in staged.drain(..) {
            let row_values = &buffer[row.values.clone()];
            let is_same_line = |index: &usize| {
                headers[*index].hours == row.hours && values[headers[*index].values.clone()] == *row_values
            };
            if let Some(&line) = line_index.find(hash, is_same_line) {
                headers[line].last_hour = headers[line].last_hour.max(row.last_hour);
                lines.push(line);
                continue;
            }

            let line = headers.len();
            headers.push(LineHeader { values: values.len()..values.len() + row_values.len(), ..row });
            values.extend_from_slice(row_values);
            // The table calls the closure to rehash its entries when it grows.
            line_index.insert_unique(hash, line, |index| {
                hasher.hash_one((&values[headers[*index].values.clone()], headers[*index].hours))
            });
            lines.push(line);
        }
        buffer.clear();
        lines
    }

    /// Loads the table entries, headers and values that the staged rows probably need into the CPU cache. A million
    /// lines do not fit in the cache, and one lookup causes four dependent cache misses. Each step therefore runs for
    /// all rows before the next, so that the misses overlap.
    fn prefetch_staged(&self) {
        let Self { headers, values, line_index, staged, .. } = self;
        let likely: Vec<_> = staged.iter().filter_map(|(hash, _)| line_index.find(*hash, |_| true)).collect();
        let starts: Vec<usize> = likely.into_iter().map(|index| headers[*index].values.start).collect();
        // `black_box` keeps the compiler from removing the reads.
        black_box(starts.into_iter().filter_map(|start| values.get(start)).fold(0, |all, byte| all ^ byte));
    }

    /// Adds to the counter with the index `counter`. Each pair is the index of a line and the amount to add.
    pub(crate) fn add_counter(&mut self, counter: usize, lines: impl IntoIterator<Item = (usize, i64)>) {
        let sums = &mut self.counters[counter];
        sums.resize(self.headers.len(), 0);
        for (line, amount) in lines {
            sums[line] = sums[line].saturating_add(amount);
        }
    }

    pub(crate) const fn count(&self) -> usize {
        self.headers.len()
    }

    /// The lines, ordered by group values and then by time. With `top`, the most expensive group comes first.
    pub(crate) fn lines(&self) -> impl Iterator<Item = Line> {
        let mut order: Vec<usize> = (0..self.count()).collect();
        // A stable sort exploits the runs from sorted segments.
        order.sort_by(|left, right| self.compare(*left, *right));
        if let Some(top) = self.query.top {
            let mut groups: Vec<&[usize]> =
                order.chunk_by(|left, next| self.values(*left) == self.values(*next)).collect();
            groups.sort_by_cached_key(|group| Reverse(self.cost_and_tokens(group)));
            order = groups.into_iter().take(top).flatten().copied().collect();
        }
        order.into_iter().map(|index| {
            let LineHeader { hours, last_hour, .. } = self.headers[index];
            Line { values: self.values(index).into(), hours, last_hour, counters: self.counters(index) }
        })
    }

    fn cost_and_tokens(&self, lines: &[usize]) -> (u64, u64) {
        let mut cost: u64 = 0;
        let mut tokens: u64 = 0;
        for line in lines {
            let row = self.counters(*line).row();
            cost = cost.saturating_add(row.cost_nano_usd);
            tokens = tokens.saturating_add(row.usage.total);
        }
        (cost, tokens)
    }

    fn compare(&self, left: usize, right: usize) -> Ordering {
        // Map the terminator to the lowest byte, so that `a` sorts before `ab`.
        let lowered = |line| self.values(line).iter().map(|byte| byte.wrapping_add(1));
        lowered(left).cmp(lowered(right)).then(self.headers[left].hours.cmp(&self.headers[right].hours))
    }

    fn values(&self, line: usize) -> &[u8] {
        &self.values[self.headers[line].values.clone()]
    }

    fn counters(&self, line: usize) -> Counters {
        Counters(self.counters.each_ref().map(|sums| sums.get(line).copied().unwrap_or(0)))
    }
}
