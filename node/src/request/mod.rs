//! The request pipeline. Each step has a folder, and each step's result is the next one's argument:
//!
//! ```text
//!  accept → identify → route → admit → translate → forward ⇄ stream → meter → settle
//!   http     key/JWT    rule    reserve   dialect    backend    bytes    usage   ledger
//! ```
//!
//! Model calls, HTTPRoute requests and MCP messages are the three kinds of request ([`accept::Kind`]). They share
//! authentication, routing, admission, the upstream call and settlement. Only model calls are translated and metered.
//! The response body owns the reservation and every permit until its last byte.

pub(crate) mod accept;
mod admit;
pub(crate) mod forward;
pub(crate) mod gateway;
mod identify;
pub(crate) mod mcp;
mod meter;
pub(crate) mod refusal;
mod route;
mod settle;
pub(crate) mod stream;
mod translate;

use std::sync::Arc;

use http::Response;

use crate::telemetry::context::Trail;
use accept::classify::{self, Asked, Called, Classified};
use accept::{Incoming, Reading};
use forward::Failover;
use gateway::Gateway;
use refusal::Refusal;
use route::{Destination, Routed};
use stream::ReplyBody;
use stream::waiting::Admitted;

/// Handles one request. It never fails: a refusal becomes an error response in the client's protocol.
pub(crate) async fn answer(gateway: &Arc<Gateway>, mut incoming: Incoming) -> Response<ReplyBody> {
    accept::path::make_plain(incoming.request.uri_mut());
    let config = gateway.config.latest(); // One snapshot for the whole request.
    let Classified { door, asked, dialect, cors, mcp_errors } = classify::classify(&config, &incoming);
    let mut trail = Trail::begin(&gateway.telemetry, &incoming.request, incoming.peer, dialect);
    trail.span = gateway.telemetry.begin_span(incoming.request.headers_mut());

    let reading = Reading { gateway, config: &config, door };
    let result = match asked {
        Ok(Asked::Upstream(called)) => serve(reading, incoming, called, &mut trail).await,
        Ok(Asked::Models { one, .. }) => {
            route::models::list(reading, incoming, dialect, one.as_deref()).await
        }
        Ok(Asked::McpMetadata(document)) => Ok(document.serve(gateway, incoming.request.method()).await),
        Ok(Asked::Preflight(response)) => Ok(response.map(|()| ReplyBody::pieces(Vec::new()))),
        Err(refusal) => Err(refusal),
    };
    let mut response = result.unwrap_or_else(|refusal| match mcp_errors {
        Some(format) => format.render(refusal, &mut trail).map(ReplyBody::whole),
        None => refusal.into_response(dialect, &mut trail),
    });
    if let Some(cors) = cors {
        cors.write(response.headers_mut());
    }
    trail.label(response)
}

/// Runs a request through the pipeline, from the socket to the ledger. Start reading here.
async fn serve(
    reading: Reading<'_>,
    incoming: Incoming,
    target: Called,
    trail: &mut Trail,
) -> Result<Response<ReplyBody>, Refusal> {
    let Reading { gateway, config, .. } = reading;
    let mut accepted = accept::read(incoming, target, reading, trail).await?;
    let caller = identify::caller(&gateway.key_sets, config, &mut accepted, trail).await?;
    let (plan, destination) = route::plan(reading, caller, &mut accepted, trail).await?;
    let unread_body = accepted.unread_body.take();
    let routed = Routed { gateway, plan: &plan, accepted: &accepted };
    let mut admission = admit::reserve(routed, trail).await?;

    let unmetered = match destination {
        Destination::Model(endpoint) if accepted.peek.stream && endpoint.has_output() => {
            // The same steps as below, with keep-alives until the first output.
            let admitted = Admitted { plan, accepted, endpoint, admission };
            return stream::waiting::forward(Arc::clone(gateway), admitted, trail).await;
        }
        Destination::Model(endpoint) => {
            let failover = Failover::new(routed, endpoint, &admission);
            let reply = forward::first_output(failover, &mut admission, trail).await?;
            return Ok(settle::when_done(gateway, meter::observe(reply, plan), admission, trail));
        }
        // Boxed, so that model calls do not pay for the size of these futures.
        Destination::Http(route) => {
            let proxy = forward::proxy::Proxy { routed, route: &route };
            Box::pin(proxy.forward(unread_body, &mut admission, trail)).await
        }
        Destination::Mcp(request) => Box::pin(request.forward(routed, &mut admission, trail)).await,
    };
    settle::unmetered(unmetered, admission, trail)
}
