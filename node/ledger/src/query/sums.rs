//! The lines of an answer while rows are added to them.

use std::cmp::{Ordering, Reverse};
use std::hash::BuildHasher as _;
use std::hint::black_box;
use std::ops::Range;

use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use tollgate_ratelimit::ledger::rows::{Entry, Texts};

use super::Query;
use crate::figures::{Figures, NAMES};
use crate::volume::{Consumers, Flat};

/// Ends each value of a line. No UTF-8 text has this byte.
const END: u8 = 0xff;

/// One line of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    values: Box<[u8]>,
    /// Its first hour and the first after it, where the query has a period.
    pub hours: (u32, u32),
    /// The hour in which its newest row begins.
    pub last_hour: u32,
    /// Its sums.
    pub figures: Figures,
}

pub(crate) struct Sums<'q> {
    query: &'q Query,
    heads: Vec<Head>,
    /// The values of all lines, one after the other.
    values: Vec<u8>,
    /// Each figure by line. Most are 0 in all rows, and take no room.
    figures: [Vec<i64>; NAMES.len()],
    places: HashTable<usize>,
    hasher: DefaultHashBuilder,
    /// The period that each hour lies in.
    periods: HashMap<u32, (u32, u32)>,
    /// Rows whose lines are looked for next, with their hashes. Their values are in `buffer`.
    staged: Vec<(u64, Head)>,
    buffer: Vec<u8>,
    pub(super) is_coarse: bool,
}

/// A line without its figures.
struct Head {
    values: Range<usize>,
    hours: (u32, u32),
    last_hour: u32,
}

impl Line {
    /// One for each field that the query groups by.
    pub fn values(&self) -> impl Iterator<Item = &str> {
        let values = self.values.split_inclusive(|byte| *byte == END);
        values.map(|value| std::str::from_utf8(&value[..value.len() - 1]).unwrap_or_default())
    }
}

impl<'q> Sums<'q> {
    pub(crate) fn new(query: &'q Query) -> Self {
        Self {
            query,
            heads: Vec::new(),
            values: Vec::new(),
            figures: Default::default(),
            staged: Vec::new(),
            places: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            periods: HashMap::new(),
            buffer: Vec::new(),
            is_coarse: false,
        }
    }

    /// Adds those that the query asks for. False where there were none to look at.
    pub(super) fn add(&mut self, entries: &[Entry], consumers: &Consumers) -> bool {
        for Flat { texts, hours, figures } in entries.iter().map(|entry| consumers.flat(entry)) {
            if self.query.filters.iter().all(|filter| filter.takes(texts[filter.field.column() as usize]))
                && self.stage(&texts, hours)
            {
                let line = self.place()[0];
                for (at, more) in figures.0.into_iter().enumerate().filter(|(_, more)| *more != 0) {
                    self.add_figure(at, [(line, more)]);
                }
            }
        }
        !entries.is_empty()
    }

    /// Takes a row that has passed the filters. False where it is of another time.
    pub(crate) fn stage(&mut self, texts: &Texts<'_>, (first, end): (u32, u32)) -> bool {
        let Self { query, staged, hasher, periods, buffer, is_coarse, .. } = self;
        if !query.overlaps((first, end)) {
            return false;
        }
        *is_coarse |= first < query.hours.0 || query.hours.1 < end;
        let hours = query.period.map_or((0, 0), |period| {
            let around = *periods.entry(first).or_insert_with(|| period.around(first, &query.zone));
            *is_coarse |= end > around.1;
            if end > around.1 { (first, end) } else { around }
        });
        let from = buffer.len();
        for field in &query.group_by {
            buffer.extend_from_slice(field.value(texts[field.column() as usize]).as_bytes());
            buffer.push(END);
        }
        staged.push((
            hasher.hash_one((&buffer[from..], hours)),
            Head { values: from..buffer.len(), hours, last_hour: first },
        ));
        true
    }

    /// The lines of the rows that were staged. A million lines don't fit a cache, and one look-up waits for memory four times in
    /// a row. So each step is taken for all rows before the next, and their waits overlap.
    pub(crate) fn place(&mut self) -> Vec<usize> {
        let Self { heads, values, places, hasher, staged, buffer, .. } = self;
        let likely: Vec<_> = staged.iter().filter_map(|(hash, _)| places.find(*hash, |_| true)).collect();
        let starts: Vec<usize> = likely.into_iter().map(|at| heads[*at].values.start).collect();
        black_box(starts.into_iter().filter_map(|start| values.get(start)).fold(0, |all, byte| all ^ byte));
        let lines = staged.drain(..).map(|(hash, row)| {
            let text = &buffer[row.values.clone()];
            if let Some(at) = places
                .find(hash, |at| heads[*at].hours == row.hours && values[heads[*at].values.clone()] == *text)
            {
                heads[*at].last_hour = heads[*at].last_hour.max(row.last_hour);
                return *at;
            }
            heads.push(Head { values: values.len()..values.len() + text.len(), ..row });
            values.extend_from_slice(text);
            places.insert_unique(hash, heads.len() - 1, |at| {
                hasher.hash_one((&values[heads[*at].values.clone()], heads[*at].hours))
            });
            heads.len() - 1
        });
        let lines = lines.collect();
        buffer.clear();
        lines
    }

    /// Adds to one figure of these lines.
    pub(crate) fn add_figure(&mut self, figure: usize, lines: impl IntoIterator<Item = (usize, i64)>) {
        let sums = &mut self.figures[figure];
        sums.resize(self.heads.len(), 0);
        for (line, more) in lines {
            sums[line] = sums[line].saturating_add(more);
        }
    }

    pub(crate) const fn count(&self) -> usize {
        self.heads.len()
    }

    /// Ordered by their values, then by time. Of the top groups, the costliest first.
    pub(crate) fn lines(&self) -> impl Iterator<Item = Line> {
        let mut order: Vec<usize> = (0..self.count()).collect();
        order.sort_by(|one, other| self.compare(*one, *other)); // It finds the runs that sorted volumes leave.
        if let Some(top) = self.query.top {
            let mut groups: Vec<&[usize]> =
                order.chunk_by(|one, next| self.values(*one) == self.values(*next)).collect();
            groups.sort_by_cached_key(|group| {
                Reverse(group.iter().map(|line| self.figures(*line).row()).fold(
                    (0, 0),
                    |(cost, tokens), row| {
                        (row.cost_nano_usd.saturating_add(cost), row.usage.total.saturating_add(tokens))
                    },
                ))
            });
            order = groups.into_iter().take(top).flatten().copied().collect();
        }
        order.into_iter().map(|at| {
            let Head { hours, last_hour, .. } = self.heads[at];
            Line { values: self.values(at).into(), hours, last_hour, figures: self.figures(at) }
        })
    }

    fn compare(&self, one: usize, other: usize) -> Ordering {
        // With the end of a value as the lowest byte, `a` comes before `ab`.
        let lowered = |line| self.values(line).iter().map(|byte| byte.wrapping_add(1));
        lowered(one).cmp(lowered(other)).then(self.heads[one].hours.cmp(&self.heads[other].hours))
    }

    fn values(&self, line: usize) -> &[u8] {
        &self.values[self.heads[line].values.clone()]
    }

    fn figures(&self, line: usize) -> Figures {
        Figures(self.figures.each_ref().map(|sums| sums.get(line).copied().unwrap_or(0)))
    }
}
