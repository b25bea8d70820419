//! Implements openraft's state machine for [`State`]: applies entries to the replica, and writes and reads snapshots.
//! The state is held in memory. At startup it is restored from the newest intact snapshot and the log after it.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot};
use tollgate_ratelimit::ledger::outcome::Nudge;

use super::replica::{Held, Replica};
use super::snapshot::{self, Install, Newest, SnapshotBuilder};
use super::types::{Kind, LogPosition, Memberships, SnapshotHead, SnapshotOfState};
use crate::snapshots::{Place, Shelf, SnapshotFile};
use crate::state::snapshot::RestoreError;
use crate::state::{Part, State};

/// A node's state machine.
pub struct StateMachine {
    replica: Replica,
    shelf: Shelf,
    newest: Newest,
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
    Nowhere,
}

/// An event that the state machine reports to its listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Lease notifications for sessions on any node. Every node receives all of them and delivers them to the wallets
    /// connected to it.
    Nudges(Vec<Nudge>),
    /// A part of the state changed.
    Changed(Part),
    /// A snapshot from another node replaced the entire state.
    Replaced,
}

/// A corrupt snapshot that was set aside at startup in favor of an older one.
#[derive(Debug)]
pub struct Damaged {
    /// The snapshot's position in the store.
    pub place: Place,
    /// The error from reading the snapshot.
    pub why: RestoreError,
}

impl StateMachine {
    /// Restores the newest intact snapshot, or starts with an empty state. Skips corrupt snapshots. A snapshot in a
    /// newer format or an I/O error fails the call instead, because that snapshot may be intact.
    pub fn open(shelf: Shelf, setup: Setup) -> io::Result<(Self, Vec<Damaged>)> {
        let mut damaged = Vec::new();
        let mut start = None;
        for place in shelf.places()? {
            match snapshot::read(shelf.snapshot(place)?, setup.seed) {
                Ok(held) => {
                    start = Some(held);
                    break;
                }
                Err(why) if why.may_be_whole() => return Err(snapshot::failed(place, &why)),
                Err(why) => {
                    shelf.set_aside(place)?;
                    damaged.push(Damaged { place, why });
                }
            }
        }
        let newest = Newest::new(start.as_ref().map(|held| held.head.clone()));
        let nothing = || Held { state: State::new(setup.seed), head: SnapshotHead::default() };
        let replica = Replica::new(start.unwrap_or_else(nothing));
        Ok((Self { replica, shelf, newest, setup }, damaged))
    }

    /// Returns a handle for reading the state.
    pub fn replica(&self) -> Replica {
        self.replica.clone()
    }

    /// Returns the snapshot store, into which the network layer writes received snapshots before they are installed.
    pub fn shelf(&self) -> Shelf {
        self.shelf.clone()
    }

    fn tell(&self, event: Event) {
        (self.setup.listener)(event);
    }
}

impl<C: Kind> RaftStateMachine<C> for StateMachine {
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
            if !effect.nudges.is_empty() {
                self.tell(Event::Nudges(effect.nudges));
            }
            if let Some(part) = effect.changed {
                self.tell(Event::Changed(part));
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            copy: Arc::new(self.replica.copy()),
            shelf: self.shelf.clone(),
            newest: self.newest.clone(),
            offload: self.setup.offload,
        }
    }

    async fn install_snapshot(&mut self, head: &SnapshotHead, file: SnapshotFile) -> io::Result<()> {
        let install = Install {
            head: head.clone(),
            cluster: self.replica.look(State::cluster_id),
            shelf: self.shelf.clone(),
            seed: self.setup.seed,
        };
        let taken = snapshot::offload::<C, _>(self.setup.offload, move || install.take(file)).await?;
        self.newest.raise(&taken.head);
        self.replica.replace(taken);
        self.tell(Event::Replaced);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOfState>> {
        let Some(meta) = self.newest.head() else { return Ok(None) };
        let snapshot = self.shelf.snapshot(snapshot::place(&meta))?;
        Ok(Some(Snapshot { meta, snapshot }))
    }
}

#[cfg(test)]
#[path = "state_machine_test.rs"]
mod tests;
