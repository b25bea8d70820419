//! The reservation of an in-flight request, and estimates of its usage when the provider reports none.

use std::sync::Arc;
use std::time::Duration;

use tollgate_api::bound::Bound;
use tollgate_api::exchange::ResponseStats;
use tollgate_api::searches::Searches;
use tollgate_cluster::wallet::Reservation;
use tollgate_ratelimit::price::ExtraUsage;
use tollgate_ratelimit::{Certainty, Usage};

use super::grow::ReservationGrowth;
use crate::quota::Account;
use crate::request::meter::{self, MeteredUsage};

/// A request's reservation at one candidate.
pub(super) struct ActiveReservation {
    pub(super) reservation: Reservation,
    pub(super) account: Arc<Account>,
    pub(super) bound: Bound,
    /// The output tokens that were reserved initially.
    pub(super) length: u64,
    /// The output token cap to send to the upstream.
    pub(super) cap: Option<u64>,
    /// Set if a budget limits the output.
    pub(super) growing: Option<ReservationGrowth>,
    /// The input tokens, as counted by the local tokenizer.
    pub(super) counted_input: Option<u64>,
    /// Whether the request allows the provider to search.
    pub(super) may_search: bool,
}

impl ActiveReservation {
    /// Whether the reservation grows with the response.
    pub(super) fn is_growing(&self) -> bool {
        self.growing.as_ref().is_some_and(|growing| !growing.is_capped())
    }

    /// Whether a response of `output` tokens reached the cap that was sent to the upstream.
    pub(super) fn reached_cap(&self, output: u64) -> bool {
        self.cap.is_some_and(|cap| output >= cap.saturating_mul(self.bound.choices))
    }

    /// Improves an estimated usage with the counted input and with the output that the provider generates before it
    /// notices a disconnect. The estimate does not grow beyond the reservation.
    pub(super) fn refine_estimate(&self, counted: &mut MeteredUsage, stats: &ResponseStats) {
        let usage = &mut counted.usage;
        if let (None, Some(tokens)) = (stats.usage, self.counted_input) {
            usage.input = tokens.min(self.bound.input);
        }
        if stats.in_background {
            usage.output = self.length; // A background response may use its whole reservation.
            counted.certainty = Certainty::Unknown;
        } else if let Some(growing) =
            self.growing.as_ref().filter(|growing| !growing.is_capped() && !stats.stopped)
        {
            usage.output = growing.generated().min(growing.reserved()).max(usage.output);
        }
        usage.total = usage.input.saturating_add(usage.output);
    }

    /// Estimates the usage of an attempt that reported none: the full input, plus output at the model's rate for
    /// `time`.
    pub(super) fn estimate_from_duration(&self, time: Duration, request_bytes: usize) -> MeteredUsage {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let generated = self.account.usage_stats.model.rate().saturating_mul(ms) / 1_000;
        let output = generated.min(self.length);
        let input =
            self.counted_input.unwrap_or_else(|| meter::estimate_input(request_bytes)).min(self.bound.input);
        let usage = Usage { input, output, total: input + output, ..Usage::default() };
        MeteredUsage { usage, extra: ExtraUsage::default(), certainty: Certainty::Estimated }
    }

    /// Adds a finished response to the usage statistics that size later reservations.
    pub(super) fn record_stats(&self, counted: &MeteredUsage, stats: &ResponseStats, request_bytes: usize) {
        let (usage_stats, MeteredUsage { usage, certainty, .. }) = (&self.account.usage_stats, counted);
        // The output rate is valid even for a truncated response.
        if let Some(ms) = self.growing.as_ref().and_then(ReservationGrowth::output_duration_ms) {
            usage_stats
                .model
                .record_rate(usage_stats.model.tokens(stats.output_bytes).max(stats.output_events), ms);
        }
        if *certainty != Certainty::Reported || usage.output == 0 {
            return;
        }
        if let Some(id) = &stats.response_id {
            usage_stats.record_conversation(id, usage.total);
        }
        // A response that reached its cap gives only a lower bound on the length.
        let length = usage.output / self.bound.choices.max(1);
        usage_stats.record_length(request_bytes, length, self.reached_cap(usage.output));
        usage_stats.model.record_chunks(usage.output, stats.output_events);
        usage_stats.model.record_density(usage.output.saturating_sub(usage.reasoning), stats.output_bytes);
        let searches = stats.searches.billed;
        if self.may_search {
            usage_stats.record_searches(searches.web.max(searches.files));
        }
        // Search results add input tokens that the local count does not include.
        if let Some(counted) = self.counted_input.filter(|_| searches == Searches::default()) {
            usage_stats.model.record_input_tokens(usage.input, counted);
        }
    }
}
