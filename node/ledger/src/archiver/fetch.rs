//! Runs on every node: fetches missing segments from peers, verifies the local ones and deletes the expired and
//! replaced ones.
//!
//! A fetched file is first stored in the directory `offered`. Once the cluster has committed its segment,
//! `Directory::commit` moves it to its final place and writes its summary, a derived file that speeds up queries.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rand::seq::SliceRandom as _;
use tollgate_cluster::state::archive::{Archive, Digest, Segment};

use super::ArchiverSetup;
use crate::cluster::{Cluster, LedgerRequest};
use crate::directory::{Directory, has_checksum};
use crate::low_priority::run_low_priority;
use crate::verify::digest;

/// Time limit for starting fetches in one tick, so that closing a segment is not starved.
const MAX_TICK_DURATION: Duration = Duration::from_secs(3);
/// Interval at which all files are checked for presence and one file is verified against its digest.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Fetcher {
    /// Whether fetching is paused until this node first needs a segment.
    is_lazy: bool,
    /// The number of segments already checked for presence. Setting it to 0 starts a new check of all segments.
    scanned: usize,
    /// Indexes of the missing segments. The newest are fetched first, because most queries read them.
    missing: BTreeSet<usize>,
    /// The index of the segment that was verified last.
    verified_index: usize,
    verified_at: Instant,
    /// The directory's count of damaged files at the last tick.
    damaged_count: u64,
    /// The number of expired segments whose files were deleted.
    deleted_expired: usize,
    /// The number of replaced segments whose files were deleted.
    deleted_replaced: usize,
}

impl Fetcher {
    pub(super) fn new(setup: &ArchiverSetup) -> Self {
        Self {
            is_lazy: setup.is_lazy,
            scanned: 0,
            missing: BTreeSet::new(),
            // Start anywhere, so that a node that restarts often does not always verify the same files.
            verified_index: rand::random::<u16>().into(),
            verified_at: Instant::now(),
            damaged_count: 0,
            deleted_expired: 0,
            deleted_replaced: 0,
        }
    }

    /// Starts fetching if it was paused, and checks all segments for presence again.
    pub(super) const fn rescan(&mut self) {
        self.is_lazy = false;
        self.scanned = 0;
    }

    /// Deletes obsolete files, fetches the offered ones, verifies one file if that is due, and fetches missing
    /// segments.
    pub(super) fn tick(&mut self, setup: &ArchiverSetup) -> Result<(), String> {
        let archive = setup.archive();
        let directory = &setup.directory;
        let deleted = self.delete_obsolete(directory, &archive);
        if self.is_lazy {
            return deleted;
        }

        let started = Instant::now();
        // Offered files come first, because the leader waits for a quorum to have them. An error does not end the tick.
        let offered = fetch_offered(setup, &archive, started);
        self.verify_next_if_due(directory, &archive.segments, started);
        self.find_missing(directory, &archive.segments);
        let missing = self.fetch_missing(setup, &archive.segments, started);
        // Only one error is reported.
        missing.and(offered).and(deleted)
    }

    /// Once per `CHECK_INTERVAL`, verifies the next file in turn and starts a new check for missing files.
    fn verify_next_if_due(&mut self, directory: &Directory, segments: &[Segment], started: Instant) {
        if self.verified_at.elapsed() < CHECK_INTERVAL || segments.is_empty() {
            return;
        }
        self.verified_index = (self.verified_index + 1) % segments.len();
        self.verified_at = started;
        self.scanned = 0;
        let digest = segments[self.verified_index].digest;
        if directory.find(digest).is_some()
            && let Err(error) = directory.verify(digest)
        {
            tracing::warn!("segment {digest}: {error}");
        }
        directory.prune_checksums();
    }

    /// Fills `self.missing` with the unscanned segments that this node lacks.
    fn find_missing(&mut self, directory: &Directory, segments: &[Segment]) {
        // A file that was found damaged must be fetched again.
        let damaged_count = directory.damaged_count();
        if damaged_count != self.damaged_count {
            self.damaged_count = damaged_count;
            self.scanned = 0;
        }

        // Finish a pass before starting the next, so that files that no node has do not block the others.
        if !self.missing.is_empty() {
            return;
        }
        // A segment also counts as missing without its summary, the derived file that `commit` writes.
        let is_present =
            |digest| directory.segment(digest).exists() && has_checksum(&directory.summary(digest));
        self.missing
            .extend((self.scanned..segments.len()).filter(|index| !is_present(segments[*index].digest)));
        self.scanned = segments.len();
    }

    /// Fetches missing segments, newest first, until the tick's time is up. Returns the last error.
    fn fetch_missing(
        &mut self,
        setup: &ArchiverSetup,
        segments: &[Segment],
        started: Instant,
    ) -> Result<(), String> {
        if self.missing.is_empty() {
            return Ok(());
        }
        let mut outcome = Ok(());
        while started.elapsed() < MAX_TICK_DURATION
            && let Some(index) = self.missing.pop_last()
        {
            let Some(segment) = segments.get(index) else { continue };
            if let Err(error) = fetch(setup, segment).and_then(|()| commit(&setup.directory, segment.digest))
            {
                outcome = Err(error);
                self.scanned = 0;
            }
        }
        remove_uncommitted(setup);
        outcome
    }

    /// Deletes the files of expired and replaced segments. After a restart, it starts again with the first,
    /// because this node may have been down meanwhile.
    fn delete_obsolete(&mut self, directory: &Directory, archive: &Archive) -> Result<(), String> {
        let expired =
            archive.expired.iter().skip(self.deleted_expired).map(|digest| (*digest, "ledger retention"));
        let replaced = archive
            .replaced
            .iter()
            .skip(self.deleted_replaced)
            .map(|one| (one.old.digest, "replaced segment"));
        for (digest, reason) in expired.chain(replaced) {
            // The list of segments has changed.
            self.missing = BTreeSet::new();
            self.scanned = 0;
            directory
                .delete(digest, reason)
                .map_err(|error| format!("{reason}: cannot delete {digest}: {error}"))?;
        }
        self.deleted_expired = archive.expired.len();
        self.deleted_replaced = archive.replaced.len();
        Ok(())
    }
}

/// Fetches the files that wait for a quorum: the closing segment and the replacements. Returns the last error.
fn fetch_offered(setup: &ArchiverSetup, archive: &Archive, started: Instant) -> Result<(), String> {
    let mut outcome = archive.offered().map_or(Ok(()), |segment| fetch(setup, &segment));
    for replacement in &archive.replacing {
        if started.elapsed() < MAX_TICK_DURATION {
            outcome = fetch(setup, &replacement.new).and(outcome);
        }
    }
    outcome
}

fn commit(directory: &Directory, digest: Digest) -> Result<(), String> {
    run_low_priority(|| directory.commit(digest)).map_err(|error| format!("segment {digest}: {error}"))
}

/// Removes uncommitted files. Catches up first, because a lagging replica may not know that a file counts toward a
/// quorum.
fn remove_uncommitted(setup: &ArchiverSetup) {
    if setup.cluster.catch_up().is_ok() {
        let archive = setup.archive();
        if archive.closing.is_none()
            && archive.replacing.is_empty()
            && archive.segments.iter().all(|segment| setup.directory.segment(segment.digest).exists())
        {
            setup.directory.remove_uncommitted();
        }
    }
}

/// Stores a segment as offered, unless this node has it. A copy that was set aside as damaged is checked again first
/// (`recover`), and the segment is downloaded only if that fails.
fn fetch(ArchiverSetup { cluster, directory, .. }: &ArchiverSetup, segment: &Segment) -> Result<(), String> {
    let name = segment.digest;
    if directory.find(name).is_some() || directory.recover(name).is_ok() {
        return Ok(());
    }
    match download(cluster, segment) {
        Some(bytes) => {
            directory.offer(name, &bytes).map_err(|error| format!("cannot write segment: {error}"))
        }
        None if directory.is_damaged(name) => {
            Err(format!("segment {name} is damaged, and no reachable node has a good copy"))
        }
        None => Err(format!("no reachable node has segment {name}")),
    }
}

/// Reads a segment from a peer. Prefers peers that are visible in gossip and, among those, peers in this region.
pub(super) fn download(cluster: &Cluster, segment: &Segment) -> Option<Vec<u8>> {
    let local = cluster.node();
    let mut others: Vec<_> = cluster.with_state(|state| {
        let others = state.nodes().all().filter(|(id, _)| *id != local.id());
        others.map(|(id, node)| (id, node.member.clone())).collect()
    });
    others.shuffle(&mut rand::rng());
    let peers = local.gossip().peers();
    others.sort_by_cached_key(|(id, member)| {
        (!peers.borrow().contains_key(id), member.region != local.member().region)
    });

    for (id, member) in others {
        let mut bytes = Vec::new();
        while (bytes.len() as u64) < segment.bytes {
            let request = LedgerRequest::Piece(segment.digest, bytes.len() as u64);
            let chunk = cluster.fetch((id, member.address.clone()), &request);
            let Some(chunk) = chunk.filter(|chunk| !chunk.is_empty()) else { break };
            bytes.extend_from_slice(&chunk);
        }
        if digest(&bytes) == segment.digest {
            return Some(bytes);
        }
    }
    None
}
