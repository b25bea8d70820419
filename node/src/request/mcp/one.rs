//! Forwards a message to one MCP server and relays the response. Only tool calls are charged.

use crate::request::forward::send::PermitBody;
use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode, header};
use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tollgate_api::mcp::{Fault, Marks, Message, Relay, Subject};

use super::all::ended;
use super::call::{self, FOR_ONE, Letter};
use super::flow::{self, Flow, Source};
use super::response::{id_of, mark_as_stream};
use super::state::Leg;
use super::talk::{Given, Talk};
use super::visit::{SESSION, Visit};
use crate::request::admit::Admission;
use crate::request::refusal::Refusal;
use crate::request::stream::relay::Unmetered;
use crate::request::translate::hop;
use crate::telemetry::context::Trail;

/// The max number of events queued for a slow client.
const TOLD: usize = 16;

/// A client message and the server that it is for.
pub(super) struct Parcel<'a> {
    pub(super) place: usize,
    /// The tool, prompt, resource or task, under the name that the server uses.
    pub(super) inner: Option<&'a Subject>,
    pub(super) message: &'a Message,
    /// The message as the client sent it.
    pub(super) body: &'a Bytes,
}

impl Visit<'_> {
    /// Sends the message to its server and relays the response.
    pub(super) async fn carry(
        &self,
        Parcel { place, inner, message, body }: Parcel<'_>,
        admission: &mut Admission,
        trail: &mut Trail,
    ) -> Result<Response<Unmetered>, Refusal> {
        let rule = &self.route.rules[place];
        trail.routed(rule);
        trail.attempt(rule, 0, &self.accepted.peek.model);
        let mut leg = self.speaking(place).await?;
        let mut letter = self.passed(place, (message, inner), body, leg.as_ref());
        admission.sent();
        let (mut sent, mut address) = self.send(place, letter.clone(), FOR_ONE).await?;
        if sent.status() == StatusCode::NOT_FOUND && leg.as_ref().is_some_and(|leg| leg.id.is_some()) {
            if self.leg(place).is_some() {
                return Err(ended());
            }
            // The expired session was gateway-owned, so open a new one and retry.
            self.gateway.mcp.keep(&self.key(place), &self.session_key(), None);
            leg = self.speaking(place).await?;
            letter = self.passed(place, (message, inner), body, leg.as_ref());
            (sent, address) = self.send(place, letter.clone(), FOR_ONE).await?;
        }
        let has_session = leg.as_ref().is_some_and(|leg| !leg.is_stateless());
        let hears_log =
            message.params().object("_meta").is_some_and(|meta| meta.get(call::LOG_META).is_some());
        let asked = message.id().map(|_| (message.method().to_owned(), id_of(message)));
        let relay = Relay::new(self.namings[place].clone(), asked)
            .becoming_stateless(self.client.is_stateless && has_session, hears_log);
        let may_be_asked =
            !self.client.capabilities.is_empty() && inner.is_some() && sent.status().is_success();
        let differ = leg.as_ref().is_some_and(|leg| leg.is_stateless() != self.client.is_stateless);
        if may_be_asked && differ {
            letter.address = Some(address);
            return self.talk((place, letter), message, (sent, relay), trail).await;
        }
        self.relay(place, sent, relay, trail).await
    }

    fn passed(
        &self,
        place: usize,
        (message, inner): (&Message, Option<&Subject>),
        body: &Bytes,
        leg: Option<&Leg>,
    ) -> Letter {
        let naming = &self.namings[place];
        let server_is_stateless = leg.map_or(self.client.is_stateless, Leg::is_stateless);
        let body = if naming.is_plain && server_is_stateless == self.client.is_stateless {
            body.clone()
        } else {
            let mut message = message.clone();
            if let Some(inner) = inner {
                naming.inward(&mut message, inner);
            }
            match (self.client.is_stateless, server_is_stateless) {
                (false, true) => call::as_stateless(&mut message, &self.client.capabilities),
                (true, false) => call::as_in_a_session(&mut message),
                (false, false) | (true, true) => {}
            }
            message.to_json().into()
        };
        self.letter(place, body, leg, (message.method(), inner))
    }

    /// Starts an `InteractiveCall`, which translates requests for input when only one of client and server is
    /// stateless.
    async fn talk(
        &self,
        (place, letter): (usize, Letter),
        message: &Message,
        (first, relay): (Response<PermitBody>, Relay),
        trail: &mut Trail,
    ) -> Result<Response<Unmetered>, Refusal> {
        let endpoint = self.endpoint(place, letter.address.as_deref())?;
        let letter = self.for_user(place, letter).await?;
        trail.streamed = true;
        let (to, from) = mpsc::channel(TOLD);
        let sent = Message::read(&letter.body)?;
        if self.client.is_stateless {
            let route = format!("{} {} {}", self.route.name, self.client.subject, message.method());
            let given = self.given(message, &route)?;
            let vault = self.gateway.mcp.vault.clone();
            let seal = Box::new(move |answers: &[Box<RawValue>]| vault.seal(&route, &answers));
            let talk = Talk { letter, endpoint, message: sent, relay, to };
            tokio::spawn(talk.without_session(first, Given { answers: given, seal }));
        } else {
            let talk = Talk { letter, endpoint, message: sent, relay, to };
            tokio::spawn(talk.with_session(first, self.gateway.mcp.questions.clone()));
        }
        let flow = Flow {
            sources: vec![Source::told(from)],
            marks: Marks::default(),
            ready: Vec::new(),
            beat: Some(flow::beat()),
            lists: self.gateway.mcp.lists.clone(),
            _permit: None,
        };
        let mut response = Response::new(flow.into_body());
        mark_as_stream(response.headers_mut());
        Ok(response)
    }

    /// Returns the inputs that a stateless client has provided in this call so far.
    fn given(&self, message: &Message, route: &str) -> Result<Vec<Box<RawValue>>, Fault> {
        let params = message.params();
        let Some(state) = params.text("requestState") else { return Ok(Vec::new()) };
        let known = self.gateway.mcp.vault.open::<Vec<Box<RawValue>>>(route, &state);
        let mut given = known.ok_or_else(|| Fault::params("requestState was not issued by this server"))?;
        let answers = params.object("inputResponses").unwrap_or_default();
        given.extend(answers.get(&given.len().to_string()).map(ToOwned::to_owned));
        Ok(given)
    }

    /// Converts a server's response into the response for the client.
    pub(super) async fn relay(
        &self,
        place: usize,
        response: Response<PermitBody>,
        mut relay: Relay,
        trail: &mut Trail,
    ) -> Result<Response<Unmetered>, Refusal> {
        let (head, body) = response.into_parts();
        let is_stream = call::is_stream(&head.headers);
        let mut headers = told(&head.headers);
        if is_stream {
            mark_as_stream(&mut headers);
        }
        trail.streamed = is_stream;
        let changes_nothing = relay.changes_nothing();
        let body = if is_stream || changes_nothing {
            let flow = Flow {
                sources: vec![Source::open(self.key(place), body, is_stream.then_some(relay))],
                marks: Marks { is_answer: true, ..Marks::default() },
                ready: Vec::new(),
                beat: is_stream.then(flow::beat),
                lists: self.gateway.mcp.lists.clone(),
                _permit: None,
            };
            flow.into_body()
        } else {
            let whole = call::whole(body).await.map_err(|reason| self.broken(place, &reason))?;
            Unmetered::Complete(if whole.is_empty() {
                whole
            } else {
                relay.message(whole.to_vec()).unwrap_or_default().into()
            })
        };
        let mut response = Response::new(body);
        *response.status_mut() = head.status;
        *response.headers_mut() = headers;
        Ok(response)
    }
}

/// Filters a server's response headers for the client. Its session ID and authentication challenges concern only the
/// gateway.
fn told(headers: &HeaderMap) -> HeaderMap {
    let kept = hop::told_to_clients(headers).filter(|(name, _)| {
        ![header::CONTENT_LENGTH, header::WWW_AUTHENTICATE, header::DATE].contains(name)
            && name.as_str() != SESSION
            && !name.as_str().starts_with("access-control-")
    });
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}
