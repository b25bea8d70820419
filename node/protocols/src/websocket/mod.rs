//! Model APIs over WebSocket (RFC 6455). The handshake only opens the connection. Each turn on it is authenticated,
//! routed, admitted and settled like an HTTP request, with the latest configuration and the handshake's headers.

mod client;
mod event;
mod realtime;
mod responses;
mod socket;

use std::pin::Pin;
use std::sync::Arc;

use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use hyper::upgrade::OnUpgrade;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tollgate_telemetry::context::RequestContext;

use client::Client;
use socket::Socket;
use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::call::headers::hop;
use tollgate_pipeline::call::kind::Kind;
use tollgate_pipeline::call::{Call, Incoming, Ingress};
use tollgate_pipeline::refusal::Refusal;

/// The subprotocol that carries an API key, for browsers, which cannot set headers.
const KEY_PROTOCOL: &str = "openai-insecure-api-key.";
const BETA_HEADER: &str = "openai-beta";

/// The model APIs that are served over WebSocket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Api {
    Responses,
    Realtime,
}

/// Serves a connection after its handshake. It reaches the connection's task as an extension of the 101 response.
/// Extensions must be `Clone`, so the one-shot function is behind a shared lock.
#[derive(Clone)]
pub struct Session(Arc<Mutex<Option<Start>>>);

/// Returns the future that serves the connection. The argument becomes true when the node drains.
type Start = Box<dyn FnOnce(watch::Receiver<bool>) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send>;

impl Session {
    /// Serves the connection until it closes. Later calls do nothing.
    pub async fn run(&self, draining: watch::Receiver<bool>) {
        let start = self.0.lock().take();
        if let Some(start) = start {
            start(draining).await;
        }
    }
}

/// Authenticates a handshake, and returns the response that switches protocols.
pub async fn handle(
    ingress: Ingress<'_>,
    mut incoming: Incoming,
    api: Api,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    context.operation = "websocket";
    let (upgrade, mut response) = handshake(&mut incoming.request).ok_or(Refusal::NoWebSocket)?;
    *incoming.request.headers_mut() = turn_headers(incoming.request.headers(), incoming.request.uri());

    let peer = incoming.peer;
    // A Realtime handshake connects to the provider. A Responses handshake reaches no backend, so it counts as a
    // lookup, and each turn is a model call of its own.
    let kind = if api == Api::Realtime { Kind::Realtime } else { Kind::Lookup };
    let mut handshake = Call::new(ingress, incoming, kind);
    ingress.require_client(&mut handshake).await?;
    let handshake = handshake.without_body();
    let client = Client { gateway: Arc::clone(ingress.gateway), handshake, peer };
    let provider = match api {
        Api::Responses => {
            client.authenticate(context).await?;
            None
        }
        Api::Realtime => Some(realtime::open(&client, ingress, context).await?),
    };

    let max_bytes = ingress.max_body_bytes();
    let start: Start = Box::new(move |draining| {
        Box::pin(async move {
            let Some(socket) = Socket::open(upgrade, &client, max_bytes, draining).await else {
                return;
            };
            match provider {
                None => responses::serve(&client, socket).await,
                Some(provider) => Box::pin(realtime::serve(&client, socket, provider)).await,
            }
        })
    });
    response.extensions_mut().insert(Session(Arc::new(Mutex::new(Some(start)))));
    Ok(response)
}

/// Returns `None` if the request is not a valid handshake (RFC 6455, section 4.2.1).
fn handshake<B>(request: &mut Request<B>) -> Option<(OnUpgrade, Response<ResponseBody>)> {
    let upgrade = request.extensions_mut().remove::<OnUpgrade>()?;
    let headers = request.headers();
    let is_valid = request.method() == Method::GET
        && headers.get(header::UPGRADE)?.as_bytes().eq_ignore_ascii_case(b"websocket")
        && headers.get(header::SEC_WEBSOCKET_VERSION)? == "13";
    if !is_valid {
        return None;
    }

    let key = headers.get(header::SEC_WEBSOCKET_KEY)?;
    let mut response = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "websocket")
        .header(header::SEC_WEBSOCKET_ACCEPT, derive_accept_key(key.as_bytes()));
    if subprotocols(headers).any(|protocol| protocol == "realtime") {
        response = response.header(header::SEC_WEBSOCKET_PROTOCOL, "realtime");
    }
    Some((upgrade, response.body(ResponseBody::from_chunks(Vec::new())).ok()?))
}

/// The handshake's headers without those that concern the WebSocket protocol. Subprotocols and query parameters become
/// the headers that they stand for.
fn turn_headers(handshake: &HeaderMap, uri: &Uri) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in hop::end_to_end(handshake) {
        let is_transport = name.as_str().starts_with("sec-websocket-")
            || name.as_str().starts_with("content-")
            || (name == BETA_HEADER && value.as_bytes().starts_with(b"responses_websockets"));
        if !is_transport {
            headers.append(name, value.clone());
        }
    }
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));

    for protocol in subprotocols(handshake) {
        if let Some(Ok(key)) =
            protocol.strip_prefix(KEY_PROTOCOL).map(|key| format!("Bearer {key}").try_into())
        {
            headers.entry(header::AUTHORIZATION).or_insert(key);
        } else if protocol == "openai-beta.realtime-v1" {
            headers.insert(BETA_HEADER, HeaderValue::from_static("realtime=v1"));
        }
    }

    // Azure's client for browsers sends a token this way (npm `openai`, `OpenAIRealtimeWebSocket.azure`).
    let mut query = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    let token = query.find(|(name, _)| name.eq_ignore_ascii_case("authorization"));
    if let Some(Ok(token)) = token.map(|(_, token)| HeaderValue::from_bytes(token.as_bytes())) {
        headers.entry(header::AUTHORIZATION).or_insert(token);
    }
    headers
}

/// The subprotocols that the client offers.
fn subprotocols(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let lists = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}
