//! The forward step for MCP: sends a request to one server or to all servers, or handles it in the gateway.

use http::{Method, Response, StatusCode};
use tollgate_api::mcp::{Fault, Kind, LISTEN, Message, Naming, Relay, list_of};

use super::call::FOR_ONE;
use super::one::Parcel;
use super::questions::Questions;
use super::request::{McpRequest, Posted};
use super::response::{bare, id_of, json_response, wrong_method};
use super::visit::{Visit, text};
use crate::request::admit::Admission;
use crate::request::refusal::Refusal;
use crate::request::route::Routed;
use crate::request::stream::relay::Unmetered;
use crate::telemetry::context::Trail;

impl McpRequest {
    /// Returns when the response headers are known.
    pub(crate) async fn forward(
        &self,
        routed: Routed<'_>,
        admission: &mut Admission,
        trail: &mut Trail,
    ) -> Result<Response<Unmetered>, Refusal> {
        let visit = self.visit(routed);
        let has_session = self.client.session.is_some();
        match (&self.posted, &routed.accepted.method) {
            (Some(posted), _) => visit.post(posted, admission, trail).await,
            (None, &(Method::GET | Method::DELETE)) if visit.is_plain() => visit.pass_bare(trail).await,
            (None, &Method::GET) if has_session => visit.listen(trail).await,
            (None, &Method::DELETE) if has_session => Ok(visit.end().await),
            (None, _) => Ok(wrong_method()),
        }
    }
}

impl Visit<'_> {
    async fn post(
        &self,
        Posted { message, body, owner, .. }: &Posted,
        admission: &mut Admission,
        trail: &mut Trail,
    ) -> Result<Response<Unmetered>, Refusal> {
        if let Some((place, inner)) = owner {
            return self
                .carry(Parcel { place: *place, inner: Some(inner), message, body }, admission, trail)
                .await;
        }
        let (method, is_stateless) = (message.method(), self.client.is_stateless);
        let is_list = list_of(method).is_some();
        let renumbered;
        let (place, message) = match message.kind() {
            Kind::Answer if Questions::are_meant(message) => {
                let is_taken = self.gateway.mcp.questions.deliver(message, &self.gateway.member).await;
                return Ok(bare(if is_taken { StatusCode::ACCEPTED } else { StatusCode::NOT_FOUND }));
            }
            Kind::Answer | Kind::Notification { .. } if self.is_plain() => (0, message),
            Kind::Answer => {
                let asked = message.id().and_then(Naming::inner_id);
                let (place, id) = asked
                    .filter(|(place, _)| self.served().contains(place))
                    .ok_or_else(|| Fault::invalid("no server sent a request with this id"))?;
                let mut message = message.clone();
                message.set_id(&id);
                renumbered = message;
                (place, &renumbered)
            }
            Kind::Notification { .. } => {
                return self.tell_all(message).await.map(|()| bare(StatusCode::ACCEPTED));
            }
            Kind::Request { .. } if method == "initialize" && !is_stateless => {
                return self.initialize(message, trail).await;
            }
            Kind::Request { .. }
                if self.is_plain() && (!is_list || self.shows_all(0)) && self.is_understood().await? =>
            {
                (0, message)
            }
            Kind::Request { .. } => {
                return match method {
                    _ if is_list => self.list(message).await,
                    "server/discover" => self.describe(message).await,
                    LISTEN => self.subscribe(message, trail).await,
                    "ping" if !is_stateless => Ok(done(message)),
                    "logging/setLevel" if !is_stateless => {
                        self.tell_all(message).await.map(|()| done(message))
                    }
                    _ => Err(Fault::unknown_method(method, is_stateless).into()),
                };
            }
        };
        self.may(place, message, None)?;
        self.carry(Parcel { place, inner: None, message, body }, admission, trail).await
    }

    /// Forwards a GET or DELETE to the route's only server.
    async fn pass_bare(&self, trail: &mut Trail) -> Result<Response<Unmetered>, Refusal> {
        let last_event = text(&self.accepted.headers, "last-event-id");
        let letter = self.bare_letter(0, self.accepted.method.clone(), (self.leg(0), last_event));
        let (response, _) = self.send(0, letter, FOR_ONE).await?;
        self.relay(0, response, Relay::new(self.namings[0].clone(), None), trail).await
    }
}

fn done(message: &Message) -> Response<Unmetered> {
    json_response(StatusCode::OK, Message::result(&id_of(message), &serde_json::json!({})))
}
