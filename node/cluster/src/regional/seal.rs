//! Lets one member of a pair finish the group after it has lost the other, so that the group's quota is not stranded.
//!
//! Both members have logged every grant, so either log has them all. The global leader lets only one of them *seal* its
//! log. That one becomes the only voter, and closes the group in the ordinary way.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::quota_state::regions::{Group, PAIR_VOTERS, RegionCommand};

use super::LocalGroup;
use crate::clock::stamp;
use crate::consensus::Consensus;
use crate::raft::membership::force_single_voter;
use crate::state::Proposal;

/// Time between two checks of the other member.
/// Larger: the group's quota comes back later. Smaller: idle nodes wake more often.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The other member is lost once the group has committed nothing for this long. It normally does so every second.
/// Larger: its users have only the other regions' quota for longer. Smaller: an election closes the group.
const LOST_AFTER: Duration = Duration::from_secs(3);
/// Timeout of the request to seal the log.
/// Larger: a lost request stalls the seal. Smaller: a slow commit is proposed again.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs for as long as this node takes part in the group.
pub(super) async fn run(local_group: Arc<LocalGroup>) {
    let LocalGroup { id, setup, consensus, .. } = &*local_group;
    let own = NodeId(setup.peers.local_id());
    let mut progress = (None, Instant::now());
    loop {
        sleep(POLL_INTERVAL).await;
        let (applied, _members) = consensus.replica.position();
        if applied != progress.0 || !is_complete_member(&local_group) {
            progress = (applied, Instant::now());
            continue;
        }

        match local_group.with_global_record(Group::sealed_by) {
            Some(Some(by)) if by == own => continue_alone(&local_group).await,
            Some(None) if progress.1.elapsed() >= LOST_AFTER => {
                let seal = Proposal::Quota {
                    at: stamp(),
                    commands: vec![RegionCommand::Seal { group: *id, by: own }.into()],
                };
                let _retried = setup.global_forward.write_idempotent(seal, WRITE_TIMEOUT).await;
            }
            Some(_) | None => {}
        }
    }
}

/// Whether this node's log has everything that the group can have committed, because no quorum exists without it.
fn is_complete_member(local_group: &LocalGroup) -> bool {
    let metrics = local_group.consensus.metrics();
    let is_one_of_two = match metrics.membership_config.membership().get_joint_config().as_slice() {
        [voters] => voters.len() == PAIR_VOTERS && voters.contains(&metrics.id),
        _ => false,
    };
    let Consensus { abstention, raft, .. } = &local_group.consensus;
    is_one_of_two && local_group.is_pair() && abstention.missing_entries(raft).is_none()
}

async fn continue_alone(local_group: &LocalGroup) {
    let LocalGroup { id, setup, consensus, .. } = local_group;
    let members = BTreeMap::from([(setup.peers.local_id(), setup.member.clone())]);
    let is_pair = |voters: &[BTreeSet<u64>]| matches!(voters, [voters] if voters.len() == PAIR_VOTERS);
    match force_single_voter(&consensus.raft, members, is_pair).await {
        Ok(()) => {
            tracing::warn!(
                group = id.0,
                "closing the regional group alone, because its other member is lost"
            );
        }
        Err(error) => tracing::info!(group = id.0, "cannot close the regional group alone yet: {error}"),
    }
}
