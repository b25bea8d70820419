//! accept: what did the client ask for, and is it whole and well-formed?
//!
//! The body is read once, up to the limit, and only what routing and admission need is picked from it.

pub(crate) mod body_memory;
pub(super) mod cors;
mod encoding;
pub(super) mod listener;
pub(super) mod path;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, header};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming as IncomingBody};
use tollgate_api::endpoint::{Dialect, Endpoint};
use tollgate_api::error::Malformed;
use tollgate_api::peek::{Named, Peek};
use tollgate_crds::{Door, Entrance};

use super::gateway::{Gateway, Limits};
use super::identify;
use super::refusal::Refusal;
use crate::config::Active;
use crate::telemetry::context::Trail;
use body_memory::{Held, NoRoom};
use encoding::Encoding;

/// What rules match the model by: set from the body, over whatever the client sent under this name.
pub(crate) const MODEL_HEADER: HeaderName = HeaderName::from_static("x-ai-eg-model");

/// Names end up in logs, labels and the ledger, which keep them.
pub(crate) const LONGEST_MODEL: usize = 256;
/// A body that has not arrived whole by then is given up: a slow client must not hold memory for ever.
const BODY_TIMEOUT: Duration = Duration::from_mins(1);

/// Memory that is set aside on the word of a client, before the bytes are here.
const SET_ASIDE: usize = 1024 * 1024;

/// A request as it came off a listener.
pub(crate) struct Incoming {
    pub(crate) request: Request<IncomingBody>,
    pub(crate) peer: SocketAddr,
    pub(crate) entrance: Entrance,
    /// Whom the client wanted to reach when it began TLS; in lower case.
    pub(crate) named: Option<Arc<str>>,
}

/// What a path stands for.
pub(crate) enum Asked {
    /// A model request.
    Model(Called),
    /// The models list, or one model of it.
    Models {
        /// The path may name the dialect; without it the headers do.
        dialect: Option<Dialect>,
        one: Option<String>,
    },
}

/// What a path says of a model request.
pub(crate) struct Called {
    pub(crate) endpoint: Endpoint,
    /// The model, and whether events are wanted, where the path says so.
    pub(crate) named: Option<Named>,
}

impl From<Endpoint> for Called {
    fn from(endpoint: Endpoint) -> Self {
        Self { endpoint, named: None }
    }
}

/// A whole, well-formed model request.
pub(crate) struct Accepted {
    pub(crate) endpoint: Endpoint,
    pub(crate) method: Method,
    /// As they came, but for what identify takes out and puts in.
    pub(crate) headers: HeaderMap,
    pub(crate) uri: Uri,
    pub(crate) host: String,
    pub(crate) source: IpAddr,
    pub(crate) entrance: Entrance,
    /// The listener that takes it; none: no Gateway serves this host where it came in.
    pub(crate) door: Option<Door>,
    pub(crate) body: Bytes,
    pub(crate) peek: Peek,
    /// Given back with the body.
    _held: Held,
}

/// Reads method and path. Base URLs with and without `/v1` both work: clients append either form to what they are given.
/// Google's clients append `/v1beta`, or a project in front.
pub(crate) fn asked<B>(request: &Request<B>) -> Result<Asked, Refusal> {
    let (method, path) = (request.method(), request.uri().path());
    let (anthropic, rest) = match path.strip_prefix("/anthropic") {
        Some(rest) if rest.starts_with('/') => (true, rest),
        Some(_) | None => (false, path),
    };
    let of_one_provider = match path {
        "/cohere/v2/chat" => Some(Endpoint::CohereChat),
        "/cohere/v2/rerank" => Some(Endpoint::Rerank),
        "/typesafe/v1/systemone" => Some(Endpoint::SystemOne),
        _ => None,
    };
    if let Some(endpoint) = of_one_provider {
        return only((method, path), Method::POST, Asked::Model(endpoint.into()));
    }
    let rest = strip_version(rest);
    let (google, rest) = match strip_google(rest) {
        Some(rest) => (true, rest),
        None => (false, strip_version(rest)),
    };
    let dialect = if anthropic { Some(Dialect::Anthropic) } else { google.then_some(Dialect::Gemini) };
    let posted = |endpoint: Endpoint| (Method::POST, Asked::Model(endpoint.into()));
    let (expected, asked) = match rest {
        "/chat/completions" if dialect.is_none() => posted(Endpoint::ChatCompletions),
        "/completions" if dialect.is_none() => posted(Endpoint::Completions),
        "/embeddings" if dialect.is_none() => posted(Endpoint::Embeddings),
        "/responses" if dialect.is_none() && is_websocket(request) => return Err(Refusal::NoWebSocket),
        "/responses" if dialect.is_none() => posted(Endpoint::Responses),
        "/responses/input_tokens" if dialect.is_none() => posted(Endpoint::InputTokens),
        "/images/generations" if dialect.is_none() => posted(Endpoint::ImageGenerations),
        "/tokenize" if dialect.is_none() => posted(Endpoint::Tokenize),
        "/audio/speech" if dialect.is_none() => posted(Endpoint::Speech),
        "/audio/transcriptions" if dialect.is_none() => posted(Endpoint::Transcriptions),
        "/audio/translations" if dialect.is_none() => posted(Endpoint::Translations),
        "/images/edits" if dialect.is_none() => posted(Endpoint::ImageEdits),
        "/images/variations" if dialect.is_none() => posted(Endpoint::ImageVariations),
        "/messages" if !google => posted(Endpoint::Messages),
        "/messages/count_tokens" if !google => posted(Endpoint::CountTokens),
        "/models" => (Method::GET, Asked::Models { dialect, one: None }),
        _ => match rest.strip_prefix("/models/").filter(|one| !one.is_empty()) {
            Some(one) => match generated(one).filter(|_| !anthropic) {
                Some(called) => (Method::POST, Asked::Model(called)),
                None => (Method::GET, Asked::Models { dialect, one: Some(percent_decode(one)) }),
            },
            None => {
                return Err(Refusal::UnknownPath { path: path.to_owned() });
            }
        },
    };
    only((method, path), expected, asked)
}

fn is_websocket<B>(request: &Request<B>) -> bool {
    let upgrade = request.headers().get(header::UPGRADE);
    request.method() == Method::GET
        && upgrade.is_some_and(|to| to.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

fn only((method, path): (&Method, &str), expected: Method, asked: Asked) -> Result<Asked, Refusal> {
    if *method == expected || (expected == Method::GET && *method == Method::HEAD) {
        Ok(asked)
    } else {
        Err(Refusal::WrongMethod { got: method.to_string(), path: path.to_owned(), expected })
    }
}

/// `{model}:generateContent`, the same streamed, or only counted.
fn generated(below_models: &str) -> Option<Called> {
    let (model, verb) = below_models.rsplit_once(':')?;
    let (endpoint, stream) = match verb {
        "generateContent" => (Endpoint::GenerateContent, false),
        "streamGenerateContent" => (Endpoint::GenerateContent, true),
        "countTokens" => (Endpoint::CountContents, false),
        _ => return None,
    };
    let named = Some(Named { model: percent_decode(model), stream });
    Some(Called { endpoint, named })
}

/// What follows a path prefix of Google's: `/v1beta` of the Gemini API, or Vertex AI's version, project and publisher.
fn strip_google(path: &str) -> Option<&str> {
    const PUBLISHER: &str = "/publishers/google";
    if let Some(at) = path.find(PUBLISHER) {
        return Some(&path[at + PUBLISHER.len()..]);
    }
    ["/v1beta1", "/v1beta"].iter().find_map(|version| path.strip_prefix(version))
}

/// What a body is read by.
pub(crate) struct Reading<'a> {
    pub(crate) gateway: &'a Gateway,
    pub(crate) config: &'a Active,
    pub(crate) door: Option<Door>,
}

/// Reads the body, up to the limit, and peeks into it. Of one that comes in pieces, nothing is kept for strangers.
pub(crate) async fn read(
    incoming: Incoming,
    called: Called,
    Reading { gateway, config, door }: Reading<'_>,
    trail: &mut Trail,
) -> Result<Accepted, Refusal> {
    let limits = &gateway.limits;
    let (mut head, body) = incoming.request.into_parts();
    let encoding = Encoding::take(&mut head.headers)?;
    let host = host(&head);
    let most = limits.body_bytes(door.and_then(|door| config.snapshot.listeners[door].body_bytes));
    let mut arriving = Arriving { body, held: limits.body_memory.hold() };
    let may_enter = async || {
        identify::may_enter(&gateway.key_sets, config, door, (&head.headers, &head.uri)).await.map(|_| ())
    };
    let collected = tokio::time::timeout(BODY_TIMEOUT, arriving.collect(most, may_enter)).await;
    let body = collected.map_err(|_| Refusal::BodyTimeout { timeout: BODY_TIMEOUT })??;
    let (body, memory) = match encoding {
        Encoding::Identity => (body, arriving.held),
        Encoding::Gzip => {
            // A small body can expand to the limit: only authenticated callers may cause that work.
            identify::may_enter(&gateway.key_sets, config, door, (&head.headers, &head.uri)).await?;
            encoding::gunzip(body, most, limits.body_memory.hold()).await?
        }
    };
    trail.request_bytes = body.len();

    let peek = if let Some(named) = &called.named {
        let as_list = named.stream && !asks_events(&head.uri);
        tollgate_api::peek::peek_named(named, &body).map(|peek| Peek { as_list, ..peek })
    } else {
        let content_type = head.headers.get(header::CONTENT_TYPE);
        let content_type = content_type.and_then(|value| value.to_str().ok()).unwrap_or_default();
        tollgate_api::peek::peek_sent(called.endpoint, content_type, &body)
    };
    let peek = peek.map_err(Refusal::Malformed)?;
    if peek.model.len() > LONGEST_MODEL {
        let message = format!("`model` has {} bytes, at most {LONGEST_MODEL} are taken", peek.model.len());
        return Err(Refusal::Malformed(Malformed::at("model", message)));
    }
    trail.original_model.clone_from(&peek.model);
    trail.streamed = peek.stream;
    set_model(&mut head.headers, &peek.model)?;
    Ok(Accepted {
        endpoint: called.endpoint,
        method: head.method,
        headers: head.headers,
        uri: head.uri,
        host,
        source: incoming.peer.ip(),
        entrance: incoming.entrance,
        door,
        body,
        peek,
        _held: memory,
    })
}

/// A request that is passed on as it is: nothing is known of a model, and no token is counted.
pub(crate) fn passed(
    head: http::request::Parts,
    (peer, entrance, door): (SocketAddr, Entrance, Option<Door>),
    limits: &Limits,
) -> Accepted {
    Accepted {
        endpoint: Endpoint::Tokenize,
        method: head.method.clone(),
        host: host(&head),
        headers: head.headers,
        uri: head.uri,
        source: peer.ip(),
        entrance,
        door,
        body: Bytes::new(),
        peek: Peek::default(),
        _held: limits.body_memory.hold(),
    }
}

/// Reads the body of a request that is passed on, up to the limit. It counts for as long as what comes with it is kept.
pub(crate) async fn whole(
    body: IncomingBody,
    limits: &Limits,
    most: usize,
) -> Result<(Bytes, Held), Refusal> {
    let mut arriving = Arriving { body, held: limits.body_memory.hold() };
    let collected = tokio::time::timeout(BODY_TIMEOUT, arriving.collect(most, async || Ok(()))).await;
    let body = collected.map_err(|_| Refusal::BodyTimeout { timeout: BODY_TIMEOUT })??;
    Ok((body, arriving.held))
}

/// The host that the client addressed, without its port, in lower case.
pub(crate) fn host(head: &http::request::Parts) -> String {
    host_of(&head.uri, &head.headers)
}

/// The same of a request that is not taken apart.
pub(crate) fn host_of(uri: &Uri, headers: &HeaderMap) -> String {
    let named = uri.authority().map(http::uri::Authority::as_str);
    let named = named.or_else(|| headers.get(header::HOST)?.to_str().ok()).unwrap_or_default();
    let without_port = match named.rfind(':') {
        Some(colon) if !named[colon..].contains(']') => &named[..colon],
        Some(_) | None => named,
    };
    without_port.to_ascii_lowercase()
}

/// The dialect to answer in, also when nothing could be made of the path.
pub(crate) fn dialect(asked: &Result<Asked, Refusal>, headers: &HeaderMap) -> Dialect {
    match asked {
        Ok(Asked::Model(called)) => called.endpoint.dialect(),
        Ok(Asked::Models { dialect: Some(dialect), .. }) => *dialect,
        // The dialects list models under one path; only Anthropic's and Google's clients send these headers.
        Ok(Asked::Models { dialect: None, .. }) | Err(_) => {
            if headers.contains_key("anthropic-version") {
                Dialect::Anthropic
            } else if headers.contains_key("x-goog-api-key") || headers.contains_key("x-goog-api-client") {
                Dialect::Gemini
            } else {
                Dialect::OpenAi
            }
        }
    }
}

/// Without it Google's API sends a stream as one long list.
fn asks_events(uri: &Uri) -> bool {
    uri.query().unwrap_or_default().split('&').any(|pair| pair == "alt=sse")
}

fn strip_version(path: &str) -> &str {
    match path.strip_prefix("/v1") {
        Some(rest) if rest.starts_with('/') => rest,
        Some(_) | None => path,
    }
}

fn percent_decode(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut decoded = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        let escaped = (bytes[at] == b'%')
            .then(|| text.get(at + 1..at + 3).and_then(|hex| u8::from_str_radix(hex, 16).ok()))
            .flatten();
        decoded.push(escaped.unwrap_or(bytes[at]));
        at += if escaped.is_some() { 3 } else { 1 };
    }
    String::from_utf8_lossy(&decoded).into_owned()
}

/// A model name that no header can hold can match no rule either.
fn set_model(headers: &mut HeaderMap, model: &str) -> Result<(), Refusal> {
    let value = HeaderValue::from_str(model)
        .map_err(|_| Refusal::UnknownModel { model: model.escape_default().to_string() })?;
    headers.insert(MODEL_HEADER, value);
    Ok(())
}

/// A body on its way in.
struct Arriving {
    body: IncomingBody,
    held: Held,
}

impl Arriving {
    /// Collects the body; the usual one, which came in a single piece, is not copied. Others are asked for what makes them
    /// welcome before more is taken.
    async fn collect(
        &mut self,
        limit: usize,
        is_welcome: impl AsyncFnOnce() -> Result<(), Refusal>,
    ) -> Result<Bytes, Refusal> {
        let announced = usize::try_from(self.body.size_hint().lower()).unwrap_or(usize::MAX);
        if announced > limit {
            return Err(Refusal::TooLarge { limit });
        }
        let Some(first) = self.next().await? else {
            return Ok(Bytes::new());
        };
        if !self.body.is_end_stream() {
            is_welcome().await?;
        }
        let Some(second) = self.next().await? else {
            return if first.len() > limit { Err(Refusal::TooLarge { limit }) } else { Ok(first) };
        };

        let mut whole = BytesMut::with_capacity(announced.min(SET_ASIDE).max(first.len() + second.len()));
        whole.extend_from_slice(&first);
        let mut next = Some(second);
        while let Some(piece) = next {
            if whole.len() + piece.len() > limit {
                return Err(Refusal::TooLarge { limit });
            }
            whole.extend_from_slice(&piece);
            next = self.next().await?;
        }
        Ok(whole.freeze())
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Refusal> {
        if self.body.is_end_stream() {
            return Ok(None);
        }
        while let Some(frame) = self.body.frame().await {
            let frame = frame.map_err(|error| Refusal::BrokenBody { reason: error.to_string() })?;
            if let Ok(data) = frame.into_data() {
                self.held.grow(data.len()).map_err(|NoRoom { limit }| Refusal::NoRoom { limit })?;
                return Ok(Some(data));
            }
        }
        Ok(None)
    }
}
