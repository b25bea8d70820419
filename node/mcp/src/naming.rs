//! Decides how the names of each server of a route appear to clients.

use tollgate_api::mcp::Naming;
use tollgate_crds::{McpRoute, McpServer};

/// Returns the naming scheme of each of the route's servers, in order.
pub(crate) fn namings(route: &McpRoute) -> Vec<Naming> {
    let is_only_server = route.servers.len() == 1;
    let naming = |(index, server): (usize, &McpServer)| Naming {
        server: server.name.clone(),
        index,
        is_prefixed: server.is_prefixed,
        // The gateway itself must respond for a server that the user has not connected.
        is_passthrough: is_only_server && !server.is_prefixed && server.user_sign_in.is_none(),
    };
    route.servers.iter().enumerate().map(naming).collect()
}
