//! Replaces the segments that name a person. This node writes and offers the copies, the other nodes fetch them, and
//! the leader commits them once a quorum has them. An interruption leaves each segment either old or new.
//!
//! This is how a person's names are replaced with pseudonyms in the ledger. `names` is the [`Pseudonymizer`] for that
//! person. It is mutable, because it collects the person's consumers from the rows that it sees.

use std::time::{Duration, Instant};

use tollgate_cluster::state::archive::{Digest, MAX_REPLACING, Replacement, Segment};
use tollgate_cluster::state::history::Record;
use tollgate_logs::pseudonym::Pseudonymizer;
use tollgate_ratelimit::quota_state::rows::{Column, Cursor, Entry};

use super::{Archiver, CLOSE_TIMEOUT, POLL_INTERVAL};
use crate::low_priority::run_low_priority;
use crate::segment;

/// Copies are kept in memory until they are offered together, up to this size.
const MAX_OFFER_BYTES: usize = 64 << 20;
/// The number of rows that are read each time the state is locked.
const PAGE_ROWS: usize = 2_000;
/// How long a node waits for its replaced files to be deleted.
const DELETE_TIMEOUT: Duration = Duration::from_secs(10);

/// The rows that name a person.
#[derive(Debug, Default)]
pub struct Findings {
    /// The number of rows.
    pub rows: u64,
    /// The number of segments that have some of them.
    pub segments: usize,
    /// The segments that could not be read, each with the reason.
    pub unreadable: Vec<(Digest, String)>,
}

impl Archiver {
    /// Counts the rows that [`Archiver::pseudonymize`] would change.
    pub fn find_person(&self, names: &mut Pseudonymizer) -> Result<Findings, String> {
        let cluster = &self.setup.cluster;
        cluster.catch_up()?;
        let archive = self.archive();
        let mut findings = Findings::default();
        // First count the rows in memory: those of the live table, and those that are being written to a segment.
        let mut open = Cursor::default();
        let mut closing = Cursor::default();
        loop {
            let mut page = cluster.with_state(|state| state.quota().rows().entries(&mut open, PAGE_ROWS));
            page.extend(archive.closing.iter().flat_map(|one| one.rows.entries(&mut closing, PAGE_ROWS)));
            if page.is_empty() {
                break;
            }
            for values in page.iter().map(Entry::values) {
                let caller = [Column::Consumer, Column::Key, Column::User, Column::EndUser];
                findings.rows += u64::from(names.row(caller.map(|column| values[column as usize])).is_some());
            }
        }
        self.scan(&archive.segments, names, &mut findings);
        Ok(findings)
    }

    /// Moves the rows in memory to a segment, and then replaces every segment that names the person.
    pub fn pseudonymize(&self, names: &mut Pseudonymizer) -> Result<Findings, String> {
        self.close()?;
        let archive = self.archive();
        let mut findings = Findings::default();
        let mut copies = Vec::new();
        let mut bytes = 0;
        for old in self.scan(&archive.segments, names, &mut findings) {
            // The copy must differ in size from all earlier versions, because an export compares only sizes.
            let sizes: Vec<u64> =
                archive.predecessors(old.digest).iter().chain([&old]).map(|one| one.bytes).collect();
            let (new, content) = run_low_priority(|| {
                self.setup
                    .directory
                    .read_segment(old.digest, |file| Ok(segment::rewrite(&old, file, names, &sizes)?))
            })?;
            bytes += content.len();
            copies.push((Replacement { old, new }, content));
            if copies.len() == MAX_REPLACING || bytes >= MAX_OFFER_BYTES {
                self.replace(&std::mem::take(&mut copies))?;
                bytes = 0;
            }
        }
        if !copies.is_empty() {
            self.replace(&copies)?;
        }
        Ok(findings)
    }

    /// Waits until this node has deleted the files of all replaced segments.
    pub fn wait_for_deletion(&self) -> Result<(), String> {
        self.setup.cluster.catch_up()?;
        let replaced = self.archive().replaced;
        let deadline = Instant::now() + DELETE_TIMEOUT;
        let directory = &self.setup.directory;
        while replaced
            .iter()
            .any(|one| directory.find(one.old.digest).is_some() || directory.is_damaged(one.old.digest))
        {
            if Instant::now() >= deadline {
                return Err("it has not deleted its old segments yet".to_owned());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns the segments that name the person. Also adds their rows, and the unreadable segments, to `findings`.
    fn scan(&self, segments: &[Segment], names: &mut Pseudonymizer, findings: &mut Findings) -> Vec<Segment> {
        // A segment that is still missing after the wait is reported as unreadable below.
        self.wait_for_segments(segments.to_vec());
        let mut found = Vec::new();
        for one in segments {
            let count = || {
                self.setup.directory.read_segment(one.digest, |file| Ok(segment::count_changes(file, names)?))
            };
            match run_low_priority(count) {
                Ok(0) => {}
                Ok(rows) => {
                    findings.rows += rows;
                    found.push(*one);
                }
                Err(reason) => findings.unreadable.push((one.digest, reason)),
            }
        }
        findings.segments = found.len();
        found
    }

    /// Offers the rewritten segments, and waits until the leader has committed them.
    fn replace(&self, copies: &[(Replacement, Vec<u8>)]) -> Result<(), String> {
        let cluster = &self.setup.cluster;
        let offered = copies.iter().map(|(one, _)| *one).collect::<Vec<_>>();
        {
            // Hold the lock until the replica has the offer. Otherwise the background thread could delete the files as
            // uncommitted.
            let _writing = self.writing.lock();
            for (one, content) in copies {
                self.setup
                    .directory
                    .offer(one.new.digest, content)
                    .map_err(|error| format!("cannot write segment: {error}"))?;
            }
            cluster.record(Record::OfferReplacements(offered.clone()))?;
            cluster.catch_up()?;
        }

        let deadline = Instant::now() + CLOSE_TIMEOUT;
        while offered.iter().any(|one| self.archive().replacing.contains(one)) {
            if Instant::now() >= deadline {
                return Err("the new segments are not on a majority of the voters yet".to_owned());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        let archive = self.archive();
        let is_done =
            |one: &Replacement| archive.replaced.contains(one) || archive.expired.contains(&one.old.digest);
        if offered.iter().all(is_done) {
            Ok(())
        } else {
            Err("another operation changed the same segments".to_owned())
        }
    }
}
