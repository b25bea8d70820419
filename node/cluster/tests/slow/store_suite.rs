//! Runs openraft's storage suite with the real state machine and on-disk snapshots. It uses the in-memory log;
//! `log/suite.rs` covers the on-disk log.

use std::path::Path;
use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use tollgate_cluster::engine::memory::MemoryDisk;
use tollgate_cluster::engine::writer::{self, WriterThread};
use tollgate_cluster::raft::log_store::LogStore;
use tollgate_cluster::raft::state_machine::{Offload, Setup, StateMachine};
use tollgate_cluster::raft::types::Types;
use tollgate_cluster::snapshots::SnapshotStore;
use tollgate_cluster::snapshots::directory::Disk;

struct OnDisk;

impl StoreBuilder<Types, LogStore<Types>, StateMachine, (WriterThread, TempDir)> for OnDisk {
    async fn build(
        &self,
    ) -> Result<((WriterThread, TempDir), LogStore<Types>, StateMachine), StorageError<Types>> {
        let directory = tempfile::tempdir().expect("a directory");
        let (log, thread) = writer::start(MemoryDisk::default().open()).expect("a thread");
        let log = LogStore::open(log).await.expect("an empty log");
        let machine = machine(directory.path());
        Ok(((thread, directory), log, machine))
    }
}

fn machine(directory: &Path) -> StateMachine {
    let store = SnapshotStore::open(Arc::new(Disk::open(directory.to_owned()).expect("a directory")))
        .expect("a store");
    let setup = Setup { seed: 1, listener: Arc::new(|_| {}), offload: Offload::Threads };
    StateMachine::open(store, setup).expect("an empty store").0
}

#[tokio::test]
async fn the_suite_passes_with_our_state_machine() {
    Suite::test_all(OnDisk).await.expect("what openraft asks of a store");
}
