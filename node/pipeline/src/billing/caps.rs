//! Keeps a response's output within its reservation.
//!
//! Four numbers are involved, all in output tokens:
//!
//! | Number | Stored in | Meaning |
//! | --- | --- | --- |
//! | reserved output | `active.length` | What was reserved at admission |
//! | cap | `active.cap` | The limit that the gateway sends upstream, such as `max_tokens`. It is optional |
//! | max cap | `max_cap` | The highest cap that fits the provider's rate limit |
//! | model's max | `active.account.facts` | The most that the model can write in one response |
//!
//! If a budget limits the output, `active.growing` counts it against the reservation. With a cap, the upstream stops in
//! time. Without one, the reservation *grows* while the response streams (see `grow`).

use std::sync::Arc;
use std::time::Duration;

use tollgate_api::model_rules::ModelRules;
use tollgate_crds::CompiledBudget;
use tollgate_ratelimit::time::{Span, Timestamp};
use tollgate_runtime::clock;
use tollgate_telemetry::context::ExhaustedBudget;

use super::Admission;
use super::active::ActiveReservation;
use super::meter::MeteredUsage;
use crate::call::upstream_request::RequestOptions;

impl Admission {
    /// The budget that ran out during the response.
    pub(crate) fn exhausted_budget(&self) -> ExhaustedBudget {
        self.find_exhausted_budget().unwrap_or_default()
    }

    fn find_exhausted_budget(&self) -> Option<ExhaustedBudget> {
        let ActiveReservation { account, growing, .. } = self.active.as_deref()?;
        let growing = growing.as_ref()?;
        let bucket = account.buckets.get(growing.exhausted_budget?)?;
        let CompiledBudget { resource, budget, .. } = &*bucket.budget;
        let now = Timestamp(clock::unix_ms());
        // A window that lasts forever never refills.
        let ends = budget.window.span_at(now).map(|span| span.end).filter(|end| *end < Span::ALWAYS.end);
        let refills_in = ends.map(|end| Duration::from_millis(end.0.saturating_sub(now.0)));
        Some(ExhaustedBudget {
            budget: Some(resource.clone()),
            refills_in,
            has_timed_out: growing.has_timed_out,
        })
    }

    /// The budget that set the output cap, if the response reached that cap.
    pub(crate) fn capped_by(&self, counted: &MeteredUsage) -> Option<ExhaustedBudget> {
        let active = self.active.as_ref()?;
        active.reached_cap(counted.usage.output).then(|| self.exhausted_budget())
    }

    /// Caps the response at the reserved output, because a budget cannot pay for more, and records the index of that
    /// budget. Does nothing if no budget limits the output.
    pub(crate) fn cap_at_reserved_output(&mut self, exhausted_budget: usize) {
        if let Some(active) = self.active.as_deref_mut()
            && let Some(growing) = &mut active.growing
        {
            active.cap = Some(active.length);
            growing.exhausted_budget.get_or_insert(exhausted_budget);
        }
    }

    /// Whether the reserved output is at least the model's max, so that no response can exceed it.
    pub(crate) fn covers_longest_response(&self) -> bool {
        self.active.as_ref().is_some_and(|active| active.length >= active.account.facts.max_output())
    }

    /// The reserved output, or `None` if no budget limits the output.
    pub(crate) fn reserved_output(&self) -> Option<u64> {
        let active = self.active.as_ref()?;
        let is_limited_by_budget = active.growing.is_some();
        is_limited_by_budget.then_some(active.length)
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

    /// Lowers the max cap to `fitting_cap`, which fits the provider's rate limit. If the gateway sends a cap, lowers
    /// that too.
    pub(crate) fn limit_cap(&mut self, fitting_cap: u64) {
        self.max_cap = self.max_cap.min(fitting_cap);
        let Some(cap) = self.active.as_mut().and_then(|active| active.cap.as_mut()) else { return };
        *cap = self.max_cap.min(*cap);
        // A clearance is the request's place within the provider's rate limit, so it must know the new cap too.
        for clearance in &mut self.clearances {
            clearance.set_max_output(*cap);
        }
    }

    /// Whether the gateway sends a cap.
    pub(crate) fn has_cap(&self) -> bool {
        self.active.as_ref().is_some_and(|active| active.cap.is_some())
    }
}
