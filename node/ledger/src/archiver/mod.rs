//! Keeps this node's ledger directory in sync with the replicated state. On the leader, it also closes segments.
//!
//! Closing turns the rows in memory into a segment. The rows are *sealed* (set aside as `Archive::closing`), written to
//! a file, and *committed* once a majority of the voters has that file.

mod close;
mod fetch;
mod replace;
mod rollups;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tollgate_cluster::state::archive::{Archive, Digest, Segment, Step};
use tollgate_cluster::state::history::Record;
use tollgate_runtime::threads;
use tollgate_upstream::store::{PART_BYTES, part_of};

pub use self::close::SEGMENT_ROWS;
pub use self::replace::Findings;
use crate::cluster::{Cluster, LedgerRequest};
use crate::directory::Directory;
use crate::segment::Consumers;

const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a caller waits for a missing segment to be fetched.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an operator's request waits for a segment to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The chunk size for transferring segments between nodes.
const CHUNK_BYTES: usize = 512 << 10;

/// The dependencies and options of an archiver.
pub struct ArchiverSetup {
    /// The handle to the cluster.
    pub cluster: Cluster,
    /// The local ledger directory.
    pub directory: Directory,
    /// Whether to start fetching segments only when this node first needs one.
    pub is_lazy: bool,
    /// Returns the current consumers, or `None` while no configuration is loaded.
    pub consumers: Box<dyn Fn() -> Option<Consumers> + Send + Sync>,
}

/// Closes, replicates and verifies segments in the background.
pub struct Archiver {
    /// Its dependencies and options.
    pub setup: ArchiverSetup,
    /// Set when a caller needs a missing file. Triggers a rescan of all files.
    needs_rescan: AtomicBool,
    /// Locked by whoever writes or removes segment files.
    writing: Mutex<()>,
}

impl Archiver {
    /// Starts the segment and rollup threads.
    pub fn start(setup: ArchiverSetup) -> Result<Arc<Self>, String> {
        let mut closer = close::Closer::default();
        let mut fetcher = fetch::Fetcher::new(&setup);
        let archiver =
            Arc::new(Self { setup, needs_rescan: AtomicBool::new(false), writing: Mutex::default() });
        let shared = Arc::clone(&archiver);
        // `closing` holds an extra reference to the sealed rows, which the replicated state drops at the commit.
        let mut closing = None;
        threads::spawn_periodic("volumes", TICK_INTERVAL, move || {
            // Renew that reference. The last one is thus dropped on this thread, and freeing the rows does not delay
            // Raft.
            drop(std::mem::replace(&mut closing, shared.archive().closing));
            if shared.needs_rescan.swap(false, Ordering::Relaxed) {
                fetcher.rescan();
            }
            let _writing = shared.writing.lock();
            let close_result = closer.tick(&shared.setup);
            let replace_result = close::commit_replacements(&shared.setup);
            let fetch_result = fetcher.tick(&shared.setup);
            close_result.and(replace_result).and(fetch_result)
        })?;
        rollups::start(Arc::clone(&archiver))?;
        Ok(archiver)
    }

    /// The archive state in this node's replica.
    pub fn archive(&self) -> Archive {
        self.setup.archive()
    }

    /// Closes all rows recorded so far into a segment and waits until it is committed.
    pub fn close(&self) -> Result<(), String> {
        let cluster = &self.setup.cluster;
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        cluster.catch_up()?;
        // Wait for the segments that are already sealed, and for one more if there are newer rows.
        let target_count = cluster.with_state(|state| {
            state.history().archive.sealed() + usize::from(state.quota().rows().count() > 0)
        });
        while Instant::now() < deadline {
            let archive = self.archive();
            if archive.committed() >= target_count {
                // Give this node time to fetch the new segment. It is committed even if this copy is still missing.
                self.wait_for_segments(archive.segments.last().copied().into_iter().collect());
                return Ok(());
            }
            if archive.closing.is_none() {
                cluster.record(Record::Segment(archive.committed(), Step::Seal))?;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err("the segment is not on a majority of the voters yet; the cluster keeps retrying".to_owned())
    }

    /// The number of consecutive segments, starting with the first, that this node has.
    pub fn local_segment_count(&self) -> usize {
        self.archive()
            .segments
            .iter()
            .take_while(|segment| self.setup.directory.find(segment.digest).is_some())
            .count()
    }

    /// Whether this node has an intact copy of a segment. Reads the whole file.
    pub fn has_intact(&self, digest: Digest) -> bool {
        self.setup.directory.verify(digest).is_ok()
    }

    /// Reads a chunk of a segment for a peer. Empty if the chunk cannot be read.
    pub fn read_chunk(&self, digest: Digest, offset: u64) -> Vec<u8> {
        self.setup.directory.read_chunk(digest, offset, CHUNK_BYTES).unwrap_or_default().into()
    }

    /// Reads a part of a committed segment for a backup. If this node has no intact copy, reads it from a peer. Returns
    /// `None` if no reachable node has the segment.
    pub fn read_part(&self, digest: Digest, index: usize) -> Option<Bytes> {
        let offset = index.saturating_mul(PART_BYTES) as u64;
        self.setup.directory.read_chunk(digest, offset, PART_BYTES).ok().or_else(|| {
            let segment = self.archive().segments.iter().find(|segment| segment.digest == digest).copied()?;
            let whole = fetch::download(&self.setup.cluster, &segment)?;
            Some(part_of(&Bytes::from(whole), index))
        })
    }

    /// Checks that this node can leave the cluster. Fails if no other node has as many segments.
    pub fn check_can_leave(&self) -> Result<(), String> {
        let local_count = self.local_segment_count();
        if local_count == 0 {
            return Ok(());
        }
        let others = self.setup.cluster.broadcast::<usize>(&LedgerRequest::Holds)?;
        let max_peer_count =
            others.iter().filter_map(|reply| reply.response.as_ref().ok().copied()).max().unwrap_or_default();
        if max_peer_count >= local_count {
            return Ok(());
        }

        let silent: Vec<&str> =
            others.iter().filter(|reply| reply.response.is_err()).map(|reply| reply.name.as_str()).collect();
        let shortfall = format!(
            "this node has {local_count} ledger segments, but no other node has more than {max_peer_count}"
        );
        if silent.is_empty() {
            return Err(format!("{shortfall} yet"));
        }
        Err(format!(
            "{shortfall}, unless it is one that does not respond: {}. Start those nodes, and try again",
            silent.join(", ")
        ))
    }

    /// Waits up to `FETCH_TIMEOUT` for `segments` to be fetched and returns those that are still missing.
    pub(crate) fn wait_for_segments(&self, mut segments: Vec<Segment>) -> Vec<Segment> {
        let directory = &self.setup.directory;
        let deadline = Instant::now() + FETCH_TIMEOUT;
        let has_peers = self.setup.cluster.with_state(|state| state.nodes().all().nth(1).is_some());
        loop {
            segments.retain(|segment| !directory.segment(segment.digest).exists());
            if segments.is_empty() {
                return segments;
            }
            self.needs_rescan.store(true, Ordering::Relaxed);
            // Without peers, only a file that is already here and waits to be committed can still appear.
            let may_arrive =
                has_peers || segments.iter().any(|segment| directory.find(segment.digest).is_some());
            if !may_arrive || Instant::now() >= deadline {
                return segments;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl ArchiverSetup {
    fn archive(&self) -> Archive {
        self.cluster.with_state(|state| state.history().archive.clone())
    }
}
