//! The tasks and handlers that a node runs for its MCP connections: maintenance, and the requests of other nodes.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use serde_json::value::RawValue;
use tollgate_cluster::run::RelayHandler;
use tollgate_history::peer::McpNotice;

use super::broker::{self, MAINTENANCE_INTERVAL, Operation};
use super::state::McpGateway;

/// Closes idle connections, and stops the processes whose configuration has changed. Never returns.
pub async fn maintain(gateway: Arc<McpGateway>) {
    loop {
        tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        gateway.mcp.pool.maintain();
    }
}

/// Serves the operations of other nodes. An empty stream declines an operation.
pub fn relay_handler(gateway: Arc<McpGateway>) -> RelayHandler {
    let broker = gateway.broker();
    Arc::new(move |request| {
        let Ok(operation) = serde_json::from_slice::<Operation>(&request) else {
            return stream::empty().boxed();
        };
        let is_new_work = matches!(operation, Operation::Use(..));
        if !broker::can_serve(&broker, &operation) || (is_new_work && gateway.drain.started.is_set()) {
            return stream::empty().boxed();
        }
        broker::serve_peer(&broker, operation)
    })
}

/// Applies a notice on this node. Returns whether it concerned something here.
pub fn apply_notice(gateway: &McpGateway, notice: McpNotice) -> bool {
    match notice {
        McpNotice::Cancelled { session, request } => gateway.mcp.broker.waiters.cancel(&session, &request),
        McpNotice::SessionEnded(session) => {
            gateway.mcp.broker.waiters.cancel_all(&session);
            gateway.mcp.pool.end_session(&session);
            gateway.mcp.ended_sessions.insert(session, ());
            true
        }
    }
}

/// Delivers a client's response that a node of an earlier release has received. Returns whether a call waited for it.
pub fn deliver_response(gateway: &McpGateway, response: &RawValue) -> bool {
    broker::deliver_response(&gateway.broker(), response)
}
