//! Meter: measures a response's token usage and timing as it passes through, without delaying it.
//!
//! The API crate and the pricing crate each have their own `Usage`, `Modalities` and `Searches`, so this file also
//! converts between them.
//!
//! `ResponseStats::estimate` is the likely usage of an audio or image request. It is set for no other request, so
//! `estimate.is_some()` tests for a *media* response.

use tollgate_api::bound::TYPICAL_BYTES_PER_TOKEN;
use tollgate_api::exchange::ResponseStats;
use tollgate_api::usage_details::CallUsage;
use tollgate_ratelimit::modalities::{Modalities, Tokens};
use tollgate_ratelimit::price::ExtraUsage;
use tollgate_ratelimit::searches::Searches;
use tollgate_ratelimit::{Certainty, Usage};

/// The usage of a request, and how reliable that number is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MeteredUsage {
    pub(crate) usage: Usage,
    /// Usage that has its own price but no column in the ledger.
    pub(crate) extra: ExtraUsage,
    pub(crate) certainty: Certainty,
}

impl MeteredUsage {
    /// The usage of an HTTPRoute request or an MCP tool call: one request, no tokens.
    pub(crate) fn no_tokens() -> Self {
        Self { usage: Usage::default(), extra: ExtraUsage::default(), certainty: Certainty::Reported }
    }
}

/// Returns the usage that the provider reported, or an estimate where it reported none.
///
/// `typical_input` is the estimate for the input of a chat request. Each output event counts as at least one token.
pub(crate) fn count(stats: &ResponseStats, typical_input: u64) -> MeteredUsage {
    let (usage, certainty) = usage(stats, typical_input);
    let hour_cache_input = stats.usage.map_or(0, |reported| reported.hour_cache_input);
    let extra = ExtraUsage {
        hour_cache_input,
        searches: to_priced_searches(stats.searches.billed),
        modalities: modalities(stats, &usage),
    };
    MeteredUsage { usage, extra, certainty }
}

/// Returns the usage of one of several model calls within a response.
pub(crate) fn count_call(call: &CallUsage) -> MeteredUsage {
    let stats = ResponseStats {
        usage: Some(call.usage),
        modalities: call.modalities,
        complete: true,
        ..ResponseStats::default()
    };
    // There is no estimate for the input of such a call, so its typical input is 0.
    count(&stats, 0)
}

/// Converts search counts to the type that pricing uses.
pub(crate) fn to_priced_searches(searches: tollgate_api::searches::Searches) -> Searches {
    let tollgate_api::searches::Searches { web, files } = searches;
    Searches { web, files }
}

/// The audio and image tokens within `usage`.
fn modalities(stats: &ResponseStats, usage: &Usage) -> Modalities {
    let tollgate_api::modalities::Modalities { audio, images } = stats.modalities;
    let is_media = stats.estimate.is_some();
    // Without reported usage, all output of a media response counts as both audio and image tokens. Pricing charges
    // each token once, at the first of these two rates that the model has.
    let is_unreported_media = is_media && stats.usage.is_none();
    // Some image responses report usage, but not their output tokens by modality.
    let lacks_image_output = is_media && images.output == 0;

    let audio_output = if is_unreported_media { usage.output } else { audio.output };
    let image_output = if is_unreported_media || lacks_image_output { usage.output } else { images.output };
    Modalities {
        audio: Tokens { input: audio.input, cached_input: audio.cached_input, output: audio_output },
        images: Tokens { input: images.input, cached_input: images.cached_input, output: image_output },
    }
}

/// The token counts of a response. They are `Reported` if the request only counts tokens (`stats.free`), or if the
/// response is complete and has an input count. Otherwise they are `Estimated`.
fn usage(stats: &ResponseStats, typical_input: u64) -> (Usage, Certainty) {
    if stats.free {
        return (Usage::default(), Certainty::Reported);
    }
    // The output that passed through the gateway: its bytes as tokens, but at least one token per event.
    let observed = stats.output_events.max(stats.output_bytes.div_ceil(TYPICAL_BYTES_PER_TOKEN));
    let observed = stats.estimate.map_or(observed, |likely| likely.output.max(observed));
    let input = stats.estimate.map_or(typical_input, |likely| likely.input);
    match stats.billed_usage() {
        Some(reported) if stats.has_final_usage() && reported.input > 0 => {
            (from_api_usage(reported), Certainty::Reported)
        }
        Some(reported) => {
            let mut usage = from_api_usage(reported);
            // Every request has input, so 0 means that the provider omitted the count.
            if usage.input == 0 {
                usage.input = input;
            }
            // Anthropic reports the input at the start of a stream. The output so far is at least what was observed.
            if !stats.has_final_usage() {
                usage.output = usage.output.max(observed);
            }
            usage.total = usage.input.saturating_add(usage.output);
            (usage, Certainty::Estimated)
        }
        None => {
            let usage =
                Usage { input, output: observed, total: input.saturating_add(observed), ..Usage::default() };
            (usage, Certainty::Estimated)
        }
    }
}

fn from_api_usage(reported: tollgate_api::canonical::Usage) -> Usage {
    let tollgate_api::canonical::Usage {
        input,
        cached_input,
        cache_creation_input,
        hour_cache_input: _,
        output,
        reasoning,
        total,
    } = reported;
    Usage { input, cached_input, cache_creation_input, output, reasoning, total }
}

/// Converts usage to the type that the dialects use.
pub(crate) fn to_api_usage(usage: Usage) -> tollgate_api::canonical::Usage {
    let Usage { input, cached_input, cache_creation_input, output, reasoning, total } = usage;
    tollgate_api::canonical::Usage {
        input,
        cached_input,
        cache_creation_input,
        hour_cache_input: 0,
        output,
        reasoning,
        total,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_an_image_response_is_an_image_unless_it_says_otherwise() {
        let usage = Some(tollgate_api::canonical::Usage {
            input: 50,
            output: 4_160,
            total: 4_210,
            ..Default::default()
        });
        for (is_media, reported, expected) in [(true, 0, 4_160), (true, 4_000, 4_000), (false, 0, 0)] {
            let mut stats = ResponseStats {
                usage,
                complete: true,
                estimate: is_media.then(Default::default),
                ..ResponseStats::default()
            };
            stats.modalities.images.output = reported;
            assert_eq!(count(&stats, 0).extra.modalities.images.output, expected);
        }
    }

    #[test]
    fn reported_usage_is_preferred_over_an_estimate() {
        let reported =
            tollgate_api::canonical::Usage { input: 10, output: 3, total: 13, ..Default::default() };
        let no_input = tollgate_api::canonical::Usage { input: 0, ..reported };
        let seen = |usage, complete, output_bytes, output_events| ResponseStats {
            usage,
            complete,
            output_bytes,
            output_events,
            ..ResponseStats::default()
        };
        #[rustfmt::skip]
        let cases = [
            // seen                              input output certainty              why
            (seen(Some(reported), true, 999, 99), 10,  3, Certainty::Reported,  "reported usage wins"),
            (seen(Some(reported), false, 40, 5),  10, 10, Certainty::Estimated, "more output followed the report"),
            (seen(Some(reported), false, 0, 0),   10,  3, Certainty::Estimated, "the report is a lower bound"),
            (seen(Some(no_input), true, 999, 9),  25,  3, Certainty::Estimated, "input is never zero"),
            (seen(None, true, 40, 5),             25, 10, Certainty::Estimated, "no usage is reported"),
            (seen(None, false, 5, 5),             25,  5, Certainty::Estimated, "a chunk is at least one token"),
        ];
        for (seen, input, output, certainty, why) in cases {
            let (usage, got) = usage(&seen, 25);
            assert_eq!((usage.input, usage.output, got), (input, output, certainty), "{why}");
        }
    }
}
