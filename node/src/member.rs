//! This node as a member of its cluster. It has its own runtime, so that requests do not delay consensus.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{Handle, Runtime};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tollgate_cluster::gossip::view::Duty;
use tollgate_cluster::run::{Node, Wallets};
use tollgate_cluster::state::Proposal;
use tollgate_cluster::state::nodes::Farewell;
use tollgate_cluster::wallet::clock;

use crate::usage_stats::AllHabits;

/// See the file's purpose.
pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) wallet: Arc<Wallets>,
    /// What answers are like.
    pub(crate) habits: AllHabits,
    runtime: Runtime,
    data: PathBuf,
    /// It was told to leave for good.
    leaves: watch::Sender<bool>,
}

impl Member {
    /// Wraps a started node. `runtime` runs its tasks, and `data` is its data folder.
    pub(crate) fn new(node: Node, wallet: Arc<Wallets>, runtime: Runtime, data: PathBuf) -> Self {
        Self { node, wallet, habits: AllHabits::default(), runtime, data, leaves: watch::Sender::new(false) }
    }

    /// Where its tasks run.
    pub(crate) fn runtime(&self) -> &Handle {
        self.runtime.handle()
    }

    /// How many nodes serve, as far as this one knows.
    pub(crate) fn nodes(&self) -> u64 {
        let others = self.node.gossip().peers().borrow().keys().filter(|id| **id != self.node.id()).count();
        others as u64 + 1
    }

    /// Why this node can't admit, if so.
    pub(crate) fn failure(&self) -> Option<String> {
        self.wallet.failure().or_else(|| self.node.failure())
    }

    /// Why this node can agree on nothing with the others, if so.
    pub(crate) fn cut_off(&self) -> Option<String> {
        self.node.cut_off().or_else(|| {
            // Whom it hears may not hear it.
            let silence = self.wallet.current().unanswered();
            let is_long = silence > LEADER_SILENCE.0 + LEADER_SILENCE.1 * self.node.round_trip();
            is_long.then(|| format!("the leader has not answered for {} s", silence.as_secs()))
        })
    }

    /// Has the node stop and never come back.
    pub(crate) fn ask_to_leave(&self) -> Result<(), String> {
        let metrics = self.node.metrics();
        let voters: Vec<u64> = metrics.membership_config.membership().voter_ids().collect();
        if voters == [self.node.id()] {
            return Err(
                "this node alone holds what the cluster knows: another one has to vote first".to_owned()
            );
        }
        self.leaves.send_replace(true); // A node that is still starting looks later.
        Ok(())
    }

    /// Returns once the node was told to leave.
    pub(crate) async fn told_to_leave(&self) {
        let mut leaves = self.leaves.subscribe();
        let _the_sender_is_ours = leaves.wait_for(|leaves| *leaves).await;
    }

    /// What has ended here and comes back with a new start alone, if one would go well: while its disk is full, this node is worth
    /// more as it is.
    pub(crate) fn ended(&self) -> Option<String> {
        self.node.failure().filter(|_| has_room(&self.data))
    }

    /// Returns once there is such a thing.
    pub(crate) async fn to_be_started_anew(&self) -> String {
        loop {
            sleep(LOOK_FOR_FAILURE).await;
            if let Some(failure) = self.ended() {
                return failure;
            }
        }
    }

    /// Says to the others that it takes no more requests.
    pub(crate) fn say_draining(&self) {
        let duty = if *self.leaves.borrow() { Duty::Leaving } else { Duty::Draining };
        self.node.gossip().say_duty(duty);
    }

    /// Tells what is left to tell, hands over what it leads, and ends. Others may still hold it; they are not served any more.
    pub(crate) fn stop(&self, within: Duration) {
        self.runtime.block_on(async {
            if self.node.failure().is_some() {
                self.wallet.abandon().await; // Nothing can be told from here; the next start does it.
            } else if !self.wallet.drain(within).await {
                tracing::warn!("not everything was told to the cluster; the next start does it");
            }
            if *self.leaves.borrow() {
                self.leave().await;
            }
            self.node.stop().await;
        });
    }

    /// Waits until it does not vote any more, and has itself forgotten.
    async fn leave(&self) {
        self.node.gossip().say_duty(Duty::Leaving);
        self.node.hand_over().await;
        let deadline = Instant::now() + LEAVE;
        while self.node.votes() && Instant::now() < deadline {
            sleep(LOOK).await;
        }
        if self.node.votes() {
            tracing::error!(
                "this node still votes, and stays a member: forget it once others can replace it"
            );
            return;
        }
        let farewell = Farewell { node: self.node.id(), at: clock::stamp() };
        match self.node.forward().write_again(Proposal::Forget(farewell), LEAVE).await {
            Ok(_) => tracing::info!("left the cluster for good: its data folder is of no more use"),
            Err(error) => tracing::error!("the cluster was not told that this node left: {error}"),
        }
    }
}

/// Whether a file of some size can be written there. A disk that fails says so only at the sync.
fn has_room(folder: &Path) -> bool {
    let file = folder.join("room");
    let is_written =
        std::fs::write(&file, vec![0xA5; ROOM]).and_then(|()| std::fs::File::open(&file)?.sync_all()).is_ok();
    std::fs::remove_file(&file).is_ok() && is_written
}

/// More than a start needs.
const ROOM: usize = 8 * 1024 * 1024;
/// Longer than a new leader takes: so long, and so many round trips.
const LEADER_SILENCE: (Duration, u32) = (Duration::from_secs(3), 5);
const LOOK_FOR_FAILURE: Duration = Duration::from_secs(2);

/// A node that leaves is no voter by then.
const LEAVE: Duration = Duration::from_secs(30);
/// Between two looks.
const LOOK: Duration = Duration::from_millis(100);
