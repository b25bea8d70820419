//! Builds and installs snapshots. A snapshot is written from a copy of the state while further entries are applied. A
//! received snapshot is read, verified and stored durably before it replaces the state.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use openraft::RaftSnapshotBuilder;
use openraft::storage::Snapshot;
use openraft::type_config::TypeConfigExt;

use super::replica::Held;
use super::state_machine::Offload;
use super::types::{Kind, SnapshotHead, SnapshotOfState};
use crate::snapshots::{Place, Shelf, SnapshotFile};
use crate::state::State;
use crate::state::snapshot::{RestoreError, Restored};

/// Delay between two attempts to write a snapshot. A full disk usually stays full for a while.
const AGAIN: Duration = Duration::from_secs(10);

/// Writes a snapshot of the state as it was when the builder was created.
pub struct SnapshotBuilder {
    pub(super) copy: Arc<Held>,
    pub(super) shelf: Shelf,
    pub(super) newest: Newest,
    pub(super) offload: Offload,
}

impl<C: Kind> RaftSnapshotBuilder<C> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOfState> {
        loop {
            let (copy, onto) = (Arc::clone(&self.copy), self.shelf.clone());
            let written = offload::<C, _>(self.offload, move || write(&copy, &onto)).await;
            match written {
                Ok((meta, snapshot)) => {
                    self.newest.raise(&meta);
                    return Ok(Snapshot { meta, snapshot });
                }
                // Returning an error would stop Raft on this node permanently. A missing snapshot only makes the log
                // longer.
                Err(error) if self.offload == Offload::Threads => {
                    tracing::error!(%error, "cannot write a snapshot; retrying");
                    C::sleep(AGAIN).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

fn write(held: &Held, shelf: &Shelf) -> io::Result<(SnapshotHead, SnapshotFile)> {
    let position = postcard::to_stdvec(&held.head).map_err(io::Error::other)?;
    let part = held.state.write(position, shelf.begin()?).map_err(io::Error::other)?;
    let at = place(&held.head);
    shelf.keep(part.finish()?, at)?;
    Ok((held.head.clone(), shelf.snapshot(at)?))
}

/// The installation of a snapshot received from another node.
pub(super) struct Install {
    /// The metadata that the sender announced.
    pub(super) head: SnapshotHead,
    /// The id of the cluster that the snapshot must belong to. All zeros accepts any cluster.
    pub(super) cluster: [u8; 16],
    pub(super) shelf: Shelf,
    pub(super) seed: u64,
}

impl Install {
    /// Verifies and stores the snapshot, and returns its state. On an error, nothing changes.
    pub(super) fn take(self, file: SnapshotFile) -> io::Result<Held> {
        let at = place(&self.head);
        let mut file = self.shelf.adopt(file)?;
        let held = read(&mut file, self.seed).map_err(|why| failed(at, &why))?;
        let cluster = held.state.cluster_id();
        if self.cluster != [0; 16] && self.cluster != cluster {
            let [ours, theirs] = [self.cluster, cluster].map(u128::from_be_bytes);
            let text =
                format!("expected a snapshot of cluster {ours:032x}, got one of cluster {theirs:032x}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        if held.head != self.head {
            let text = format!("expected a snapshot of {}, got one of {}", self.head, held.head);
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        self.shelf.keep(file, at)?;
        Ok(held)
    }
}

/// Reads a complete snapshot.
pub(super) fn read(file: impl io::Read, seed: u64) -> Result<Held, RestoreError> {
    let Restored { state, position } = State::read(file, seed)?;
    let head = postcard::from_bytes(&position).map_err(|_| RestoreError::NoHead)?;
    Ok(Held { state, head })
}

/// The metadata of the newest stored snapshot.
#[derive(Clone)]
pub(super) struct Newest(Arc<Mutex<Option<SnapshotHead>>>);

impl Newest {
    pub(super) fn new(head: Option<SnapshotHead>) -> Self {
        Self(Arc::new(Mutex::new(head)))
    }

    pub(super) fn head(&self) -> Option<SnapshotHead> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Stores `meta` unless it is older, which happens if a newer snapshot was installed while this one was built.
    pub(super) fn raise(&self, head: &SnapshotHead) {
        let mut newest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if newest.as_ref().is_none_or(|newest| newest.last_log_id <= head.last_log_id) {
            *newest = Some(head.clone());
        }
    }
}

/// Returns the position that identifies a snapshot in the snapshot store. An empty snapshot sorts before all others.
pub(super) fn place(head: &SnapshotHead) -> Place {
    let term = |position: &super::types::LogPosition| position.committed_leader_id().term;
    head.last_log_id
        .as_ref()
        .map_or(Place { index: 0, term: 0 }, |last| Place { index: last.index, term: term(last) })
}

pub(super) fn failed(at: Place, why: &RestoreError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{at}: {why}"))
}

/// Runs blocking work where `offload` specifies.
pub(super) async fn offload<C: Kind, T: Send + 'static>(
    offload: Offload,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    match offload {
        Offload::Threads => C::spawn_blocking(work).await?,
        Offload::Nowhere => work(),
    }
}
