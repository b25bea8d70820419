//! An HTTP request to an MCP server, with the headers of the Streamable HTTP transport.

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use tollgate_api::mcp::Subject;
use tollgate_pipeline::{Checked, CheckedMessage};

use crate::session::BackendSession;

pub(crate) const SESSION_HEADER: HeaderName = HeaderName::from_static("mcp-session-id");
pub(crate) const VERSION_HEADER: HeaderName = HeaderName::from_static("mcp-protocol-version");
pub(crate) const METHOD_HEADER: HeaderName = HeaderName::from_static("mcp-method");
pub(crate) const NAME_HEADER: HeaderName = HeaderName::from_static("mcp-name");
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
const JSON_OR_SSE: &str = "application/json, text/event-stream";
const BASE64_PREFIX: &str = "=?base64?";

/// A request without credentials, which `Target` adds.
pub(crate) struct Outgoing {
    pub method: Method,
    /// Replaces the server's path.
    pub path: Option<String>,
    pub headers: HeaderMap,
    pub body: Checked<Bytes>,
}

impl Outgoing {
    /// Sends a message.
    pub(crate) fn post(message: &CheckedMessage, session: &BackendSession) -> Self {
        let mut outgoing = Self { body: message.to_body(), ..Self::new(Method::POST, session) };
        outgoing.set(header::ACCEPT, Some(JSON_OR_SSE));
        outgoing.set(header::CONTENT_TYPE, Some("application/json"));
        if session.is_stateless() {
            outgoing.set(METHOD_HEADER, Some(message.method()));
            let name = Subject::of(message).map(|subject| encode_header_value(subject.text()));
            outgoing.set(NAME_HEADER, name.as_deref());
        }
        outgoing
    }

    /// Opens or resumes an event stream.
    pub(crate) fn get(session: &BackendSession, last_event_id: Option<&str>) -> Self {
        let mut outgoing = Self::new(Method::GET, session);
        outgoing.set(header::ACCEPT, Some("text/event-stream"));
        outgoing.set(LAST_EVENT_ID, last_event_id);
        outgoing
    }

    /// Ends a session.
    pub(crate) fn delete(session: &BackendSession) -> Self {
        let mut outgoing = Self::new(Method::DELETE, session);
        outgoing.set(header::ACCEPT, Some(JSON_OR_SSE));
        outgoing
    }

    fn new(method: Method, session: &BackendSession) -> Self {
        let mut outgoing = Self { method, path: None, headers: HeaderMap::new(), body: Checked::empty() };
        outgoing.set(SESSION_HEADER, session.id.as_deref());
        outgoing.set(VERSION_HEADER, session.version.as_deref());
        outgoing
    }

    /// Sets a header, if `value` is present and valid.
    pub(crate) fn set(&mut self, name: HeaderName, value: Option<&str>) {
        if let Some(value) = value.and_then(|value| HeaderValue::from_bytes(value.as_bytes()).ok()) {
            self.headers.insert(name, value);
        }
    }
}

/// Returns a header's value as a string.
pub(crate) fn header_str(headers: &HeaderMap, name: impl header::AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// Encodes text as an MCP header value (MCP 2026-07-28, "Value encoding").
pub(crate) fn encode_header_value(text: &str) -> String {
    let is_plain = text.bytes().all(|byte| (b' '..=b'~').contains(&byte))
        && text.trim() == text
        && !text.starts_with(BASE64_PREFIX);
    if is_plain { text.to_owned() } else { format!("{BASE64_PREFIX}{}?=", BASE64.encode(text)) }
}

/// Decodes an MCP header value.
pub(crate) fn decode_header_value(value: &str) -> Option<String> {
    match value.strip_prefix(BASE64_PREFIX).and_then(|rest| rest.strip_suffix("?=")) {
        Some(inner) => String::from_utf8(BASE64.decode(inner).ok()?).ok(),
        None => Some(value.to_owned()),
    }
}
