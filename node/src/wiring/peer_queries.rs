//! Passes each query of another node to the component that responds to it.

use std::sync::Arc;

use tollgate_admin::doctor::Exposure;
use tollgate_admin::{self as admin};
use tollgate_cluster::run::PeerQueryHandler;
use tollgate_history::kept_peers;
use tollgate_history::peer::PeerRequest;
use tollgate_kubernetes::DifferenceRequests;
use tollgate_mcp::{self as mcp, McpGateway};
use tollgate_pipeline::state::capacity;

/// Handles the requests of other nodes.
pub(super) fn peer_handler(
    gateway: &Arc<McpGateway>,
    differences: DifferenceRequests,
    exposure: Exposure,
) -> PeerQueryHandler {
    let history = Arc::clone(&gateway.history);
    let config = gateway.config.clone();
    let gateway = Arc::clone(gateway);
    Arc::new(move |request: &[u8]| match PeerRequest::decode(request) {
        Ok(PeerRequest::Ledger(query)) => history.respond(query),
        Ok(PeerRequest::McpResponse(response)) => {
            mcp::connection::deliver_response(&gateway, &response).to_string().into_bytes()
        }
        Ok(PeerRequest::McpNotice(notice)) => {
            mcp::connection::apply_notice(&gateway, notice).to_string().into_bytes()
        }
        Ok(PeerRequest::Refusals(consumer)) => {
            admin::refusals::for_older_peer(&history.incidents, consumer.as_deref())
        }
        Ok(PeerRequest::Handover(request)) => history.inherit(&request),
        Ok(PeerRequest::HandoverChunk(query)) => history.handover_chunk(query),
        Ok(PeerRequest::Revocation(request)) => admin::revocation::peers::respond(&config, request),
        Ok(PeerRequest::Capacity(ids)) => capacity::reports::respond(&gateway.queues, &ids),
        Ok(PeerRequest::Queues) => {
            serde_json::to_vec(&capacity::overview::of(&gateway.queues)).unwrap_or_default()
        }
        Ok(PeerRequest::Session(agent)) => gateway.lineage.respond(&agent),
        Ok(PeerRequest::Doctor) => exposure.respond(&gateway),
        Ok(PeerRequest::Links) => admin::doctor::respond_with_links(&gateway.member),
        Ok(PeerRequest::Items(query)) => kept_peers::respond_with_items(&gateway.history, &query),
        Ok(PeerRequest::Kept(request)) => kept_peers::respond(&gateway.history, request),
        Ok(PeerRequest::KubernetesDifference) => {
            serde_json::to_vec(&differences.request().map_err(|error| error.to_string())).unwrap_or_default()
        }
        // The sender cannot parse an empty reply, and reports that this node runs another version.
        Err(_unknown) => Vec::new(),
    })
}
