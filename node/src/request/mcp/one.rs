//! What one server is asked, and its answer as it comes. Calls of tools are paid for; nothing else is.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode, header};
use hyper::body::Incoming as IncomingBody;
use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tollgate_api::exchange::Seen;
use tollgate_api::mcp::{Fault, Marks, Message, Relay, Subject};
use tollgate_ratelimit::price::Aside;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::{Certainty, Usage};

use super::all::ended;
use super::call::{self, FOR_ONE, Letter};
use super::flow::{self, Flow, Source};
use super::no::{No, id_of};
use super::state::Leg;
use super::talk::{Given, Talk};
use super::visit::{SESSION, Visit};
use crate::request::admit::{self, Admission, Work};
use crate::request::meter::Counted;
use crate::request::refusal::Refusal;
use crate::request::stream::ReplyBody;
use crate::request::translate::hop;
use crate::telemetry::context::Trail;

/// Events that wait for a slow client.
const TOLD: usize = 16;

/// A message on its way to one server.
pub(super) struct Parcel {
    pub(super) place: usize,
    /// What the server calls what it is about.
    pub(super) inner: Option<Subject>,
    pub(super) message: Message,
    /// As it came.
    pub(super) body: Bytes,
}

/// A call that has begun. A client that leaves does not undo it: it is booked.
struct Begun(Option<Admission>);

impl Begun {
    /// Says what it cost. Only the first time counts.
    fn book(&mut self) -> Option<Amount> {
        let counted =
            Counted { usage: Usage::default(), aside: Aside::default(), certainty: Certainty::Reported };
        self.0.as_mut()?.settle(counted, &Seen::default())
    }
}

impl Drop for Begun {
    fn drop(&mut self) {
        self.book();
    }
}

impl Visit<'_> {
    /// Carries it there, and the answer back.
    pub(super) async fn carry(
        &mut self,
        parcel: Parcel,
        trail: &mut Trail,
    ) -> Result<Response<ReplyBody>, No> {
        let Parcel { place, inner, message, body } = parcel;
        self.may(place, &message, inner.as_ref())?;
        let rule = Arc::clone(&self.route.rules[place]);
        trail.routed(&rule);
        let mut admission = None;
        if let Some(Subject::Tool(tool)) = &inner {
            self.accepted.peek.model.clone_from(tool);
            trail.original_model.clone_from(tool);
            self.plan.rule = Arc::clone(&rule);
            let mut held = admit::reserve(self.gateway, &self.plan, &self.accepted, trail).await?;
            held.failed(Work::Refused); // Whatever comes of it, it is a call.
            admission = Some(held);
        }
        trail.attempt(&rule, 0, &self.accepted.peek.model);
        let mut leg = self.speaking(place).await?;
        let mut letter = self.passed(place, (&message, inner.as_ref()), &body, leg.as_ref());
        let mut call = Begun(admission);
        let sent = self.send(place, letter.clone(), FOR_ONE).await;
        if matches!(
            sent,
            Err(Refusal::Unreachable { .. } | Refusal::NoEndpoint { .. } | Refusal::NotTaken { .. })
        ) {
            call.0 = None; // It never began.
        }
        let (mut sent, mut address) = sent?;
        if sent.status() == StatusCode::NOT_FOUND && leg.as_ref().is_some_and(|leg| leg.id.is_some()) {
            if self.leg(place).is_some() {
                return Err(ended());
            }
            // The session was the gateway's own: it begins another one.
            self.gateway.mcp.keep(&self.key(place), &self.client(), None);
            leg = self.speaking(place).await?;
            letter = self.passed(place, (&message, inner.as_ref()), &body, leg.as_ref());
            (sent, address) = self.send(place, letter.clone(), FOR_ONE).await?;
        }
        trail.cost_nano_usd = call.book();
        let admission = call.0.take();
        let has_session = leg.as_ref().is_some_and(|leg| !leg.is_stateless());
        let hears_log =
            message.params().object("_meta").is_some_and(|meta| meta.get(call::LOG_META).is_some());
        let asked = message.id().map(|_| (message.method().to_owned(), id_of(&message)));
        let relay = Relay::new(self.namings[place].clone(), asked)
            .becoming_stateless(self.is_stateless && has_session, hears_log);
        let may_be_asked = !self.capabilities.is_empty() && inner.is_some() && sent.status().is_success();
        let differ = leg.as_ref().is_some_and(|leg| leg.is_stateless() != self.is_stateless);
        if may_be_asked && differ {
            letter.address = Some(address);
            return self.talk((place, letter), message, (sent, relay), (admission, trail)).await;
        }
        self.relay(place, sent, relay, (admission, trail)).await
    }

    fn passed(
        &self,
        place: usize,
        (message, inner): (&Message, Option<&Subject>),
        body: &Bytes,
        leg: Option<&Leg>,
    ) -> Letter {
        let naming = &self.namings[place];
        let server_is_stateless = leg.map_or(self.is_stateless, Leg::is_stateless);
        let body = if naming.is_plain && server_is_stateless == self.is_stateless {
            body.clone()
        } else {
            let mut message = message.clone();
            if let Some(inner) = inner {
                naming.inward(&mut message, inner);
            }
            match (self.is_stateless, server_is_stateless) {
                (false, true) => call::as_stateless(&mut message, &self.capabilities),
                (true, false) => call::as_in_a_session(&mut message),
                (false, false) | (true, true) => {}
            }
            message.to_json().into()
        };
        self.letter(place, body, leg, (message.method(), inner))
    }

    /// Stays with a call in which the server may ask something that client and server would say in different ways.
    async fn talk(
        &self,
        (place, letter): (usize, Letter),
        message: Message,
        (first, relay): (Response<IncomingBody>, Relay),
        (admission, trail): (Option<Admission>, &mut Trail),
    ) -> Result<Response<ReplyBody>, No> {
        let endpoint = self.endpoint(place, letter.address.as_deref())?;
        let letter = self.for_user(place, letter).await?;
        (trail.status, trail.streamed) = (StatusCode::OK, true);
        let (to, from) = mpsc::channel(TOLD);
        let sent = Message::read(&letter.body)?;
        if self.is_stateless {
            let route = format!("{} {} {}", self.route.name, self.subject, message.method());
            let given = self.given(&message, &route)?;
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
            trail: trail.take(),
            _admission: admission,
            _permit: None,
        };
        let mut response = Response::new(ReplyBody::Tools(Box::new(flow)));
        super::mark_as_stream(response.headers_mut());
        Ok(response)
    }

    /// What the client answered in this call so far.
    fn given(&self, message: &Message, route: &str) -> Result<Vec<Box<RawValue>>, Fault> {
        let params = message.params();
        let Some(state) = params.text("requestState") else { return Ok(Vec::new()) };
        let known = self.gateway.mcp.vault.open::<Vec<Box<RawValue>>>(route, &state);
        let mut given = known.ok_or_else(|| Fault::params("requestState is not what this server gave"))?;
        let answers = params.object("inputResponses").unwrap_or_default();
        given.extend(answers.get(&given.len().to_string()).map(ToOwned::to_owned));
        Ok(given)
    }

    /// A server's answer as the client gets it.
    pub(super) async fn relay(
        &self,
        place: usize,
        response: Response<IncomingBody>,
        mut relay: Relay,
        (admission, trail): (Option<Admission>, &mut Trail),
    ) -> Result<Response<ReplyBody>, No> {
        let (head, body) = response.into_parts();
        let is_stream = call::is_stream(&head.headers);
        let mut headers = told(&head.headers);
        if is_stream {
            super::mark_as_stream(&mut headers);
        }
        trail.status = head.status;
        trail.streamed = is_stream;
        let changes_nothing = relay.changes_nothing();
        let body = if is_stream || changes_nothing {
            let flow = Flow {
                sources: vec![Source::open(self.key(place), body, is_stream.then_some(relay))],
                marks: Marks { is_answer: true, ..Marks::default() },
                ready: Vec::new(),
                beat: is_stream.then(flow::beat),
                lists: self.gateway.mcp.lists.clone(),
                trail: trail.take(),
                _admission: admission,
                _permit: None,
            };
            ReplyBody::Tools(Box::new(flow))
        } else {
            let whole = call::whole(body).await.map_err(|reason| self.broken(place, &reason))?;
            ReplyBody::whole(if whole.is_empty() {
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

/// What a client may read of a server's headers: its sessions and its ways to prove something are between it and the gateway.
fn told(headers: &HeaderMap) -> HeaderMap {
    let kept = hop::told_to_clients(headers).filter(|(name, _)| {
        ![header::CONTENT_LENGTH, header::WWW_AUTHENTICATE, header::DATE].contains(name)
            && name.as_str() != SESSION
            && !name.as_str().starts_with("access-control-")
    });
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}
