//! Passes the events of a Realtime session through its Guardrails and ContentLogs, which follow the configuration.

use std::sync::Arc;

use bytes::Bytes;
use tokio_tungstenite::tungstenite::Utf8Bytes;
use tollgate_api::spans::Format;
use tollgate_api::spans::deltas::{Deltas, Ending};
use tollgate_guardrails::Phase;
use tollgate_telemetry::context::RequestContext;

use super::{RealtimeLink, State};
use crate::call::{Call, Ingress};
use crate::content::{Recorder, ResponseRecorder};
use crate::guardrails::{EventFilter, Guard};
use crate::refusal::Refusal;

/// The Guardrails of a session.
#[derive(Default)]
pub(super) struct SessionGuard {
    /// That of the configuration which they are from.
    revision: u64,
    pub(super) guard: Option<Arc<Guard>>,
    /// Keeps an earlier `guard` until no text is open.
    output: Option<EventFilter<Utf8Bytes>>,
    /// The handshake's ID, under which all of the session's content is recorded.
    request_id: Option<String>,
    pub(super) recorder: Option<Arc<Recorder>>,
    /// The provider's events since the last response ended.
    response: Option<ResponseRecorder>,
}

#[derive(serde::Deserialize)]
struct Typed<'a> {
    r#type: &'a str,
}

impl SessionGuard {
    /// Selects the Guardrails again if the configuration has changed. The session keeps its masked values.
    pub(super) fn update(&mut self, state: &State, context: &RequestContext) -> Result<(), Refusal> {
        if self.revision != state.plan.config.revision {
            let mut next = state.select_guard(&[], context)?;
            if let Some((next, last)) = next.as_mut().zip(self.guard.as_ref()) {
                next.masks = Arc::clone(&last.masks);
            }
            self.revision = state.plan.config.revision;
            self.guard = next.map(Arc::new);
            let request_id = self.request_id.get_or_insert_with(|| context.request_id().to_owned());
            self.recorder = state.select_recorder(request_id).map(Arc::new);
        }
        Ok(())
    }

    /// Records a client's event, unless it is audio.
    fn record_input(&self, event: Utf8Bytes) -> Result<Utf8Bytes, Refusal> {
        let is_audio = || {
            serde_json::from_str::<Typed<'_>>(&event)
                .is_ok_and(|typed| typed.r#type == "input_audio_buffer.append")
        };
        self.recorder
            .as_ref()
            .filter(|_| !is_audio())
            .map(|recorder| recorder.request(event.as_bytes()))
            .transpose()?;
        Ok(event)
    }

    /// Records the provider's events without audio, in the format of server-sent events.
    fn record_output(&mut self, events: &[Utf8Bytes]) {
        let Some(recorder) = &self.recorder else { return };
        for event in events {
            let deltas = Deltas::read(event.as_bytes());
            if deltas.audio.is_none() {
                let response = self.response.get_or_insert_with(|| recorder.response(None));
                response.guard.clone_from(&self.guard);
                response.push(format!("data: {}\n\n", event.replace(['\n', '\r'], " ")).as_bytes());
            }
            self.response.take_if(|_| deltas.ends.iter().any(|end| matches!(end, Ending::All)));
        }
    }
}

impl RealtimeLink {
    /// Returns a client's event as the provider may get it.
    pub async fn guard_input(
        &mut self,
        ingress: Ingress<'_>,
        handshake: &Call,
        event: Utf8Bytes,
        context: &mut RequestContext,
    ) -> Result<Utf8Bytes, Refusal> {
        let SessionGuard { guard, recorder, .. } = &self.guarding;
        let quota = &ingress.config.snapshot.quota;
        let has_any = guard.is_some()
            || recorder.is_some()
            || !quota.guardrails.is_empty()
            || !quota.content_logs.is_empty();
        if has_any && self.guarding.revision != ingress.config.revision {
            self.authorize(ingress, handshake, Bytes::new(), context).await?;
        }
        let Some(guard) = self.guarding.guard.as_ref().filter(|guard| guard.reads(Phase::Request)) else {
            return self.guarding.record_input(event);
        };
        let masked = guard.inspect(Phase::Request, event.as_bytes(), Format::API).await;
        let masked = masked.inspect_err(|_| context.guardrails.extend(&guard.take_results()))?;
        self.guarding.record_input(masked.map_or(event, |masked| text(&masked)))
    }

    /// Takes a provider's event, and adds those that the client may now get to `ready`, also before a refusal.
    pub async fn guard_output(
        &mut self,
        event: Utf8Bytes,
        ready: &mut Vec<Utf8Bytes>,
    ) -> Result<(), Refusal> {
        let SessionGuard { guard, output, .. } = &mut self.guarding;
        if output.as_ref().is_none_or(EventFilter::is_idle) {
            *output = guard.clone().filter(|guard| guard.reads(Phase::Response)).map(EventFilter::new);
        }
        let before = ready.len();
        let mut result = Ok(());
        if let Some(filter) = output {
            result = filter.push(event.clone(), event.into()).await;
            ready.extend(
                std::iter::from_fn(|| filter.pop()).map(|(event, new)| new.map_or(event, |new| text(&new))),
            );
        } else {
            ready.push(event);
        }
        self.guarding.record_output(&ready[before..]);
        result
    }

    /// Moves the results since the last call to a turn's record.
    pub fn record_guardrails(&self, context: &mut RequestContext) {
        self.guarding.guard.iter().for_each(|guard| context.guardrails.extend(&guard.take_results()));
    }
}

fn text(event: &[u8]) -> Utf8Bytes {
    String::from_utf8_lossy(event).into_owned().into()
}
