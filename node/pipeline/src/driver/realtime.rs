//! Connects a Realtime session to one backend, and passes its events and turns through the steps. A *turn* is one
//! response of the model, which has its own reservation.
//!
//! The WebSocket protocol drives these types. `Authorized::connect` opens a [`RealtimeLink`]. Each client event is
//! authorized, which gives an [`EventPass`], and then sent. An event that starts a response is also admitted, which
//! gives a [`RealtimeTurn`] to settle when the response ends.
//!
//! A *candidate* is one of the backends of the route rule. A *cap* is a max number of output tokens that the gateway
//! sends to the provider.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use http::StatusCode;
use serde_json::json;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tollgate_api::error::Untranslatable;
use tollgate_api::exchange::ResponseStats;
use tollgate_api::objects::routes::RealtimeProtocol;
use tollgate_api::peek::Peek;
use tollgate_crds::{Candidate, ResourceName};
use tollgate_telemetry::context::{EndReason, RequestContext};
use tollgate_telemetry::timing::OutputTiming;
use tollgate_upstream::keys::ApiKeyPool;

use super::attempts::{self, Exchange};
use super::session_guard::{ProviderEvent, SessionGuard};
use super::{Admitted, Authorized, State, token_count};
use crate::billing::{Admission, AttemptState};
use crate::call::checked::Checked;
use crate::call::kind::{Kind, REALTIME};
use crate::call::response::ClientLink;
use crate::call::{Call, CallContent, Ingress};
use crate::jobs::unreserved::Payer;
use crate::pools::Permit;
use crate::quota::Delivery;
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::state::objects;
use crate::state::objects::scope::Scope;
use crate::steps::admit;
use crate::steps::retry::{Cause, Next};
use crate::steps::send::account::AccountClient;
use crate::steps::send::error::AttemptError;
use crate::steps::send::failover::Failover;
use crate::steps::send::websocket::ProviderSocket;
use crate::steps::settle::SettlementGuard;

/// The max time for a write to the provider.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The highest numeric `max_output_tokens` that the API accepts. Its default, `inf`, is the model's maximum, which can
/// be higher (`openai`, `realtime_session_create_request.py`).
const MAX_CAP: u64 = 4_096;

/// The most tokens that a response is expected to read and write.
#[derive(Clone, Copy)]
pub struct TurnSize {
    pub input_tokens: u64,
    /// `None` stands for the model's maximum.
    pub output_tokens: Option<u64>,
}

/// A session's connection to its backend. The model and the backend never change.
pub struct RealtimeLink {
    /// The result of the latest authorization, without its event. Each turn starts from a copy of it.
    latest: Authorized,
    /// The model's name at the backend.
    backend_model: String,
    backend: ResourceName,
    /// The API key that opened the session. Every turn is billed to it.
    delivery: Delivery,
    /// Whether the model is billed by the duration of its audio.
    pub is_timed: bool,
    socket: ProviderSocket,
    /// The memory of the socket's buffers. Each buffer stays as large as the longest message that it has held.
    read_buffer: Permit,
    write_buffer: Permit,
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

/// An admitted response. If it is dropped after `start`, an estimate is charged.
pub struct RealtimeTurn {
    settlement: SettlementGuard,
}

/// The attempts to open the provider's WebSocket.
struct Connecting<'a> {
    state: &'a State,
    protocol: RealtimeProtocol,
    admission: &'a mut Admission,
    context: &'a mut RequestContext,
}

impl TurnSize {
    /// What a session must be able to pay for before it opens.
    pub const SMALLEST: Self = Self { input_tokens: 1, output_tokens: Some(16) };

    /// Makes admission reserve this size for the call.
    fn apply(self, call: &mut Call) {
        call.session_tokens = Some(self.input_tokens);
        call.peek.output_cap = self.output_tokens;
    }
}

impl Authorized {
    /// Connects to the first backend that accepts the session, and whose budgets could pay for a short turn.
    pub async fn connect(
        mut self,
        protocol: RealtimeProtocol,
        context: &mut RequestContext,
    ) -> Result<RealtimeLink, Refusal> {
        let has_api =
            |candidate: &Candidate| !candidate.is_context_fallback && Kind::Realtime.is_served_by(candidate);
        if !self.rule().candidates.iter().any(has_api) {
            let message =
                "the Realtime API needs a backend with OpenAI's API, and this model's route has none";
            return Err(Refusal::Untranslatable(Untranslatable::at("model", message)));
        }

        // This reservation only tests the budgets. It is released when the function returns.
        TurnSize::SMALLEST.apply(&mut self.0.call);
        let Admitted { state, mut admission } = self.admit(context).await?;

        let client = ClientLink::default();
        let failover = Failover::new(state.routed(), &client, admission.candidate, admission.skipped.clone());
        let mut connecting = Connecting { state: &state, protocol, admission: &mut admission, context };
        let socket = match attempts::run(&mut connecting, failover).await {
            Ok(socket) => socket,
            Err(error) => {
                remove_from_failovers(&error.refusal, context);
                return Err(error.refusal);
            }
        };
        let candidate = &state.plan.rule.candidates[admission.candidate];
        let backend_model = candidate.model(&state.call.peek.model).into_owned();
        let mut guarding = SessionGuard::default();
        guarding.update(&state, context)?;
        context.has_content = guarding.recorder.is_some();
        let price = admission.active.as_ref().and_then(|active| active.account.price.as_ref());
        let is_timed = price.is_some_and(|price| price.per_audio_minute.is_some());
        Ok(RealtimeLink {
            guarding,
            backend: candidate.backend.name.clone(),
            backend_model,
            delivery: admission.delivery,
            is_timed,
            socket,
            read_buffer: state.call.memory.sibling(),
            write_buffer: state.call.memory.sibling(),
            latest: Self(state),
        })
    }
}

/// Removes the failure that the client gets from the list of failed attempts. It is logged as the call's outcome, and
/// would otherwise appear twice.
fn remove_from_failovers(refusal: &Refusal, context: &mut RequestContext) {
    let message = refusal.logged_message();
    if let Some(index) = context.failed_attempts.iter().rposition(|failed| failed.message == message) {
        context.failed_attempts.remove(index);
    }
}

impl<'a> Connecting<'a> {
    /// Moves the reservation to the candidate at `index`, and opens a WebSocket with one of its keys.
    async fn open(&mut self, index: usize) -> Result<ProviderSocket, Refusal> {
        let State { gateway, call, plan, .. } = self.state;
        let rule = &plan.rule;
        let candidate = &rule.candidates[index];
        admit::switch_candidate(self.admission, self.state.routed(), index, token_count::count_input).await?;
        self.context.begin_attempt(rule, index, &call.peek.model);

        let model = candidate.model(&call.peek.model);
        let path = objects::api(&candidate.backend).realtime_path(&model, self.protocol);
        // Keys are paused per model, and `REALTIME` takes the place of the model's name. The number 0 means no key.
        let key = self
            .keys(index)
            .and_then(|keys| keys.choose(REALTIME, gateway.elapsed_ms()))
            .map_or(0, |key| key.number());
        self.admission.delivery.key = Some(key);
        let account = AccountClient::new(gateway, plan, call, index, key);

        let remaining =
            rule.request_timeout.map(|timeout| timeout.saturating_sub(self.context.started.elapsed()));
        // Use the shorter of the two timeouts, if either is set.
        let timeout = remaining.into_iter().chain(rule.attempt_timeout).min();
        let path = path.map_err(Refusal::Untranslatable)?;
        account.open_websocket(&path, timeout).await
    }

    /// Blames the API key if the backend has refused it and has another usable one. Otherwise blames the backend.
    fn cause_of(&self, refusal: &Refusal, index: usize) -> Cause {
        let is_about_key = if let Refusal::Upstream { status, .. } = refusal {
            matches!(*status, StatusCode::PAYMENT_REQUIRED | StatusCode::TOO_MANY_REQUESTS)
        } else {
            matches!(refusal, Refusal::CredentialRejected { .. })
        };
        let now_ms = self.state.gateway.elapsed_ms();
        let has_other_key =
            self.keys(index).is_some_and(|keys| keys.has_multiple() && !keys.all_paused(REALTIME, now_ms));
        if is_about_key && has_other_key { Cause::Key } else { Cause::Backend }
    }

    /// The API keys of the candidate at `index`.
    fn keys(&self, index: usize) -> Option<&'a Arc<ApiKeyPool>> {
        let plan = &self.state.plan;
        plan.config.upstream(&plan.rule.candidates[index])?.auth.keys.as_ref()
    }
}

impl Exchange for Connecting<'_> {
    type Output = ProviderSocket;

    async fn send(&mut self, failover: &Failover<'_>) -> Result<ProviderSocket, AttemptError> {
        self.open(failover.index).await.map_err(|refusal| {
            let cause = self.cause_of(&refusal, failover.index);
            AttemptError::new(refusal, cause)
        })
    }

    /// A handshake has no body that could be changed.
    fn amend(&mut self, _: Next, _: AttemptError) {}

    fn end_attempt(&mut self, candidate: usize, error: &AttemptError) {
        error.refusal.record_failover(candidate, Some(&[]), self.context);
    }

    /// The client gets the error of an earlier attempt, so the log must name that attempt's backend.
    fn report_earlier(&mut self, candidate: usize, _: &AttemptError) {
        self.context.set_candidate(&self.state.plan.rule, candidate, &self.state.call.peek.model);
    }
}

impl RealtimeLink {
    /// The model's name that the client used.
    pub fn model(&self) -> &str {
        self.latest.call().peek.written_model()
    }

    /// The model's name after the consumer's aliases are resolved.
    pub fn routed_model(&self) -> &str {
        &self.latest.call().peek.model
    }

    pub fn backend_model(&self) -> &str {
        &self.backend_model
    }

    /// Checks that the client may use another model within the session.
    pub fn authorize_model(&self, model: &str) -> Result<(), Refusal> {
        self.latest.caller().authorize(self.latest.rule(), model)
    }

    /// Checks and replaces the IDs of stored objects in a JSON document.
    pub fn resolve_ids(&self, json: &Bytes) -> Result<Bytes, Refusal> {
        let State { gateway, plan, .. } = &*self.latest.0;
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
        let result = self.latest.authorize_next(ingress, handshake, next, context).await;
        // `authorize_next` has stored the event in `latest`. `fork` makes a copy without it, which frees its memory.
        // That must also happen if the event was refused.
        self.latest = self.latest.fork();
        result?;
        self.pin()?;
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
        self.latest = ingress.authorize(call, context).await?.fork();
        self.pin()?;
        self.guarding.update(&self.latest.0, context)?;
        Ok(EventPass(()))
    }

    /// Reserves for one response to the event that was just authorized.
    pub async fn admit(
        &mut self,
        _: &EventPass,
        size: TurnSize,
        context: &mut RequestContext,
    ) -> Result<RealtimeTurn, Refusal> {
        let index = self.pin()?;
        let mut turn = self.latest.fork();
        size.apply(&mut turn.0.call);

        // If the client has set no output limit and a budget is nearly exhausted, cap the response so that less has to
        // be reserved. `scarce` is the index of that budget.
        let scarce = admit::scarce_budget(turn.0.routed(), index, MAX_CAP).await?;
        if scarce.is_some() {
            turn.0.call.peek.output_cap = Some(MAX_CAP);
        }
        let Admitted { state, mut admission } = turn.admit(context).await?;
        admission.delivery = self.delivery;
        if let Some(budget) = scarce {
            admission.cap_at_reserved_output(budget);
        }
        context.begin_attempt(&state.plan.rule, index, &state.call.peek.model);
        Ok(RealtimeTurn { settlement: SettlementGuard::new(admission, None, context.take()) })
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
        self.read_buffer.grow_anyway(message.len().saturating_sub(self.read_buffer.amount()));
        // The provider may quote the gateway's credential, which the client must not see.
        if let Ok(text) = message.to_text()
            && let Some(masked) = self.socket.redactor.mask_message(text.as_bytes())
        {
            return Ok(ProviderMessage::Event(ProviderEvent(
                String::from_utf8_lossy(&masked).into_owned().into(),
            )));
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
        self.write_buffer.grow_anyway(event.len().saturating_sub(self.write_buffer.amount()));
        let sent = timeout(WRITE_TIMEOUT, self.socket.stream.send(Message::text(event))).await;
        if matches!(sent, Ok(Ok(()))) { Ok(()) } else { Err(LinkLost) }
    }

    /// Pins the latest plan to the session's backend, and returns that candidate's index. Fails if the rule no longer
    /// has the backend, or if the caller may no longer use it.
    fn pin(&mut self) -> Result<usize, Refusal> {
        let State { call, plan, .. } = &mut *self.latest.0;
        plan.pinned = plan.rule.candidates.iter().position(|candidate| {
            candidate.backend.name == self.backend && candidate.model(&call.peek.model) == self.backend_model
        });
        let Some(pinned) = plan.pinned else {
            let reason = "the route no longer has it; open a new connection";
            return Err(Refusal::Unreachable { backend: self.backend.to_string(), reason });
        };
        plan.caller.authorize_backend(&plan.rule.candidates[pinned])?;
        Ok(pinned)
    }
}

/// Wraps a session's event as the content of a call to `model`, so that it can be routed and authorized.
pub fn session_content(model: &str, event: Bytes) -> CallContent {
    CallContent { body: event, peek: Peek { model: model.to_owned(), stream: true, ..Peek::default() } }
}

impl RealtimeTurn {
    /// Records that the provider has the request. Returns the `max_output_tokens` to send, or `None` if no cap is
    /// needed.
    pub fn start(&mut self, size: TurnSize) -> Option<u64> {
        let context = self.settlement.context();
        context.started = Instant::now();
        context.status = StatusCode::OK;
        let admission = self.settlement.admission.as_mut()?;
        admission.start_attempt();
        let reserved = admission.reserved_output()?;
        // The reserved length can be sent if the API accepts it, or if the client has set a limit itself.
        if size.output_tokens.is_some() || reserved <= MAX_CAP {
            return Some(reserved);
        }
        // More than `MAX_CAP` is reserved, but the API accepts no higher number. Send no cap if the reservation covers
        // the model's longest response, and `MAX_CAP` otherwise.
        if admission.covers_longest_response() { None } else { Some(MAX_CAP) }
    }

    pub const fn context(&self) -> &RequestContext {
        &self.settlement.context
    }

    pub fn context_mut(&mut self) -> &mut RequestContext {
        self.settlement.context()
    }

    /// The budgets and the ledger row of this turn. They also pay for a response that the provider starts by itself and
    /// that cannot be admitted.
    pub fn payer(&self, gateway: &Arc<Gateway>) -> Option<Payer> {
        Payer::of(gateway, self.settlement.admission()?, self.context())
    }

    /// Releases a reservation that was never used.
    pub fn release(mut self) {
        // Dropping `self` releases the reservation. Discarding the context keeps the turn out of the log.
        self.settlement.context().take().discard();
    }

    /// Ends a turn for which the provider created no response. It costs nothing, and is settled and logged when `self`
    /// is dropped.
    pub fn reject(mut self) {
        if let Some(admission) = &mut self.settlement.admission {
            admission.fail_attempt(AttemptState::Rejected);
        }
        let context = self.settlement.context();
        context.status = StatusCode::BAD_REQUEST;
        context.end = EndReason::Refused("upstream_error");
    }

    /// Records that the response is cancelled because it has reached its reservation.
    pub fn record_truncation(&mut self) {
        let exhausted = self.settlement.admission().map(Admission::exhausted_budget).unwrap_or_default();
        self.settlement.context().record_truncation(exhausted);
    }

    /// Charges the response.
    pub fn settle(mut self, stats: &ResponseStats, timing: OutputTiming, end: EndReason) {
        let context = self.settlement.context();
        if context.end != EndReason::Truncated {
            context.end = end;
        }
        // If the client has left, `end` already says so. The flag must not override a truncation.
        context.is_abandoned = false;
        self.settlement.finish_with(stats, timing);
    }
}
