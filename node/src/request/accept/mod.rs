//! Accept: classifies a request and checks that it is complete and well-formed.
//!
//! The body of a model call is read here, once, and only the fields that routing and admission need are parsed. Other kinds
//! leave their body unread until the client is authenticated.

mod body;
pub(crate) mod body_memory;
pub(super) mod classify;
mod cors;
mod encoding;
mod listener;
pub(super) mod path;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, header};
use hyper::body::Incoming as IncomingBody;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::error::Malformed;
use tollgate_api::peek::{Named, Peek};
use tollgate_crds::{Door, Entrance};

use super::gateway::Gateway;
use super::identify;
use super::refusal::Refusal;
use super::stream::tunnel::Upgrade;
use crate::config::Active;
use crate::telemetry::context::Trail;
use body_memory::Held;
use classify::Called;
use encoding::Encoding;

/// The header by which rules match the model. It is set from the body and replaces any value that the client sent.
pub(crate) const MODEL_HEADER: HeaderName = HeaderName::from_static("x-ai-eg-model");

/// Model names are stored in logs, metric labels and the ledger, so their length is limited.
pub(crate) const LONGEST_MODEL: usize = 256;

/// A request as received from a listener.
pub(crate) struct Incoming {
    pub(crate) request: Request<IncomingBody>,
    pub(crate) peer: SocketAddr,
    pub(crate) entrance: Entrance,
    /// The TLS server name (SNI), in lower case.
    pub(crate) named: Option<Arc<str>>,
}

/// The kinds of request that go to an upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A call to a model API, matched by an AIGatewayRoute.
    Model(Endpoint),
    /// Any request that an HTTPRoute matches.
    Http,
    /// A request to the endpoint of an MCPRoute.
    Mcp,
}

/// A request that passed the accept step.
pub(crate) struct Accepted {
    pub(crate) kind: Kind,
    pub(crate) method: Method,
    /// The client's headers. The identify step removes credentials and adds claims.
    pub(crate) headers: HeaderMap,
    pub(crate) uri: Uri,
    pub(crate) host: String,
    pub(crate) source: IpAddr,
    pub(crate) entrance: Entrance,
    /// None if no Gateway serves the host on this port.
    pub(crate) door: Option<Door>,
    /// The body of a model call. Empty for other kinds.
    pub(crate) body: Bytes,
    /// The body of other kinds, until a later step takes it.
    pub(crate) unread_body: Option<Box<UnreadBody>>,
    pub(crate) peek: Peek,
    /// Accounts for the memory of `body`.
    _held: Held,
}

/// The part of a request that has not been read from the client's connection yet.
pub(crate) struct UnreadBody {
    pub(crate) body: IncomingBody,
    /// Set if the client asks to switch protocols, for example to WebSocket.
    pub(crate) upgrade: Option<Upgrade>,
}

/// The node, the configuration and the listener that serve a request.
#[derive(Clone, Copy)]
pub(crate) struct Reading<'a> {
    pub(crate) gateway: &'a Arc<Gateway>,
    pub(crate) config: &'a Arc<Active>,
    pub(crate) door: Option<Door>,
}

/// Splits the request into its parts. For a model call, also reads and inspects the body.
pub(crate) async fn read(
    incoming: Incoming,
    Called { kind, named }: Called,
    reading: Reading<'_>,
    trail: &mut Trail,
) -> Result<Accepted, Refusal> {
    let (mut head, body) = incoming.request.into_parts();
    let (body, memory, peek, unread_body) = if let Kind::Model(endpoint) = kind {
        trail.operation = endpoint.operation();
        let (body, memory) = read_model_body(reading, &mut head, body).await?;
        trail.request_bytes = body.len();
        let peek = peek(endpoint, named.as_ref(), &head, &body)?;
        trail.original_model.clone_from(&peek.model);
        trail.streamed = peek.stream;
        set_model(&mut head.headers, &peek.model)?;
        (body, memory, peek, None)
    } else {
        let unread = Box::new(UnreadBody { body, upgrade: Upgrade::asked(&mut head) });
        (Bytes::new(), reading.gateway.limits.body_memory.hold(), Peek::default(), Some(unread))
    };
    Ok(Accepted {
        kind,
        host: host_of(&head.uri, &head.headers),
        method: head.method,
        headers: head.headers,
        uri: head.uri,
        source: incoming.peer.ip(),
        entrance: incoming.entrance,
        door: reading.door,
        body,
        unread_body,
        peek,
        _held: memory,
    })
}

impl UnreadBody {
    /// Reads the body of an authenticated request, up to the listener's limit.
    pub(crate) async fn read(
        self,
        gateway: &Gateway,
        config: &Active,
        door: Option<Door>,
    ) -> Result<(Bytes, Held), Refusal> {
        body::read(self.body, &gateway.limits, max_body_bytes(gateway, config, door), async || Ok(())).await
    }
}

async fn read_model_body(
    Reading { gateway, config, door }: Reading<'_>,
    head: &mut Parts,
    body: IncomingBody,
) -> Result<(Bytes, Held), Refusal> {
    let encoding = Encoding::take(&mut head.headers)?;
    let (limits, max_bytes) = (&gateway.limits, max_body_bytes(gateway, config, door));
    let request = (&head.headers, &head.uri);
    let authenticate = async || identify::may_enter(&gateway.key_sets, config, door, request).await.map(drop);
    let (body, memory) = body::read(body, limits, max_bytes, authenticate).await?;
    match encoding {
        Encoding::Identity => Ok((body, memory)),
        Encoding::Gzip => {
            // A small body can expand up to the limit, so authenticate the client before decompressing.
            identify::may_enter(&gateway.key_sets, config, door, request).await?;
            encoding::gunzip(body, max_bytes, limits.body_memory.hold()).await
        }
    }
}

fn max_body_bytes(gateway: &Gateway, config: &Active, door: Option<Door>) -> usize {
    gateway.limits.body_bytes(door.and_then(|door| config.snapshot.listeners[door].body_bytes))
}

fn peek(endpoint: Endpoint, named: Option<&Named>, head: &Parts, body: &Bytes) -> Result<Peek, Refusal> {
    let peek = if let Some(named) = named {
        let as_list = named.stream && !asks_events(&head.uri);
        tollgate_api::peek::peek_named(named, body).map(|peek| Peek { as_list, ..peek })
    } else {
        let content_type = head.headers.get(header::CONTENT_TYPE);
        let content_type = content_type.and_then(|value| value.to_str().ok()).unwrap_or_default();
        tollgate_api::peek::peek_sent(endpoint, content_type, body)
    };
    let peek = peek.map_err(Refusal::Malformed)?;
    if peek.model.len() > LONGEST_MODEL {
        let message = format!("`model` has {} bytes; the limit is {LONGEST_MODEL}", peek.model.len());
        return Err(Refusal::Malformed(Malformed::at("model", message)));
    }
    Ok(peek)
}

/// The host that the client addressed, without its port, in lower case.
pub(crate) fn host_of(uri: &Uri, headers: &HeaderMap) -> String {
    let named = uri.authority().map(http::uri::Authority::as_str);
    let named = named.or_else(|| headers.get(header::HOST)?.to_str().ok()).unwrap_or_default();
    let without_port = match named.rfind(':') {
        Some(colon) if !named[colon..].contains(']') => &named[..colon],
        Some(_) | None => named,
    };
    without_port.to_ascii_lowercase()
}

/// Whether the query has `alt=sse`. Without it, Google's API streams one JSON array instead of events.
fn asks_events(uri: &Uri) -> bool {
    uri.query().unwrap_or_default().split('&').any(|pair| pair == "alt=sse")
}

/// A model name that is not a valid header value cannot match any rule, so it is an unknown model.
fn set_model(headers: &mut HeaderMap, model: &str) -> Result<(), Refusal> {
    let value = HeaderValue::from_str(model)
        .map_err(|_| Refusal::UnknownModel { model: model.escape_default().to_string() })?;
    headers.insert(MODEL_HEADER, value);
    Ok(())
}
