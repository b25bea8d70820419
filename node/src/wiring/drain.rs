//! Ends the requests of a node that stops.
//!
//! ```text
//! close the listeners, refuse queued requests ─▶ wait ─▶ end the others with an error ─▶ close MCP servers
//! ```

use std::pin::pin;
use std::time::Duration;

use futures_util::future::maybe_done;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tollgate_mcp::McpGateway;
use tollgate_runtime::tasks::Tasks;

/// The time between two checks for in-flight requests.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The max time for sending clients their errors after the drain timeout. Only a client that does not read needs it.
const ERROR_DELIVERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Stops accepting requests, and waits up to `limit` for those in flight. `draining` tells the listeners and the admin
/// API. A failed voter stops waiting when the others have no quorum, because all their clients wait for its restart.
/// The caller must stop the workers afterwards, which settles whatever still runs.
pub(super) async fn end_requests(
    gateway: &McpGateway,
    draining: &watch::Sender<bool>,
    connections: Tasks,
    limit: Duration,
) {
    tracing::info!(
        limit_s = limit.as_secs(),
        "draining: finishing in-flight requests and accepting no new ones"
    );
    let _receivers_may_be_gone = draining.send(true);
    gateway.drain.started.set();

    // `maybe_done` allows a second wait, also if the first one has seen all connections close.
    let mut closed = pin!(maybe_done(connections.wait_for_all()));
    let finished = async {
        closed.as_mut().await;
        // A request can outlive its connection, for example to read the usage of an abandoned response. Each request
        // in flight holds one of the `slots`. An interrupted refresh would make a user sign in to an MCP server again.
        while gateway.slots.used() > 0
            || gateway.mcp.pool.serves_peers()
            || gateway.mcp.grants.is_refreshing()
        {
            sleep(POLL_INTERVAL).await;
        }
    };
    let has_finished = tokio::select! {
        biased;
        () = finished => true,
        () = sleep(limit) => {
            tracing::warn!("drain timeout expired; aborting the remaining requests");
            false
        }
        () = gateway.member.wait_until_vote_is_missed() => {
            tracing::warn!("there is no quorum without this failed node; aborting the remaining requests");
            false
        }
    };
    if !has_finished {
        gateway.drain.timed_out.set();
        let _the_rest_is_dropped = timeout(ERROR_DELIVERY_TIMEOUT, closed).await;
    }
    gateway.mcp.pool.shut_down().await;
}
