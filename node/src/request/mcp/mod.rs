//! mcp: servers of tools behind one path (Model Context Protocol, Streamable HTTP).
//!
//! ```text
//!              ┌ greet: how each server speaks
//! POST ─ Visit ┼ all:   initialize, lists, notices ─ every server at once
//!              └ one:   calls ─ admit ─▶ the server whose tool it is ─ flow ─▶ client
//! GET  ─ all::listen: what servers say of their own accord, in one stream
//! ```
//!
//! A client's session is in its id alone (`state`), so that every node serves it. The protocol's texts are read and written by
//! `tollgate_api::mcp`.

mod all;
mod call;
mod flow;
mod greet;
mod lists;
mod no;
mod one;
mod questions;
mod state;
pub(crate) mod stdio;
mod talk;
mod visit;

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Uri, header};
use hyper::body::Incoming as IncomingBody;
use tollgate_api::mcp::{
    CAPABILITIES_META, Fault, Kind, LISTEN, Message, Naming, Subject, VERSION_META, is_stateless, list_of,
};
use tollgate_crds::{Door, HttpFound, McpPlace, Protocol};

use super::accept::cors;
use super::accept::{self, Accepted};
use super::gateway::Gateway;
use super::identify;
use super::refusal::Refusal;
use super::route::Plan;
use super::stream::ReplyBody;
use crate::config::Active;
use crate::telemetry::context::Trail;
use crate::telemetry::tools::Said;
pub(crate) use flow::Flow;
use no::{No, Told, bare, json_response};
use one::Parcel;
use questions::Questions;
pub(crate) use state::McpState;
use state::Session;
use visit::{SESSION, VERSION, Visit, text};

/// Answers what an MCPRoute takes.
pub(super) async fn answer(
    gateway: &Gateway,
    (config, door): (Arc<Active>, Door),
    (mut accepted, body): (Accepted, IncomingBody),
    find: &impl Fn(&Accepted) -> Option<HttpFound>,
    trail: &mut Trail,
) -> Response<ReplyBody> {
    let found = find(&accepted);
    let route = match found.as_ref().and_then(|found| found.rule.mcp.as_ref()) {
        Some(McpPlace::Servers(route)) => Arc::clone(route),
        Some(McpPlace::Resource(text)) => return document(&accepted.method, Some(text.clone().into())),
        Some(McpPlace::Issuer(jwks)) => {
            return document(&accepted.method, gateway.key_sets.metadata(jwks).await);
        }
        None => return bare(StatusCode::NOT_FOUND),
    };
    let metadata = route.resource_metadata.as_ref().map(|path| address(&accepted, path));
    let told = Told { message: None, metadata: metadata.as_deref() };
    let is_known = cors::of(&config, Some(door), &accepted.headers).is_some();
    if !is_known && is_from_elsewhere(&accepted) {
        let fault =
            Fault::new(StatusCode::FORBIDDEN, -32_000, "pages of this origin may not call this server");
        return No::from(fault).into_response(&told, trail);
    }
    let identified = identify::visitor(&gateway.key_sets, &config, (&mut accepted, find), trail).await;
    let identified = identified.and_then(|(caller, found)| {
        let found = found.ok_or_else(|| Refusal::UnknownPath { path: accepted.uri.path().to_owned() })?;
        trail.routed(&found.rule.rule);
        caller.may_call(&found.rule.rule, "")?;
        Ok((caller, found))
    });
    let (caller, found) = match identified {
        Ok(identified) => identified,
        Err(refusal) => return No::from(refusal).into_response(&told, trail),
    };
    let Some(McpPlace::Servers(route)) = &found.rule.mcp else { return bare(StatusCode::NOT_FOUND) };
    let subject = caller.consumer.name().to_owned();
    let session = match text(&accepted.headers, SESSION) {
        None => None,
        Some(id) => {
            let known = gateway.mcp.vault.open::<Session>(&route.name.to_string(), id);
            let Some(session) = known.filter(|session| session.subject == subject) else {
                return all::ended().into_response(&told, trail);
            };
            Some(session)
        }
    };
    let terms = accepted.peek.terms;
    let visit = Visit {
        gateway,
        plan: Plan { config, rule: Arc::clone(&found.rule.rule), caller, terms },
        route: Arc::clone(route),
        namings: route.namings().collect(),
        accepted,
        subject,
        session,
        is_stateless: false,
        capabilities: String::new(),
    };
    visit.serve(body, metadata.as_deref(), trail).await
}

impl Visit<'_> {
    async fn serve(
        mut self,
        body: IncomingBody,
        metadata: Option<&str>,
        trail: &mut Trail,
    ) -> Response<ReplyBody> {
        let told = Told { message: None, metadata };
        let answered = match self.accepted.method {
            Method::POST => {
                let limits = &self.gateway.limits;
                let door =
                    self.accepted.door.and_then(|door| self.plan.config.snapshot.listeners[door].body_bytes);
                let read = accept::whole(body, limits, limits.body_bytes(door)).await;
                let (body, _held) = match read {
                    Ok(read) => read,
                    Err(refusal) => return No::from(refusal).into_response(&told, trail),
                };
                trail.request_bytes = body.len();
                let message = match Message::read(&body) {
                    Ok(message) => message,
                    Err(fault) => return No::from(fault).into_response(&told, trail),
                };
                let method = if *message.kind() == Kind::Answer { "response" } else { message.method() };
                trail.tools = Some(Box::new(Said { method: method.to_owned(), ..Said::default() }));
                let answered = self.post(&message, body, trail).await;
                return answered.unwrap_or_else(|no| {
                    no.into_response(&Told { message: Some(&message), metadata }, trail)
                });
            }
            Method::GET | Method::DELETE if self.namings.first().is_some_and(|one| one.is_plain) => {
                self.pass_bare(trail).await
            }
            Method::GET if self.session.is_some() => self.listen(trail).await,
            Method::DELETE if self.session.is_some() => Ok(self.end().await),
            _ => Ok(wrong_method()),
        };
        answered.unwrap_or_else(|no| no.into_response(&told, trail))
    }

    /// Whose is it?
    async fn post(
        &mut self,
        message: &Message,
        body: Bytes,
        trail: &mut Trail,
    ) -> Result<Response<ReplyBody>, No> {
        self.look_at(message);
        let is_plain = self.namings.first().is_some_and(|one| one.is_plain);
        let parcel = |place, inner, message: &Message| Parcel {
            place,
            inner,
            message: message.clone(),
            body: body.clone(),
        };
        let method = message.method();
        // A server without sessions looks at its headers itself.
        if self.is_stateless && !(is_plain && self.is_understood().await?) {
            self.check_headers(message)?;
        }
        match message.kind() {
            // A JSON-RPC server would run it, but notifications are neither authorized nor billed.
            Kind::Notification { .. } if !method.starts_with("notifications/") => {
                Err(Fault::invalid("a request needs an `id`; only `notifications/` methods have none").into())
            }
            Kind::Answer if Questions::are_meant(message) => {
                let is_taken = self.gateway.mcp.questions.deliver(message, &self.gateway.member).await;
                Ok(bare(if is_taken { StatusCode::ACCEPTED } else { StatusCode::NOT_FOUND }))
            }
            Kind::Answer | Kind::Notification { .. } if is_plain => {
                self.carry(parcel(0, None, message), trail).await
            }
            Kind::Answer => {
                let asked = message.id().and_then(Naming::inner_id);
                let (place, id) = asked
                    .filter(|(place, _)| self.served().contains(place))
                    .ok_or_else(|| Fault::invalid("no server asked for this answer"))?;
                let mut message = message.clone();
                message.set_id(&id);
                self.carry(parcel(place, None, &message), trail).await
            }
            Kind::Notification { .. } => {
                self.tell_all(message).await?;
                Ok(bare(StatusCode::ACCEPTED))
            }
            Kind::Request { .. } if method == "initialize" && !self.is_stateless => {
                self.initialize(message, trail).await
            }
            Kind::Request { .. } => {
                if let Some(subject) = Subject::of(message) {
                    let owner = self.owner(&subject);
                    let (place, inner) = owner.ok_or_else(|| unknown(&subject))?;
                    return self.carry(parcel(place, Some(inner), message), trail).await;
                }
                if Subject::is_needed(method) {
                    return Err(Fault::params(format!("{method} does not say what it is about")).into());
                }
                let is_list = list_of(method).is_some();
                if is_plain && (!is_list || self.shows_all(0)) && self.is_understood().await? {
                    return self.carry(parcel(0, None, message), trail).await;
                }
                match method {
                    _ if is_list => self.list(message).await,
                    "server/discover" => self.describe(message).await,
                    LISTEN => self.subscribe(message, trail).await,
                    "ping" if !self.is_stateless => Ok(done(message)),
                    "logging/setLevel" if !self.is_stateless => {
                        self.tell_all(message).await?;
                        Ok(done(message))
                    }
                    _ => Err(Fault::unknown_method(method, self.is_stateless).into()),
                }
            }
        }
    }

    /// Whether the only server speaks as the client does.
    async fn is_understood(&self) -> Result<bool, Refusal> {
        let leg = self.speaking(0).await?;
        Ok(leg.is_none_or(|leg| leg.is_stateless() == self.is_stateless))
    }

    /// Headers repeat what the body says, for those who read no bodies: they must not be led astray.
    fn check_headers(&self, message: &Message) -> Result<(), Fault> {
        let headers = &self.accepted.headers;
        let lacking = |what: &str| Fault {
            status: StatusCode::BAD_REQUEST,
            ..Fault::params(format!("`_meta` lacks {what}"))
        };
        let meta = message.params().object("_meta").unwrap_or_default();
        let version = meta.text(VERSION_META).ok_or_else(|| lacking(VERSION_META))?;
        if *message.kind() != Kind::Answer && meta.get(CAPABILITIES_META).is_none() {
            return Err(lacking(CAPABILITIES_META));
        }
        if text(headers, VERSION) != Some(&version) {
            return Err(Fault::mismatch(format!("the header {VERSION} and `_meta` name different versions")));
        }
        if version != tollgate_api::mcp::STATELESS && is_stateless(&version) {
            return Err(Fault::version(&version, &[tollgate_api::mcp::STATELESS.to_owned()]));
        }
        if text(headers, "mcp-method") != Some(message.method()) {
            return Err(Fault::mismatch("the header mcp-method does not name the message's method"));
        }
        let subject = Subject::of(message).filter(|subject| !matches!(subject, Subject::Task(_)));
        let named = text(headers, "mcp-name").and_then(call::decoded);
        match subject.filter(|_| message.method() != "completion/complete") {
            Some(subject) if named.as_deref() != Some(subject.text()) => {
                Err(Fault::mismatch("the header mcp-name does not name what the message is about"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// GET and DELETE of the only server.
    async fn pass_bare(&mut self, trail: &mut Trail) -> Result<Response<ReplyBody>, No> {
        let last_event = text(&self.accepted.headers, "last-event-id");
        let letter = self.bare_letter(0, self.accepted.method.clone(), (self.leg(0), last_event));
        let (response, _) = self.send(0, letter, call::FOR_ONE).await?;
        let relay = tollgate_api::mcp::Relay::new(self.namings[0].clone(), None);
        self.relay(0, response, relay, (None, trail)).await
    }
}

fn done(message: &Message) -> Response<ReplyBody> {
    json_response(StatusCode::OK, Message::result(&no::id_of(message), &serde_json::json!({})))
}

fn unknown(subject: &Subject) -> No {
    let (what, name) = match subject {
        Subject::Tool(name) => ("tool", name),
        Subject::Prompt(name) => ("prompt", name),
        Subject::Resource(name) => ("resource", name),
        Subject::Task(name) => ("task", name),
    };
    Fault::params(format!("Unknown {what}: {name}")).into()
}

/// A text for everybody, pages included.
fn document(method: &Method, text: Option<Bytes>) -> Response<ReplyBody> {
    if ![Method::GET, Method::HEAD].contains(method) {
        return bare(StatusCode::METHOD_NOT_ALLOWED);
    }
    let Some(text) = text else { return bare(StatusCode::BAD_GATEWAY) };
    let mut response = json_response(StatusCode::OK, text.to_vec());
    response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    response
}

fn wrong_method() -> Response<ReplyBody> {
    let mut response = bare(StatusCode::METHOD_NOT_ALLOWED);
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("POST"));
    response
}

/// Neither kept nor gathered by whoever is between.
fn mark_as_stream(headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache, no-transform"));
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
}

/// A path at the address that the client used.
fn address(accepted: &Accepted, path: &str) -> String {
    let host = accepted.uri.authority().map(http::uri::Authority::as_str);
    let host = host.or_else(|| text(&accepted.headers, "host")).unwrap_or_default();
    let before =
        text(&accepted.headers, "x-forwarded-proto").filter(|scheme| ["http", "https"].contains(scheme));
    let own = if accepted.entrance.protocol == Protocol::Https { "https" } else { "http" };
    format!("{}://{host}{path}", before.unwrap_or(own))
}

/// Whether a page calls that is not this server's own. A name that leads to this machine today proves nothing (DNS rebinding): a
/// page that came from this machine says so by its address.
fn is_from_elsewhere(accepted: &Accepted) -> bool {
    let Some(origin) = text(&accepted.headers, "origin") else { return false };
    let Some(of_page) = origin.parse::<Uri>().ok().and_then(|uri| Some(uri.host()?.to_ascii_lowercase()))
    else {
        return true;
    };
    let is_local = |host: &str| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host == "localhost"
            || host.ends_with(".localhost")
            || address.is_ok_and(|address| address.is_loopback())
    };
    if accepted.source.is_loopback() {
        return !(is_local(&of_page) && is_local(&accepted.host));
    }
    of_page != accepted.host
}
