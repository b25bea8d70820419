//! Keeps this node's ledger folder in sync with the replicated state. On the leader, it also closes volumes.

mod close;
mod fetch;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tollgate_cluster::state::archive::{Archive, Digest, Step, Volume};
use tollgate_cluster::state::history::Record;

pub use self::close::VOLUME_ROWS;
use crate::cluster::{Cluster, Question};
use crate::folder::Folder;
use crate::volume::Consumers;
use crate::{rollup, threads};

const ROUND: Duration = Duration::from_millis(500);
/// How long a caller waits for a missing volume to be fetched.
const FETCH_WAIT: Duration = Duration::from_secs(10);
/// How long an operator's request waits for a volume to close.
const CLOSE_WAIT: Duration = Duration::from_secs(45);
const LOOK: Duration = Duration::from_millis(50);

/// The dependencies and options of an archiver.
pub struct Setup {
    /// The handle to the cluster.
    pub cluster: Cluster,
    /// The local ledger folder.
    pub folder: Folder,
    /// Whether to start fetching volumes only when this node first needs one.
    pub is_lazy: bool,
    /// Returns the current consumers, or `None` while no configuration is loaded.
    pub consumers: Box<dyn Fn() -> Option<Consumers> + Send + Sync>,
}

/// Closes, replicates and verifies volumes in the background.
pub struct Archiver {
    /// Its dependencies and options.
    pub setup: Setup,
    /// Set when a caller needs a missing file. Triggers a rescan of all files.
    is_missed: AtomicBool,
}

impl Archiver {
    /// Starts the volume and rollup threads.
    pub fn start(setup: Setup) -> Result<Arc<Self>, String> {
        let (mut closer, mut fetcher) = (close::Closer::default(), fetch::Fetcher::new(&setup));
        let archiver = Arc::new(Self { setup, is_missed: AtomicBool::new(false) });
        let own = Arc::clone(&archiver);
        let mut closing = None;
        threads::repeat("volumes", ROUND, move || {
            // Free the rows of a closed volume on this thread, not while a Raft entry is applied.
            drop(std::mem::replace(&mut closing, own.archive().closing));
            if own.is_missed.swap(false, Ordering::Relaxed) {
                fetcher.look_again();
            }
            closer.round(&own.setup).and(fetcher.round(&own.setup))
        })?;
        rollup::start(Arc::clone(&archiver))?;
        Ok(archiver)
    }

    /// The archive state in this node's replica.
    pub fn archive(&self) -> Archive {
        self.setup.archive()
    }

    /// Closes all rows recorded so far into a volume and waits until it is committed.
    pub fn close(&self) -> Result<(), String> {
        let cluster = &self.setup.cluster;
        let deadline = Instant::now() + CLOSE_WAIT;
        cluster.catch_up()?;
        let wanted = cluster
            .look(|state| state.history().archive.sealed() + usize::from(state.quota().rows().count() > 0));
        while Instant::now() < deadline {
            let Archive { volumes, closing } = self.archive();
            if volumes.len() >= wanted {
                self.missing(volumes.last().copied().into_iter().collect());
                return Ok(());
            }
            if closing.is_none() {
                cluster.record(Record::Volume(volumes.len(), Step::Seal))?;
            }
            std::thread::sleep(LOOK);
        }
        Err("the volume is not on a majority of the voters yet; the cluster keeps retrying".to_owned())
    }

    /// The number of consecutive volumes, starting with the first, that this node has.
    pub fn holds(&self) -> usize {
        self.archive().volumes.iter().take_while(|one| self.setup.folder.find(one.digest).is_some()).count()
    }

    /// Reads a chunk of a volume for a peer. Empty if the chunk cannot be read.
    pub fn piece(&self, digest: Digest, offset: u64) -> Vec<u8> {
        self.setup.folder.piece(digest, offset).unwrap_or_default()
    }

    /// Checks that this node can leave the cluster. Fails if no other node has as many volumes.
    pub fn may_leave(&self) -> Result<(), String> {
        let here = self.holds();
        if here == 0 {
            return Ok(());
        }
        let others = self.setup.cluster.ask::<usize>(&Question::Holds)?;
        let most = others.into_iter().filter_map(|one| one.answer.ok()).max().unwrap_or_default();
        if most >= here {
            return Ok(());
        }
        Err(format!("this node has {here} ledger volumes, but no other node has more than {most} yet"))
    }

    /// Waits up to `FETCH_TIMEOUT` for `volumes` to be fetched and returns those that are still missing.
    pub(crate) fn missing(&self, mut volumes: Vec<Volume>) -> Vec<Volume> {
        let deadline = Instant::now() + FETCH_WAIT;
        loop {
            volumes.retain(|one| !self.setup.folder.volume(one.digest).exists());
            if volumes.is_empty() || Instant::now() >= deadline {
                return volumes;
            }
            self.is_missed.store(true, Ordering::Relaxed);
            std::thread::sleep(LOOK);
        }
    }
}

impl Setup {
    fn archive(&self) -> Archive {
        self.cluster.look(|state| state.history().archive.clone())
    }
}
