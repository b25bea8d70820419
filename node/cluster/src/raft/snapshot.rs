//! Builds and installs snapshots. A snapshot is written from a copy of the state while further entries are applied. A
//! received snapshot is read, verified and stored durably before it replaces the state.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::RaftSnapshotBuilder;
use openraft::storage::Snapshot;
use openraft::type_config::TypeConfigExt;
use parking_lot::Mutex;

use super::replica::AppliedState;
use super::state_machine::Offload;
use super::types::{RaftTypes, SnapshotMetadata, StateSnapshot};
use crate::snapshots::{SnapshotFile, SnapshotPosition, SnapshotStore};
use crate::state::State;
use crate::state::snapshot::{RestoreError, Restored};

/// Delay between two attempts to write a snapshot. A full disk usually stays full for a while.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Writes a snapshot of the state as it was when the builder was created.
pub struct SnapshotBuilder {
    pub(super) copy: Arc<AppliedState>,
    pub(super) snapshots: SnapshotStore,
    pub(super) newest: LatestSnapshot,
    /// Where the file is written: on a blocking thread in production, or inline in the simulator, which does not retry.
    pub(super) offload: Offload,
}

impl<C: RaftTypes> RaftSnapshotBuilder<C> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<StateSnapshot> {
        loop {
            let copy = Arc::clone(&self.copy);
            let snapshots = self.snapshots.clone();
            let written = offload::<C, _>(self.offload, move || write(&copy, &snapshots)).await;
            match written {
                Ok((meta, snapshot)) => {
                    self.newest.advance(&meta);
                    return Ok(Snapshot { meta, snapshot });
                }
                // Returning an error would stop Raft on this node permanently. A missing snapshot only makes the log
                // longer.
                Err(error) if self.offload == Offload::Threads => {
                    tracing::error!(%error, "cannot write a snapshot; retrying");
                    C::sleep(RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Stores a snapshot of a state that does not come from a running Raft group, such as one restored from a backup.
pub(crate) fn store(state: State, meta: SnapshotMetadata, snapshots: &SnapshotStore) -> io::Result<()> {
    write(&AppliedState { state, meta }, snapshots).map(drop)
}

/// Writes and commits a snapshot, and opens it for reading. Raft's metadata is stored inside it, as its `position`.
fn write(applied: &AppliedState, snapshots: &SnapshotStore) -> io::Result<(SnapshotMetadata, SnapshotFile)> {
    let position = postcard::to_vec(&applied.meta).map_err(io::Error::other)?;
    let writer = applied.state.write(position, snapshots.begin()?).map_err(io::Error::other)?;
    let snapshot_position = position_of(&applied.meta);
    snapshots.commit(writer.finish()?, snapshot_position)?;
    Ok((applied.meta.clone(), snapshots.snapshot(snapshot_position)?))
}

/// The installation of a snapshot received from another node.
pub(super) struct Install {
    /// The metadata that the sender announced.
    pub(super) meta: SnapshotMetadata,
    /// The id of the cluster that the snapshot must belong to. All zeros accepts any cluster.
    pub(super) cluster: [u8; 16],
    pub(super) snapshots: SnapshotStore,
    /// The hash seed of the restored state's in-memory index.
    pub(super) seed: u64,
}

impl Install {
    /// Verifies and stores the snapshot, and returns its state. On an error, nothing changes.
    pub(super) fn run(self, file: SnapshotFile) -> io::Result<AppliedState> {
        let snapshot_position = position_of(&self.meta);
        let mut file = self.snapshots.adopt(file)?;
        let applied = read(&mut file, self.seed).map_err(|error| restore_error(snapshot_position, &error))?;
        let cluster = applied.state.cluster_id();
        if self.cluster != [0; 16] && self.cluster != cluster {
            let ours = u128::from_be_bytes(self.cluster);
            let theirs = u128::from_be_bytes(cluster);
            let text =
                format!("expected a snapshot of cluster {ours:032x}, got one of cluster {theirs:032x}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        if applied.meta != self.meta {
            let text = format!("expected a snapshot of {}, got one of {}", self.meta, applied.meta);
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        self.snapshots.commit(file, snapshot_position)?;
        Ok(applied)
    }
}

/// Reads a complete snapshot.
pub(super) fn read(file: impl io::Read, seed: u64) -> Result<AppliedState, RestoreError> {
    let Restored { state, position } = State::read(file, seed)?;
    let meta = postcard::from_bytes(&position).map_err(|_| RestoreError::MissingMetadata)?;
    Ok(AppliedState { state, meta })
}

/// The metadata of the newest stored snapshot.
#[derive(Clone)]
pub(super) struct LatestSnapshot(Arc<Mutex<Option<SnapshotMetadata>>>);

impl LatestSnapshot {
    pub(super) fn new(meta: Option<SnapshotMetadata>) -> Self {
        Self(Arc::new(Mutex::new(meta)))
    }

    pub(super) fn meta(&self) -> Option<SnapshotMetadata> {
        self.0.lock().clone()
    }

    /// Stores `meta` unless it is older, which happens if a newer snapshot was installed while this one was built.
    pub(super) fn advance(&self, meta: &SnapshotMetadata) {
        let mut newest = self.0.lock();
        if newest.as_ref().is_none_or(|newest| newest.last_log_id <= meta.last_log_id) {
            *newest = Some(meta.clone());
        }
    }
}

/// Returns the position that identifies a snapshot in the snapshot store. An empty snapshot sorts before all others.
pub(super) fn position_of(meta: &SnapshotMetadata) -> SnapshotPosition {
    let Some(last) = &meta.last_log_id else { return SnapshotPosition { index: 0, term: 0 } };
    SnapshotPosition { index: last.index, term: last.committed_leader_id().term }
}

pub(super) fn restore_error(snapshot_position: SnapshotPosition, error: &RestoreError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{snapshot_position}: {error}"))
}

/// Runs blocking work where `offload` specifies.
pub(super) async fn offload<C: RaftTypes, T: Send + 'static>(
    offload: Offload,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    match offload {
        Offload::Threads => C::spawn_blocking(work).await?,
        Offload::Inline => work(),
    }
}
