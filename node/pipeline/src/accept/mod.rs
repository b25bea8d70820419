//! Accept: classifies a request and checks that it is complete and well-formed.
//!
//! The body of a model call is read here, once, and only the fields that routing and admission need are parsed. The
//! body of an HTTPRoute or MCPRoute request stays unread until the client is authenticated.

mod body;
pub mod body_memory;
pub(super) mod classify;
mod cors;
mod encoding;
mod listener;
pub(super) mod path;
mod sample;
mod turn;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, header};
use hyper::body::Incoming as IncomingBody;
use tollgate_api::dropped::Dropped;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::error::{Malformed, Untranslatable};
use tollgate_api::peek::{PathParams, Peek};
use tollgate_config::ActiveConfig;
use tollgate_crds::{InboundPort, ListenerId};
use tollgate_telemetry::context::RequestContext;

use super::gateway::Gateway;
use super::identify;
use super::refusal::Refusal;
use super::stream::tunnel::Upgrade;
use body_memory::MemoryPermit;
use classify::UpstreamTarget;
use encoding::Encoding;

pub use sample::Sample;

/// The header by which rules match the model. It is set from the body and replaces any value that the client sent.
pub(crate) const MODEL_HEADER: HeaderName = HeaderName::from_static("x-ai-eg-model");

/// Model names are stored in logs, metric labels and the ledger, so their length is limited.
pub(crate) const MAX_MODEL_BYTES: usize = 256;

/// A request as received from a listener.
pub struct Incoming {
    pub request: Request<IncomingBody>,
    pub peer: SocketAddr,
    pub inbound_port: InboundPort,
    /// The TLS server name (SNI), in lower case.
    pub sni: Option<Arc<str>>,
}

/// The kinds of request that go to an upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A call to a model API, matched by an AIGatewayRoute.
    Model(Endpoint),
    /// Any request that an HTTPRoute matches.
    Http,
    /// A request to the endpoint of an MCPRoute.
    Mcp,
    /// A request about stored objects, through the AIGatewayRoute rule with this index.
    Object(usize),
}

/// A request that passed the accept step.
pub struct Accepted {
    pub kind: Kind,
    pub method: Method,
    /// The client's headers. The identify step removes credentials and adds claims.
    pub headers: HeaderMap,
    pub uri: Uri,
    pub host: String,
    pub source: IpAddr,
    pub inbound_port: InboundPort,
    /// None if no Gateway serves the host on this port.
    pub listener: Option<ListenerId>,
    /// The body of a model call. Empty for other kinds.
    pub body: Bytes,
    /// The body of other kinds, until a later step takes it.
    pub(crate) unread_body: Option<Box<UnreadBody>>,
    /// The fields of `body` that routing and admission need, such as the model.
    pub peek: Peek,
    /// For a turn of a Realtime session, the max tokens of the conversation, which is not in `body`.
    pub(crate) session_tokens: Option<u64>,
    /// Accounts for the memory of `body`.
    _permit: MemoryPermit,
}

/// The part of a request that has not been read from the client's connection yet.
pub(crate) struct UnreadBody {
    pub body: IncomingBody,
    /// Set if the client asks to switch protocols, for example to WebSocket.
    pub upgrade: Option<Upgrade>,
}

/// The node, the configuration and the listener that serve a request.
#[derive(Clone, Copy)]
pub struct Ingress<'a> {
    pub gateway: &'a Arc<Gateway>,
    pub config: &'a Arc<ActiveConfig>,
    pub listener: Option<ListenerId>,
}

/// Splits the request into its parts. For a model call, also reads and inspects the body.
pub async fn read(
    incoming: Incoming,
    UpstreamTarget { kind, path_params, adapter }: UpstreamTarget,
    ingress: Ingress<'_>,
    context: &mut RequestContext,
) -> Result<Accepted, Refusal> {
    let (mut parts, body) = incoming.request.into_parts();
    let (body, permit, peek, unread_body) = if let Kind::Model(endpoint) = kind {
        context.operation = endpoint.operation();
        let (mut body, permit) = read_model_body(ingress, &mut parts, body).await?;
        context.request_bytes = body.len();
        let mut dropped = Dropped::default();
        if let Some(adapter) = &adapter {
            // Translation takes CPU and memory, so authenticate the client first.
            Box::pin(identify::authenticate_for_listener(ingress, (&parts.headers, &parts.uri), None))
                .await?;
            if parts.headers.contains_key("x-amzn-bedrock-guardrailidentifier") {
                let message = "a guardrail cannot be applied, because another provider may serve the request";
                return Err(Refusal::Malformed(Malformed::at("guardrailIdentifier", message)));
            }
            let adapted = adapter.request(&mut parts.headers, body, &mut dropped);
            body = adapted.map_err(|Untranslatable { message, param }| {
                Refusal::Malformed(Malformed { message, param })
            })?;
        }
        let mut peek = Peek { dropped, ..peek(endpoint, path_params.as_ref(), &parts, &body)? };
        adapter.inspect(|adapter| adapter.mark(&mut peek));
        context.original_model.clone_from(&peek.model);
        context.streamed = peek.stream;
        set_model(&mut parts.headers, &peek.model)?;
        (body, permit, peek, None)
    } else {
        let unread = Box::new(UnreadBody { body, upgrade: Upgrade::from_request(&mut parts) });
        (Bytes::new(), ingress.gateway.limits.body_memory.empty_permit(), Peek::default(), Some(unread))
    };
    Ok(Accepted {
        kind,
        host: host_of(&parts.uri, &parts.headers),
        method: parts.method,
        headers: parts.headers,
        uri: parts.uri,
        source: incoming.peer.ip(),
        inbound_port: incoming.inbound_port,
        listener: ingress.listener,
        body,
        unread_body,
        peek,
        session_tokens: None,
        _permit: permit,
    })
}

impl Accepted {
    /// Copies this request with another endpoint and body. Returns `None` if the body is invalid or exceeds the memory
    /// limit.
    pub(crate) fn with_body(&self, endpoint: Endpoint, body: Bytes, gateway: &Gateway) -> Option<Self> {
        let mut permit = gateway.limits.body_memory.empty_permit();
        permit.grow(body.len()).ok()?;
        let peek = tollgate_api::peek::peek(endpoint, &body).ok()?;
        Some(Self { kind: Kind::Model(endpoint), peek, body, _permit: permit, ..self.without_body(gateway) })
    }

    /// Copies the request line and the headers.
    pub(crate) fn without_body(&self, gateway: &Gateway) -> Self {
        Self {
            method: self.method.clone(),
            headers: self.headers.clone(),
            uri: self.uri.clone(),
            host: self.host.clone(),
            peek: Peek::default(),
            body: Bytes::new(),
            unread_body: None,
            _permit: gateway.limits.body_memory.empty_permit(),
            ..*self
        }
    }
}

impl UnreadBody {
    /// Reads the body of an authenticated request, up to the listener's limit.
    pub(crate) async fn read(
        self,
        gateway: &Gateway,
        config: &ActiveConfig,
        listener: Option<ListenerId>,
    ) -> Result<(Bytes, MemoryPermit), Refusal> {
        body::read(self.body, &gateway.limits, max_body_bytes(gateway, config, listener), async || Ok(()))
            .await
    }
}

async fn read_model_body(
    ingress @ Ingress { gateway, config, listener }: Ingress<'_>,
    parts: &mut Parts,
    body: IncomingBody,
) -> Result<(Bytes, MemoryPermit), Refusal> {
    let encoding = Encoding::take(&mut parts.headers)?;
    let (limits, max_bytes) = (&gateway.limits, max_body_bytes(gateway, config, listener));
    let request = (&parts.headers, &parts.uri);
    let authenticate =
        async || Box::pin(identify::authenticate_for_listener(ingress, request, None)).await.map(drop);
    let (body, permit) = body::read(body, limits, max_bytes, authenticate).await?;
    match encoding {
        Encoding::Identity => Ok((body, permit)),
        Encoding::Gzip => {
            // A small body can expand up to the limit, so authenticate the client before decompressing.
            authenticate().await?;
            Box::pin(encoding::gunzip(body, max_bytes, limits.body_memory.empty_permit())).await
        }
    }
}

pub(super) fn max_body_bytes(
    gateway: &Gateway,
    config: &ActiveConfig,
    listener: Option<ListenerId>,
) -> usize {
    gateway
        .limits
        .body_bytes(listener.and_then(|listener| config.snapshot.listeners[listener].max_body_bytes))
}

fn peek(
    endpoint: Endpoint,
    path_params: Option<&PathParams>,
    parts: &Parts,
    body: &Bytes,
) -> Result<Peek, Refusal> {
    let peek = if let Some(path_params) = path_params {
        let as_list = path_params.stream && !requests_sse(&parts.uri);
        tollgate_api::peek::peek_gemini(path_params, body).map(|peek| Peek { as_list, ..peek })
    } else {
        let content_type = parts.headers.get(header::CONTENT_TYPE);
        let content_type = content_type.and_then(|value| value.to_str().ok()).unwrap_or_default();
        tollgate_api::peek::peek_by_content_type(endpoint, content_type, body)
    };
    let peek = peek.map_err(Refusal::Malformed)?;
    if peek.model.len() > MAX_MODEL_BYTES {
        let message = format!("`model` has {} bytes; the limit is {MAX_MODEL_BYTES}", peek.model.len());
        return Err(Refusal::Malformed(Malformed::at("model", message)));
    }
    Ok(peek)
}

/// The host that the client addressed, without its port, in lower case.
pub fn host_of(uri: &Uri, headers: &HeaderMap) -> String {
    let authority = uri.authority().map(http::uri::Authority::as_str);
    let authority = authority.or_else(|| headers.get(header::HOST)?.to_str().ok()).unwrap_or_default();
    let without_port = match authority.bytes().rposition(|byte| byte == b':') {
        Some(colon) if !authority[colon..].contains(']') => &authority[..colon],
        Some(_) | None => authority,
    };
    without_port.to_ascii_lowercase()
}

/// Whether the query has `alt=sse`. Without it, Google's API streams one JSON array instead of events.
fn requests_sse(uri: &Uri) -> bool {
    uri.query().unwrap_or_default().split('&').any(|pair| pair == "alt=sse")
}

/// A model name that is not a valid header value cannot match any rule, so it is an unknown model.
fn set_model(headers: &mut HeaderMap, model: &str) -> Result<(), Refusal> {
    let value = HeaderValue::from_str(model)
        .map_err(|_| Refusal::UnknownModel { model: model.escape_default().to_string() })?;
    headers.insert(MODEL_HEADER, value);
    Ok(())
}
