//! Closes segments on the leader by moving rows through the steps of [`tollgate_cluster::state::archive`]. A new leader
//! resumes from the replicated state. The leader also expires old segments and commits replacements.
//!
//! The rows of the live table are first *sealed*, which sets them aside. The leader writes them to a file and *offers*
//! it, so that other nodes fetch it. Once a quorum has the file, the leader *commits* it as a segment. A *replacement*
//! is a new file for a committed segment, and is offered and committed in the same way.

use std::collections::BTreeSet;

use tollgate_cluster::state::State;
use tollgate_cluster::state::archive::{Replacement, Segment, Step};
use tollgate_cluster::state::history::Record;
use tollgate_ratelimit::quota_state::rows::Rows;
use tollgate_ratelimit::time::Timestamp;

use super::ArchiverSetup;
use crate::cluster::{Cluster, LedgerRequest};
use crate::low_priority::run_low_priority;
use crate::segment;

/// A table with this many rows is closed before its day ends. This bounds memory use and snapshot size.
pub const SEGMENT_ROWS: usize = 250_000;
/// Delay between the end of a day and closing it, so that most requests that started on that day are recorded.
const GRACE_MS: u64 = 5 * 60 * 1_000;

#[derive(Default)]
pub(super) struct Closer {
    /// The last day on which the table was found to have no rows from earlier days.
    clean_on: u32,
}

impl Closer {
    /// Takes the next step: seals the table, writes and offers its segment, or commits the segment.
    pub(super) fn tick(&mut self, setup: &ArchiverSetup) -> Result<(), String> {
        let ArchiverSetup { cluster, directory, consumers, .. } = setup;
        // A cluster that uses data format 1 keeps no history, and so has no segments.
        if !cluster.node().is_leader() || !cluster.with_state(State::keeps_history) {
            return Ok(());
        }
        let archive = setup.archive();
        // Expire old segments if the retention cutoff is due to move.
        if archive.retention.advanced(cluster.with_state(|state| state.quota().now())).is_some() {
            cluster.record(Record::Expire)?;
        }

        // Segments are numbered from 0, so the count of committed ones is the number of the next.
        let number = archive.committed();
        let step = |step| cluster.record(Record::Segment(number, step));
        let Some(closing) = archive.closing else {
            let is_due = cluster.with_state(|state| self.is_due(state.quota().rows(), state.quota().now()));
            return if is_due { step(Step::Seal) } else { Ok(()) };
        };
        if let Some(segment) = closing.offered
            && directory.verify(segment.digest).is_ok()
        {
            if is_on_quorum(cluster, &segment)? {
                step(Step::Commit(segment.digest))?;
                tracing::info!(rows = segment.rows, "segment {} is closed", segment.digest);
            }
            return Ok(());
        }

        // Nothing is offered yet, or this leader lacks an intact copy of the offered file, so it writes its own. That
        // needs the consumers, which are unknown until a configuration is loaded.
        let Some(consumers) = consumers() else { return Ok(()) };
        let (segment, bytes) = run_low_priority(|| segment::write(&closing.rows, number, &consumers))?;
        directory.offer(segment.digest, &bytes).map_err(|error| format!("cannot write segment: {error}"))?;
        step(Step::Offer(segment))
    }

    /// Whether to seal the table: it is full, or it has rows from a day that has ended.
    fn is_due(&mut self, rows: &Rows, now: Timestamp) -> bool {
        let today = Timestamp(now.0.saturating_sub(GRACE_MS)).day();
        let has_past_rows =
            || self.clean_on != today && rows.first_hour().is_some_and(|hour| hour / 24 < today);
        let is_due = rows.count() >= SEGMENT_ROWS || has_past_rows();
        if !is_due {
            self.clean_on = today;
        }
        is_due
    }
}

/// On the leader, commits the offered replacements that a quorum has.
pub(super) fn commit_replacements(setup: &ArchiverSetup) -> Result<(), String> {
    let ArchiverSetup { cluster, directory, .. } = setup;
    if !cluster.node().is_leader() {
        return Ok(());
    }
    let mut stored = Vec::new();
    for Replacement { new, .. } in setup.archive().replacing {
        if directory.verify(new.digest).is_err() || !is_on_quorum(cluster, &new)? {
            break;
        }
        stored.push(new.digest);
    }
    if stored.is_empty() { Ok(()) } else { cluster.record(Record::Replace(stored)) }
}

/// Whether a majority of voters has the file. During a membership change, both the old and the new voter set need a
/// majority.
fn is_on_quorum(cluster: &Cluster, segment: &Segment) -> Result<bool, String> {
    let others = cluster
        .broadcast::<bool>(&LedgerRequest::Has(segment.digest))?
        .into_iter()
        .filter(|reply| reply.response == Ok(true));
    let holders: BTreeSet<u64> = others.map(|reply| reply.node).chain([cluster.node().id()]).collect();
    let metrics = cluster.node().metrics();
    let mut sets = metrics.membership_config.membership().get_joint_config().iter();
    Ok(sets.all(|voters| 2 * voters.intersection(&holders).count() > voters.len()))
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::{Row, RowKey};

    use super::*;

    #[test]
    fn a_day_is_closed_once_soon_after_its_end() {
        #[rustfmt::skip]
        let steps = [
            (47, 47 * 60 + 59, false, "today's"),
            (47, 48 * 60 + 4,  false, "requests of yesterday still run"),
            (47, 48 * 60 + 5,  true,  "over"),
            (47, 48 * 60 + 6,  true,  "until it is sealed"),
            (48, 48 * 60 + 7,  false, "the new table"),
            (47, 50 * 60,      false, "a late row waits for the next segment"),
            (47, 73 * 60,      true,  "which comes a day later"),
        ];
        let mut closer = Closer::default();
        for (hour, minute, want, why) in steps {
            let mut rows = Rows::default();
            rows.add(&RowKey::detailed(&[""; _], hour), &Row::default());
            assert_eq!(closer.is_due(&rows, Timestamp(minute * 60_000)), want, "{why}");
        }
    }
}
