//! Appends entries to the log files of their ContentLogs, and deletes log files that are too old or take too much room.
//!
//! A ContentLog (`policy` in the code) is the resource that selects prompts and responses to store. It is *required* if
//! it has `onFull: Refuse`: its entries must not be lost, so requests are refused when the log is full.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use tollgate_crds::ContentLog;

use super::log_file::{Appender, LogFile};
use super::{Queued, Setup};
use crate::disk;

/// The oldest entries are deleted in steps of at most this size, and of at most an eighth of the limit.
const MAX_FILE_BYTES: u64 = 256 << 20;
const PRUNE_INTERVAL_MS: u64 = 2_000;
/// Entries wait in the queue, so they can be a little older than their file. Beyond this, the clock was set back.
const MAX_DISORDER_MS: u64 = 60_000;

/// The only writer of the log files.
#[derive(Default)]
pub(super) struct Writer {
    /// The open file of each ContentLog.
    open: BTreeMap<Arc<str>, Appender>,
    /// The bytes that may be written before the disk usage is measured again.
    room: u64,
    pruned_ms: u64,
    /// The start of the newest log file. Start times are unique, because they name the files.
    started_ms: u64,
    /// Whether a required entry was written since the last flush.
    has_unsynced: bool,
    /// Whether entries that must not be lost take more than the limit.
    pub(super) is_full: bool,
}

impl Writer {
    /// Writes an encrypted entry, first deleting old files if it needs the room.
    pub(super) fn append(
        &mut self,
        setup: &Setup,
        Queued { policy, header, .. }: &Queued,
        entry: &[u8],
    ) -> io::Result<()> {
        let now_ms = header.time_ms;
        self.claim_room(setup, policy, entry.len() as u64, now_ms)?;

        let mut appender = match self.open.remove(&policy.name) {
            Some(open) if can_reuse(&open, setup, policy, now_ms) => open,
            previous => {
                if let Some(previous) = &previous {
                    previous.sync()?;
                }
                self.create_file(setup, policy, now_ms)?
            }
        };
        appender.append(&header.request_id, entry)?;
        self.has_unsynced |= policy.is_required;
        self.open.insert(Arc::clone(&policy.name), appender);
        Ok(())
    }

    /// Takes `bytes` from `self.room`, deleting old files if necessary. Fails if they do not fit and are not required.
    fn claim_room(&mut self, setup: &Setup, policy: &ContentLog, bytes: u64, now_ms: u64) -> io::Result<()> {
        if self.room < bytes {
            self.prune(setup, bytes, now_ms)?;
        }
        if self.room < bytes {
            if !policy.is_required {
                return Err(full());
            }
            // The request has been served, so its entry is stored beyond the limit, and later requests are refused.
            self.is_full = true;
        }
        self.room = self.room.saturating_sub(bytes);
        Ok(())
    }

    /// Starts a new log file. Its start time is later than the previous file's, unless the clock was set back.
    fn create_file(&mut self, setup: &Setup, policy: &ContentLog, now_ms: u64) -> io::Result<Appender> {
        self.started_ms = if was_clock_set_back(self.started_ms, now_ms) {
            now_ms
        } else {
            now_ms.max(self.started_ms + 1)
        };
        LogFile::new(&setup.directory, policy, self.started_ms).create()
    }

    /// Syncs the required entries to disk, and periodically deletes what has expired or exceeds the size limit.
    pub(super) fn maintain(&mut self, setup: &Setup, now_ms: u64) -> io::Result<()> {
        if std::mem::take(&mut self.has_unsynced) {
            self.open.values().filter(|open| open.log_file.is_required).try_for_each(Appender::sync)?;
        }
        if now_ms.abs_diff(self.pruned_ms) < PRUNE_INTERVAL_MS {
            Ok(())
        } else {
            // No particular entry needs room, so 0 bytes are needed.
            self.prune(setup, 0, now_ms)
        }
    }

    /// Deletes expired log files, and then the oldest files that are not required until `needed` bytes are free.
    fn prune(&mut self, setup: &Setup, needed: u64, now_ms: u64) -> io::Result<()> {
        self.pruned_ms = now_ms;
        let mut all = LogFile::list(&setup.directory);
        let mut used: u64 = all.iter().map(|(_, bytes)| bytes).sum();
        let expiry = setup.clock.expiry(now_ms);
        let has_expired = |log_file: &LogFile| expiry.is_due(log_file.end_ms(), setup.retention_ms(log_file));

        // Required files do not count towards the size limit if they are inherited from another node, or if they are
        // past their retention but `clock` does not allow their deletion yet. Otherwise another node's departure, or a
        // long downtime, would make this node refuse requests.
        let is_exempt = |log_file: &LogFile| {
            let is_extra = log_file.origin.is_some() || setup.is_hidden(log_file, expiry.now_ms);
            is_extra && setup.is_required(log_file) && !has_expired(log_file)
        };
        let exempt: u64 =
            all.iter().filter(|(log_file, _)| is_exempt(log_file)).map(|(_, bytes)| bytes).sum();
        let allowed = disk::allowance(&setup.directory, used, setup.max_bytes.saturating_add(exempt));

        // Expired files come first. The sort is stable, so the others stay oldest first.
        all.sort_by_cached_key(|(log_file, _)| !has_expired(log_file));
        for (log_file, bytes) in all {
            // An entry that exceeds the whole limit can never fit, so nothing is deleted for it.
            let may_be_lost = !setup.is_required(&log_file) && needed <= allowed.min(setup.max_bytes);
            let lacks_room = used + needed > allowed;
            if has_expired(&log_file) || (lacks_room && may_be_lost) {
                self.open.retain(|_, open| open.log_file != log_file);
                log_file.delete()?;
                used -= bytes;
            }
        }

        self.room = allowed.saturating_sub(used);
        self.is_full = used > allowed;
        Ok(())
    }
}

/// Whether the open file can take another entry: its ContentLog is unchanged, and it is neither too old nor too large.
fn can_reuse(open: &Appender, setup: &Setup, policy: &ContentLog, now_ms: u64) -> bool {
    let log_file = &open.log_file;
    *log_file == LogFile::new(&setup.directory, policy, log_file.start_ms)
        && !was_clock_set_back(log_file.start_ms, now_ms)
        && now_ms < log_file.end_ms()
        && open.bytes < MAX_FILE_BYTES.min(setup.max_bytes / 8)
}

/// Whether the clock has been set back since a file was started at `start_ms`.
const fn was_clock_set_back(start_ms: u64, now_ms: u64) -> bool {
    start_ms > now_ms + MAX_DISORDER_MS
}

/// The error for a log that has reached its size limit.
pub(super) fn full() -> io::Error {
    io::Error::other("there is no room: see --content-log-size, and the disk's free space")
}
