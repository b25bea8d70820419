//! Forwards a request that matched an HTTPRoute. Any method and body is accepted, and only the route's filters change
//! the request.

use http::{HeaderMap, HeaderValue, Response, StatusCode, Uri, header};
use tollgate_crds::{InboundPort, MatchedHttpRule, PathChange, Protocol, Redirect};
use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::call::client::FORWARDED_FOR;
use tollgate_pipeline::call::headers::hop;
use tollgate_pipeline::call::kind::Kind;
use tollgate_pipeline::call::{Call, Incoming, Ingress, MODEL_HEADER};
use tollgate_pipeline::refusal::Refusal;
use tollgate_telemetry::context::RequestContext;

/// Serves one request.
pub async fn serve(
    ingress: Ingress<'_>,
    incoming: Incoming,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let authorized = ingress.authorize(Call::new(ingress, incoming, Kind::Http), context).await?;
    let MatchedHttpRule { rule, prefix, .. } =
        authorized.http_rule().cloned().expect("an HTTP call has an HTTP rule");
    if let Some(redirect) = &rule.redirect {
        let port = ingress.listener.map(|listener| ingress.config.snapshot.listeners[listener].port);
        return Ok(redirect_response(redirect, authorized.call(), port, prefix));
    }

    let mut admitted = authorized.admit(context).await?;
    // The rule's header filters apply first, and then those of the chosen backend.
    let filters = [&rule.changes, &rule.candidate_changes[admitted.candidate()]];
    let mut headers = forwarded_headers(admitted.call());
    if let Some(host) = &rule.host {
        headers.insert(header::HOST, host.clone());
    }
    for filter in filters {
        filter.request.apply(&mut headers);
    }
    let path = rewrite_path(&admitted.call().uri, rule.path.as_ref(), prefix);

    let mut response = admitted.proxy(&path, headers, context).await;
    if let Ok(response) = &mut response {
        for filter in filters {
            filter.response.apply(response.headers_mut());
        }
    }
    Ok(admitted.respond(response, context).await?.into_inner())
}

/// Returns the client's end-to-end headers, with the socket's address appended to `X-Forwarded-For`.
fn forwarded_headers(call: &Call) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(call.headers.len() + 1);
    for (name, value) in hop::end_to_end(&call.headers) {
        headers.append(name.clone(), value.clone());
    }
    // An HTTP/2 client sends its host as `:authority`.
    if let Some(host) =
        call.uri.authority().and_then(|authority| HeaderValue::from_bytes(authority.as_str().as_bytes()).ok())
    {
        headers.insert(header::HOST, host);
    }
    headers.remove(MODEL_HEADER);
    if let Some(chain) = call.remote.forwarded_for(&headers) {
        headers.insert(FORWARDED_FOR, chain);
    }
    headers
}

/// The path and query after a rewrite filter. `prefix` is the length of the path prefix that the rule matched.
fn rewrite_path(uri: &Uri, change: Option<&PathChange>, prefix: usize) -> String {
    let path = change.map_or_else(|| uri.path().to_owned(), |change| change.apply(uri.path(), prefix));
    match uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    }
}

/// Builds the response for a `RequestRedirect` filter.
fn redirect_response(
    redirect: &Redirect,
    call: &Call,
    listener_port: Option<u16>,
    prefix: usize,
) -> Response<ResponseBody> {
    let Redirect { scheme, host, port, path: change, status } = redirect;
    // A redirect to the same host must keep the path prefix under which a reverse proxy publishes the gateway.
    let published_at = if host.is_none() { call.remote.path_prefix } else { "" };
    let path = published_at.to_owned() + &rewrite_path(&call.uri, change.as_ref(), prefix);

    let InboundPort { port: _, protocol, is_node_address } = call.inbound_port;
    // The node's own address may be behind a port mapping, so its port is not used in the redirect.
    let current_port = if scheme.is_none() && !is_node_address { listener_port } else { None };
    let host = host.as_deref().unwrap_or(&call.host);
    let scheme = scheme.as_deref().unwrap_or(if protocol == Protocol::Https { "https" } else { "http" });
    let default_port = if scheme == "https" { 443 } else { 80 };
    let port = match port.or(current_port) {
        Some(port) if port != default_port => format!(":{port}"),
        Some(_) | None => String::new(),
    };

    let mut response = Response::new(ResponseBody::from_chunks(Vec::new()));
    *response.status_mut() = StatusCode::from_u16(*status).unwrap_or(StatusCode::FOUND);
    if let Ok(location) = HeaderValue::from_bytes(format!("{scheme}://{host}{port}{path}").as_bytes()) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    response
}
