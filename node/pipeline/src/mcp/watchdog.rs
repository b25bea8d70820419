//! Ends a stream when its client would no longer be allowed to open it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep;
use tollgate_api::mcp::{LISTEN, Message};
use tollgate_crds::McpEndpoint;
use tollgate_identity::token::TokenError;

use super::context::McpContext;
use crate::authenticate;
use crate::call::caller::Caller;
use crate::call::plan::Matched;
use crate::refusal::Refusal;

/// The time between two looks at the configuration revision.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two checks of a listener's credential, which can expire.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(20);

/// What a stream carries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Watched {
    /// The response to a request. It may outlast the token and the route that it started with.
    Call,
    /// Server-initiated messages.
    Listener,
}

/// Why a stream must end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Invalid {
    /// The client may no longer listen, its session has ended, or the node is stopping.
    Closed,
    /// The client's servers or permissions have changed.
    Changed,
}

pub(super) async fn until_invalid(mcp: &McpContext, watched: Watched) -> Invalid {
    let (gateway, is_listener) = (&*mcp.gateway, watched == Watched::Listener);
    let (mut revision, mut checked) = (mcp.revision, Instant::now());
    loop {
        sleep(POLL_INTERVAL).await;
        let has_ended = || {
            mcp.client
                .session
                .as_ref()
                .is_some_and(|session| gateway.mcp.ended_sessions.get(&session.id).is_some())
        };
        if is_listener && (gateway.mcp.is_draining() || has_ended()) {
            return Invalid::Closed;
        }
        let config = gateway.config.latest();
        if config.revision == revision && !(is_listener && checked.elapsed() >= EXPIRY_INTERVAL) {
            continue;
        }
        (revision, checked) = (config.revision, Instant::now());
        match Box::pin(authenticate::again(gateway, &config, &mcp.caller)).await {
            Err(Refusal::JwksUnavailable { .. }) => {}
            Err(Refusal::BadToken { reason }) if !is_listener && reason == TokenError::Expired.reason() => {}
            Err(Refusal::ExpiredKey { .. }) | Ok(None) if !is_listener => {}
            Ok(Some(caller)) if caller.consumer.name() == mcp.caller.consumer.name() => {
                if is_listener && !has_same_access(mcp, caller) {
                    return Invalid::Changed;
                }
            }
            Ok(_) | Err(_) => return Invalid::Closed,
        }
    }
}

/// Whether `caller`, as authenticated with the latest configuration, can see the same as before.
fn has_same_access(before: &McpContext, mut caller: Caller) -> bool {
    let Some(Matched::Http(found)) = caller.rule.take() else { return false };
    let Some(McpEndpoint::Servers(route)) = &found.rule.mcp else { return false };
    if route.name != before.route.name {
        // External authorization selected the route, and is not repeated.
        return before
            .route
            .rules
            .iter()
            .any(|rule| rule.access.as_ref().is_some_and(|access| access.external.is_some()));
    }
    let after = McpContext {
        gateway: Arc::clone(&before.gateway),
        revision: 0,
        namings: route.namings().collect(),
        route: Arc::clone(route),
        head: before.head.without_body(&before.gateway),
        client: before.client.clone(),
        caller,
    };
    after.caller.authorize_route(&found.rule.rule).is_ok()
        && describe_access(&after) == describe_access(before)
}

fn describe_access(mcp: &McpContext) -> String {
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
