//! The provider's side of a session of OpenAI's Realtime API, in which client and model exchange JSON *events* over a
//! WebSocket. A session outlasts a request, so it is authorized per event and billed per turn.
//!
//! The WebSocket handler in the protocols crate reads the client's events, and calls this module in this order:
//!
//! 1. `Authorized::connect` (in `connect`) chooses a backend and opens a [`RealtimeLink`] to it.
//! 2. Each client event is authorized, which gives an [`EventPass`].
//! 3. An event that starts a response is also admitted, which gives a [`RealtimeTurn`] (in `turn`) with a reservation.
//! 4. The event is sent, and the provider's events are read. When a response ends, its turn is settled.

mod connect;
mod turn;

use std::time::Duration;

use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::json;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tollgate_api::exchange::ResponseStats;
use tollgate_api::peek::Peek;
use tollgate_crds::ResourceName;
use tollgate_telemetry::context::RequestContext;

use self::turn::MAX_CAP;
pub use self::turn::{RealtimeTurn, TurnSize};
use super::session_guard::{ProviderEvent, SessionGuard};
use super::{Admitted, Authorized, State};
use crate::billing::account::account;
use crate::call::checked::Checked;
use crate::call::{Call, CallContent, Ingress};
use crate::jobs::unreserved::Payer;
use crate::pools::Permit;
use crate::quota::Delivery;
use crate::refusal::Refusal;
use crate::state::objects::scope::Scope;
use crate::steps::admit;
use crate::steps::send::websocket::ProviderSocket;

/// The max time for a write to the provider.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A session's connection to its backend. The model and the backend never change.
pub struct RealtimeLink {
    /// The latest authorization: the caller and the route rule, without the event. Each turn starts from a copy.
    authorized: Authorized,
    /// The model's name at the backend.
    backend_model: String,
    /// The models that the session's settings have last named for transcription.
    transcription_models: Vec<String>,
    backend: ResourceName,
    /// The API key that opened the session. Every turn is billed to it.
    delivery: Delivery,
    /// Whether the model is billed by the duration of its audio.
    pub is_timed: bool,
    socket: ProviderSocket,
    /// These permits count the socket's two buffers toward the memory limit. A buffer never shrinks, so each permit
    /// stays as large as the longest message so far.
    read_buffer: Permit,
    write_buffer: Permit,
    /// The Guardrails and ContentLogs that cover the session.
    pub(super) guarding: SessionGuard,
}

/// Proof that a client's event has been authorized. [`RealtimeLink::send`] requires it.
pub struct EventPass(());

/// What a provider has sent.
pub enum ProviderMessage {
    Event(ProviderEvent),
    /// A ping or a pong.
    Control,
    Close(Option<CloseFrame>),
    /// The API has no binary messages.
    Binary,
}

/// The connection to the provider has failed.
pub struct LinkLost;

impl RealtimeLink {
    /// The model's name that the client used.
    pub fn model(&self) -> &str {
        self.authorized.call().model.written()
    }

    /// The model's name after the consumer's aliases are resolved.
    pub fn routed_model(&self) -> &str {
        self.authorized.call().model.name()
    }

    pub fn backend_model(&self) -> &str {
        &self.backend_model
    }

    /// Checks that the client may transcribe its input with these models. Later turns come under their budgets too.
    pub fn set_transcription_models(&mut self, models: Vec<String>) -> Result<(), Refusal> {
        for model in &models {
            self.authorized.caller().authorize_other_model(self.authorized.rule(), model)?;
        }
        self.transcription_models = models;
        Ok(())
    }

    /// Checks the IDs of stored objects (such as files) in a JSON document, and replaces them with the provider's IDs.
    pub fn resolve_ids(&self, json: &Bytes) -> Result<Bytes, Refusal> {
        let State { gateway, plan, .. } = &*self.authorized.0;
        Scope::new(gateway.cipher(), &plan.caller.consumer, plan.rule.objects).resolve(json)
    }

    /// Authorizes an event that starts no response, and returns the proof that `send` requires. Unlike `authorize`,
    /// this reuses the last authentication if it still applies. `handshake` is the client's opening request, which has
    /// its credentials.
    pub async fn authorize_event(
        &mut self,
        ingress: Ingress<'_>,
        handshake: &Call,
        event: Bytes,
        context: &mut RequestContext,
    ) -> Result<EventPass, Refusal> {
        let next = session_content(self.model(), event);
        let result = self.authorized.authorize_next(ingress, handshake, next, context).await;
        // `authorize_next` has stored the event in `self.authorized`. Free it, even if it was refused, by keeping only
        // a copy without the body (`fork`).
        self.authorized = self.authorized.fork();
        result?;
        self.pin_backend()?;
        Ok(EventPass(()))
    }

    /// Authorizes the session again from the start, with the credentials in `handshake`. The client must still be
    /// allowed to use the model and the backend, and to send `event`. The event is empty if the client has sent
    /// nothing.
    pub async fn authorize(
        &mut self,
        ingress: Ingress<'_>,
        handshake: &Call,
        event: Bytes,
        context: &mut RequestContext,
    ) -> Result<EventPass, Refusal> {
        let mut call = handshake.without_body();
        call.listener = ingress.listener;
        call.set_content(session_content(self.model(), event))?;
        if context.span.is_none() {
            context.span = ingress.gateway.telemetry.begin_span(&mut call.headers);
        }
        self.authorized = ingress.authorize(call, context).await?.fork();
        self.pin_backend()?;
        self.guarding.update(&self.authorized.0, context)?;
        Ok(EventPass(()))
    }

    /// Reserves budget for one response. The `EventPass` proves that the event which starts it has been authorized.
    pub async fn admit(
        &mut self,
        _: &EventPass,
        size: TurnSize,
        context: &mut RequestContext,
    ) -> Result<RealtimeTurn, Refusal> {
        let index = self.pin_backend()?;
        let mut turn = self.authorized.fork();
        size.apply(&mut turn.0.call);
        turn.0.plan.other_models.clone_from(&self.transcription_models);

        // Without an output limit from the client, the model's longest response would be reserved. If a budget is too
        // low for that (`scarce_budget` is its index), reserve only `MAX_CAP` tokens and limit the response to them.
        let scarce_budget = admit::scarce_budget(turn.0.routed(), index, MAX_CAP).await?;
        if scarce_budget.is_some() {
            turn.0.call.peek.output_cap = Some(MAX_CAP);
        }
        let mut admitted = turn.admit(context).await?;
        let Admitted { state, admission } = &mut admitted;
        admission.delivery = self.delivery;
        if let Some(budget) = scarce_budget {
            admission.cap_at_reserved_output(budget);
        }
        context.begin_attempt(&state.plan.rule, index, state.call.model.name());
        Ok(RealtimeTurn { request: admitted.into_request(context) })
    }

    /// Charges usage that could not be admitted, and logs it with `context`. The budgets are those of the latest
    /// authorization. If they cannot be looked up, they are those that `payer` has from an earlier turn.
    pub fn charge_unreserved(&self, mut payer: Payer, stats: &ResponseStats, context: RequestContext) {
        let routed = self.authorized.0.routed();
        if let Some(candidate) = routed.plan.pinned
            && let Ok(account) = account(routed, candidate, &self.transcription_models)
        {
            payer.update(&account.with_needed_budgets(!self.transcription_models.is_empty()));
        }
        payer.charge(stats, context);
    }

    /// Forwards a client's event.
    pub async fn send(&mut self, _: EventPass, event: Checked<String>) -> Result<(), LinkLost> {
        self.write(event.into_inner()).await
    }

    /// Stops the response with this ID, or the current response if there is no ID.
    pub async fn cancel(&mut self, response_id: Option<&str>) -> Result<(), LinkLost> {
        let mut event = json!({"type": "response.cancel"});
        if let Some(id) = response_id {
            event["response_id"] = id.into();
        }
        self.write(event.to_string()).await
    }

    /// Discards the audio that no response has read.
    pub async fn clear_audio(&mut self) -> Result<(), LinkLost> {
        self.write(json!({"type": "input_audio_buffer.clear"}).to_string()).await
    }

    /// The provider's next message. Cancel safe.
    pub async fn next(&mut self) -> Result<ProviderMessage, LinkLost> {
        let message = self.socket.stream.next().await.and_then(Result::ok).ok_or(LinkLost)?;
        grow_to_fit(&mut self.read_buffer, message.len());
        // The provider may quote the gateway's credential, which the client must not see.
        if let Ok(text) = message.to_text()
            && let Some(masked) = self.socket.redactor.mask_message(text.as_bytes())
        {
            let masked_text = String::from_utf8_lossy(&masked).into_owned();
            return Ok(ProviderMessage::Event(ProviderEvent(masked_text.into())));
        }
        match message {
            Message::Text(text) => Ok(ProviderMessage::Event(ProviderEvent(text))),
            Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => Ok(ProviderMessage::Control),
            Message::Close(frame) => Ok(ProviderMessage::Close(frame)),
            Message::Binary(_) => Ok(ProviderMessage::Binary),
        }
    }

    pub async fn close(&mut self) {
        let _may_be_closed = timeout(CLOSE_TIMEOUT, self.socket.stream.close(None)).await;
    }

    async fn write(&mut self, event: String) -> Result<(), LinkLost> {
        grow_to_fit(&mut self.write_buffer, event.len());
        let sent = timeout(WRITE_TIMEOUT, self.socket.stream.send(Message::text(event))).await;
        if matches!(sent, Ok(Ok(()))) { Ok(()) } else { Err(LinkLost) }
    }

    /// Restricts routing to the backend that the session is connected to, and returns its index among the route rule's
    /// backends (`candidates`). The configuration can change during a session, so this fails if the rule no longer has
    /// the backend, or if the caller may no longer use it.
    fn pin_backend(&mut self) -> Result<usize, Refusal> {
        let State { call, plan, .. } = &mut *self.authorized.0;
        plan.pinned = plan.rule.candidates.iter().position(|candidate| {
            candidate.backend.name == self.backend && candidate.model(call.model.name()) == self.backend_model
        });
        let Some(pinned) = plan.pinned else {
            let reason = "the route no longer has it; open a new connection";
            return Err(Refusal::Unreachable { backend: self.backend.to_string(), reason });
        };
        plan.caller.authorize_backend(&plan.rule.candidates[pinned])?;
        Ok(pinned)
    }
}

/// Grows a buffer's permit to at least `message_bytes`. No limit is checked, because the message is already in memory.
fn grow_to_fit(buffer: &mut Permit, message_bytes: usize) {
    let missing = message_bytes.saturating_sub(buffer.amount());
    buffer.grow_anyway(missing);
}

/// Wraps a session's event as the content of a call to `model`, so that it can be routed and authorized.
pub fn session_content(model: &str, event: Bytes) -> CallContent {
    CallContent {
        body: event,
        peek: Peek { written_model: model.to_owned(), stream: true, ..Peek::default() },
    }
}
