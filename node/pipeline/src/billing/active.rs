//! The reservation of an in-flight request, and estimates of its usage when the provider reports none.
//!
//! A `MeteredUsage` is the usage to charge, and `ResponseStats` is what the gateway has seen of the response. A *full*
//! reservation covers the request's worst case. A *growing* one starts smaller, and is extended as the output arrives.

use std::sync::Arc;
use std::time::Duration;

use tollgate_api::exchange::ResponseStats;
use tollgate_cluster::wallet::Reservation;
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::price::ExtraUsage;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::Refill;
use tollgate_ratelimit::{Certainty, Usage};

use super::grow::ReservationGrowth;
use super::meter::MeteredUsage;
use super::usage_bound::UsageBound;
use crate::quota::{Account, RequestBucket};

/// A request's reservation at one candidate (one of the backends in its route rule).
pub(crate) struct ActiveReservation {
    pub(crate) reservation: Reservation,
    /// The budgets, the price and the ledger row that the request is charged to.
    pub(crate) account: Arc<Account>,
    /// The most that the request can use, apart from its capped output.
    pub(crate) bound: UsageBound,
    /// The number of choices (alternative completions) that the request asks for.
    pub(crate) choices: u64,
    /// The output tokens that were reserved initially, for all choices together.
    pub(crate) length: u64,
    /// The max output tokens, if the model may reason without streaming it.
    pub(crate) max_hidden_output: Option<u64>,
    /// The output token cap to send to the upstream. It applies to each choice.
    pub(crate) cap: Option<u64>,
    /// Tracks the output against the reservation. Set if a budget limits the output, even if the reservation is capped
    /// and so does not grow.
    pub(crate) growing: Option<ReservationGrowth>,
    /// The likely input tokens.
    pub(crate) typical_input: u64,
    /// The likely duration of the audio.
    pub(crate) typical_audio_ms: u64,
    /// The input tokens as counted by the local tokenizer, if the input is only text.
    pub(crate) counted_input: Option<u64>,
    pub(crate) features: Features,
}

/// The properties of a request that affect how it is settled.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Features {
    /// A budget required the worst case to be reserved.
    pub(crate) is_full: bool,
    /// A budget counts the input, and only the provider knows its size.
    pub(crate) has_unknown_input: bool,
    /// The provider continues the response without the client.
    pub(crate) is_background: bool,
    /// The request belongs to an Anthropic thread, a conversation that the provider stores.
    pub(crate) is_thread: bool,
    /// The request offers tools that the provider runs, such as web search.
    pub(crate) has_hosted_tools: bool,
    /// The request may also call models other than the main one.
    pub(crate) has_other_models: bool,
}

impl ActiveReservation {
    /// Whether the reservation grows with the response.
    pub(crate) fn is_growing(&self) -> bool {
        self.growing.as_ref().is_some_and(|growing| !growing.is_capped())
    }

    /// Charges the request at its start to rolling request limits that refill within seconds. If it stayed reserved
    /// until its end, such a limit would act as a concurrency limit. `prepaid` has the buckets that earlier attempts
    /// have already charged.
    pub(crate) fn count_request_early(&mut self, prepaid: &mut Vec<BucketName>) {
        for (portion, RequestBucket { budget, local_bucket, .. }) in self.account.buckets.iter().enumerate() {
            if budget.budget.unit == Unit::Requests && Refill::of(&budget.budget).is_fast_rolling() {
                let is_new = !prepaid.contains(local_bucket.name());
                // The request costs 1 in a new bucket, and 0 in a bucket that an earlier attempt has charged.
                self.reservation.prepay(portion, u64::from(is_new));
                if is_new {
                    prepaid.push(local_bucket.name().clone());
                }
            }
        }
    }

    /// Whether a response of `output` tokens reached the cap that was sent to the upstream.
    pub(crate) fn reached_cap(&self, output: u64) -> bool {
        self.cap.is_some_and(|cap| output >= cap.saturating_mul(self.choices))
    }

    /// Raises the estimate in `counted` by the output that the gateway did not see: reasoning during `silence`, which
    /// is the time before the first output, and what the provider generates before it notices a disconnect. For a full
    /// reservation, the worst case may replace the estimate.
    pub(crate) fn refine_estimate(
        &self,
        counted: &mut MeteredUsage,
        stats: &ResponseStats,
        silence: Duration,
    ) {
        // A full reservation is charged its worst case, unless the provider has reported the final usage.
        let has_final_output = stats.complete && (stats.usage.is_some() || stats.details.audio_ms.is_some());
        if self.features.is_full && !has_final_output {
            *counted = self.worst_case();
            return;
        }

        let usage = &mut counted.usage;
        if stats.in_background && self.features.is_background {
            usage.output = self.length; // A background response may use its whole reservation.
            counted.certainty = Certainty::Unknown;
        } else if let Some(growing) = &self.growing
            && !growing.is_capped()
            && !stats.stopped
        {
            // The stream ended before the provider's stop reason. Charge what the provider has probably generated, up
            // to the reservation.
            usage.output = growing.generated().min(growing.reserved()).max(usage.output);
        } else if let Some(max) = self.max_hidden_output
            && !stats.complete
        {
            // The model may have reasoned unseen until its first output.
            usage.output = usage.output.saturating_add(self.generated_in(silence)).min(max).max(usage.output);
        }
        usage.total = usage.input.saturating_add(usage.output);
    }

    /// Estimates the usage of an attempt that ended after `time` without a response. `early` is the usage from the
    /// opening events of its stream.
    pub(crate) fn estimate_from_duration(&self, time: Duration, early: Option<MeteredUsage>) -> MeteredUsage {
        if let Some(early) = early
            && early.certainty == Certainty::Reported
        {
            return early;
        }
        if self.features.is_full || self.features.is_background {
            return self.worst_case();
        }
        // The early estimate suffices, unless the model may have reasoned without streaming it.
        if let Some(early) = early
            && self.max_hidden_output.is_none()
        {
            return early;
        }

        let mut counted = early.unwrap_or_else(|| MeteredUsage {
            usage: Usage { input: self.typical_input, ..Usage::default() },
            extra: ExtraUsage::default(),
            certainty: Certainty::Estimated,
        });
        let reserved = self.growing.as_ref().map_or(self.length, ReservationGrowth::reserved);
        let max_output = self.max_hidden_output.unwrap_or(reserved);
        let usage = &mut counted.usage;
        usage.output = self.generated_in(time).min(max_output).max(usage.output);
        usage.total = usage.input.saturating_add(usage.output);
        counted
    }

    /// The tokens that the model usually generates in `time`.
    fn generated_in(&self, time: Duration) -> u64 {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.account.usage_stats.model.rate().saturating_mul(ms) / 1_000
    }

    /// The most that the reservation allows, marked as unknown usage.
    fn worst_case(&self) -> MeteredUsage {
        let usage = self.bound.total_usage(self.length);
        MeteredUsage { usage, extra: ExtraUsage::default(), certainty: Certainty::Unknown }
    }

    /// Adds a finished response to the usage statistics that size later reservations.
    pub(crate) fn record_stats(&self, counted: &MeteredUsage, stats: &ResponseStats, request_bytes: usize) {
        let usage_stats = &self.account.usage_stats;
        let MeteredUsage { usage, certainty, .. } = counted;
        // The output rate is valid even for a truncated response.
        if let Some(ms) = self.growing.as_ref().and_then(ReservationGrowth::output_duration_ms) {
            let tokens = usage_stats.model.tokens(stats.output_bytes).max(stats.output_events);
            usage_stats.model.record_rate(tokens, ms);
        }
        if *certainty != Certainty::Reported || usage.output == 0 {
            return;
        }

        // Remember the conversation's size for a later request that continues it by this ID. Every Anthropic message
        // has an ID (`msg…`), but only a thread can be continued from it.
        if let Some(id) = &stats.response_id
            && (self.features.is_thread || !id.starts_with("msg"))
        {
            usage_stats.record_conversation(id, usage.total);
        }

        // A response that reached its cap gives only a lower bound on the length.
        // The statistics are per choice.
        let length = usage.output / self.choices.max(1);
        usage_stats.record_length(request_bytes, length, self.reached_cap(usage.output));
        usage_stats.model.record_chunks(usage.output, stats.output_events);
        usage_stats.model.record_density(usage.output.saturating_sub(usage.reasoning), stats.output_bytes);

        // Tool results add input that the tokenizer has not seen, so only requests without them calibrate it.
        let searches = stats.searches.billed;
        if self.features.has_hosted_tools {
            // `calls` are the other model calls that the provider has billed within this response.
            let uses = searches.web.max(searches.files).max(stats.details.calls.len() as u64);
            usage_stats.record_tool_uses(uses);
        } else if let Some(counted_input) = self.counted_input
            && searches.web == 0
        {
            usage_stats.model.record_input_tokens(usage.input, counted_input);
        }
    }
}
