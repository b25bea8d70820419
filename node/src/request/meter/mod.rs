//! Meter: measures a response's token usage and timing as it passes through, without delaying it.

use std::time::Instant;

use tollgate_api::exchange::Seen;
use tollgate_ratelimit::modalities::{Modalities, Tokens};
use tollgate_ratelimit::price::Aside;
use tollgate_ratelimit::searches::Searches;
use tollgate_ratelimit::{Certainty, Usage};

use super::forward::Reply;
use super::route::Plan;
use crate::telemetry::pace::Pace;

/// Bytes per token for estimates, when the provider reports no usage. This is typical of English text.
const BYTES_PER_TOKEN: u64 = 4;

/// A response that is being metered.
pub(crate) struct Metered {
    pub(crate) reply: Reply,
    pub(crate) plan: Plan,
    pub(crate) pace: Pace,
}

/// Starts metering a response.
pub(crate) fn observe(reply: Reply, plan: Plan) -> Metered {
    let mut metered = Metered { reply, plan, pace: Pace::default() };
    metered.tick(Instant::now());
    metered
}

impl Metered {
    /// Records the output timing. Call this after each chunk.
    pub(crate) fn tick(&mut self, now: Instant) {
        if self.reply.reading.seen().output_events > 0 {
            self.pace.record(now);
        }
    }
}

/// The usage of a request, and how reliable that number is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counted {
    pub(crate) usage: Usage,
    /// Usage that has its own price but no column in the ledger.
    pub(crate) aside: Aside,
    pub(crate) certainty: Certainty,
}

impl Counted {
    /// The usage of an HTTPRoute request or an MCP tool call: one request, no tokens.
    pub(crate) fn no_tokens() -> Self {
        Self { usage: Usage::default(), aside: Aside::default(), certainty: Certainty::Reported }
    }
}

/// Returns the usage that the provider reported, or an estimate where it reported none.
///
/// The input is estimated from `request_bytes`, unless it contains audio or images. Each output event counts as at
/// least one token.
pub(crate) fn count(seen: &Seen, request_bytes: usize) -> Counted {
    let (usage, certainty) = usage(seen, request_bytes);
    let hour_cache_input = seen.usage.map_or(0, |reported| reported.hour_cache_input);
    let aside = Aside {
        hour_cache_input,
        searches: searches(seen.searched.billed),
        modalities: modalities(seen, &usage),
    };
    Counted { usage, aside, certainty }
}

/// Converts search counts to the type that pricing uses.
pub(crate) fn searches(made: tollgate_api::searches::Searches) -> Searches {
    let tollgate_api::searches::Searches { web, files } = made;
    Searches { web, files }
}

/// The audio and image tokens within `usage`.
fn modalities(seen: &Seen, usage: &Usage) -> Modalities {
    let tollgate_api::modalities::Modalities { audio, images } = seen.modalities;
    let tokens = |tollgate_api::modalities::Tokens { input, cached_input, output }| Tokens {
        input,
        cached_input,
        // Without reported usage, all output of a media response counts as media.
        output: if seen.usage.is_none() && seen.likely.is_some() { usage.output } else { output },
    };
    Modalities { audio: tokens(audio), images: tokens(images) }
}

/// Estimates the input tokens of a text request.
pub(crate) fn likely_input(request_bytes: usize) -> u64 {
    (request_bytes as u64).div_ceil(BYTES_PER_TOKEN)
}

fn usage(seen: &Seen, request_bytes: usize) -> (Usage, Certainty) {
    let passed = seen.output_events.max(seen.output_bytes.div_ceil(BYTES_PER_TOKEN));
    let passed = seen.likely.map_or(passed, |likely| likely.output.max(passed));
    let input = seen.likely.map_or_else(|| likely_input(request_bytes), |likely| likely.input);
    match seen.usage {
        _ if seen.free => (Usage::default(), Certainty::Reported),
        Some(reported) if seen.complete && reported.input > 0 => (converted(reported), Certainty::Reported),
        Some(reported) => {
            let mut usage = converted(reported);
            // Every request has input, so 0 means that the provider omitted the count.
            usage.input = if usage.input == 0 { input } else { usage.input };
            // Anthropic reports the input at the start of a stream. The output so far is at least what was observed.
            usage.output = if seen.complete { usage.output } else { usage.output.max(passed) };
            usage.total = usage.input.saturating_add(usage.output);
            (usage, Certainty::Estimated)
        }
        None => {
            let usage =
                Usage { input, output: passed, total: input.saturating_add(passed), ..Usage::default() };
            (usage, Certainty::Estimated)
        }
    }
}

fn converted(reported: tollgate_api::canonical::Usage) -> Usage {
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
pub(crate) fn reported(usage: Usage) -> tollgate_api::canonical::Usage {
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
    fn reported_usage_is_preferred_over_an_estimate() {
        let reported =
            tollgate_api::canonical::Usage { input: 10, output: 3, total: 13, ..Default::default() };
        let no_input = tollgate_api::canonical::Usage { input: 0, ..reported };
        let seen = |usage, complete, output_bytes, output_events| Seen {
            usage,
            complete,
            output_bytes,
            output_events,
            ..Seen::default()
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
            let (usage, got) = usage(&seen, 100);
            assert_eq!((usage.input, usage.output, got), (input, output, certainty), "{why}");
        }
    }
}
