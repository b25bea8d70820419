//! Reads the journals that earlier runs of this node left behind, so that `recover` can report their usage.
//!
//! Each journal belongs to a node session. A run that never reached a leader had no session, and its journal is
//! *pending*. It is identified by its *incarnation*, the counter with which the run would have opened its session.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use tollgate_ratelimit::journal::{BootId, FundingSource, Replayed};
use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::quota_state::outcome::UnfinishedSession;

use super::file::remove_or_warn;
use super::page_cache;

/// The journals that earlier runs left behind.
#[derive(Debug, Default)]
pub(in crate::wallet) struct PreviousJournals {
    sessions: BTreeMap<SessionId, PreviousJournal>,
    /// The journals of runs that never reached a leader and so had no session, by incarnation.
    pending: BTreeMap<u64, PreviousJournal>,
    next_number: u64,
}

/// The journal of one earlier session.
#[derive(Debug)]
struct PreviousJournal {
    replayed: Replayed,
    paths: Vec<PathBuf>,
}

impl PreviousJournals {
    /// Reads all journal files, and creates the directory if it is missing. An unreadable file is set aside, and its
    /// leases count as spent. `boot` identifies the machine's current boot: a journal from an earlier boot may have
    /// lost its unflushed records.
    pub(in crate::wallet) fn read(directory: &Path, boot: BootId) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;

        let mut found = Self { next_number: 1, ..Self::default() };
        for (number, path) in list_and_remove_drafts(directory)? {
            found.next_number = number + 1;
            // Flush before reporting anything from the file, so that the next run would read the same content.
            File::open(&path)?.sync_all()?;
            match page_cache::replay(&fs::read(&path)?, boot, directory) {
                Ok(replayed) => found.add(replayed, path),
                Err(error) => {
                    let aside = path.with_extension("damaged");
                    tracing::error!(
                        "cannot read the journal {} (kept as {}): {error}; its leases count as spent",
                        path.display(),
                        aside.display()
                    );
                    fs::rename(&path, &aside)?;
                }
            }
        }
        Ok(found)
    }

    fn add(&mut self, replayed: Replayed, path: PathBuf) {
        if let Some(truncation) = &replayed.truncation {
            let path = path.display();
            let at_byte = truncation.at_byte;
            tracing::warn!("ignoring the journal {path} from byte {at_byte} on: {}", truncation.reason);
        }
        let opened = replayed.opened();
        let is_pending = opened.session == SessionId::PENDING;
        let earlier = if is_pending {
            self.pending.remove(&opened.incarnation)
        } else {
            self.sessions.remove(&opened.session)
        };
        // Files are read in ascending order, and the later one wins.
        let mut paths = earlier.map_or_else(Vec::new, |earlier| earlier.paths);
        paths.push(path);
        let journal = PreviousJournal { replayed, paths };
        if is_pending {
            self.pending.insert(opened.incarnation, journal);
        } else {
            self.sessions.insert(opened.session, journal);
        }
    }

    /// The incarnations of the runs that had no session, in ascending order.
    pub(in crate::wallet) fn pending_incarnations(&self) -> Vec<u64> {
        self.pending.keys().copied().collect()
    }

    /// Assigns each pending journal to the unfinished session that has its incarnation.
    ///
    /// The journal is removed instead if that session has a journal of its own, to which the run has moved the usage,
    /// or if there is no such session, because the usage has already been reported.
    pub(in crate::wallet) fn assign_pending(&mut self, unfinished: &[UnfinishedSession]) {
        for (incarnation, mut journal) in std::mem::take(&mut self.pending) {
            let opened = unfinished.iter().find(|unfinished| unfinished.incarnation == incarnation);
            match opened.map(|opened| opened.session) {
                Some(session) if !self.sessions.contains_key(&session) => {
                    journal.replayed.assign_session(session);
                    self.sessions.insert(session, journal);
                }
                Some(_) | None => journal.paths.iter().for_each(|path| remove_or_warn(path)),
            }
        }
    }

    /// The amount that the earlier runs have spent from each lease, and from each bucket without a lease.
    pub(in crate::wallet) fn spend(&self) -> BTreeMap<FundingSource, u64> {
        let mut totals = BTreeMap::new();
        for journal in self.sessions.values().chain(self.pending.values()) {
            for (source, spent) in journal.replayed.spend() {
                let total: &mut u64 = totals.entry(source.clone()).or_default();
                *total = total.saturating_add(spent.leased).saturating_add(spent.overrun);
            }
        }
        totals
    }

    /// Returns a file number that is higher than all existing ones.
    pub(in crate::wallet) const fn next_number(&self) -> u64 {
        self.next_number
    }

    /// Returns the replayed journal of a session.
    pub(in crate::wallet) fn replayed(&self, session: SessionId) -> Option<&Replayed> {
        self.sessions.get(&session).map(|journal| &journal.replayed)
    }

    /// Removes a session's files once the quota state has all its records.
    pub(in crate::wallet) fn remove(&mut self, session: SessionId) {
        let Some(journal) = self.sessions.remove(&session) else { return };
        for path in journal.paths {
            remove_or_warn(&path);
        }
    }

    /// Returns the sessions that still have files.
    pub(in crate::wallet) fn sessions(&self) -> Vec<SessionId> {
        self.sessions.keys().copied().collect()
    }
}

/// Returns the journal files by number, and removes the drafts of incomplete checkpoints.
fn list_and_remove_drafts(directory: &Path) -> io::Result<BTreeMap<u64, PathBuf>> {
    let mut numbered = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        if let Ok(number) = entry.file_name().to_string_lossy().parse::<u64>() {
            numbered.insert(number, path);
        } else if path.extension().is_some_and(|extension| extension == "new") {
            fs::remove_file(path)?;
        }
    }
    Ok(numbered)
}
