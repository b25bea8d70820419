//! Passes a request through processors. They work on a [`RequestView`], which lacks the client's credentials. Its
//! changes are then copied to the call.

use bytes::Bytes;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use hyper::body::Body as _;
use tollgate_crds::{BodyMode, KeySource, ProcessorTable, Protocol};
use tollgate_identity::extract::{default_sources, remove_credential};
use tollgate_upstream::credentials;
use tollgate_upstream::ext_proc::messages::{HttpBody, HttpHeaders, Request};

use super::Session;
use super::head::{Head, Start};
use crate::call::headers::hop;
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;

/// A request's headers as processors see them, before and after their changes.
pub(crate) struct RequestView<'a> {
    table: &'a ProcessorTable,
    before: Head,
    after: Head,
    /// Whether a processor has replaced the call's body.
    pub(crate) has_new_body: bool,
    /// Whether a processor has asked for the route to be chosen again (`clear_route_cache`).
    pub(crate) routes_again: bool,
}

impl Session {
    /// Shows the request to the processor. Its header changes go into `view`, and a new body into `call`.
    pub(crate) async fn pass_request(
        &mut self,
        ingress: Ingress<'_>,
        view: &mut RequestView<'_>,
        call: &mut Call,
    ) -> Result<(), Refusal> {
        let has_body =
            !call.body.is_empty() || call.unread_body.as_ref().is_some_and(|body| !body.is_end_stream());
        let mut new_body = None;
        let mut wants_body = has_body;
        if self.mode.request.sends_headers {
            let headers = HttpHeaders { end_of_stream: !has_body, ..view.after.to_message() };
            let Some(reply) = self.exchange(Request::RequestHeaders(headers)).await? else { return Ok(()) };
            self.change(&mut view.after, &reply.headers)?;
            view.routes_again |= reply.routes_again;
            if reply.is_final {
                new_body = reply.body;
                wants_body = false;
            }
        }
        if wants_body && self.mode.request.body != BodyMode::None {
            ingress.read_body(call).await?;
            let body = HttpBody { body: call.body.clone(), end_of_stream: true };
            let Some(reply) = self.exchange(Request::RequestBody(body)).await? else { return Ok(()) };
            view.routes_again |= reply.routes_again;
            new_body = self.change_buffered(&mut view.after, reply)?;
        }

        self.memory.shrink_to(self.idle_bytes());
        if let Some(body) = new_body {
            view.after.headers.insert(header::CONTENT_LENGTH, HeaderValue::from(body.len()));
            view.has_new_body = true;
            replace_body(call, body)?;
        }
        Ok(())
    }
}

impl<'a> RequestView<'a> {
    pub(crate) fn new(table: &'a ProcessorTable, call: &Call) -> Self {
        let visible = hop::end_to_end(&call.headers).filter(|(name, _)| !is_secret(table, name));
        let mut headers: HeaderMap = visible.map(|(name, value)| (name.clone(), value.clone())).collect();
        // The body may have been decompressed or converted, and a WebSocket turn has the headers of its handshake.
        if call.kind.endpoint().is_some() {
            headers.insert(header::CONTENT_LENGTH, HeaderValue::from(call.body.len()));
        }
        let host = headers.remove(header::HOST);
        let host = host.as_ref().and_then(|host| host.to_str().ok());
        let start = Start::Request {
            method: call.method.clone(),
            scheme: if call.inbound_port.protocol == Protocol::Https { "https" } else { "http" },
            authority: call.uri.authority().map(AsRef::as_ref).or(host).unwrap_or(&call.host).to_owned(),
            path: without_keys(table, call.uri.clone()),
        };
        let head = Head { start, headers };
        Self { table, before: head.clone(), after: head, has_new_body: false, routes_again: false }
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.has_new_body || self.before != self.after
    }

    /// The value that the processors have given to a header, if it is a new one.
    pub(crate) fn new_value(&self, name: &HeaderName) -> Option<&HeaderValue> {
        self.after.headers.get(name).filter(|value| self.before.headers.get(name) != Some(value))
    }

    /// Whether the processors have changed the path, not counting its query.
    pub(crate) fn has_new_path(&self) -> bool {
        self.paths().is_some_and(|(before, after)| before.path() != after.path())
    }

    /// Copies the changes of the headers and the path to `call`. Its credentials and identity stay as they are.
    pub(crate) fn copy_changes(&self, call: &mut Call) {
        let (before, after) = (&self.before.headers, &self.after.headers);
        for name in before.keys().chain(after.keys()) {
            let is_fixed = is_secret(self.table, name)
                || self.table.identity_headers.contains(name)
                || name == header::CONTENT_LENGTH;
            if !is_fixed && before.get_all(name) != after.get_all(name) {
                call.headers.remove(name);
                call.headers.extend(after.get_all(name).iter().map(|value| (name.clone(), value.clone())));
            }
        }
        if self.has_new_body {
            call.headers.remove(header::TRANSFER_ENCODING);
        }
        if let Some((before, after)) = self.paths()
            && before != after
        {
            let after = without_keys(self.table, after.clone().into());
            set_path(&mut call.uri, before, &after);
        }
    }

    fn paths(&self) -> Option<(&PathAndQuery, &PathAndQuery)> {
        match (&self.before.start, &self.after.start) {
            (Start::Request { path: before, .. }, Start::Request { path: after, .. }) => {
                Some((before, after))
            }
            _ => None,
        }
    }
}

/// Replaces the body, but not what was parsed from it.
fn replace_body(call: &mut Call, body: Bytes) -> Result<(), Refusal> {
    call.unread_body = None;
    call.memory.shrink_to(0);
    call.memory.grow(body.len())?;
    call.rewrite_body(body);
    Ok(())
}

/// Whether a header can carry a credential, for the gateway or for a provider.
fn is_secret(table: &ProcessorTable, name: &HeaderName) -> bool {
    let is_source =
        |source: &KeySource| matches!(source, KeySource::Header { name: source, .. } if source == name);
    credentials::is_credential(name)
        || credentials::is_other_key(name)
        // Browsers can send a key only as a WebSocket subprotocol.
        || name == header::SEC_WEBSOCKET_PROTOCOL
        || table.key_sources.iter().any(is_source)
        || table.overridable_backends.iter().any(|backend| credentials::is_override_header(backend, name))
}

/// The path and query of `uri`, without the parameters that can carry a credential.
fn without_keys(table: &ProcessorTable, mut uri: Uri) -> PathAndQuery {
    if uri.query().is_some() {
        for source in default_sources().iter().chain(&table.key_sources) {
            remove_credential(source, &mut HeaderMap::new(), &mut uri);
        }
    }
    uri.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"))
}

/// Gives `uri` the path and query `new`. It keeps the parameters that the processors did not see in `seen`.
fn set_path(uri: &mut Uri, seen: &PathAndQuery, new: &PathAndQuery) {
    let unseen = parameters(uri.query()).filter(|pair| !parameters(seen.query()).any(|other| other == *pair));
    let query: Vec<&str> = parameters(new.query()).chain(unseen).collect();
    let separator = if query.is_empty() { "" } else { "?" };
    let path = PathAndQuery::try_from([new.path(), separator, &query.join("&")].concat());

    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(path.unwrap_or_else(|_| new.clone()));
    if let Ok(changed) = Uri::from_parts(parts) {
        *uri = changed;
    }
}

fn parameters(query: Option<&str>) -> impl Iterator<Item = &str> {
    query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty())
}
