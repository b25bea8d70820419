//! A simulated disk with the journals of an account's sessions. An account is a node's wallet and journal for one Raft
//! log. A journal's later files each start with a checkpoint, which is a copy of the state so far, and a process may
//! die while it writes one. A power failure may lose or corrupt unflushed data.

use std::collections::BTreeMap;

use tollgate_ratelimit::journal::{
    BootId, JournalState, LastBatch, Opened, Record, Replayed, Writer, replay,
};
use tollgate_ratelimit::quota_state::command::SessionId;

use super::rng::Rng;

/// The maximum length of preallocated space, which reads as zeros.
const MAX_PREALLOCATED: usize = 64;

/// A journal file.
#[derive(Clone, Debug)]
struct File {
    bytes: Vec<u8>,
    /// The number of bytes that are durable.
    flushed: usize,
    /// The offset from which the contents are lost or corrupt. It is `usize::MAX` until the first power failure.
    corrupt_at: usize,
    /// The bytes that the session wrote to earlier files. Journal offsets continue across files.
    base: usize,
}

/// The journal that is being written.
#[derive(Debug)]
struct ActiveJournal {
    session: SessionId,
    writer: Writer,
    /// The state that its records describe so far.
    state: JournalState,
}

/// An account's journal files. Until a journal is opened, nothing is written.
#[derive(Debug, Default)]
pub(super) struct Disk {
    /// Each session's files, oldest first.
    files: BTreeMap<SessionId, Vec<File>>,
    next_file: u64,
    current: Option<ActiveJournal>,
}

impl Disk {
    /// Starts the journal of a session.
    pub(super) fn open(&mut self, opened: Opened) {
        let mut bytes = Vec::new();
        let writer = self.begin(&mut bytes);
        self.files.insert(opened.session, vec![File::new(bytes, 0)]);
        self.current =
            Some(ActiveJournal { session: opened.session, writer, state: JournalState::default() });
        self.append(&Record::Opened(opened));
        self.flush();
    }

    /// Appends a record to the current journal. Returns the offset at which the record ends, or 0 if no journal is
    /// open.
    pub(super) fn append(&mut self, record: &Record<'_>) -> usize {
        let Some(ActiveJournal { session, writer, state }) = &mut self.current else { return 0 };
        let Some(file) = self.files.get_mut(session).and_then(|files| files.last_mut()) else { return 0 };
        state.apply(record.clone()).expect("a node writes records in a valid order");
        writer.append(record, &mut file.bytes).expect("the simulator's records are short");
        file.base + file.bytes.len()
    }

    /// Makes everything written so far durable.
    pub(super) fn flush(&mut self) {
        for file in self.files.values_mut().flatten() {
            file.flushed = file.bytes.len();
        }
    }

    /// Continues the journal in a new file. The old files are kept or deleted at random.
    pub(super) fn rotate(&mut self, rng: &mut Rng) {
        let Some(ActiveJournal { session, state, .. }) = &self.current else { return };
        let session = *session;
        let state = state.clone();
        let (writer, bytes) = self.checkpoint(&state);
        let files = self.files.entry(session).or_default();
        let base = files.last().map_or(0, |file| file.base + file.bytes.len());
        if rng.chance(2, 3) {
            files.clear();
        }
        files.push(File { flushed: bytes.len(), ..File::new(bytes, base) });
        self.current = Some(ActiveJournal { session, writer, state });
    }

    /// Starts a new session's journal from the current one, after the quota state has closed the old session. `last`
    /// says whether the old session's last batch may have been applied. The old journal is deleted.
    pub(super) fn resume(&mut self, opened: Opened, last: LastBatch) {
        let Some(ActiveJournal { session: old, state, .. }) = self.current.take() else { return };
        let state = state.resumed(opened, last);
        let (writer, bytes) = self.checkpoint(&state);
        self.files.insert(opened.session, vec![File { flushed: bytes.len(), ..File::new(bytes, 0) }]);
        self.current = Some(ActiveJournal { session: opened.session, writer, state });
        self.files.remove(&old);
    }

    /// Writes the header of the next file to `bytes`.
    fn begin(&mut self, bytes: &mut Vec<u8>) -> Writer {
        self.next_file += 1;
        Writer::begin(self.next_file, bytes)
    }

    /// Creates the contents of a new file that starts with a copy of `state`, and the writer that continues it.
    fn checkpoint(&mut self, state: &JournalState) -> (Writer, Vec<u8>) {
        let mut bytes = Vec::new();
        let mut writer = self.begin(&mut bytes);
        writer.checkpoint(state, &mut bytes).expect("the simulator's checkpoints are small");
        (writer, bytes)
    }

    /// Closes the journal of a dead process, sometimes leaving a partly written new file.
    pub(super) fn close(&mut self, rng: &mut Rng) {
        let Some(ActiveJournal { session, state, .. }) = self.current.take() else { return };
        if rng.chance(1, 4) {
            // The process died in the middle of a rotation, so nothing continues the file and its writer is dropped.
            let (_, mut bytes) = self.checkpoint(&state);
            bytes.truncate(rng.index(bytes.len()));
            let files = self.files.entry(session).or_default();
            let base = files.last().map_or(0, |file| file.base);
            files.push(File::new(bytes, base));
        }
    }

    /// Simulates a power failure: each file keeps part of its unflushed data, possibly corrupted. Returns the intact
    /// length of each session's journal.
    pub(super) fn lose_power(&mut self, rng: &mut Rng) -> BTreeMap<SessionId, usize> {
        let mut kept = BTreeMap::new();
        for (session, files) in &mut self.files {
            for file in files {
                let intact = file.lose_power(rng);
                // The newest readable file determines the length. Only readability matters here, so any boot id will
                // do.
                if replay(&file.bytes, BootId::default()).is_ok() {
                    kept.insert(*session, file.base + intact);
                }
            }
        }
        kept
    }

    /// Replays the newest readable journal file of an earlier session.
    pub(super) fn read(&self, session: SessionId, boot: BootId) -> Option<Replayed> {
        self.files.get(&session)?.iter().rev().find_map(|file| replay(&file.bytes, boot).ok())
    }

    /// Deletes the journal of a closed session.
    pub(super) fn remove(&mut self, session: SessionId) {
        self.files.remove(&session);
    }
}

impl File {
    const fn new(bytes: Vec<u8>, base: usize) -> Self {
        Self { bytes, flushed: 0, corrupt_at: usize::MAX, base }
    }

    /// Loses or corrupts unflushed data. Returns the intact length.
    fn lose_power(&mut self, rng: &mut Rng) -> usize {
        let unflushed = self.bytes.len() - self.flushed;
        let mut intact = self.flushed + rng.index(unflushed + 1);
        self.bytes.truncate(intact);
        if intact > self.flushed && rng.chance(1, 3) {
            // Flip one bit in the unflushed part that survived.
            intact = self.flushed + rng.index(intact - self.flushed);
            self.bytes[intact] ^= 1 << rng.below(8);
        }
        if unflushed > 0 && rng.chance(1, 3) {
            self.bytes.resize(self.bytes.len() + rng.index(MAX_PREALLOCATED), 0);
        }
        self.flushed = self.bytes.len();
        self.corrupt_at = self.corrupt_at.min(intact);
        self.corrupt_at
    }
}
