//! Finds out whether a group has lost its quorum while this voter has failed. Only a restart brings the vote back, so
//! such a node must not delay its restart: every other node is waiting for it.
//!
//! Gossip cannot answer this question, because failed nodes still gossip. The node asks the other voters instead.

use std::time::Duration;

use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::raft::forward::Forward;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::Types;
use crate::transport::Peers;

/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the other voters have to confirm a quorum: a fixed time plus a number of round trips. The sum is longer
/// than most leader elections.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
const CONFIRM_ROUND_TRIPS: u32 = 5;

/// Keeps `is_missed` up to date, from the time that Raft stops on this node. Never returns.
pub(super) async fn watch(
    raft: Raft<Types, StateMachine>,
    forward: Forward,
    peers: Peers,
    is_missed: watch::Sender<bool>,
) {
    // A Raft that has stopped receives no more entries, so its list of voters is final.
    let voters: Vec<u64> = loop {
        sleep(CHECK_INTERVAL).await;
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.running_state.is_err() {
            break metrics.membership_config.voter_ids().collect();
        }
    };
    let is_voter = voters.contains(&peers.local_id());
    loop {
        if is_voter {
            let timeout = CONFIRM_TIMEOUT + CONFIRM_ROUND_TRIPS * peers.round_trips().farthest();
            is_missed.send_replace(!forward.do_others_confirm_quorum(timeout).await);
        }
        sleep(CHECK_INTERVAL).await;
    }
}
