//! Opens the provider's WebSocket for a new Realtime session.
//!
//! The *candidates* are the backends of the matched route rule. They are tried by the same attempt loop as for a model
//! call (`attempts::run`), so a failed handshake can fail over to another API key or backend. Once a handshake has
//! succeeded, the session stays with that backend and key.

use std::sync::Arc;

use http::StatusCode;
use tollgate_api::error::Untranslatable;
use tollgate_api::objects::routes::RealtimeProtocol;
use tollgate_crds::Candidate;
use tollgate_telemetry::context::RequestContext;
use tollgate_upstream::keys::ApiKeyPool;

use super::{RealtimeLink, TurnSize};
use crate::billing::Admission;
use crate::call::kind::{Kind, REALTIME};
use crate::call::response::ClientLink;
use crate::driver::attempts::{self, Exchange};
use crate::driver::session_guard::SessionGuard;
use crate::driver::{Admitted, Authorized, State, token_count};
use crate::refusal::Refusal;
use crate::state::objects;
use crate::steps::admit;
use crate::steps::retry::{Cause, Next};
use crate::steps::send::account::AccountClient;
use crate::steps::send::error::AttemptError;
use crate::steps::send::failover::Failover;
use crate::steps::send::websocket::ProviderSocket;

/// The key number that stands for no API key.
const NO_KEY: u32 = 0;

impl Authorized {
    /// Connects to the first backend that accepts the session, and whose budgets could pay for a short turn.
    pub async fn connect(
        mut self,
        protocol: RealtimeProtocol,
        context: &mut RequestContext,
    ) -> Result<RealtimeLink, Refusal> {
        // A context fallback serves only prompts that are too long for another candidate, so it does not count.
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

        // `admission` now names the candidate and the key whose handshake succeeded.
        let candidate = &state.plan.rule.candidates[admission.candidate];
        let backend_model = candidate.model(state.call.model.name()).into_owned();
        let mut guarding = SessionGuard::default();
        guarding.update(&state, context)?;
        context.has_content = guarding.recorder.is_some();
        let price = admission.active.as_ref().and_then(|active| active.account.price.as_ref());
        let is_timed = price.is_some_and(|price| price.per_audio_minute.is_some());
        Ok(RealtimeLink {
            guarding,
            backend: candidate.backend.name.clone(),
            backend_model,
            transcription_models: Vec::new(),
            delivery: admission.delivery,
            is_timed,
            socket,
            read_buffer: state.call.memory.sibling(),
            write_buffer: state.call.memory.sibling(),
            authorized: Self(state),
        })
    }
}

/// Removes `refusal` from the logged list of failed attempts. The client gets this refusal, so it is logged as the
/// call's outcome and would otherwise appear twice.
fn remove_from_failovers(refusal: &Refusal, context: &mut RequestContext) {
    let message = refusal.logged_message();
    if let Some(index) = context.failed_attempts.iter().rposition(|failed| failed.message == message) {
        context.failed_attempts.remove(index);
    }
}

/// The WebSocket handshake, as an `Exchange` that the attempt loop can send to one candidate after another.
struct Connecting<'a> {
    state: &'a State,
    protocol: RealtimeProtocol,
    admission: &'a mut Admission,
    context: &'a mut RequestContext,
}

impl<'a> Connecting<'a> {
    /// Moves the reservation to the candidate at `index`, and opens a WebSocket with one of its keys.
    async fn open(&mut self, index: usize) -> Result<ProviderSocket, Refusal> {
        let State { gateway, call, plan, .. } = self.state;
        let rule = &plan.rule;
        let candidate = &rule.candidates[index];
        admit::switch_candidate(self.admission, self.state.routed(), index, token_count::count_input).await?;
        self.context.begin_attempt(rule, index, call.model.name());

        let model = candidate.model(call.model.name());
        let path = objects::api(&candidate.backend).realtime_path(&model, self.protocol);
        // The pool skips keys that are paused for a model. A key may lack the Realtime API and still work for model
        // calls, so Realtime pauses are recorded under the name `REALTIME` instead of the model's.
        let key = self
            .keys(index)
            .and_then(|keys| keys.choose(REALTIME, gateway.elapsed_ms()))
            .map_or(NO_KEY, |key| key.number());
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
        // The prompt is empty, because a handshake has no body.
        error.refusal.record_failover(candidate, Some(&[]), self.context);
    }

    /// The client gets the error of an earlier attempt, so the log must name that attempt's backend.
    fn report_earlier(&mut self, candidate: usize, _: &AttemptError) {
        self.context.set_candidate(&self.state.plan.rule, candidate, self.state.call.model.name());
    }
}
