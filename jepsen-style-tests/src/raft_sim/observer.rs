//! Observes every entry that any node applies. Checks that each index always has the same entry, that the resulting
//! state is the same on all nodes, and that acknowledged proposals are in the log.

use std::collections::BTreeMap;
use std::io;

use futures_util::{Stream, TryStreamExt, stream};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use tollgate_cluster::raft::snapshot::SnapshotBuilder;
use tollgate_cluster::raft::state_machine::StateMachine;
use tollgate_cluster::raft::types::{LogPosition, Member, Memberships, SnapshotMetadata, StateSnapshot};
use tollgate_cluster::snapshots::SnapshotFile;
use tollgate_cluster::state::{Proposal, State};

use super::types::SimTypes;
use super::world::World;
use crate::properties::Violation;

type Payload = EntryPayload<Proposal, openraft::Membership<u64, Member>>;

/// States are compared after each entry whose index is a multiple of this.
const COMPARE_INTERVAL: u64 = 8;

/// Checksums of the entries and states that nodes have produced.
#[derive(Default)]
pub(super) struct Observer {
    /// The checksum of the entry at each index.
    entries: BTreeMap<u64, u32>,
    /// The checksum of the state after each index.
    states: BTreeMap<u64, u32>,
    /// The highest index that was acknowledged to a client.
    pub(super) last_acknowledged: u64,
    /// The number of proposals that were acknowledged.
    pub(super) acknowledged: u64,
}

impl Observer {
    /// A checksum of all entries.
    pub(super) fn checksum(&self) -> u32 {
        crc32fast::hash(&postcard::to_vec(&self.entries).expect("a Vec cannot fail"))
    }

    /// Records the checksum of the first entry that any node applies at `index`, and compares later ones with it.
    fn check_entry(&mut self, index: u64, checksum: u32) -> Result<(), Violation> {
        let expected = *self.entries.entry(index).or_insert(checksum);
        if expected == checksum {
            return Ok(());
        }
        Err(Violation::new("one entry per index", format!("index {index} has two different entries")))
    }

    /// Like `check_entry`, for the state after the entry at `index`.
    fn check_state(&mut self, index: u64, checksum: u32) -> Result<(), Violation> {
        let expected = *self.states.entry(index).or_insert(checksum);
        if expected == checksum {
            return Ok(());
        }
        Err(Violation::new("replicas agree", format!("states differ after entry {index}")))
    }

    /// Checks that the entry at `at` is the proposal that was acknowledged to a client.
    pub(super) fn check_acknowledged(
        &mut self,
        at: LogPosition,
        proposal: &Proposal,
    ) -> Result<(), Violation> {
        self.acknowledged += 1;
        self.last_acknowledged = self.last_acknowledged.max(at.index);
        let expected = entry_checksum(at, &EntryPayload::Normal(proposal.clone()));
        if self.entries.get(&at.index) == Some(&expected) {
            return Ok(());
        }
        let detail =
            format!("a proposal was acknowledged as entry {at}, but that entry holds a different proposal");
        Err(Violation::new("acknowledged writes are durable", detail))
    }
}

fn entry_checksum(at: LogPosition, payload: &Payload) -> u32 {
    crc32fast::hash(&postcard::to_vec(&(at, payload)).expect("a Vec cannot fail"))
}

fn state_checksum(state: &State) -> u32 {
    crc32fast::hash(&state.write(Vec::new(), Vec::new()).expect("a Vec cannot fail"))
}

/// A node's state machine, wrapped so that the observer sees everything it applies.
pub(super) struct ObservedStateMachine {
    pub(super) machine: StateMachine,
    pub(super) world: World,
    pub(super) node: u64,
    /// Identifies the process on the node's machine. A crash ends the run, but does not cancel its tasks.
    pub(super) run: u64,
}

impl ObservedStateMachine {
    /// Fails if this run's machine has crashed, so that the run has no further effect.
    fn ensure_running(&self) -> io::Result<()> {
        if self.world.is_running(self.node, self.run) {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::BrokenPipe, "this machine has crashed"))
    }

    /// Checks this node's state against that of the other nodes after the same entry.
    fn compare_state(&self) {
        let replica = self.machine.replica();
        let (last_applied, _membership) = replica.position();
        let index = last_applied.map_or(0, |last| last.index);
        let checksum = replica.with_state(state_checksum);
        self.world.check(self.world.with(|world| world.observer.check_state(index, checksum)));
    }
}

impl RaftStateMachine<SimTypes> for ObservedStateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogPosition>, Memberships)> {
        RaftStateMachine::<SimTypes>::applied_state(&mut self.machine).await
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<SimTypes>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.ensure_running()?;
            let at = entry.log_id;
            let checksum = entry_checksum(entry.log_id, &entry.payload);
            self.world.check(self.world.with(|world| world.observer.check_entry(at.index, checksum)));
            // Entries are applied one at a time, so that the state can be compared between any two.
            let single_entry = stream::iter([Ok((entry, responder))]);
            RaftStateMachine::<SimTypes>::apply(&mut self.machine, single_entry).await?;
            if at.index.is_multiple_of(COMPARE_INTERVAL) {
                self.compare_state();
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.compare_state();
        RaftStateMachine::<SimTypes>::get_snapshot_builder(&mut self.machine).await
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetadata, file: SnapshotFile) -> io::Result<()> {
        RaftStateMachine::<SimTypes>::install_snapshot(&mut self.machine, meta, file).await?;
        self.compare_state();
        self.world.with(|world| world.stats.installed += 1);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<StateSnapshot>> {
        RaftStateMachine::<SimTypes>::get_current_snapshot(&mut self.machine).await
    }
}
