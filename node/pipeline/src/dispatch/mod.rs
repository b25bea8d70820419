//! Hands a request to the protocol that its path belongs to, and renders refusals in that protocol's format.

mod classify;
mod cors;
mod listener;

use std::sync::Arc;

use http::{Response, header};
use tollgate_telemetry::context::RequestContext;

use crate::call::plan::Routed;
use crate::call::{Incoming, Ingress};
use crate::driver::model_call::{self, Admitted};
use crate::gateway::Gateway;
use crate::protocols::http_route::Proxy;
use crate::protocols::model::UpstreamTarget;
use crate::protocols::objects::endpoint;
use crate::protocols::{key_info, models, websocket};
use crate::refusal::Refusal;
use crate::relay::{self, ResponseBody, filter, respond};
use crate::route::{self, Destination, path};
use crate::{accept, admit, authenticate, mcp};
use classify::Classified;
use classify::Target;

/// Handles one request. It never fails: a refusal becomes an error response in the client's protocol.
pub async fn handle(gateway: &Arc<Gateway>, mut incoming: Incoming) -> Response<ResponseBody> {
    path::normalize(incoming.request.uri_mut());
    let config = gateway.config.latest(); // One snapshot for the whole request.
    let Classified { listener, target, dialect, cors, mcp_errors } = classify::classify(&config, &incoming);
    let mut context = RequestContext::new(&gateway.telemetry, &incoming.request, incoming.peer, dialect);
    context.span = gateway.telemetry.begin_span(incoming.request.headers_mut());

    let ingress = Ingress { gateway, config: &config, listener };
    let adapter = if let Ok(Target::Upstream(upstream)) = &target { upstream.adapter.clone() } else { None };
    let result = match target {
        Ok(Target::Upstream(upstream)) => serve(ingress, incoming, upstream, &mut context).await,
        Ok(Target::Models { query, .. }) => {
            Box::pin(models::serve(ingress, incoming, (dialect, query), &mut context)).await
        }
        Ok(Target::KeyInfo) => Box::pin(key_info::serve(ingress, incoming, &mut context)).await,
        Ok(Target::Object(route)) => Box::pin(endpoint::serve(ingress, incoming, *route, &mut context)).await,
        Ok(Target::WebSocket(api)) => Box::pin(websocket::handle(ingress, incoming, api, &mut context)).await,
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
        response = filter::adapted(response, &adapter);
    }
    if let Some(cors) = cors {
        cors.write_headers(response.headers_mut());
        if is_mcp {
            response.headers_mut().append(header::ACCESS_CONTROL_EXPOSE_HEADERS, mcp::EXPOSED_HEADERS);
        }
    }
    relay::disable_proxy_buffering(&mut response, &context);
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
    let mut call = accept::read(incoming, target, ingress, context).await?;
    let caller = authenticate::caller(gateway, config, &mut call, context).await?;
    let (plan, destination) = route::plan(ingress, caller, &mut call, context).await?;
    let unread_body = call.unread_body.take();
    let routed = Routed { gateway, plan: &plan, call: &call };
    let mut admission = admit::reserve(routed, context).await?;

    let unmetered = match destination {
        Destination::Model(endpoint) => {
            let admitted = Admitted { plan, call, endpoint, admission };
            return model_call::run(Arc::clone(gateway), admitted, context).await;
        }
        Destination::Http(route) => {
            let proxy = Proxy { routed, route: &route };
            Box::pin(proxy.forward(unread_body, &mut admission, context)).await
        }
        Destination::Mcp(request) => Box::pin(request.forward(&mut admission, context)).await,
        Destination::McpBatch(batch) => Ok(Box::pin(batch.forward(plan, call, context)).await),
    };
    respond::unmetered(unmetered, admission, context)
}
