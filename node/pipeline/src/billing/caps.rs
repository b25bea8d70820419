//! The output that a reservation allows, and the *cap* that the gateway sends upstream to keep a response within it.
//!
//! A cap is a max output length, such as `max_tokens`. A reservation without one can *grow* while the response streams
//! (see `grow`).

use std::sync::Arc;

use tollgate_api::model_rules::ModelRules;

use super::Admission;
use crate::call::upstream_request::RequestOptions;

impl Admission {
    /// Makes the reserved length the response's cap. `budget` is the index of the budget that cannot pay for more.
    pub(crate) fn record_cap(&mut self, budget: usize) {
        if let Some(active) = self.active.as_deref_mut()
            && let Some(growing) = &mut active.growing
        {
            active.cap = Some(active.length);
            growing.exhausted_budget.get_or_insert(budget);
        }
    }

    /// Whether the model cannot write more than is reserved.
    pub(crate) fn covers_longest_response(&self) -> bool {
        self.active.as_ref().is_some_and(|active| active.length >= active.account.facts.max_output())
    }

    /// The reserved output tokens, if a budget limits the output.
    pub(crate) fn max_output(&self) -> Option<u64> {
        self.active.as_ref().filter(|active| active.growing.is_some()).map(|active| active.length)
    }

    /// The options that keep the upstream's response within the reservation.
    pub(crate) fn request_options(&self) -> RequestOptions {
        let Some(active) = &self.active else { return RequestOptions::default() };
        // If the output is capped or its reservation grows, the gateway counts it as it arrives. It then needs a stream
        // even if the client does not.
        let must_stream = active.cap.is_some() || active.is_growing();
        RequestOptions {
            output_cap: active.cap,
            model_max_output: active.account.facts.known_max_output(),
            force_stream: must_stream,
            ..RequestOptions::default()
        }
    }

    /// What the reserved model accepts in a request.
    pub(crate) fn model_rules(&self) -> Option<Arc<ModelRules>> {
        self.active.as_ref().map(|active| Arc::clone(&active.account.rules))
    }

    /// Lowers the gateway's cap, if it sends one, to what fits the provider's rate limit.
    pub(crate) fn limit_cap(&mut self, max: u64) {
        self.max_cap = self.max_cap.min(max);
        let Some(cap) = self.active.as_mut().and_then(|active| active.cap.as_mut()) else { return };
        *cap = self.max_cap.min(*cap);
        // A turn is the request's place within the provider's rate limit, so it must know the new cap too.
        for turn in &mut self.turns {
            turn.set_max_output(*cap);
        }
    }

    /// Whether the gateway sends a cap.
    pub(crate) fn has_cap(&self) -> bool {
        self.active.as_ref().is_some_and(|active| active.cap.is_some())
    }
}
