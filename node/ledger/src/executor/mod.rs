//! Runs usage and cost queries. A query reads the live table in the replicated state, the rows that are being written
//! to a segment, and the segments. Each row is counted once.
//!
//! Two kinds of derived files make queries faster. A *summary* has the sums of one segment, without the columns that
//! identify callers. A *rollup* has the sums of up to a month of segments, with those columns but without hours.

use std::io;
use std::time::Instant;

use tollgate_cluster::state::State;
use tollgate_cluster::state::archive::{Archive, Segment};
use tollgate_ratelimit::quota_state::rows::Cursor;

use crate::archiver::Archiver;
use crate::cluster::Cluster;
use crate::directory::{Directory, has_checksum};
use crate::low_priority::run_low_priority;
use crate::query::sums::Sums;
use crate::query::{Filter, LedgerQueryError, MAX_LINES, MAX_QUERY_DURATION, Query, QueryResult};
use crate::rollup::{self, Rollup};
use crate::segment::{self, Consumers};
use crate::verify::VerifiedFile;

/// The number of rows copied each time the state lock is taken. Copying them takes less than a millisecond.
const CHUNK_ROWS: usize = 2_000;
const TOO_LARGE: &str =
    "the query exceeds 2 million lines or 5 minutes: use a shorter time range or group by fewer fields";
/// The largest `top` for which an oversized query is retried one group at a time.
const MAX_SEPARATE_GROUPS: usize = 50;
/// One attempt finds the damaged summaries and rollups, one finds the damaged segments, and one reads their replacements.
const MAX_ATTEMPTS: usize = 3;

impl Query {
    /// Runs the query on this node's replica and files.
    pub fn run(&self, archiver: &Archiver) -> Result<QueryResult, LedgerQueryError> {
        let started = Instant::now();
        let mut attempts = 1;
        loop {
            let result = self.attempt(archiver);
            let may_retry = attempts < MAX_ATTEMPTS && started.elapsed() < MAX_QUERY_DURATION;
            if !may_retry || !matches!(result, Err(LedgerQueryError::Interrupted(_))) {
                return result;
            }
            attempts += 1;
        }
    }

    /// Runs the query once, with its time range cut to the hours that retention has left complete. Some earlier rows
    /// may remain in newer segments, but their sums would be wrong.
    fn attempt(&self, archiver: &Archiver) -> Result<QueryResult, LedgerQueryError> {
        let first_hour = archiver.archive().retention.first_hour;
        let query = Self { hours: (self.first_hour().max(first_hour), self.end_hour()), ..self.clone() };
        let expired_before = (self.first_hour() < first_hour).then_some(first_hour);
        Ok(QueryResult { expired_before, ..query.run_unexpired(archiver)? })
    }

    /// Runs the query in one pass, or one group at a time if it is too large and asks for only a few top groups.
    fn run_unexpired(&self, archiver: &Archiver) -> Result<QueryResult, LedgerQueryError> {
        match self.run_single_pass(archiver) {
            Err(LedgerQueryError::TooLarge(_))
                if self.period.is_some() && self.top.is_some_and(|top| top <= MAX_SEPARATE_GROUPS) =>
            {
                self.run_per_group(archiver)
            }
            result => result,
        }
    }

    /// Finds the top groups over the whole range, then queries the periods of each group. Grouping all users by day at
    /// once would produce too many lines.
    fn run_per_group(&self, archiver: &Archiver) -> Result<QueryResult, LedgerQueryError> {
        let started = Instant::now();
        let mut result = Self { period: None, ..self.clone() }.run_single_pass(archiver)?;
        for group in std::mem::take(&mut result.lines) {
            if started.elapsed() > MAX_QUERY_DURATION {
                return Err(LedgerQueryError::TooLarge(TOO_LARGE.to_owned()));
            }
            let mut query = Self { top: None, ..self.clone() };
            let named = self.group_by.iter().cloned().zip(group.values());
            query.filters.extend(named.map(|(field, value)| Filter { field, pattern: value.to_owned() }));
            let QueryResult { lines, is_coarse, .. } = query.run_single_pass(archiver)?;
            // A value used as a pattern may also match other groups.
            result.lines.extend(lines.into_iter().filter(|line| line.values().eq(group.values())));
            result.is_coarse |= is_coarse;
        }
        Ok(result)
    }

    /// Sums the live table, then the rows that are being written to a segment, then the files.
    fn run_single_pass(&self, archiver: &Archiver) -> Result<QueryResult, LedgerQueryError> {
        let setup = &archiver.setup;
        let consumers = (setup.consumers)().unwrap_or_default();
        // Start over if the table changes during the read. `closing` has the rows that are being written to a segment.
        let (mut sums, Archive { segments, closing, retention, .. }) = loop {
            if let Some(read) = self.sum_live_table(&setup.cluster, &consumers) {
                break read;
            }
        };
        if self.first_hour() < retention.first_hour {
            return Err(LedgerQueryError::Interrupted(
                "a segment in the time range has just expired".to_owned(),
            ));
        }
        if let Some(closing) = closing {
            let mut cursor = Cursor::default();
            // `add` returns false once the cursor yields no more rows.
            while sums.add(&closing.rows.entries(&mut cursor, CHUNK_ROWS), &consumers) {}
        }

        // The rollups that these segments should have. `add_files` skips those that have not been written yet.
        let rollups = rollup::expected(&segments);
        let mut segments: Vec<Segment> = segments
            .iter()
            .filter(|segment| self.overlaps((segment.first_hour, segment.end_hour)))
            .copied()
            .collect();
        let missing = archiver.wait_for_segments(segments.clone());
        if let Some(first) = missing.first()
            && !self.allow_partial
        {
            let cause = if setup.directory.is_damaged(first.digest) { ", which is damaged" } else { "" };
            return Err(LedgerQueryError::Unavailable(format!(
                "this node lacks {} segments in the time range, such as {}{cause}: retry later, query another node, or accept a partial result with partial=true (--partial)",
                missing.len(),
                first.digest
            )));
        }
        segments.retain(|segment| !missing.contains(segment));

        // The outer error is that of the low-priority thread, and the inner one that of the query.
        let result = run_low_priority(|| {
            let added = self.add_files(&setup.directory, &rollups, segments, &mut sums);
            Ok::<_, String>(added.map(|()| QueryResult {
                is_coarse: sums.is_coarse,
                lines: sums.lines().collect(),
                missing: missing.len(),
                expired_before: None,
            }))
        });
        result.map_err(LedgerQueryError::Unavailable)?
    }

    /// Adds the rows of `segments`, reading a rollup instead where one fits the query.
    fn add_files(
        &self,
        directory: &Directory,
        rollups: &[Rollup],
        mut segments: Vec<Segment>,
        sums: &mut Sums<'_>,
    ) -> Result<(), LedgerQueryError> {
        let started = Instant::now();
        let check = |sums: &Sums<'_>| {
            if sums.count() > MAX_LINES || started.elapsed() > MAX_QUERY_DURATION {
                return Err(LedgerQueryError::TooLarge(TOO_LARGE.to_owned()));
            }
            Ok(())
        };

        // After a failed read the sums are useless, but the query goes on to find all damaged files in one attempt.
        let mut failure = None;
        for rollup in rollups.iter().filter(|rollup| self.can_use_rollup(rollup)) {
            let path = directory.rollup(rollup.name);
            if !has_checksum(&path) {
                continue;
            }
            if let Err(cause) = directory.read_derived(&path, |file| Ok(segment::scan(file, self, sums)?)) {
                failure = Some(format!("cannot read rollup {}: {cause}", rollup.name));
            }
            segments.retain(|segment| !rollup.segments.contains(&segment.digest));
            check(sums)?;
        }
        for segment in &segments {
            if let Err(cause) = self.add_segment(directory, segment, sums) {
                failure = Some(format!("cannot read segment {}: {cause}", segment.digest));
            }
            check(sums)?;
        }
        failure.map_or(Ok(()), |cause| Err(LedgerQueryError::Interrupted(cause)))
    }

    /// Sums the live table and returns the matching archive state. Returns `None` if the cursor became invalid during
    /// the read, because the table was sealed for a segment or merged its old rows into longer periods. `rolled_up_on`
    /// is the day of that merge, and has nothing to do with rollup files.
    fn sum_live_table(&self, cluster: &Cluster, consumers: &Consumers) -> Option<(Sums<'_>, Archive)> {
        let version = |state: &State| (state.history().archive.sealed(), state.quota().rows().rolled_up_on());
        let (first, archive) = cluster.with_state(|state| (version(state), state.history().archive.clone()));
        let mut sums = Sums::new(self);
        let mut cursor = Cursor::default();
        let mut next = || {
            cluster.with_state(|state| {
                (version(state) == first).then(|| state.quota().rows().entries(&mut cursor, CHUNK_ROWS))
            })
        };
        while sums.add(&next()?, consumers) {}
        Some((sums, archive))
    }

    /// Adds the rows of a segment, from its summary if that has all columns that the query uses.
    fn add_segment(&self, directory: &Directory, segment: &Segment, sums: &mut Sums<'_>) -> io::Result<()> {
        let summary = directory.summary(segment.digest);
        let scan = |file: &VerifiedFile| segment::scan(file, self, sums).map_err(io::Error::from);
        if !self.is_personal() && has_checksum(&summary) {
            directory.read_derived(&summary, scan)
        } else {
            directory.read_segment(segment.digest, scan)
        }
    }

    /// Whether the query uses a column that identifies callers. Summaries do not have those values.
    fn is_personal(&self) -> bool {
        let mut fields = self.group_by.iter().chain(self.filters.iter().map(|filter| &filter.field));
        fields.any(|field| field.column().is_personal())
    }

    /// Whether to read a rollup. The query must cover the rollup's whole range without splitting it into periods. It
    /// must also use a column that identifies callers, because other queries read summaries.
    fn can_use_rollup(&self, Rollup { hours: (first, end), .. }: &Rollup) -> bool {
        let fits_one_period = self.period.is_none_or(|period| {
            let (_, period_end) = period.bounds(*first, &self.zone);
            *end <= period_end
        });
        self.is_personal() && self.first_hour() <= *first && *end <= self.end_hour() && fits_one_period
    }
}

#[cfg(test)]
mod query_test;
