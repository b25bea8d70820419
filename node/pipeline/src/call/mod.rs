//! A call, and what the steps know about it. A *step* is one stage of request processing, such as authentication or
//! admission, and the *driver* runs the steps in order. Steps import these types instead of each other.

pub mod caller;
pub(crate) mod capture;
pub mod checked;
pub(crate) mod choice;
pub mod client;
pub mod connection;
pub mod headers;
pub mod kind;
pub mod model;
pub mod plan;
pub(crate) mod preference;
pub mod response;
pub(crate) mod timeouts;
pub(crate) mod upstream_request;

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, header};
use http_body_util::{Either, Full};
use hyper::body::Body as _;
use hyper::body::Incoming as IncomingBody;
use hyper::upgrade::OnUpgrade;
use tollgate_api::peek::Peek;
use tollgate_config::ActiveConfig;
use tollgate_crds::{InboundPort, ListenerId};
use tollgate_runtime::compute::Effort;

use crate::pools::{MAX_UNCOUNTED_PARSE_BYTES, Permit};
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use client::Remote;
use connection::Connection;
use kind::Kind;
use model::Model;

/// The header by which rules match the model. It is set from the body and replaces any value that the client sent.
pub const MODEL_HEADER: HeaderName = HeaderName::from_static("x-ai-eg-model");

/// Model names are stored in logs, metric labels and the ledger, so their length is limited.
pub const MAX_MODEL_BYTES: usize = 256;

/// The memory of a body that is forwarded as it arrives: socket buffers, queued chunks, and the first bytes, which the
/// sender keeps.
const STREAM_BUFFER_BYTES: usize = 256 * 1024 + tollgate_upstream::body::MAX_KEPT_BYTES;

/// A request as received from a listener.
pub struct Incoming {
    pub request: Request<IncomingBody>,
    pub peer: SocketAddr,
    pub remote: Remote,
    pub inbound_port: InboundPort,
    pub connection: Arc<Connection>,
    /// The TLS server name (SNI), in lower case.
    pub sni: Option<Arc<str>>,
}

/// One unit of a client's content on its way to a provider or a tool: a request, a batch line, an upload, a WebSocket
/// turn or event, or an MCP message.
pub struct Call {
    pub(crate) kind: Kind,
    pub method: Method,
    /// The client's headers. The driver removes credentials and adds claims.
    pub headers: HeaderMap,
    pub uri: Uri,
    pub host: String,
    pub remote: Remote,
    pub inbound_port: InboundPort,
    /// None if no Gateway serves the host on this port.
    pub listener: Option<ListenerId>,
    /// The index of the route rule to use. It is set only for a call that names no model, which could match several
    /// rules.
    pub(crate) rule: Option<usize>,
    /// Empty until it is read.
    pub body: Bytes,
    /// The body while it is still on the client's connection.
    pub(crate) unread_body: Option<IncomingBody>,
    /// Set if the client asks to switch protocols, for example to WebSocket.
    pub(crate) upgrade: Option<Upgrade>,
    /// The fields of `body` that routing and admission need.
    pub peek: Peek,
    /// Empty until the call enters the driver.
    pub model: Model,
    /// For a turn of a Realtime session, the max input tokens. The provider keeps the conversation, so the body does
    /// not show its size.
    pub(crate) session_tokens: Option<u64>,
    /// Counts `body` and its copies toward the node's memory limit.
    pub memory: Permit,
    /// The client's connection, until authentication takes it to count it toward the consumer's connection limit.
    pub(crate) connection: Option<Arc<Connection>>,
    pub(crate) is_authenticated: bool,
}

/// A body that is forwarded as it arrives, unless a step had to read it first.
pub type ClientBody = Either<IncomingBody, Full<Bytes>>;

/// The body of a call, and what was parsed from it.
pub struct CallContent {
    pub body: Bytes,
    pub peek: Peek,
}

impl Incoming {
    /// The URL by which the client has reached the gateway.
    pub fn base_url(&self) -> String {
        self.remote.base_url(self.request.uri(), self.request.headers(), self.inbound_port)
    }
}

impl Call {
    /// A call whose body has not been read.
    pub fn new(ingress: Ingress<'_>, incoming: Incoming, kind: Kind) -> Self {
        let (mut parts, body) = incoming.request.into_parts();
        Self {
            upgrade: if kind == Kind::Http {
                Upgrade::from_request(&mut parts, &incoming.connection)
            } else {
                None
            },
            unread_body: Some(body),
            connection: Some(incoming.connection),
            ..Self::from_parts(ingress, parts, incoming.remote, incoming.inbound_port).of_kind(kind)
        }
    }

    /// A call without a body. Its kind is `Lookup` until [`Call::of_kind`] changes it.
    pub(crate) fn from_parts(
        ingress: Ingress<'_>,
        parts: Parts,
        remote: Remote,
        inbound_port: InboundPort,
    ) -> Self {
        Self {
            kind: Kind::Lookup,
            host: host_of(&parts.uri, &parts.headers).into_owned(),
            method: parts.method,
            headers: parts.headers,
            uri: parts.uri,
            remote,
            inbound_port,
            listener: ingress.listener,
            rule: None,
            body: Bytes::new(),
            unread_body: None,
            upgrade: None,
            peek: Peek::default(),
            model: Model::default(),
            session_tokens: None,
            memory: ingress.gateway.body_memory.empty_permit(),
            connection: None,
            is_authenticated: false,
        }
    }

    /// Changes the kind of the call. The new call has to be authorized on its own.
    #[must_use]
    pub fn of_kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    /// Copies the call without its body, model, upgrade and connection. The copy has an empty memory permit for the
    /// same consumer.
    #[must_use]
    pub fn without_body(&self) -> Self {
        Self {
            method: self.method.clone(),
            headers: self.headers.clone(),
            uri: self.uri.clone(),
            host: self.host.clone(),
            remote: self.remote.clone(),
            peek: Peek::default(),
            model: Model::default(),
            body: Bytes::new(),
            unread_body: None,
            upgrade: None,
            memory: self.memory.sibling(),
            connection: None,
            ..*self
        }
    }

    /// Like [`Call::without_body`], but the copy has the same model.
    pub(crate) fn of_same_model(&self) -> Self {
        Self { model: self.model.clone(), ..self.without_body() }
    }

    /// Replaces the body, but not [`Call::model`]. The previous body's memory is released.
    pub fn set_content(&mut self, CallContent { body, peek }: CallContent) -> Result<(), Refusal> {
        self.memory.shrink_to(0);
        self.memory.grow(body.len())?;
        self.body = body;
        self.unread_body = None;
        self.set_peek(peek)
    }

    /// Replaces the body with an edited one that has the same model.
    pub(crate) fn rewrite_body(&mut self, body: Bytes) {
        // `peek.index` has byte offsets into the old body, so it is cleared unless `body` is that same buffer.
        self.peek.index.keep_only_for(&body);
        self.body = body;
    }

    /// Stores the fields that were read from the body.
    pub fn set_peek(&mut self, peek: Peek) -> Result<(), Refusal> {
        model::check_name(&peek.written_model)?;
        self.peek = peek;
        Ok(())
    }

    /// The URL by which the client has reached the gateway.
    pub fn base_url(&self) -> String {
        self.remote.base_url(&self.uri, &self.headers, self.inbound_port)
    }

    /// Takes the body, to forward it.
    pub fn take_body(&mut self) -> Result<ClientBody, Refusal> {
        let Some(unread) = self.unread_body.take() else {
            return Ok(Either::Right(Full::new(std::mem::take(&mut self.body))));
        };
        let length = unread.size_hint().exact().and_then(|length| usize::try_from(length).ok());
        // Only the buffers of a forwarded body take memory. They are counted as at most the body's size, and at most
        // the amount that every client is allowed to hold.
        let buffers = length.unwrap_or(usize::MAX).min(STREAM_BUFFER_BYTES).min(self.memory.min_share());
        self.memory.grow(buffers)?;
        Ok(Either::Left(unread))
    }

    /// Returns a permit that counts the memory for parsing or translating `body` toward the node's limit. That may be
    /// far more than its size.
    pub async fn memory_to_parse(&self, body: &[u8]) -> Result<Permit, Refusal> {
        self.memory_for(body, tollgate_api::json::parsed_bytes).await
    }

    /// Returns a permit for the bytes that `estimate` computes for `body`. For a small body, its length is used
    /// instead.
    pub async fn memory_for(&self, body: &[u8], estimate: fn(&[u8]) -> usize) -> Result<Permit, Refusal> {
        let bytes = if body.len() > MAX_UNCOUNTED_PARSE_BYTES {
            self.memory.owner().run_sized(Effort::Skim, body.len(), || estimate(body)).await
        } else {
            body.len()
        };
        Ok(self.memory.more(bytes)?)
    }
}

impl Ingress<'_> {
    /// The max body size on the listener. It never exceeds the total body memory.
    pub fn max_body_bytes(self) -> usize {
        let limits = &self.gateway.limits;
        let of_listener =
            self.listener.and_then(|listener| self.config.snapshot.listeners[listener].max_body_bytes);
        let wanted = of_listener.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        wanted.unwrap_or(limits.body_bytes).min(limits.body_memory)
    }
}

/// The node, the configuration and the listener that serve a request.
#[derive(Clone, Copy)]
pub struct Ingress<'a> {
    pub gateway: &'a Arc<Gateway>,
    pub config: &'a Arc<ActiveConfig>,
    pub listener: Option<ListenerId>,
}

/// The host that the client addressed, without its port, in lower case.
pub fn host_of<'a>(uri: &'a Uri, headers: &'a HeaderMap) -> Cow<'a, str> {
    let authority = uri.authority().map(http::uri::Authority::as_str);
    let authority = authority.or_else(|| headers.get(header::HOST)?.to_str().ok()).unwrap_or_default();
    // In an IPv6 address without a port, such as `[::1]`, the last colon is inside the brackets.
    let without_port = match authority.bytes().rposition(|byte| byte == b':') {
        Some(colon) if !authority[colon..].contains(']') => &authority[..colon],
        Some(_) | None => authority,
    };
    if without_port.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(without_port.to_ascii_lowercase())
    } else {
        Cow::Borrowed(without_port)
    }
}

/// A client's request to switch protocols.
pub(crate) struct Upgrade {
    pub(crate) client: OnUpgrade,
    pub(crate) protocol: HeaderValue,
    pub(crate) connection: Arc<Connection>,
}

impl Upgrade {
    /// Takes the upgrade out of a request, if it has one.
    pub(crate) fn from_request(parts: &mut Parts, connection: &Arc<Connection>) -> Option<Self> {
        let protocol = parts.headers.get(header::UPGRADE)?.clone();
        let client = parts.extensions.remove::<OnUpgrade>()?;
        Some(Self { client, protocol, connection: Arc::clone(connection) })
    }

    /// Adds the upgrade headers, which were removed with the other hop-by-hop headers.
    pub(crate) fn write_headers(&self, headers: &mut HeaderMap) {
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, self.protocol.clone());
    }
}
