//! Grows a reservation while a response streams: decides when to extend it, by how much, and when to truncate the
//! response.
//!
//! ```text
//!  0 ──────── received ── ahead ──┬── lead ──▶ reserved      an extension is requested before the reservation runs out
//!                                 └ the response is truncated here if no extension was granted
//! ```

use crate::fault::{self, Fault};
use crate::time::NodeTime;

/// Time that a provider needs to stop generating after a cancellation.
const REACTION_MS: u64 = 100;
/// Chunks that may be in transit.
const ON_THEIR_WAY: u64 = 2;
/// Lower bound of `tokens_in_flight`, for slow providers.
const LEAST_AHEAD: u64 = 4;

/// Tokens that a provider generates before a cancellation takes effect, at `tokens_per_second` in chunks of up to
/// `chunk_tokens`.
pub fn meanwhile(pace: u64, piece: u64) -> u64 {
    (pace.saturating_mul(REACTION_MS) / 1_000 + ON_THEIR_WAY * piece).max(LEAST_AHEAD)
}
/// How early an extension is requested, so that other requests can release their reservations and new leases can
/// arrive.
const LEAD_MS: u64 = 1_000;
/// Delay before a refused extension is retried.
const AGAIN_MS: u64 = 50;

/// Progress of a streaming response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Arrived {
    /// Output tokens received so far. An overestimate is safer than an underestimate.
    pub tokens: u64,
    /// Tokens in the largest chunk.
    pub largest: u64,
}

/// What the caller must do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Keep streaming.
    GoOn,
    /// Extend the reservation to this total of output tokens.
    Hold(u64),
    /// Pause the stream until the pending extension completes. Truncate the response if the refusal is final.
    Wait,
    /// Truncate the response: the tokens already generated use up the reservation.
    End,
}

/// The state machine that extends one request's reservation.
#[derive(Clone, Copy, Debug)]
pub struct Growth {
    held: u64,
    longest: u64,
    pace: u64,
    /// An extension request is pending.
    is_asking: bool,
    /// No extension is requested before this time.
    again_at: NodeTime,
    /// How far ahead of the stream the next extension reaches.
    lead_ms: u64,
    /// The provider received an output limit.
    is_told: bool,
}

impl Growth {
    /// Starts with `reserved` output tokens of a response that may reach `max_tokens`.
    pub const fn new(held: u64, longest: u64, pace: u64) -> Self {
        Self {
            held,
            longest,
            pace,
            is_asking: false,
            again_at: NodeTime(0),
            lead_ms: LEAD_MS,
            is_told: false,
        }
    }

    /// For a provider that received `reserved` as its output limit. If it exceeds the limit, the excess is reserved
    /// while the budget lasts.
    pub const fn told(held: u64, pace: u64) -> Self {
        Self { is_told: true, ..Self::new(held, u64::MAX, pace) }
    }

    /// Output tokens currently reserved.
    pub const fn held(&self) -> u64 {
        self.held
    }

    /// The maximum length of the response, in tokens.
    pub const fn longest(&self) -> u64 {
        self.longest
    }

    /// Tokens that the provider may generate beyond those received, if it is cancelled now.
    pub fn ahead(&self, arrived: Arrived) -> u64 {
        if fault::planted(Fault::EndedTooLate) {
            return 0;
        }
        meanwhile(self.pace, arrived.largest).min(self.longest.saturating_sub(arrived.tokens))
    }

    /// Decides the next action.
    pub fn look(&mut self, arrived: Arrived, now: NodeTime) -> Step {
        if arrived.tokens > self.longest {
            // The provider exceeded the expected maximum.
            (self.longest, self.is_told) = (u64::MAX, true);
        }
        if self.held >= self.longest || (self.is_told && arrived.tokens <= self.held) {
            return Step::GoOn;
        }
        let (written, lead) = (arrived.tokens + self.ahead(arrived), self.in_ms(self.lead_ms));
        if self.is_asking {
            // A pending extension may use half of the provider's reaction time. With all of it, a slow refusal would
            // come too late.
            return if arrived.tokens + self.in_ms(REACTION_MS / 2) > self.held {
                Step::Wait
            } else {
                Step::GoOn
            };
        }
        if written > self.held && now < self.again_at {
            // An extension was just refused. A smaller one, for the immediate need, may still succeed.
            if std::mem::take(&mut self.lead_ms) == 0 {
                return Step::End;
            }
            self.is_asking = true;
            return Step::Hold(written);
        }
        if now < self.again_at || written + lead <= self.held {
            return Step::GoOn;
        }
        self.is_asking = true;
        // Extensions grow so that a long response needs few of them. After a refusal they shrink, down to the immediate
        // need.
        let more = if self.lead_ms == LEAD_MS { lead.max(arrived.tokens / 4) } else { lead };
        Step::Hold((written + lead + more).min(self.longest))
    }

    /// Records that the reservation was extended to `to` tokens.
    pub fn grown(&mut self, to: u64) {
        self.is_asking = false;
        self.lead_ms = (2 * self.lead_ms + 1).min(LEAD_MS);
        self.held = self.held.max(to);
    }

    /// Records that the extension was refused. A smaller one may still succeed.
    pub fn refused(&mut self, now: NodeTime) {
        self.is_asking = false;
        self.lead_ms /= 2;
        self.again_at = now.plus(AGAIN_MS);
    }

    fn in_ms(&self, ms: u64) -> u64 {
        self.pace.saturating_mul(ms) / 1_000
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
    use Step::{End, GoOn, Hold};

    #[test]
    #[rustfmt::skip]
    fn more_is_held_before_it_is_needed() {
        let steps = [
            // ms   arrived  what to do   then        why
            (0,     0,       Hold(430),   Grow(430),  "a second's worth of lead, and as much again"),
            (10,    100,     GoOn,        Nothing,    "there is enough"),
            (20,    300,     Hold(730),   Refuse,     "soon there is not"),
            (30,    305,     GoOn,        Nothing,    "nobody is asked again at once"),
            (80,    310,     Hold(540),   Refuse,     "but a moment later, for less"),
            (140,   315,     GoOn,        Nothing,    "half of the lead is there still"),
            (150,   360,     Hold(490),   Nothing,    "and less again"),
            (160,   390,     GoOn,        Nothing,    "the answer may come in time"),
            (170,   420,     GoOn,        Refuse,     "as long as it is paid for"),
            (180,   430,     Hold(460),   Refuse,     "nothing came: not even what is needed now?"),
            (190,   430,     End,         Nothing,    "no, and the provider writes on"),
        ];
        let mut growth = Growth::new(50, 10_000, 200);
        for (ms, tokens, want, then, why) in steps {
            let now = NodeTime(1_000 + ms);
            assert_eq!(growth.look(Arrived { tokens, largest: 5 }, now), want, "{why}");
            match then {
                Nothing => {}
                Grow(to) => growth.grown(to),
                Refuse => growth.refused(now),
            }
        }
    }

    #[test]
    fn a_provider_that_does_not_keep_to_its_bound_is_paid_while_there_is_something() {
        let mut growth = Growth::told(20, 100);
        let look = |growth: &mut Growth, tokens| growth.look(Arrived { tokens, largest: 1 }, NodeTime(1));
        assert_eq!(look(&mut growth, 20), Step::GoOn, "it keeps to it");
        assert_eq!(look(&mut growth, 21), Step::Hold(233), "it does not");
        assert_eq!(look(&mut growth, 22), Step::Wait, "an answer is on its way");
        growth.grown(233);
        assert_eq!(look(&mut growth, 233), Step::GoOn);
        assert_eq!(look(&mut growth, 234), Step::Hold(446));
        growth.refused(NodeTime(1));
        assert_eq!(look(&mut growth, 235), Step::Hold(247));
        growth.refused(NodeTime(1));
        assert_eq!(look(&mut growth, 236), Step::End);
    }

    #[test]
    fn a_slow_question_does_not_use_up_the_hold() {
        let mut growth = Growth::new(500, 10_000, 1_000);
        let mut look = |tokens| growth.look(Arrived { tokens, largest: 1 }, NodeTime(1));
        assert!(matches!(look(300), Hold(_)));
        assert_eq!((look(450), look(451)), (GoOn, Step::Wait));
    }

    #[test]
    fn a_short_hold_is_no_end_before_somebody_was_asked() {
        let mut growth = Growth::new(40, 10_000, 100);
        let arrived = Arrived { tokens: 20, largest: 20 };
        assert_eq!(growth.look(arrived, NodeTime(1)), Step::Hold(270));
        growth.grown(270);
        assert_eq!(growth.look(arrived, NodeTime(1)), Step::GoOn);
    }

    #[test]
    fn who_gets_longer_than_it_may_is_paid_while_there_is_something() {
        let mut growth = Growth::new(50, 100, 100);
        let look = |growth: &mut Growth, tokens| growth.look(Arrived { tokens, largest: 1 }, NodeTime(1));
        assert_eq!(look(&mut growth, 40), Step::Hold(100), "the longest that it may be");
        growth.grown(100);
        assert_eq!(look(&mut growth, 100), Step::GoOn);
        assert_eq!(look(&mut growth, 101), Step::Hold(313));
        assert_eq!(look(&mut growth, 102), Step::Wait);
    }

    #[test]
    fn what_can_not_get_longer_is_left_alone() {
        let mut growth = Growth::new(20, 20, 1_000);
        assert_eq!(growth.look(Arrived { tokens: 20, largest: 20 }, NodeTime(1)), Step::GoOn);
        assert_eq!(growth.ahead(Arrived { tokens: 15, largest: 15 }), 5, "not past its end");
    }
}
