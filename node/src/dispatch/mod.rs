//! Hands a request to the protocol that its path belongs to, and renders refusals in that protocol's format.

mod classify;
mod cors;
mod health;
mod listener;
mod management;
mod origin;

use std::pin::pin;
use std::sync::Arc;

use http::{HeaderValue, Method, Request, Version};
use http::{Response, header};
use hyper::body::{Body as _, Incoming as IncomingBody};
use tollgate_admin::ClientCalls;
use tollgate_config::ActiveConfig;
use tollgate_mcp::McpGateway;
use tollgate_pipeline::call::kind::Kind;
use tollgate_pipeline::call::{Call, Incoming, Ingress};
use tollgate_pipeline::pools::{Full, Resource};
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::state::gateway::Gateway;
use tollgate_pipeline::{ResponseBody, filter, path};
use tollgate_protocols::objects::endpoint;
use tollgate_protocols::{http_route, key_info, model, models, websocket};
use tollgate_telemetry::context::RequestContext;

use classify::{Classified, Target};

/// What serves the requests of the client port.
pub(crate) struct Services {
    pub(crate) gateway: Arc<McpGateway>,
    pub(crate) admin: ClientCalls,
}

/// Handles one request. It never fails: a refusal becomes an error response in the client's protocol.
pub(crate) async fn handle(services: &Services, mut incoming: Incoming) -> Response<ResponseBody> {
    let Services { gateway: node, admin } = services;
    let gateway = &node.pipeline;
    path::normalize(incoming.request.uri_mut());
    path::strip_prefix(incoming.request.uri_mut(), incoming.remote.path_prefix);
    let config = gateway.config.latest(); // One snapshot for the whole request.
    let Classified { listener, target, dialect, route, cors, mcp_errors } =
        edit_and_classify(&config, &mut incoming);

    let settings = listener.map(|listener| &config.snapshot.listeners[listener]);
    // A listener's configured health check always applies. The default path applies only if no route serves it.
    let is_unknown_path = matches!(target, Err(Refusal::UnknownPath { .. }));
    if health::is_configured(settings, &incoming.request)
        || (is_unknown_path && health::is_check(health::DEFAULT_PATH, &incoming.request))
    {
        return health::respond(gateway);
    }

    let target = management::take_over(admin, &incoming.request, target);
    // If a trusted proxy has not reported the client's address, that refusal replaces the target.
    let target = listener::detect_address(gateway, settings, &mut incoming).and(target);
    if cors.is_none() {
        incoming.remote.origin = origin::judge(&config, listener, route.as_ref(), &incoming);
    }
    let target = target.and_then(|target| origin::check(target, incoming.remote.origin));
    let target = check_node_serves(gateway, &config).and(target);
    let mut context = RequestContext::new(&gateway.telemetry, &incoming.request, incoming.peer, dialect);
    context.client = incoming.remote.address;
    context.span = gateway.telemetry.begin_span(incoming.request.headers_mut());

    let is_http1 = incoming.request.version() == Version::HTTP_11;
    let has_long_body = has_long_body(&incoming.request);
    let is_head = incoming.request.method() == Method::HEAD;
    let ingress = Ingress { gateway, config: &config, listener };
    // An adapter is set for the paths of cloud SDKs. It converts responses and errors to their format.
    let adapter = if let Ok(Target::Model(model)) = &target { model.adapter.clone() } else { None };
    // All futures but that of a model call are boxed, so that they do not add to the size of this one.
    let served = async {
        match target {
            Ok(Target::Model(target)) => model::serve(ingress, incoming, &target, &mut context).await,
            Ok(Target::Http) => Box::pin(http_route::serve(ingress, incoming, &mut context)).await,
            Ok(Target::Mcp) => Box::pin(tollgate_mcp::serve(node, ingress, incoming, &mut context)).await,
            Ok(Target::Models { query, .. }) => {
                Box::pin(models::serve(ingress, incoming, dialect, query, &mut context)).await
            }
            Ok(Target::Info(subject)) => {
                Box::pin(key_info::serve(ingress, incoming, subject, &mut context)).await
            }
            Ok(Target::KeyRequests) => {
                Box::pin(management::own_requests(admin, ingress, incoming, &mut context)).await
            }
            Ok(Target::Management) => Ok(Box::pin(management::serve(admin, incoming)).await),
            Ok(Target::Object(route)) => Box::pin(endpoint::serve(ingress, incoming, *route, &mut context))
                .await
                .map(tollgate_pipeline::Checked::into_inner),
            Ok(Target::WebSocket(api)) => {
                Box::pin(websocket::handle(ingress, incoming, api, &mut context)).await
            }
            Ok(Target::McpMetadata(document)) => {
                Ok(Box::pin(document.serve(gateway, incoming.request.method())).await)
            }
            Ok(Target::Preflight(response)) => Ok(response.map(|()| ResponseBody::from_chunks(Vec::new()))),
            Err(refusal) => Err(Box::pin(attributed(ingress, incoming, refusal, &mut context)).await),
        }
    };
    let result = gateway.drain.timed_out.unless_set(pin!(served)).await.unwrap_or(Err(Refusal::Draining));

    // `mcp_errors` is the format for refusals at an MCP endpoint, and is set only there.
    let is_mcp = mcp_errors.is_some();
    let is_refused = result.is_err();
    // The connection is closed if the client has too many, or if a long body was refused before it was read.
    let closes = matches!(result, Err(Refusal::Full(Full { resource: Resource::Connections, .. })))
        || (has_long_body && is_refused && context.request_bytes == 0);
    let dialect = adapter.as_ref().and_then(|adapter| adapter.error_dialect()).unwrap_or(dialect);
    let mut response = result.unwrap_or_else(|refusal| match mcp_errors {
        Some(format) => format.render(refusal, &mut context).map(ResponseBody::from_bytes),
        None => refusal.into_response(dialect, &mut context).map(ResponseBody::from_bytes),
    });

    if is_head && is_refused {
        // Some clients parse any error that claims to be JSON, and fail on the empty body.
        response.headers_mut().remove(header::CONTENT_TYPE);
    }
    if closes && is_http1 {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    management::add_cost_header(admin, response.headers_mut());
    if let Some(adapter) = adapter {
        response = filter::adapted(response, &adapter);
    }
    if let Some(cors) = cors {
        cors.write_headers(response.headers_mut());
        if is_mcp {
            response
                .headers_mut()
                .append(header::ACCESS_CONTROL_EXPOSE_HEADERS, tollgate_mcp::EXPOSED_HEADERS);
        }
    }
    tollgate_pipeline::disable_proxy_buffering(&mut response, &context);
    context.finish(response)
}

/// Fails if this node can serve no request at all, so that clients try another one.
fn check_node_serves(gateway: &Gateway, config: &ActiveConfig) -> Result<(), Refusal> {
    if gateway.member.node.probation().is_unconfirmed() {
        return Err(Refusal::Unconfirmed);
    }
    // Revision 0 means that no configuration has been loaded yet.
    if config.revision == 0 {
        return Err(Refusal::NoConfiguration);
    }
    Ok(())
}

/// Applies the listener's early header changes. They can change the route, so the request is then classified again.
fn edit_and_classify(config: &ActiveConfig, incoming: &mut Incoming) -> Classified {
    let classified = classify::classify(config, incoming);
    let listener = classified.listener.map(|listener| &config.snapshot.listeners[listener]);
    let Some(changes) = listener.and_then(|listener| listener.early_headers.as_ref()) else {
        return classified;
    };
    changes.apply(incoming.request.headers_mut());
    classify::classify(config, incoming)
}

/// Identifies the caller of a request that is refused, so that a mistyped path is logged with its client. The key is
/// not looked at if the client's address is unknown.
async fn attributed(
    ingress: Ingress<'_>,
    incoming: Incoming,
    refusal: Refusal,
    context: &mut RequestContext,
) -> Refusal {
    // `Denied` is the refusal for an unknown address. `Lookup` is the kind of call that reaches no backend.
    if !matches!(refusal, Refusal::Denied { .. }) {
        ingress.attribute(&Call::new(ingress, incoming, Kind::Lookup), context).await;
    }
    refusal
}

/// Whether the body may be longer than what arrives with the headers. A refusal before such a body is read ends the
/// connection, because hyper skips only a body that has arrived. hyper does not tell the client, so without
/// `Connection: close`, the client's pool would reuse the connection.
fn has_long_body(request: &Request<IncomingBody>) -> bool {
    const FIRST_READ_BYTES: u64 = 4 * 1024;
    request.body().size_hint().exact().is_none_or(|bytes| bytes > FIRST_READ_BYTES)
}
