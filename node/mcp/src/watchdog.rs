//! Ends an MCP stream when its client would no longer be allowed to open it.
//!
//! A stream can outlive the credential and the configuration that admitted it, so its client is checked again while it
//! runs. A stream is either a *call*, the response to a request, or a *listener* for server-initiated messages.

use std::sync::Arc;

use tollgate_api::mcp::{LISTEN, Message};
use tollgate_crds::McpEndpoint;

use super::context::{McpContext, verified_user};
use super::session::ClientSession;
use crate::naming::namings;
use tollgate_pipeline::call::caller::Caller;
use tollgate_pipeline::call::plan::Matched;
use tollgate_pipeline::driver::{Verdict, Watch, Watched};

/// Why a stream must end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Invalid {
    /// The client may no longer listen, its session has ended, or the node is stopping.
    Closed,
    /// The client's servers or permissions have changed.
    Changed,
}

/// Waits until a stream must end. A call ends only if its credential is revoked; a listener also ends for other
/// reasons.
pub(crate) async fn until_invalid(mcp: &McpContext, watched: Watched) -> Invalid {
    let gateway = &*mcp.gateway;
    let is_listener = watched == Watched::Listener;
    let mut watch = Watch::new(&mcp.caller, mcp.revision, watched);
    let has_ended = |session: &ClientSession| gateway.mcp.ended_sessions.get(&session.id).is_some();
    loop {
        // This waits a moment, and authenticates the client again if necessary. `Renewed` means that it is still known,
        // and `Unrouted` that no rule matches its request any more.
        let verdict = watch.next(&gateway.pipeline).await;
        let is_draining = gateway.drain.started.is_set();
        if is_listener && (is_draining || mcp.client.session.as_ref().is_some_and(has_ended)) {
            return Invalid::Closed;
        }
        match verdict {
            Verdict::Revoked => return Invalid::Closed,
            Verdict::Unrouted if is_listener => return Invalid::Closed,
            Verdict::Renewed(renewed) if is_listener => {
                let (caller, matched) = &*renewed;
                if !has_same_access(mcp, caller, matched) {
                    return Invalid::Changed;
                }
            }
            Verdict::Renewed(_) | Verdict::Unchanged | Verdict::Unrouted => {}
        }
    }
}

/// Whether `caller`, as authenticated with the latest configuration, can see the same as before.
fn has_same_access(before: &McpContext, caller: &Caller, matched: &Matched) -> bool {
    let Matched::Http(found) = matched else { return false };
    let Some(McpEndpoint::Servers(route)) = &found.rule.mcp else { return false };
    if route.name != before.route.name {
        // The request now matches another route. That is expected if external authorization selected the original
        // route, because it is not repeated here. Otherwise the client's access has changed.
        return before
            .route
            .rules
            .iter()
            .any(|rule| rule.access.as_ref().is_some_and(|access| access.external.is_some()));
    }
    // The same client with the new route and caller. It is used only for the comparison, which ignores `revision`.
    let after = McpContext {
        gateway: Arc::clone(&before.gateway),
        revision: 0,
        namings: namings(route),
        route: Arc::clone(route),
        head: before.head.without_body(),
        client: before.client.clone(),
        servers: before.servers.clone(),
        caller: caller.clone(),
        user: verified_user(&before.gateway, route, caller),
    };
    after.caller.authorize_route(&found.rule.rule).is_ok()
        && after.user == before.user
        && describe_access(&after) == describe_access(before)
}

/// A text that is equal for two contexts if their clients can see the same servers, tools and prompts.
fn describe_access(mcp: &McpContext) -> String {
    // A sample request to listen, with the arbitrary ID 0, shows which servers the client is authorized for.
    let request = Message::request(&0, LISTEN, &serde_json::json!({}));
    let servers = mcp.selected_servers().filter(|index| mcp.authorize(*index, &request, None).is_ok());
    let servers: Vec<_> = servers
        .map(|index| {
            let server = &mcp.route.servers[index];
            (index, mcp.server_key(index), server.is_prefixed, &server.tools, &server.prompts)
        })
        .collect();
    format!("{servers:?} {:?} {:?}", mcp.route.authorization, mcp.caller.allowlists().collect::<Vec<_>>())
}
