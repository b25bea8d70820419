//! Creates the storage of a Raft group that starts from an existing state: an empty log and one snapshot.
//! Restoring a backup uses it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use openraft::Membership;
use openraft::alias::CommittedLeaderIdOf;

use super::{ConsensusError, LOG, SNAPSHOTS};
use crate::engine::sled::{Owner, SledEngine};
use crate::raft::snapshot;
use crate::raft::types::{LogPosition, Member, Memberships, SnapshotMetadata, Types};
use crate::snapshots::SnapshotStore;
use crate::snapshots::directory::Disk;
use crate::state::State;
use crate::state::nodes::FIRST_NODE;

/// Makes `member` the only voter. The log continues after `index`, so that revisions in `state` keep increasing.
pub(crate) fn create(data: &Path, state: State, index: u64, member: &Member) -> Result<(), ConsensusError> {
    let owner = Owner { cluster: u128::from_be_bytes(state.cluster_id()), node: FIRST_NODE };
    // Only the log's files are needed here, so the engine is closed at once.
    drop(SledEngine::create(&data.join(LOG), owner).map_err(ConsensusError::Log)?);
    // The log has no vote, so the first leader has term 1.
    let last = Some(LogPosition::new(CommittedLeaderIdOf::<Types> { term: 0 }, index));
    let members =
        Membership::new(vec![BTreeSet::from([FIRST_NODE])], BTreeMap::from([(FIRST_NODE, member.clone())]))
            .map_err(|error| ConsensusError::Failed(error.to_string()))?;
    let meta = SnapshotMetadata { last_log_id: last, last_membership: Memberships::new(last, members) };
    Disk::open(data.join(SNAPSHOTS))
        .and_then(|disk| SnapshotStore::open(Arc::new(disk)))
        .and_then(|snapshots| snapshot::store(state, meta, &snapshots))
        .map_err(|error| ConsensusError::Disk("snapshots", error))
}
