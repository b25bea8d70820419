//! Applies `tollgate pseudonymize` to this node's logs, even if the node was unreachable when the command ran.
//!
//! The command first asks every running node to rewrite its logs. Each such rewrite is a *pass*. The command then adds
//! an *erasure*, which names the person by hashes, to the replicated state. A node that finds an erasure without a
//! matching pass makes that pass then. It stores the number of erasures that it has applied.
//!
//! A node is *current* once it has applied all erasures. Until then, it neither shows nor exports the records that they
//! may concern.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tollgate_cluster::state::erasures::Erasure;
use tollgate_cluster::state::history::Record;
use tollgate_ledger::cluster::Cluster;
use tollgate_logs::handover::Logs;
use tollgate_logs::pseudonym::{HashedPerson, Pseudonymizer};
use tollgate_ratelimit::time::HOUR_MS;
use tollgate_runtime::clock::unix_ms;

use crate::cache::Cache;
use crate::kept::Kept;

/// How often a caller that waits for this node to become current checks again.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How often this node looks for erasures that it has not applied.
pub(super) const APPLY_INTERVAL: Duration = Duration::from_millis(250);
/// The file in the data directory that has the number of applied erasures.
const FILE: &str = "erasures-applied";
/// How long a read waits for the node to become current.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The max number of passes that are remembered. Forgetting one only costs a second pass.
const MAX_PASSES: usize = 64;
/// How much the clocks of two nodes may differ for a pass to be recognized.
const CLOCK_TOLERANCE_MS: u64 = 2_000;

/// The only code that changes the records in this node's logs.
pub(super) struct Eraser {
    cluster: Cluster,
    logs: Arc<Logs>,
    memory: InMemory,
    file: PathBuf,
    started_ms: u64,
    /// The number of erasures that are applied to all files.
    applied: AtomicU64,
    /// Whether the replica has caught up since the start. Before that, it may lack erasures.
    has_caught_up: AtomicBool,
    /// Locked while files are changed or inherited.
    work: Mutex<Work>,
}

/// The content that a node has only in memory.
#[derive(Clone)]
pub(super) struct InMemory {
    pub(super) kept: Arc<Kept>,
    pub(super) cache: Arc<Cache>,
}

#[derive(Default)]
struct Work {
    /// The passes that this node was asked for, and whose erasures have not arrived yet.
    passes: Vec<Pass>,
    /// Whether this node has begun to pass its logs to another.
    is_closed: bool,
}

/// A finished pass over some of the logs.
struct Pass {
    scope: Scope,
    person: HashedPerson,
    started_ms: u64,
}

/// The logs that one request of `tollgate pseudonymize` changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Incidents,
    RequestsAndContent,
}

/// The number of records that a pass has changed or erased.
#[derive(Default)]
pub(super) struct Changed {
    pub(super) incidents: u64,
    pub(super) requests: u64,
    pub(super) content: u64,
}

/// Why a file from another node was not added to the logs.
#[derive(Debug, thiserror::Error)]
pub(super) enum InheritError {
    #[error("it is pseudonymizing its logs")]
    Busy,
    #[error("it is leaving too")]
    Closed,
    #[error("it knows of an erasure that was not applied to the file")]
    Outdated,
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl Eraser {
    pub(super) fn new(data: &Path, cluster: Cluster, logs: Arc<Logs>, memory: InMemory) -> Self {
        let file = data.join(FILE);
        let applied = fs::read_to_string(&file).unwrap_or_default().parse().unwrap_or(0);
        Self {
            cluster,
            logs,
            memory,
            file,
            started_ms: unix_ms(),
            applied: AtomicU64::new(applied),
            has_caught_up: AtomicBool::new(false),
            work: Mutex::default(),
        }
    }

    /// Changes the logs because `tollgate pseudonymize` asks for it.
    pub(super) fn erase(&self, scope: Scope, names: &Pseudonymizer) -> io::Result<Changed> {
        let mut work = self.work();
        let started_ms = unix_ms();
        let changed = self.change(scope, names)?;
        // This node is handing its files over, so a file may have missed both the receiver's pass and this one. Only a
        // stored erasure would fix that later, so fail if the cluster cannot store one.
        if work.is_closed && !can_store_erasures(&self.cluster) {
            return Err(io::Error::other("it is passing its logs to another node"));
        }
        if work.passes.len() == MAX_PASSES {
            work.passes.remove(0);
        }
        work.passes.push(Pass { scope, person: names.hashed_person(), started_ms });
        Ok(changed)
    }

    /// Applies the erasures that this node has missed. Blocks for a few seconds while there is no leader.
    pub(super) fn apply_missed(&self) -> io::Result<()> {
        if !self.has_caught_up.load(Ordering::SeqCst) {
            // The lack of a leader is reported elsewhere, and the next call tries again.
            if self.cluster.catch_up().is_err() {
                return Ok(());
            }
            self.has_caught_up.store(true, Ordering::SeqCst);
        }
        if self.is_current() {
            return Ok(());
        }

        let mut work = self.work();
        let (missed, count) = self.cluster.with_state(|state| {
            let erasures = &state.history().erasures;
            (erasures.after(self.applied()), erasures.count())
        });
        for scope in [Scope::Incidents, Scope::RequestsAndContent] {
            let is_done = |erasure: &Erasure| work.passes.iter().any(|pass| pass.covers(scope, erasure));
            let undone: Vec<&Erasure> = missed.iter().map(Arc::as_ref).filter(|one| !is_done(one)).collect();
            if !undone.is_empty() {
                self.change(scope, &self.pseudonymizer_for(&undone))?;
            }
        }
        // Forget the passes whose erasures have now arrived.
        work.passes.retain(|pass| !missed.iter().any(|erasure| pass.covers(pass.scope, erasure)));
        self.applied.store(count, Ordering::SeqCst);
        self.save(count)
    }

    /// The number of erasures that are applied to all files.
    pub(super) fn applied(&self) -> u64 {
        self.applied.load(Ordering::SeqCst)
    }

    /// Whether all erasures are applied.
    pub(super) fn is_current(&self) -> bool {
        self.has_caught_up.load(Ordering::SeqCst)
            && self.applied() == self.cluster.with_state(|state| state.history().erasures.count())
    }

    /// Blocks for a short time until all erasures are applied, and returns whether they are.
    pub(super) fn wait_until_current(&self) -> bool {
        let deadline = Instant::now() + READ_TIMEOUT;
        while !self.is_current() {
            if Instant::now() >= deadline {
                return false;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        true
    }

    /// Like [`Self::wait_until_current`], but returns the time before which records must be withheld, if any must.
    pub(super) fn withheld_before_ms(&self) -> Option<u64> {
        if self.wait_until_current() {
            return None;
        }
        let missed = self.cluster.with_state(|state| state.history().erasures.after(self.applied()));
        Some(self.concerned_before_ms(missed.iter().map(Arc::as_ref)))
    }

    /// Adds a file to the logs by calling `install`. The sender had applied `applied` erasures to it.
    pub(super) fn inherit(
        &self,
        applied: u64,
        install: impl FnOnce() -> io::Result<()>,
    ) -> Result<(), InheritError> {
        let mut work = self.work.try_lock().ok_or(InheritError::Busy)?;
        if work.is_closed {
            return Err(InheritError::Closed);
        }
        if !self.is_current() {
            return Err(InheritError::Busy);
        }
        if applied < self.applied() {
            return Err(InheritError::Outdated);
        }
        // The earlier passes have not seen this file.
        work.passes.clear();
        Ok(install()?)
    }

    /// Inherits no more files, because this node is about to pass on its own.
    pub(super) fn close(&self) {
        self.work().is_closed = true;
    }

    fn change(&self, scope: Scope, names: &Pseudonymizer) -> io::Result<Changed> {
        match scope {
            Scope::Incidents => {
                let incidents = self.logs.incidents.pseudonymize(names).map_err(io::Error::other)?;
                Ok(Changed { incidents, ..Changed::default() })
            }
            Scope::RequestsAndContent => {
                self.memory.kept.erase(names);
                self.memory.cache.erase(names);
                // Both are attempted, even if one fails.
                let content = self.logs.content.erase(names);
                let requests = self.logs.requests.pseudonymize(names);
                Ok(Changed { requests: requests?, content: content?, incidents: 0 })
            }
        }
    }

    /// Combines erasures, so that one pass over the files applies them all.
    fn pseudonymizer_for(&self, erasures: &[&Erasure]) -> Pseudonymizer {
        let mut all = HashedPerson::default();
        for erasure in erasures {
            all.names.extend(erasure.names.iter().cloned());
            all.key_names.extend(erasure.key_names.iter().cloned());
            all.consumers.extend(erasure.consumers.iter().cloned());
        }
        // Records from after the erasures are spared, because they belong to whoever has the name now. Records dated
        // over an hour in the future are not spared, because a wrong clock dated them.
        let spared_ms = self.concerned_before_ms(erasures.iter().copied())..unix_ms() + HOUR_MS;
        Pseudonymizer::from_hashes(&self.cluster.node().object_key(), all, spared_ms)
    }

    /// The time before which records are subject to `erasures`: that of the latest erasure, or this node's start if
    /// that is later. Using the start covers all records of earlier runs, however the clock was set then.
    fn concerned_before_ms<'a>(&self, erasures: impl Iterator<Item = &'a Erasure>) -> u64 {
        erasures.map(|erasure| erasure.at_ms).fold(self.started_ms, u64::max)
    }

    fn save(&self, count: u64) -> io::Result<()> {
        let partial = self.file.with_extension("partial");
        let mut file = File::create(&partial)?;
        file.write_all(count.to_string().as_bytes())?;
        file.sync_all()?;
        fs::rename(partial, &self.file)?;
        self.file.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
    }

    fn work(&self) -> MutexGuard<'_, Work> {
        self.work.lock()
    }
}

impl Pass {
    /// Whether this pass has done what the erasure asks for in `scope`.
    fn covers(&self, scope: Scope, erasure: &Erasure) -> bool {
        self.scope == scope
            && self.person.names == erasure.names
            && self.person.consumers == erasure.consumers
            && self.started_ms + CLOCK_TOLERANCE_MS >= erasure.at_ms
    }
}

/// Whether the cluster's data format has erasures.
pub(super) fn can_store_erasures(cluster: &Cluster) -> bool {
    // Only the kind of record matters for this check, so it is empty.
    cluster.with_state(|state| state.supports_record(&Record::Erasure(Erasure::default())))
}
