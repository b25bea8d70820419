//! Passes the events of a Realtime session through its Guardrails, which follow the configuration.

use std::sync::Arc;

use bytes::Bytes;
use tokio_tungstenite::tungstenite::Utf8Bytes;
use tollgate_api::spans::Format;
use tollgate_guardrails::Phase;
use tollgate_telemetry::context::RequestContext;

use super::{RealtimeLink, State};
use crate::call::{Call, Ingress};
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
}

impl SessionGuard {
    /// Selects the Guardrails again if the configuration has changed. The session keeps its masked values.
    pub(super) fn update(&mut self, state: &State, context: &RequestContext) -> Result<(), Refusal> {
        if self.revision != state.plan.config.revision {
            let mut next = state.select_guard(&[], context)?;
            if let Some((next, last)) = next.as_mut().zip(self.guard.as_ref()) {
                next.masks = Arc::clone(&last.masks);
            }
            (self.revision, self.guard) = (state.plan.config.revision, next.map(Arc::new));
        }
        Ok(())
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
        let has_any = self.guarding.guard.is_some() || !ingress.config.snapshot.quota.guardrails.is_empty();
        if has_any && self.guarding.revision != ingress.config.revision {
            self.authorize(ingress, handshake, Bytes::new(), context).await?;
        }
        let Some(guard) = self.guarding.guard.as_ref().filter(|guard| guard.reads(Phase::Request)) else {
            return Ok(event);
        };
        let masked = guard.inspect(Phase::Request, event.as_bytes(), Format::API).await;
        let masked = masked.inspect_err(|_| context.guardrails.extend(&guard.take_results()))?;
        Ok(masked.map_or(event, |masked| text(&masked)))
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
        let Some(filter) = output else {
            ready.push(event);
            return Ok(());
        };
        let result = filter.push(event.clone(), event.into()).await;
        ready.extend(
            std::iter::from_fn(|| filter.pop()).map(|(event, new)| new.map_or(event, |new| text(&new))),
        );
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
