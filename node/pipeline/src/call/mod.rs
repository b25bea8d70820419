//! A call, and what the steps know about it. Steps import these types instead of each other.

pub(crate) mod caller;
pub(crate) mod choice;
pub(crate) mod kind;
pub(crate) mod plan;
pub(crate) mod response;
pub(crate) mod upstream_request;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, header};
use hyper::body::Incoming as IncomingBody;
use hyper::upgrade::OnUpgrade;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::peek::Peek;
use tollgate_config::ActiveConfig;
use tollgate_crds::{InboundPort, ListenerId};

use super::gateway::Gateway;
use crate::body_memory::MemoryPermit;
use kind::Kind;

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

/// A request that passed the accept step.
pub struct Call {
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
    pub(crate) _permit: MemoryPermit,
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

impl Call {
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

pub(crate) fn max_body_bytes(
    gateway: &Gateway,
    config: &ActiveConfig,
    listener: Option<ListenerId>,
) -> usize {
    gateway
        .limits
        .body_bytes(listener.and_then(|listener| config.snapshot.listeners[listener].max_body_bytes))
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

/// A client's request to switch protocols.
pub(crate) struct Upgrade {
    pub(crate) client: OnUpgrade,
    pub(crate) protocol: HeaderValue,
}
