//! Replaces the journal's file with one that starts from a copy of the state. Requests continue meanwhile: their
//! records go to the old file, and are copied to the new one just before it takes over.
//!
//! The `Log` is the journal's in-memory part. A *frame* is one encoded record. While a
//! checkpoint runs, `Log::since_checkpoint` collects the new frames. An invalid record resets it to `None`, which
//! invalidates the checkpoint. A *broken* journal has had an error, and writes nothing until a checkpoint succeeds.

use std::io;
use std::sync::atomic::Ordering;

use tollgate_ratelimit::journal::{JournalState, LastBatch, Opened, Writer};

use super::file::{self, Draft};
use super::{Flush, Journal, Log, page_cache};

/// A file is replaced by a checkpoint once it exceeds both this size and twice its initial size.
/// Larger: recovery takes longer. Smaller: checkpoints compete with requests for the disk.
const THRESHOLD_BYTES: u64 = 16 << 20;

impl Journal {
    /// Replaces the file if it is too large or had a disk error. Blocks.
    pub(in crate::wallet) fn checkpoint_if_needed(&self) {
        let is_long = self
            .file
            .lock()
            .as_ref()
            .is_some_and(|file| file.bytes > THRESHOLD_BYTES.max(2 * file.initial_bytes));
        if is_long || self.is_broken() {
            self.checkpoint(|| self.current_log().start_checkpoint());
        }
    }

    /// Continues under the new session `opened`. `last` says what became of the old session's last batch, which decides
    /// the usage that is carried over; see `JournalState::resumed`. If the new file cannot be written, the journal is
    /// broken until a later checkpoint succeeds. Blocks.
    pub(in crate::wallet) fn resume(&self, opened: Opened, last: LastBatch) {
        let opened = Opened { boot: page_cache::id(opened.boot, &self.directory), ..opened };
        self.checkpoint(|| {
            let mut file = self.file.lock();
            let mut log = self.current_log();
            // The old session's file is never replayed for settlement, so no further record may go there. The binding
            // delays closing the file until the log is unlocked.
            let _closed_without_the_log = file.take();
            log.state = log.state.resumed(opened, last);
            let state = log.start_checkpoint();
            drop(log);
            state
        });
    }

    /// Writes a new file from the state that `start` returns. `start` is called once flushes are locked out, and must
    /// call `Log::start_checkpoint`.
    pub(super) fn checkpoint(&self, start: impl FnOnce() -> JournalState) {
        let _alone = self.flushing.write();
        // A checkpoint counts as a running flush, so that the readiness probe sees it stall.
        let replaced = self.while_flushing(Flush::Periodic, || self.replace_file(&start()));
        if let Err(error) = replaced {
            self.set_failure(&error);
            let mut log = self.log.lock();
            // Drop the pending frames. Their records are in the log's state, which the next checkpoint stores.
            log.since_checkpoint = None;
            log.unwritten.clear();
        }
        self.wake_waiters();
    }

    /// Writes `state` to the next file, switches to that file, and removes the old one.
    fn replace_file(&self, state: &JournalState) -> io::Result<()> {
        // Write the state. This is the slow part, so records still go to the old file.
        let old_number = self.number.load(Ordering::Relaxed);
        let new_number = old_number + 1;
        let mut frames = Vec::new();
        let mut writer = Writer::begin(new_number, &mut frames);
        writer.checkpoint(state, &mut frames).map_err(io::Error::other)?;
        let draft = Draft::create(&self.directory, new_number, &frames)?;

        // Add the records that arrived meanwhile, and switch to the new file.
        let mut file = self.file.lock();
        let appended = self.log.lock().switch_writer(writer, &mut frames)?;
        // The log's checksums now continue those of the new file, so the old one is unusable even if publishing fails.
        let _old_file = file.take();
        let record_loss = |_: &io::Error| self.may_have_lost_records.store(true, Ordering::Relaxed);
        let new_file = file.insert(draft.publish(&frames).inspect_err(record_loss)?);
        self.number.store(new_number, Ordering::Relaxed);
        self.record_written(appended, new_file);

        // The new file repairs a broken journal, unless an invalid record since the switch has reset
        // `since_checkpoint`.
        let log = self.log.lock();
        if log.since_checkpoint.is_some() {
            self.clear_failure();
        }
        drop(log);
        drop(file);

        self.log.lock().since_checkpoint = None;
        // Write the records that were appended since the switch.
        self.write();

        file::sync_directory(&self.directory).inspect_err(record_loss)?;
        // If the removal fails, replay uses the file with the higher number.
        file::remove_or_warn(&file::path(&self.directory, old_number));
        Ok(())
    }
}

impl Log {
    /// Returns a copy of the state, and starts to collect the frames that the copy lacks.
    pub(super) fn start_checkpoint(&mut self) -> JournalState {
        self.since_checkpoint = Some(Vec::new());
        self.state.clone()
    }

    /// Continues with the writer of a checkpoint. Sets `frames` to the records that the checkpoint lacks, and returns
    /// the number of appended records.
    fn switch_writer(&mut self, mut writer: Writer, frames: &mut Vec<u8>) -> io::Result<u64> {
        let invalid = || io::Error::other("internal error: an invalid record interrupted a checkpoint");
        frames.clear();
        let missing = self.since_checkpoint.as_ref().ok_or_else(invalid)?;
        writer.append_frames(missing, frames);

        self.writer = writer;
        self.unwritten.clear();
        Ok(self.appended)
    }
}
