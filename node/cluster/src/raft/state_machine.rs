//! Implements openraft's state machine for [`State`]: applies entries to the replica, and writes and reads snapshots.
//! The state is held in memory. At startup it is restored from the newest intact snapshot and the log after it.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot};
use tollgate_ratelimit::quota_state::outcome::LeaseNotification;

use super::replica::{AppliedState, Replica};
use super::snapshot::{self, Install, LatestSnapshot, SnapshotBuilder};
use super::types::{LogPosition, Memberships, RaftTypes, SnapshotMetadata, StateSnapshot};
use crate::snapshots::{SnapshotFile, SnapshotPosition, SnapshotStore};
use crate::state::snapshot::RestoreError;
use crate::state::{Section, State};

/// A node's state machine.
pub struct StateMachine {
    replica: Replica,
    snapshots: SnapshotStore,
    newest: LatestSnapshot,
    setup: Setup,
}

/// The parameters of a state machine.
#[derive(Clone)]
pub struct Setup {
    /// The hash seed of an in-memory index. It may differ between nodes.
    pub seed: u64,
    /// Called with the events of each entry after it is applied, in log order. Must not block.
    pub listener: Arc<dyn Fn(Event) + Send + Sync>,
    /// Where snapshots are written and read.
    pub offload: Offload,
}

/// Where blocking work runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offload {
    /// On the blocking thread pool.
    Threads,
    /// On the calling thread. Used by the single-threaded simulator.
    Inline,
}

/// An event that the state machine reports to its listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Lease notifications for sessions on any node. Every node receives all of them and delivers them to the wallets
    /// connected to it.
    Notifications(Vec<LeaseNotification>),
    /// A part of the state changed.
    Changed(Section),
    /// A snapshot from another node replaced the entire state.
    Replaced,
}

/// A corrupt snapshot that was set aside at startup in favor of an older one.
#[derive(Debug)]
pub struct CorruptSnapshot {
    /// The snapshot's position in the store.
    pub position: SnapshotPosition,
    /// The error from reading the snapshot.
    pub error: RestoreError,
}

impl StateMachine {
    /// Restores the newest intact snapshot, or starts with an empty state. Skips corrupt snapshots. A snapshot in a
    /// newer format or an I/O error fails the call instead, because that snapshot may be intact.
    pub fn open(snapshots: SnapshotStore, setup: Setup) -> io::Result<(Self, Vec<CorruptSnapshot>)> {
        let mut corrupt = Vec::new();
        let mut start = None;
        for position in snapshots.list()? {
            match snapshot::read(snapshots.snapshot(position)?, setup.seed) {
                Ok(applied) => {
                    start = Some(applied);
                    break;
                }
                Err(error) if error.may_be_intact() => return Err(snapshot::restore_error(position, &error)),
                Err(error) => {
                    snapshots.quarantine(position)?;
                    corrupt.push(CorruptSnapshot { position, error });
                }
            }
        }
        let newest = LatestSnapshot::new(start.as_ref().map(|applied| applied.meta.clone()));
        let empty = || AppliedState { state: State::new(setup.seed), meta: SnapshotMetadata::default() };
        let replica = Replica::new(start.unwrap_or_else(empty));
        Ok((Self { replica, snapshots, newest, setup }, corrupt))
    }

    /// Returns a handle for reading the state.
    pub fn replica(&self) -> Replica {
        self.replica.clone()
    }

    /// Returns the snapshot store, into which the network layer writes received snapshots before they are installed.
    pub fn snapshots(&self) -> SnapshotStore {
        self.snapshots.clone()
    }

    fn emit(&self, event: Event) {
        (self.setup.listener)(event);
    }
}

impl<C: RaftTypes> RaftStateMachine<C> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogPosition>, Memberships)> {
        Ok(self.replica.position())
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let effect = self.replica.apply(entry)?;
            if let Some(responder) = responder {
                responder.send(effect.applied);
            }
            if !effect.notifications.is_empty() {
                self.emit(Event::Notifications(effect.notifications));
            }
            if let Some(part) = effect.changed {
                self.emit(Event::Changed(part));
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            copy: Arc::new(self.replica.copy()),
            snapshots: self.snapshots.clone(),
            newest: self.newest.clone(),
            offload: self.setup.offload,
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetadata, file: SnapshotFile) -> io::Result<()> {
        let install = Install {
            meta: meta.clone(),
            cluster: self.replica.with_state(State::cluster_id),
            snapshots: self.snapshots.clone(),
            seed: self.setup.seed,
        };
        let installed = snapshot::offload::<C, _>(self.setup.offload, move || install.run(file)).await?;
        self.newest.advance(&installed.meta);
        self.replica.replace(installed);
        self.emit(Event::Replaced);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<StateSnapshot>> {
        let Some(meta) = self.newest.meta() else { return Ok(None) };
        let snapshot = self.snapshots.snapshot(snapshot::position_of(&meta))?;
        Ok(Some(Snapshot { meta, snapshot }))
    }
}

#[cfg(test)]
#[path = "state_machine_test.rs"]
mod tests;
