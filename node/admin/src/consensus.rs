//! Writes and consistent reads through the cluster's leader. They run on the cluster's runtime, not on the admin API's.

use std::time::Duration;

use tokio::task::JoinError;
use tokio::time::{Instant, sleep};
use tollgate_cluster::member::Member;
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_cluster::transport::CallError;

/// How long a consistent read or a write waits for the leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval between checks for completion.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Why a call on the cluster's runtime has no result.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClusterError {
    #[error(transparent)]
    Call(#[from] CallError),
    /// The task panicked, or the node is shutting down.
    #[error(transparent)]
    Task(#[from] JoinError),
}

/// Commits a proposal through the leader.
pub(super) async fn write(member: &Member, proposal: Proposal) -> Result<Applied, ClusterError> {
    let forward = member.node.forward().clone();
    let task = async move { forward.write(proposal, LEADER_TIMEOUT).await };
    Ok(on_cluster_runtime(member, task).await?.applied)
}

/// Like [`write()`], but also retries if the outcome is unknown.
pub(super) async fn write_idempotent(member: &Member, proposal: Proposal) -> Result<Applied, ClusterError> {
    let forward = member.node.forward().clone();
    let task = async move { forward.write_idempotent(proposal, LEADER_TIMEOUT).await };
    Ok(on_cluster_runtime(member, task).await?.applied)
}

/// Waits until this node has applied all previously committed entries.
pub(super) async fn catch_up(member: &Member) -> Result<(), ClusterError> {
    let forward = member.node.forward().clone();
    on_cluster_runtime(member, async move { forward.catch_up(LEADER_TIMEOUT).await }).await
}

/// Whether the ledger has the requests that this node has served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "an answer that lacks requests must say so"]
pub(super) enum OwnUsage {
    /// The node has nothing more to wait for. A regional group passes its usage on later.
    Reported,
    /// The leader has not confirmed the node's report in time.
    Delayed,
}

impl OwnUsage {
    /// What an answer from the ledger must say, if it lacks requests.
    pub(super) fn caveat(self) -> Option<&'static str> {
        match self {
            Self::Reported => None,
            Self::Delayed => {
                Some("this node's latest requests are excluded because it could not report them yet")
            }
        }
    }
}

/// Like [`catch_up`], for a reader of the ledger. This node first reports the requests that it has served.
pub(super) async fn catch_up_with_usage(member: &Member) -> Result<OwnUsage, ClusterError> {
    let awaited = member.wallet.global().and_then(|wallet| Some((wallet, wallet.report_rows()?)));
    // Without a leader, this fails before the wait for the report begins.
    catch_up(member).await?;
    let Some((wallet, rows)) = awaited else { return Ok(OwnUsage::Reported) };
    if !wait_until(LEADER_TIMEOUT, || wallet.has_reported(rows)).await {
        return Ok(OwnUsage::Delayed);
    }
    catch_up(member).await?;
    Ok(OwnUsage::Reported)
}

/// Runs `task` on the cluster's runtime, which owns the peer connections.
pub(super) async fn on_cluster_runtime<T: Send + 'static>(
    member: &Member,
    task: impl Future<Output = Result<T, CallError>> + Send + 'static,
) -> Result<T, ClusterError> {
    Ok(member.runtime().spawn(task).await??)
}

/// Polls `is_done` until it is true or `timeout` elapses. Returns its last result.
pub(super) async fn wait_until(timeout: Duration, is_done: impl Fn() -> bool) -> bool {
    let deadline = Instant::now() + timeout;
    while !is_done() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    is_done()
}
