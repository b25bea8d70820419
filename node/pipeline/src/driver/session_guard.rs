//! Passes the events of a Realtime session through its Guardrails and ContentLogs. A session can outlast a
//! configuration, so both are selected again whenever the configuration changes.
//!
//! A Guardrail may *mask* a value: it replaces the value with a placeholder before the provider gets it, and restores
//! it in the provider's events. ContentLogs store only the placeholders.

use std::sync::Arc;

use bytes::Bytes;
use tokio_tungstenite::tungstenite::Utf8Bytes;
use tollgate_api::spans::Format;
use tollgate_api::spans::deltas::{Deltas, Ending};
use tollgate_guardrails::Phase;
use tollgate_telemetry::context::RequestContext;

use super::{RealtimeLink, State};
use crate::call::checked::Checked;
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;
use crate::steps::content::{Recorder, ResponseRecorder};
use crate::steps::guardrails::{EventFilter, Guard};

/// The Guardrails and ContentLogs that cover a session.
#[derive(Default)]
pub(super) struct SessionGuard {
    /// The configuration revision that `guard` and `recorder` were selected from. It is 0 before the first `update`.
    revision: u64,
    /// `None` if no Guardrail covers the session.
    pub(super) guard: Option<Arc<Guard>>,
    /// Checks the provider's events. After `guard` changes, this filter keeps the old one until the texts that are
    /// being streamed have ended.
    output: Option<EventFilter<Utf8Bytes>>,
    /// The handshake's ID, under which all of the session's content is recorded.
    request_id: Option<String>,
    /// `None` if no ContentLog covers the session.
    pub(super) recorder: Option<Arc<Recorder>>,
    /// Collects the provider's events of the current response. It writes them to the ContentLogs when it is dropped.
    response: Option<ResponseRecorder>,
}

/// A provider's event. It can be read, but only [`RealtimeLink::guard_output`] turns it into a message for the client.
pub struct ProviderEvent(pub(super) Utf8Bytes);

impl ProviderEvent {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Replaces the event with an edited one.
    pub fn replace(&mut self, edited: String) {
        self.0 = edited.into();
    }
}

/// The `type` field of a client's event.
#[derive(serde::Deserialize)]
struct EventType<'a> {
    r#type: &'a str,
}

impl SessionGuard {
    /// Selects the Guardrails and ContentLogs again if the configuration has changed. The session keeps its masked
    /// values.
    pub(super) fn update(&mut self, state: &State, context: &RequestContext) -> Result<(), Refusal> {
        if self.revision == state.plan.config.revision {
            return Ok(());
        }

        // The empty list names no Guardrails besides those that cover the call.
        let mut new_guard = state.select_guard(&[], context)?;
        if let Some(new_guard) = &mut new_guard
            && let Some(old_guard) = &self.guard
        {
            new_guard.masks = Arc::clone(&old_guard.masks);
        }
        self.revision = state.plan.config.revision;
        self.guard = new_guard.map(Arc::new);

        let request_id = self.request_id.get_or_insert_with(|| context.request_id().to_owned());
        self.recorder = state.select_recorder(request_id).map(Arc::new);
        Ok(())
    }

    /// Records a client's event, unless it is audio.
    fn record_input(&self, event: &str) -> Result<(), Refusal> {
        if let Some(recorder) = &self.recorder
            && !is_input_audio(event)
        {
            // This fails if a required ContentLog is full. Whether any ContentLog took the event does not matter here.
            recorder.request(event.as_bytes())?;
        }
        Ok(())
    }

    /// Records the provider's events without audio, in the format of server-sent events.
    fn record_output(&mut self, events: &[Utf8Bytes]) {
        let Some(recorder) = &self.recorder else { return };
        for event in events {
            let deltas = Deltas::read(event.as_bytes());
            if deltas.audio.is_none() {
                // The recorder uses the guard to mask restored values again. It is set for each event, because it can
                // change.
                let response = self.response.get_or_insert_with(|| recorder.response(None));
                response.guard.clone_from(&self.guard);
                let one_line = event.replace(['\n', '\r'], " ");
                response.push(format!("data: {one_line}\n\n").as_bytes());
            }

            let ends_response = deltas.ends.iter().any(|end| matches!(end, Ending::All));
            if ends_response {
                // Dropping the recorder writes the response to the ContentLogs.
                self.response = None;
            }
        }
    }
}

impl RealtimeLink {
    /// Checks, masks and records a client's event. Returns the event to send to the provider.
    pub async fn guard_input(
        &mut self,
        ingress: Ingress<'_>,
        handshake: &Call,
        event: Utf8Bytes,
        context: &mut RequestContext,
    ) -> Result<Checked<Utf8Bytes>, Refusal> {
        let SessionGuard { guard, recorder, .. } = &self.guarding;
        let snapshot = &ingress.config.snapshot;
        let was_covered = guard.is_some() || recorder.is_some();
        let may_be_covered = !snapshot.guardrails.is_empty() || !snapshot.content_logs.is_empty();
        let is_outdated = self.guarding.revision != ingress.config.revision;
        // A configuration change matters only if the session had a Guardrail or ContentLog, or could get one now.
        if is_outdated && (was_covered || may_be_covered) {
            // Authorizing the session again also selects its Guardrails and ContentLogs.
            // No event is authorized here, so the body is empty.
            self.authorize(ingress, handshake, Bytes::new(), context).await?;
        }

        let mut event = event;
        if let Some(guard) = &self.guarding.guard
            && guard.reads(Phase::Request)
        {
            match guard.inspect(Phase::Request, event.as_bytes(), Format::API).await {
                Ok(Some(masked)) => event = text(&masked),
                Ok(None) => {}
                Err(refusal) => {
                    context.guardrails.extend(&guard.take_results());
                    return Err(refusal);
                }
            }
        }

        self.guarding.record_input(&event)?;
        Ok(Checked::new(event))
    }

    /// Checks and records a provider's event. The filter may hold an event back, so this appends any number of events
    /// to `ready`. The client must get them even if the result is a refusal.
    pub async fn guard_output(
        &mut self,
        ProviderEvent(event): ProviderEvent,
        ready: &mut Vec<Utf8Bytes>,
    ) -> Result<(), Refusal> {
        let SessionGuard { guard, output, .. } = &mut self.guarding;
        // The filter switches to the current Guardrails only while it holds no events and no unfinished text.
        if output.as_ref().is_none_or(EventFilter::is_idle) {
            let response_guard = guard.as_ref().filter(|guard| guard.reads(Phase::Response));
            *output = response_guard.cloned().map(EventFilter::new);
        }

        let first_new = ready.len();
        let mut result = Ok(());
        if let Some(filter) = output {
            // The filter gets the event twice: as the value to hand back, and as the bytes to check.
            result = filter.push(event.clone(), event.into()).await;
            while let Some((original, changed)) = filter.pop() {
                ready.push(changed.map_or(original, |changed| text(&changed)));
            }
        } else {
            ready.push(event);
        }

        self.guarding.record_output(&ready[first_new..]);
        result
    }

    /// Moves the Guardrails' results that have not been reported yet into the record of a turn.
    pub fn record_guardrails(&self, context: &mut RequestContext) {
        if let Some(guard) = &self.guarding.guard {
            context.guardrails.extend(&guard.take_results());
        }
    }
}

fn is_input_audio(event: &str) -> bool {
    serde_json::from_str::<EventType<'_>>(event)
        .is_ok_and(|event| event.r#type == "input_audio_buffer.append")
}

fn text(event: &[u8]) -> Utf8Bytes {
    String::from_utf8_lossy(event).into_owned().into()
}
