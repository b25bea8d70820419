//! Keeps this node's folder as the state says. The leader also closes volumes.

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
/// Whoever needs a volume that is not here yet waits so long.
const FETCH_WAIT: Duration = Duration::from_secs(10);
/// An operator waits so long for a volume to close.
const CLOSE_WAIT: Duration = Duration::from_secs(45);
const LOOK: Duration = Duration::from_millis(50);

/// What an archiver is started with.
pub struct Setup {
    /// Its node.
    pub cluster: Cluster,
    /// Its files.
    pub folder: Folder,
    /// Whether it fetches volumes only once somebody needs them here.
    pub is_lazy: bool,
    /// The consumers of today. None while there is no configuration.
    pub consumers: Box<dyn Fn() -> Option<Consumers> + Send + Sync>,
}

/// See the module's text.
pub struct Archiver {
    /// What it works with.
    pub setup: Setup,
    /// Somebody missed a file: all of them are looked for again.
    is_missed: AtomicBool,
}

impl Archiver {
    /// Starts its threads.
    pub fn start(setup: Setup) -> Result<Arc<Self>, String> {
        let (mut closer, mut fetcher) = (close::Closer::default(), fetch::Fetcher::new(&setup));
        let archiver = Arc::new(Self { setup, is_missed: AtomicBool::new(false) });
        let own = Arc::clone(&archiver);
        let mut closing = None;
        threads::repeat("volumes", ROUND, move || {
            // Rows that have left the state are freed here, and not while an entry is applied.
            drop(std::mem::replace(&mut closing, own.archive().closing));
            if own.is_missed.swap(false, Ordering::Relaxed) {
                fetcher.look_again();
            }
            closer.round(&own.setup).and(fetcher.round(&own.setup))
        })?;
        rollup::start(Arc::clone(&archiver))?;
        Ok(archiver)
    }

    /// As this node's replica has it.
    pub fn archive(&self) -> Archive {
        self.setup.archive()
    }

    /// Closes the rows that are booked by now into a volume, and waits for it.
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
        Err("the volume is not on a majority of the voters yet; the cluster goes on trying".to_owned())
    }

    /// How many volumes this node has, from the first on without a gap.
    pub fn holds(&self) -> usize {
        self.archive().volumes.iter().take_while(|one| self.setup.folder.find(one.digest).is_some()).count()
    }

    /// A part of a file for another node. Empty where there is none.
    pub fn piece(&self, digest: Digest, offset: u64) -> Vec<u8> {
        self.setup.folder.piece(digest, offset).unwrap_or_default()
    }

    /// Says why not, if volumes would leave the cluster with this node.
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
        Err(format!("this node has {here} volumes of the ledger, and no other has more than {most} yet"))
    }

    /// Those of these volumes that are not here, after a wait for them.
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
