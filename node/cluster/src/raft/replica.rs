//! This node's copy of the replicated state, shared between the state machine and readers.
//!
//! The state is behind a read-write lock. Applying an entry and reading both take microseconds and copy nothing.
//! Copy-on-write would be too slow, because a quota state with a million buckets changes a thousand times per second.
//! Waiting writers have priority, so readers cannot starve committed entries. To read a lot of data, clone a shared
//! part such as [`Resources`](crate::state::resources::Resources), or read in chunks.

use std::io;
use std::sync::Arc;

use openraft::EntryPayload;
use parking_lot::RwLock;
use tokio::sync::watch;

use super::types::{LogEntry, LogPosition, Memberships, SnapshotMetadata};
use crate::state::{Applied, Effect, State};

/// A handle to this node's copy of the replicated state.
#[derive(Clone)]
pub struct Replica {
    inner: Arc<RwLock<AppliedState>>,
    updates: watch::Sender<()>,
}

/// The state with its last applied log id and membership.
#[derive(Clone)]
pub(super) struct AppliedState {
    pub(super) state: State,
    pub(super) meta: SnapshotMetadata,
}

impl Replica {
    pub(super) fn new(applied: AppliedState) -> Self {
        Self { inner: Arc::new(RwLock::new(applied)), updates: watch::Sender::default() }
    }

    /// Calls `read` with the state as of the last applied entry. Keep it short: no entry is applied while it runs.
    pub fn with_state<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.inner.read().state)
    }

    /// Signals each applied entry and each installed snapshot.
    pub(crate) fn updates(&self) -> watch::Receiver<()> {
        self.updates.subscribe()
    }

    /// Returns the id of the last applied entry and the membership at that entry.
    pub fn position(&self) -> (Option<LogPosition>, Memberships) {
        let applied = self.inner.read();
        (applied.meta.last_log_id, applied.meta.last_membership.clone())
    }

    /// Applies an entry. An error is fatal: this version does not support the entry.
    pub(super) fn apply(&self, entry: LogEntry) -> io::Result<Effect> {
        let LogEntry { log_id, payload } = entry;
        let mut applied = self.inner.write();
        let effect = match payload {
            EntryPayload::Blank => Effect::new(Applied::Nothing, None),
            EntryPayload::Normal(proposal) => {
                applied.state.apply(log_id.index, &proposal).map_err(io::Error::other)?
            }
            EntryPayload::Membership(members) => {
                applied.meta.last_membership = Memberships::new(Some(log_id), members);
                Effect::new(Applied::Nothing, None)
            }
        };
        applied.meta.last_log_id = Some(log_id);
        drop(applied);
        let _no_subscribers = self.updates.send(());
        Ok(effect)
    }

    /// Copies the state, so that a snapshot can be written while further entries are applied. Copying a million buckets
    /// takes about 250 ms, half as long as writing them to a snapshot.
    pub(super) fn copy(&self) -> AppliedState {
        self.inner.read().clone()
    }

    /// Returns a copy of the state with further entries applied to it.
    pub(crate) fn state_after(&self, entries: Vec<LogEntry>) -> io::Result<State> {
        let copy = Self::new(self.copy());
        for entry in entries {
            copy.apply(entry)?;
        }
        Ok(copy.with_state(State::clone))
    }

    /// Replaces the entire state.
    pub(super) fn replace(&self, applied: AppliedState) {
        let previous = std::mem::replace(&mut *self.inner.write(), applied);
        drop(previous); // The old state may be large, so drop it outside the lock.
        let _no_subscribers = self.updates.send(());
    }
}
