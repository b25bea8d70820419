//! Upgrades the cluster's data format. The leader upgrades only after every registered node has confirmed that it
//! accepts the new format, because an unreachable node may come back with an older version.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use super::peer_query::{FORMAT_QUERY, PeerQuery};
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::Types;
use crate::state::cluster::{Change, Setting};
use crate::state::{Applied, Proposal};

/// Time between two checks whether an upgrade is due.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum time between the starts of two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// Timeout of each call to another node.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum time between two warnings about failed attempts.
const WARN_INTERVAL: Duration = Duration::from_mins(1);

/// The task that upgrades the data format.
pub(super) struct FormatUpgrade {
    /// This node's id.
    pub(super) node: u64,
    /// The newest format that this node accepts.
    pub(super) format: u32,
    pub(super) raft: Raft<Types, StateMachine>,
    pub(super) replica: Replica,
    pub(super) forward: Forward,
    pub(super) peer_query: PeerQuery,
}

impl FormatUpgrade {
    /// Runs for as long as the node does, and acts only while it is the leader.
    pub(super) async fn run(self) {
        let mut warned_at = None::<Instant>;
        loop {
            sleep(POLL_INTERVAL).await;
            let is_leader = self.raft.metrics().borrow_watched().current_leader == Some(self.node);
            // A node that fails during startup must not have upgraded the format: that would prevent a rollback.
            if !is_leader || !self.peer_query.is_ready() {
                continue;
            }
            let outdated_revision = self.replica.with_state(|state| {
                state.cluster().filter(|cluster| cluster.format < self.format).map(|cluster| cluster.revision)
            });
            let Some(revision) = outdated_revision else { continue };

            // The pause runs beside the attempt, so that a fast failure is not retried at once.
            let pause = sleep(RETRY_INTERVAL.saturating_sub(POLL_INTERVAL));
            let (result, ()) = tokio::join!(self.attempt(revision), pause);
            if let Err(error) = result
                && warned_at.is_none_or(|at| at.elapsed() > WARN_INTERVAL)
            {
                warned_at = Some(Instant::now());
                tracing::warn!("data format upgrade: {error}");
            }
        }
    }

    /// Upgrades the format if all nodes accept it and the cluster's settings are still at revision `expects`. Also
    /// returns `Ok` if it does nothing because some node does not accept the format yet.
    async fn attempt(&self, expects: u64) -> Result<(), String> {
        let format = self.format;
        let responses = self.peer_query.clone().query_all(Bytes::from_static(FORMAT_QUERY), TIMEOUT).await;
        let peers = responses.into_iter().filter_map(|response| {
            let body = response.response.ok()?;
            let newest_accepted: u32 = str::from_utf8(&body).ok()?.parse().ok()?;
            (newest_accepted >= format).then_some(response.node)
        });
        let accepting: BTreeSet<u64> = peers.chain([self.node]).collect();

        // Apply all committed entries first, so that the check covers a node that has just registered.
        self.forward.catch_up(TIMEOUT).await.map_err(|error| error.to_string())?;
        if !self.replica.with_state(|state| state.nodes().all().all(|(node, _)| accepting.contains(&node))) {
            return Ok(());
        }

        let change = Proposal::Change(Box::new(Change { expects, setting: Setting::Format(format) }));
        let written = self.forward.write(change, TIMEOUT).await.map_err(|error| error.to_string())?;
        if let Applied::Refused(reason) = written.applied {
            return Err(reason.to_string());
        }
        tracing::info!("all nodes support data format {format}: the cluster uses it from now on");
        Ok(())
    }
}
