//! The request pipeline. Each step has a folder, and each step's result is the next one's argument:
//!
//! ```text
//!  accept → identify → route → admit → translate → forward ⇄ stream → meter → settle
//!   http     key/JWT    rule    reserve   dialect    backend    bytes    usage   ledger
//! ```
//!
//! Model calls, HTTPRoute requests and MCP messages are the three kinds of request ([`accept::Kind`]). They share
//! authentication, routing, admission, the upstream call and settlement. Only model calls are translated and metered.
//! The response body owns every permit, and the reservation if it is still open, until its last byte.
//!
//! Requests about stored objects name no model and cost nothing. [`objects`] serves them after authentication, and also
//! replaces the objects' IDs in model calls.
//!
//! On a [`websocket`] connection, each turn is a model call of its own.
//!
//! A future is as large as its largest branch, and is copied when it is created. Rare branches are therefore boxed.

#![warn(warnings)]
#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

pub mod accept;
pub mod admit;
pub mod dry_run;
pub(crate) mod forward;
pub mod gateway;
pub mod history;
mod identify;
mod key_info;
pub mod mcp;
mod meter;
pub mod objects;
pub mod peer;
pub mod quota;
pub mod refusal;
mod route;
mod settle;
pub mod shared_health;
pub mod stream;
mod translate;
pub mod websocket;

use std::sync::Arc;

use http::{Response, header};
use tollgate_telemetry::context::RequestContext;

use accept::classify::{self, Classified, Target, UpstreamTarget};
use accept::{Incoming, Ingress};
use forward::model_call::Admitted;
use gateway::Gateway;
use refusal::Refusal;
use route::{Destination, Routed};
use stream::ResponseBody;

/// Handles one request. It never fails: a refusal becomes an error response in the client's protocol.
pub async fn handle(gateway: &Arc<Gateway>, mut incoming: Incoming) -> Response<ResponseBody> {
    accept::path::normalize(incoming.request.uri_mut());
    let config = gateway.config.latest(); // One snapshot for the whole request.
    let Classified { listener, target, dialect, cors, mcp_errors } = classify::classify(&config, &incoming);
    let mut context = RequestContext::new(&gateway.telemetry, &incoming.request, incoming.peer, dialect);
    context.span = gateway.telemetry.begin_span(incoming.request.headers_mut());

    let ingress = Ingress { gateway, config: &config, listener };
    let adapter = if let Ok(Target::Upstream(upstream)) = &target { upstream.adapter.clone() } else { None };
    let result = match target {
        Ok(Target::Upstream(upstream)) => serve(ingress, incoming, upstream, &mut context).await,
        Ok(Target::Models { query, .. }) => {
            Box::pin(route::models::serve(ingress, incoming, (dialect, query), &mut context)).await
        }
        Ok(Target::KeyInfo) => Box::pin(key_info::serve(ingress, incoming, &mut context)).await,
        Ok(Target::Object(route)) => {
            Box::pin(objects::endpoint::serve(ingress, incoming, *route, &mut context)).await
        }
        Ok(Target::WebSocket(api)) => Box::pin(websocket::accept(ingress, incoming, api, &mut context)).await,
        Ok(Target::McpMetadata(document)) => {
            Ok(Box::pin(document.serve(gateway, incoming.request.method())).await)
        }
        Ok(Target::Preflight(response)) => Ok(response.map(|()| ResponseBody::from_chunks(Vec::new()))),
        Err(refusal) => Err(refusal),
    };
    let is_mcp = mcp_errors.is_some();
    let dialect = adapter.as_ref().and_then(|adapter| adapter.error_dialect()).unwrap_or(dialect);
    let mut response = result.unwrap_or_else(|refusal| match mcp_errors {
        Some(format) => format.render(refusal, &mut context).map(ResponseBody::from_bytes),
        None => refusal.into_response(dialect, &mut context),
    });
    if let Some(adapter) = adapter {
        response = stream::filter::adapted(response, &adapter);
    }
    if let Some(cors) = cors {
        cors.write_headers(response.headers_mut());
        if is_mcp {
            response.headers_mut().append(header::ACCESS_CONTROL_EXPOSE_HEADERS, mcp::EXPOSED_HEADERS);
        }
    }
    stream::disable_proxy_buffering(&mut response, &context);
    context.finish(response)
}

/// Runs a request through the pipeline, from the socket to the ledger. Start reading here.
async fn serve(
    ingress: Ingress<'_>,
    incoming: Incoming,
    target: UpstreamTarget,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let Ingress { gateway, config, .. } = ingress;
    let mut accepted = accept::read(incoming, target, ingress, context).await?;
    let caller = identify::caller(gateway, config, &mut accepted, context).await?;
    let (plan, destination) = route::plan(ingress, caller, &mut accepted, context).await?;
    let unread_body = accepted.unread_body.take();
    let routed = Routed { gateway, plan: &plan, accepted: &accepted };
    let mut admission = admit::reserve(routed, context).await?;

    let unmetered = match destination {
        Destination::Model(endpoint) => {
            let admitted = Admitted { plan, accepted, endpoint, admission };
            return forward::model_call::run(Arc::clone(gateway), admitted, context).await;
        }
        Destination::Http(route) => {
            let proxy = forward::proxy::Proxy { routed, route: &route };
            Box::pin(proxy.forward(unread_body, &mut admission, context)).await
        }
        Destination::Mcp(request) => Box::pin(request.forward(&mut admission, context)).await,
        Destination::McpBatch(batch) => Ok(Box::pin(batch.forward(plan, accepted, context)).await),
    };
    settle::unmetered(unmetered, admission, context)
}
