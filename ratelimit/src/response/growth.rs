//! Grows a reservation while a response streams: decides when to extend it, by how much, and when to truncate the
//! response.
//!
//! ```text
//!  output tokens:  |── received ──|── in flight ──|── lead ──|
//!                  |─────────── generated ────────|
//! ```
//!
//! Tokens *in flight* are those that the provider would still generate, and bill, if it were cancelled now. The *lead*
//! is a safety margin, measured in streaming time: at 200 tokens per second, a lead of 1 s is 200 tokens.
//!
//! An extension is requested when the reservation no longer covers the generated tokens plus the lead. Each refusal
//! halves the lead, so that the next request is smaller, and each grant doubles it again. The response is truncated
//! when the reservation does not cover the generated tokens and even the smallest extension was refused.

use crate::fault::{self, PlantedFault};
use crate::time::NodeTime;

/// Time that a provider needs to stop generating after a cancellation.
/// Larger: streams are cut earlier. Smaller: they overrun their reservations.
const REACTION_MS: u64 = 100;
/// Chunks that may be in transit.
/// Larger: streams are cut earlier. Smaller: they overrun their reservations.
const CHUNKS_IN_TRANSIT: u64 = 2;
/// Lower bound of `tokens_in_flight`, for slow providers.
/// Larger: slow streams are cut earlier. Smaller: they overrun their reservations.
const MIN_TOKENS_IN_FLIGHT: u64 = 4;

/// Tokens that a provider generates before a cancellation takes effect, at `tokens_per_second` in chunks of up to
/// `chunk_tokens`.
pub fn tokens_in_flight(tokens_per_second: u64, chunk_tokens: u64) -> u64 {
    let while_reacting = tokens_per_second.saturating_mul(REACTION_MS) / 1_000;
    let in_transit = CHUNKS_IN_TRANSIT * chunk_tokens;
    (while_reacting + in_transit).max(MIN_TOKENS_IN_FLIGHT)
}

/// The smallest initial lead.
/// Larger: fewer streams fit a small budget. Smaller: they are cut before a new lease arrives.
const MIN_LEAD_MS: u64 = 1_000;
/// The largest lead.
/// Larger: fewer streams fit a budget. Smaller: a shorter stall of the cluster truncates them.
const MAX_LEAD_MS: u64 = 3_000;

/// The tokens that a first reservation should cover beyond the typical length, if the budget can spare them.
pub const fn lead_tokens(tokens_per_second: u64) -> u64 {
    tokens_per_second.saturating_mul(MAX_LEAD_MS) / 1_000
}

/// The streaming time that a lease should cover beyond a response's reservation, without reserving it. Larger: a lost
/// machine takes more with it. Smaller: a busy disk, which a new lease flushes three times, truncates streams.
const LEASED_AHEAD_MS: u64 = 15_000;

/// The tokens that the node's lease should cover beyond a response's reservation.
pub const fn leased_ahead_tokens(tokens_per_second: u64) -> u64 {
    tokens_per_second.saturating_mul(LEASED_AHEAD_MS) / 1_000
}

/// Delay before a refused extension is retried.
/// Larger: the lead runs out meanwhile. Smaller: refused streams keep the wallet busy.
const RETRY_MS: u64 = 50;
/// An extension adds at least the tokens received divided by this.
/// Larger: a long response needs many extensions. Smaller: it holds more than it uses.
const GROWTH_DIVISOR: u64 = 4;

/// Progress of a streaming response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamProgress {
    /// Output tokens received so far. An overestimate is safer than an underestimate.
    pub tokens: u64,
    /// Tokens in the largest chunk.
    pub largest_chunk: u64,
}

/// What the caller must do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrowthAction {
    /// Keep streaming.
    Continue,
    /// Extend the reservation to this total of output tokens.
    Reserve(u64),
    /// The reservation is about to run out, and an extension is pending. Pause the stream until it completes, or
    /// truncate the response if a grant is unlikely.
    Wait,
    /// Truncate the response: the tokens already generated use up the reservation.
    Truncate,
}

/// The state machine that extends one request's reservation.
#[derive(Clone, Copy, Debug)]
pub struct Growth {
    /// The output tokens that are reserved.
    reserved: u64,
    /// The maximum length of the response, in tokens. `u64::MAX` if no maximum is known.
    max_tokens: u64,
    tokens_per_second: u64,
    /// An extension request is pending.
    is_pending: bool,
    /// No extension is requested before this time.
    retry_at: NodeTime,
    /// The current lead.
    lead_ms: u64,
    /// The initial lead, to which `lead_ms` recovers after refusals.
    full_lead_ms: u64,
    /// The provider is expected to stop by itself at a limit. The reservation is then extended only after the received
    /// tokens exceed it, not in advance.
    has_output_limit: bool,
}

impl Growth {
    /// Starts with `reserved` output tokens of a response that may reach `max_tokens`. The initial lead is the time
    /// that those tokens last, from 1 s to 3 s.
    pub fn new(reserved: u64, max_tokens: u64, tokens_per_second: u64) -> Self {
        let lasts_ms = reserved.saturating_mul(1_000) / tokens_per_second.max(1);
        let lead_ms = lasts_ms.clamp(MIN_LEAD_MS, MAX_LEAD_MS);
        Self {
            reserved,
            max_tokens,
            tokens_per_second,
            is_pending: false,
            retry_at: NodeTime(0),
            lead_ms,
            full_lead_ms: lead_ms,
            has_output_limit: false,
        }
    }

    /// Starts a response whose provider received `reserved` as its output limit. If the provider exceeds the limit, the
    /// excess is reserved while the budget lasts.
    pub fn with_output_limit(reserved: u64, tokens_per_second: u64) -> Self {
        Self { has_output_limit: true, ..Self::new(reserved, u64::MAX, tokens_per_second) }
    }

    /// Output tokens currently reserved.
    pub const fn reserved(&self) -> u64 {
        self.reserved
    }

    /// The maximum length of the response, in tokens.
    pub const fn max_tokens(&self) -> u64 {
        self.max_tokens
    }

    /// How far the provider is ahead of the received tokens. These are the tokens in flight, which cannot go beyond the
    /// maximum length of the response.
    pub fn ahead(&self, progress: StreamProgress) -> u64 {
        if fault::planted(PlantedFault::EndedTooLate) {
            return 0;
        }
        tokens_in_flight(self.tokens_per_second, progress.largest_chunk)
            .min(self.max_tokens.saturating_sub(progress.tokens))
    }

    /// Decides the next action. After `Reserve`, report the result with `grown`, `refused` or `timed_out`.
    pub fn poll(&mut self, progress: StreamProgress, now: NodeTime) -> GrowthAction {
        if progress.tokens > self.max_tokens {
            // The maximum was wrong. Treat the response like one that has exceeded its output limit: it has no known
            // end, and is extended whenever it passes its reservation.
            self.max_tokens = u64::MAX;
            self.has_output_limit = true;
        }
        let is_fully_reserved = self.reserved >= self.max_tokens;
        let is_within_output_limit = self.has_output_limit && progress.tokens <= self.reserved;
        if is_fully_reserved || is_within_output_limit {
            return GrowthAction::Continue;
        }

        if self.is_pending {
            // Keep streaming while the extension is pending, but pause shortly before the reservation runs out. The
            // margin is half of the provider's reaction time. Without it, a slow refusal would come too late.
            let runs_out = progress.tokens + self.tokens_in_ms(REACTION_MS / 2) > self.reserved;
            return if runs_out { GrowthAction::Wait } else { GrowthAction::Continue };
        }

        let generated = progress.tokens + self.ahead(progress);
        let was_just_refused = now < self.retry_at;
        if was_just_refused && generated > self.reserved {
            // The reservation is used up, so there is no time to wait for the retry.
            return self.reserve_minimum_or_truncate(generated);
        }

        let lead = self.tokens_in_ms(self.lead_ms);
        if was_just_refused || generated + lead <= self.reserved {
            return GrowthAction::Continue;
        }
        self.is_pending = true;
        // Reserve a step beyond the lead, so that the next extension is not due at once. While refusals have reduced
        // the lead, the step is reduced with it.
        let has_full_lead = self.lead_ms == self.full_lead_ms;
        let step = if has_full_lead { lead.max(progress.tokens / GROWTH_DIVISOR) } else { lead };
        GrowthAction::Reserve((generated + lead + step).min(self.max_tokens))
    }

    /// Asks once for only the `generated` tokens, without a lead. If the lead is already 0, that is what was just
    /// refused.
    fn reserve_minimum_or_truncate(&mut self, generated: u64) -> GrowthAction {
        if self.lead_ms == 0 {
            return GrowthAction::Truncate;
        }
        self.lead_ms = 0;
        self.is_pending = true;
        GrowthAction::Reserve(generated)
    }

    /// Records that the reservation was extended to `to` tokens.
    pub fn grown(&mut self, to: u64) {
        self.is_pending = false;
        self.lead_ms = (2 * self.lead_ms + 1).min(self.full_lead_ms); // The 1 lets a lead of 0 recover.
        self.reserved = self.reserved.max(to);
    }

    /// Records that the extension was refused. A smaller one may still succeed.
    pub fn refused(&mut self, now: NodeTime) {
        self.is_pending = false;
        self.lead_ms /= 2;
        self.retry_at = now.plus(RETRY_MS);
    }

    /// Records that the cluster did not respond in time. This is retried like a refusal. But it says nothing about the
    /// budget, so the lead is not halved as long as the reservation still covers the generated tokens.
    pub fn timed_out(&mut self, progress: StreamProgress, now: NodeTime) {
        let lead_ms = self.lead_ms;
        self.refused(now);
        if progress.tokens + self.ahead(progress) <= self.reserved {
            self.lead_ms = lead_ms;
        }
    }

    fn tokens_in_ms(&self, ms: u64) -> u64 {
        self.tokens_per_second.saturating_mul(ms) / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    enum Do {
        Nothing,
        Grow(u64),
        Refuse,
    }
    use Do::{Grow, Nothing, Refuse};
    use GrowthAction::{Continue, Reserve, Truncate};

    #[test]
    #[rustfmt::skip]
    fn reservation_grows_ahead_of_output() {
        let steps = [
            // ms   arrived  what to do   then        why
            (0,     0,       Reserve(430),   Grow(430),  "a second's worth of lead, and as much again"),
            (10,    100,     Continue,        Nothing,    "there is enough"),
            (20,    300,     Reserve(730),   Refuse,     "soon there is not"),
            (30,    305,     Continue,        Nothing,    "nobody is asked again at once"),
            (80,    310,     Reserve(540),   Refuse,     "but a moment later, for less"),
            (140,   315,     Continue,        Nothing,    "half of the lead is there still"),
            (150,   360,     Reserve(490),   Nothing,    "and less again"),
            (160,   390,     Continue,        Nothing,    "the answer may come in time"),
            (170,   420,     Continue,        Refuse,     "as long as it is paid for"),
            (180,   430,     Reserve(460),   Refuse,     "nothing came: not even what is needed now?"),
            (190,   430,     Truncate,         Nothing,    "no, and the provider writes on"),
        ];
        let mut growth = Growth::new(50, 10_000, 200);
        for (ms, tokens, want, then, why) in steps {
            let now = NodeTime(1_000 + ms);
            assert_eq!(growth.poll(StreamProgress { tokens, largest_chunk: 5 }, now), want, "{why}");
            match then {
                Nothing => {}
                Grow(to) => growth.grown(to),
                Refuse => growth.refused(now),
            }
        }
    }

    #[test]
    fn output_past_the_limit_is_reserved_until_refused() {
        let mut growth = Growth::with_output_limit(20, 100);
        let poll = |growth: &mut Growth, tokens| {
            growth.poll(StreamProgress { tokens, largest_chunk: 1 }, NodeTime(1))
        };
        assert_eq!(poll(&mut growth, 20), GrowthAction::Continue, "it keeps to it");
        assert_eq!(poll(&mut growth, 21), GrowthAction::Reserve(233), "it does not");
        assert_eq!(poll(&mut growth, 22), GrowthAction::Wait, "an answer is on its way");
        growth.grown(233);
        assert_eq!(poll(&mut growth, 233), GrowthAction::Continue);
        assert_eq!(poll(&mut growth, 234), GrowthAction::Reserve(446));
        growth.refused(NodeTime(1));
        assert_eq!(poll(&mut growth, 235), GrowthAction::Reserve(247));
        growth.refused(NodeTime(1));
        assert_eq!(poll(&mut growth, 236), GrowthAction::Truncate);
    }

    #[test]
    fn stream_waits_for_a_slow_extension() {
        let mut growth = Growth::new(500, 10_000, 1_000);
        let mut poll = |tokens| growth.poll(StreamProgress { tokens, largest_chunk: 1 }, NodeTime(1));
        assert!(matches!(poll(300), Reserve(_)));
        assert_eq!((poll(450), poll(451)), (Continue, GrowthAction::Wait));
    }

    #[test]
    fn a_stall_within_the_lead_truncates_nothing() {
        let mut growth = Growth::new(lead_tokens(1_000), 100_000, 1_000);
        // One token per millisecond, and every extension times out after 250 ms.
        let mut asked_at = None;
        let truncated_at = (0..10_000).find(|ms| {
            let progress = StreamProgress { tokens: *ms, largest_chunk: 1 };
            let now = NodeTime(*ms);
            if asked_at.is_some_and(|at| *ms >= at + 250) {
                asked_at = None;
                growth.timed_out(progress, now);
            }
            let action = growth.poll(progress, now);
            if let Reserve(to) = action {
                assert!(*ms > 2_850 || to >= ms + 6_000, "the lead shrank at {ms} ms");
                asked_at = Some(*ms);
            }
            assert!(*ms > 2_900 || matches!(action, Continue | Reserve(_)), "{action:?} at {ms} ms");
            action == Truncate
        });
        assert!(truncated_at.is_some_and(|ms| ms <= 3_500), "{truncated_at:?}");
    }

    #[test]
    fn short_reservation_is_extended_before_truncating() {
        let mut growth = Growth::new(40, 10_000, 100);
        let progress = StreamProgress { tokens: 20, largest_chunk: 20 };
        assert_eq!(growth.poll(progress, NodeTime(1)), GrowthAction::Reserve(270));
        growth.grown(270);
        assert_eq!(growth.poll(progress, NodeTime(1)), GrowthAction::Continue);
    }

    #[test]
    fn output_past_the_maximum_extends_the_reservation() {
        let mut growth = Growth::new(50, 100, 100);
        let poll = |growth: &mut Growth, tokens| {
            growth.poll(StreamProgress { tokens, largest_chunk: 1 }, NodeTime(1))
        };
        assert_eq!(poll(&mut growth, 40), GrowthAction::Reserve(100), "the longest that it may be");
        growth.grown(100);
        assert_eq!(poll(&mut growth, 100), GrowthAction::Continue);
        assert_eq!(poll(&mut growth, 101), GrowthAction::Reserve(313));
        assert_eq!(poll(&mut growth, 102), GrowthAction::Wait);
    }

    #[test]
    fn full_length_reservation_is_not_extended() {
        let mut growth = Growth::new(20, 20, 1_000);
        assert_eq!(
            growth.poll(StreamProgress { tokens: 20, largest_chunk: 20 }, NodeTime(1)),
            GrowthAction::Continue
        );
        assert_eq!(growth.ahead(StreamProgress { tokens: 15, largest_chunk: 15 }), 5, "not past its end");
    }
}
