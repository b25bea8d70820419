//! Usage and progress that the gateway collects from a response while forwarding it.

use crate::bound::media::MediaEstimate;
use crate::canonical::{StopReason, Usage};
use crate::error::ApiError;
use crate::modalities::Modalities;
use crate::searches::{self, SearchStats};
use crate::terms::{BillingTerms, TermValue};
use crate::usage_details::UsageDetails;

/// The usage and progress of a response so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct ResponseStats {
    /// The request only counts tokens and costs nothing.
    pub free: bool,
    /// The latest usage that the provider reported.
    pub usage: Option<Usage>,
    /// The audio and image tokens within `usage`, which are priced differently from text.
    pub modalities: Modalities,
    /// The estimated usage of an audio or image request, for when the provider reports none.
    pub estimate: Option<MediaEstimate>,
    /// The provider's searches, which are billed separately from tokens.
    pub searches: SearchStats,
    /// Other model calls that the provider bills, and usage fields that the gateway does not know.
    pub details: UsageDetails,
    /// The model that the provider reported.
    pub response_model: Option<String>,
    /// The billing terms that the provider reported. If `None`, the requested terms apply.
    pub terms: Option<BillingTerms>,
    /// The ID with which a later request can continue from this response.
    pub response_id: Option<String>,
    /// The provider continues to generate in the background, so this response will not report the final usage.
    pub in_background: bool,
    /// Decoded bytes of generated text, reasoning and tool arguments.
    pub output_bytes: u64,
    /// The number of events that contained such output.
    pub output_events: u64,
    /// The first output was of a kind that `output_events` does not count: audio, an image, or a tool call.
    pub has_other_output: bool,
    /// The provider has sent a stop reason. Only usage and the terminal event can follow.
    pub stopped: bool,
    /// The protocol's terminal event, or a complete unstreamed body, was received.
    pub complete: bool,
    /// The upstream reported an error in the response body.
    pub failed: bool,
    /// `usage` came with that error or after it, so it covers all that was generated.
    pub has_usage_of_failure: bool,
    /// Whether a finish reason that reports a failed generation is left for the client to handle, instead of counting
    /// as an upstream failure. See `record_defined_stop`.
    pub passes_failed_stops: bool,
    /// The response has such a finish reason, and the client got it as it is.
    pub has_failed_stop: bool,
    /// An event or the body could not be parsed, and the client got it as it is.
    pub has_unparsed_part: bool,
    /// The first error that the upstream reported.
    pub failure: Option<Box<ApiError>>,
}

impl ResponseStats {
    /// Whether the stream has carried more than its opening events and keep-alives.
    pub const fn has_output(&self) -> bool {
        self.output_events > 0 || self.has_other_output
    }

    /// Whether the provider will report no more usage.
    pub const fn has_final_usage(&self) -> bool {
        self.complete || self.has_usage_of_failure
    }

    /// The reported usage, without the tokens that the provider does not bill.
    pub fn billed_usage(&self) -> Option<Usage> {
        let usage = self.usage?;
        let free = self.searches.free_input().min(usage.input);
        Some(Usage { input: usage.input - free, total: usage.total.saturating_sub(free), ..usage })
    }

    /// Call this after each event of a stream, with the usage before it.
    pub(crate) fn record_usage_of_failure(&mut self, before: Option<Usage>) {
        self.has_usage_of_failure |= self.failed && self.usage != before;
    }

    /// Records `bytes` of output from one event or complete body.
    pub(crate) fn record_output(&mut self, bytes: u64) {
        self.output_bytes += bytes;
        self.output_events += u64::from(bytes > 0);
    }

    /// Counts all bytes of an unparsable event as output, so that unusual formats cannot bypass metering.
    pub(crate) fn record_unparsed(&mut self, data: &[u8]) {
        self.has_unparsed_part = true;
        self.record_output(data.len() as u64);
    }

    /// Records an error that the upstream reported.
    pub(crate) fn fail(&mut self, error: impl FnOnce() -> ApiError) {
        self.failed = true;
        self.failure.get_or_insert_with(|| Box::new(error()));
    }

    /// Records the failure, if a finish reason reports one.
    pub(crate) fn record_stop(&mut self, reason: Result<StopReason, ApiError>) {
        if let Err(error) = reason {
            self.fail(|| error);
        }
    }

    /// Like `record_stop`, for a finish reason that the upstream's API documents. That API's clients can handle it, so
    /// it is not recorded as a failure if `passes_failed_stops` is set.
    pub(crate) fn record_defined_stop(&mut self, reason: Result<StopReason, ApiError>) {
        if self.passes_failed_stops {
            self.has_failed_stop |= reason.is_err();
        } else {
            self.record_stop(reason);
        }
    }

    /// Records the service tier, which OpenAI sends in every chunk. The last value wins, because the first may only
    /// echo the request.
    pub(crate) fn record_tier(&mut self, tier: Option<TermValue>) {
        if let Some(tier) = tier {
            self.terms = Some(BillingTerms { tier, ..BillingTerms::default() });
        }
    }

    /// Records the ID of an Anthropic message or of an interaction, which a later request may continue from.
    pub(crate) fn record_message_id(&mut self, id: &str) {
        if self.response_id.is_none() && !id.is_empty() {
            self.response_id = Some(id.to_owned());
        }
    }

    /// Records the first model name that the response reports. Some models run a billed web search for every response
    /// without reporting it, so that search is counted here.
    pub(crate) fn record_model(&mut self, model: &str) {
        if self.response_model.is_none() && !model.is_empty() {
            self.response_model = Some(model.to_owned());
            self.searches.billed.web += u64::from(searches::always_searches(model));
        }
    }
}
