//! Derives the health of a whole backend from the health of its endpoints (addresses) and API keys. Routing uses the
//! `Readiness`, and operators see the `Summary`.
//!
//! `Readiness` is ordered from best to worst, so `min` picks the better value and `max` the worse one. A *pause* is a
//! time in which the provider has asked for no requests for a model, as with `Retry-After`. Every `now_ms` argument
//! must come from the clock with which pauses are recorded. Monitors have a clock of their own.

use std::collections::BTreeSet;

use tollgate_routing::health::{Fault, Reason, Request, State, Summary};
use tollgate_routing::picker::Readiness;

use crate::{Endpoint, Upstream};

impl Upstream {
    /// The best readiness of any endpoint.
    pub fn readiness(&self, request: &Request<'_>, now_ms: u64) -> Readiness {
        if self.endpoints.is_empty() && self.picker_transport.is_some() {
            return Readiness::Ready; // The endpoint picker decides.
        }
        let mut best = Readiness::Unhealthy;
        for endpoint in &self.endpoints {
            best = best.min(endpoint.readiness(request, now_ms));
            if best == Readiness::Ready {
                break;
            }
        }
        if self.are_keys_paused(request.model, now_ms) { best.max(Readiness::Paused) } else { best }
    }

    /// The number of addresses that `request` could go to.
    pub fn count_ready(&self, request: &Request<'_>, now_ms: u64) -> usize {
        self.endpoints
            .iter()
            .filter(|endpoint| endpoint.readiness(request, now_ms) <= Readiness::Suspect)
            .count()
    }

    /// Whether each address has had faults from which it has not fully recovered. A pause is no fault.
    pub fn is_failing(&self, request: &Request<'_>) -> bool {
        let is_failing = |endpoint: &Endpoint| match endpoint.summary(Some(request.model)).reason {
            // Slowness counts only against requests that have a latency class.
            Some(Reason::Fault(Fault::Slow)) => request.class.is_some(),
            reason => matches!(reason, Some(Reason::Fault(_) | Reason::Recovering | Reason::FailedCheck)),
        };
        !self.endpoints.is_empty() && self.endpoints.iter().all(is_failing)
    }

    /// The backend's health as operators see it: for one model, or for all models together if `model` is `None`.
    pub fn summary(&self, model: Option<&str>, now_ms: u64) -> Summary {
        if self.endpoints.is_empty() && self.picker_transport.is_none() {
            return Summary::UNUSABLE;
        }
        let summary = Summary::of_parts(self.endpoints.iter().map(|endpoint| endpoint.summary(model)));
        let model = model.unwrap_or_default();
        let is_paused = |endpoint: &Endpoint| endpoint.monitor.pauses.remaining_ms(model, now_ms) > 0;
        let are_all_paused = !self.endpoints.is_empty() && self.endpoints.iter().all(is_paused);
        if summary.state < State::Down && (are_all_paused || self.are_keys_paused(model, now_ms)) {
            return Summary { state: State::Degraded, reason: Some(Reason::Paused), ..summary };
        }
        summary
    }

    /// The models that this node has sent to the backend.
    pub fn models(&self) -> BTreeSet<String> {
        let mut models = BTreeSet::new();
        for endpoint in &self.endpoints {
            endpoint.monitor.with(|health, _| models.extend(health.models().map(str::to_owned)));
        }
        models
    }

    /// The backend's addresses.
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    fn are_keys_paused(&self, model: &str, now_ms: u64) -> bool {
        self.auth.keys.as_ref().is_some_and(|keys| keys.all_paused(model, now_ms))
    }
}

impl Endpoint {
    /// The health of one model at this address, or that of all models together.
    pub fn summary(&self, model: Option<&str>) -> Summary {
        self.monitor.with(|health, now_ms| health.summary(model, now_ms))
    }

    pub(crate) fn readiness(&self, request: &Request<'_>, now_ms: u64) -> Readiness {
        let readiness = self.monitor.with(|health, monitor_ms| health.readiness(request, monitor_ms));
        let is_paused = self.monitor.pauses.remaining_ms(request.model, now_ms) > 0;
        if is_paused { readiness.max(Readiness::Paused) } else { readiness }
    }
}
