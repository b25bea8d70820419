//! A token bucket that refills `limit` per `period_ms` at a steady rate, up to a capacity of `burst`.
//!
//! The arithmetic is exact. Fractions of a unit are carried as a remainder, so the result does not depend on how often
//! the bucket is refilled. The remainder is independent of the limit and survives a change of the limit.
//!
//! To *refill* is to refill: to add to the total that the bucket has ever allowed.

use serde::{Deserialize, Serialize};

use crate::invalid::InvalidField;
use crate::time::Timestamp;
use crate::unit::{Amount, MAX_AMOUNT};

/// The longest period: a hundred years.
/// Larger: times come closer to overflowing. Smaller: existing budgets become invalid.
const MAX_PERIOD_MS: u64 = 100 * 366 * 24 * 60 * 60 * 1000;

/// A rolling window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rolling {
    /// The time in which the budget's limit is refilled.
    pub period_ms: u64,
    /// The most that can be spendable at once, including leased amounts.
    pub burst: Amount,
}

/// A bucket's refill state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefillProgress {
    /// The time of the last refill.
    pub upto: Timestamp,
    /// The fraction of a unit left over from the last refill, in units of 1/`period_ms`.
    pub remainder: u64,
}

/// The part of a bucket that one party refills, while others refill the rest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SubBucket {
    /// The amount that would be refilled per period if the part had the whole burst.
    pub(crate) limit: Amount,
    /// The part's share of the burst.
    pub(crate) capacity: Amount,
}

impl Rolling {
    /// Returns the amount refilled between `state.upto` and `at`, capped at `headroom`, which is the burst minus the
    /// free and outstanding amounts. The excess is lost. Call this before the limit or the free amount changes.
    pub fn refill(
        &self,
        limit: Amount,
        state: &mut RefillProgress,
        at: Timestamp,
        headroom: Amount,
    ) -> Amount {
        self.refill_for(SubBucket { limit, capacity: self.burst }, state, at, headroom)
    }

    /// Like [`Rolling::refill`], for a part of the bucket. A part refills at the fraction of the rate that `capacity`
    /// is of the burst, so that all parts together refill no faster than the whole.
    pub(crate) fn refill_for(
        &self,
        SubBucket { limit, capacity }: SubBucket,
        state: &mut RefillProgress,
        at: Timestamp,
        headroom: Amount,
    ) -> Amount {
        // Amounts are counted in fractions of a unit, of which `period_ms` make one unit.
        let mut fractions = u128::from(limit) * u128::from(at.since(state.upto));
        if capacity < self.burst {
            fractions = fractions.saturating_mul(u128::from(capacity)) / u128::from(self.burst);
        }
        let fractions = fractions + u128::from(state.remainder);
        let period = u128::from(self.period_ms.max(1));
        state.upto = state.upto.max(at);

        match (Amount::try_from(fractions / period), u64::try_from(fractions % period)) {
            (Ok(refilled), Ok(remainder)) if refilled < headroom => {
                state.remainder = remainder;
                refilled
            }
            // A full bucket does not accumulate fractions either.
            _ => {
                state.remainder = 0;
                headroom
            }
        }
    }

    /// The earliest time, `at` or later, by which `missing` will have been refilled since `state`.
    pub fn available_at(
        &self,
        limit: Amount,
        state: &RefillProgress,
        at: Timestamp,
        missing: Amount,
    ) -> Timestamp {
        // Count in fractions of a unit, as `refill_for` does. Each millisecond refills `limit` of them.
        let fractions = u128::from(missing) * u128::from(self.period_ms);
        let lacking = fractions.saturating_sub(u128::from(state.remainder));
        if lacking == 0 {
            return at;
        }
        if limit == 0 {
            return Timestamp::NEVER;
        }
        let wait_ms = u64::try_from(lacking.div_ceil(u128::from(limit))).unwrap_or(u64::MAX);
        state.upto.plus(wait_ms).max(at)
    }

    /// Validates the window.
    pub(super) fn check(&self) -> Result<(), InvalidField> {
        if !(1..=MAX_PERIOD_MS).contains(&self.period_ms) {
            let expected = format!("1 to {MAX_PERIOD_MS} ms, not {}", self.period_ms);
            return Err(InvalidField::new("period", expected));
        }
        if !(1..=MAX_AMOUNT).contains(&self.burst) {
            return Err(InvalidField::new("burst", format!("1 to {MAX_AMOUNT}, not {}", self.burst)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_rng::TestRng;

    /// 100 in a second, at most 30 at once.
    const ROLLING: Rolling = Rolling { period_ms: 1_000, burst: 30 };

    #[test]
    #[rustfmt::skip]
    fn refills_steadily_up_to_capacity() {
        let rows = [
            // limit, remainder, after_ms, room, refilled, left, why
            (    100,         0,        0,   30,      0,    0, "no time, nothing"),
            (    100,         0,        9,   30,      0,  900, "less than one is carried"),
            (    100,       900,        1,   30,      1,    0, "until it is one"),
            (    100,         0,      155,   30,     15,  500, "15.5"),
            (    100,         0,      305,   30,     30,    0, "full: the half is lost"),
            (    100,         0,      300,   30,     30,    0, "full to the moment"),
            (    100,       500,      900,    0,      0,    0, "a full bucket carries nothing"),
            (      0,       500,      900,   30,      0,  500, "no rate, nothing; what was carried stays"),
            (MAX_AMOUNT,   999, u64::MAX,   30,     30,    0, "the largest numbers fit"),
            (u64::MAX,      999, u64::MAX, u64::MAX, u64::MAX, 0, "whatever comes"),
        ];
        for (limit, remainder, after_ms, headroom, refilled, left, why) in rows {
            let mut state = RefillProgress { upto: Timestamp(0), remainder };
            assert_eq!(ROLLING.refill(limit, &mut state, Timestamp(after_ms), headroom), refilled, "{why}");
            assert_eq!(state, RefillProgress { upto: Timestamp(after_ms), remainder: left }, "{why}");
        }
        let mut state = RefillProgress { upto: Timestamp(70), remainder: 5 };
        assert_eq!(ROLLING.refill(100, &mut state, Timestamp(60), 30), 0, "time does not run backwards");
        assert_eq!(state, RefillProgress { upto: Timestamp(70), remainder: 5 }, "nor is it taken back");
    }

    #[test]
    #[rustfmt::skip]
    fn available_at_is_the_earliest_instant() {
        let rows = [
            // limit, remainder, missing, when, why
            (    100,         0,       0,    5, "nothing is missing"),
            (    100,         0,       1,   10, "10 ms each"),
            (    100,       900,       1,    5, "already there by now"),
            (      3,         0,       1,  334, "rounded up: 333 ms make 0.999"),
            (      3,         2,       1,  333, "which a carried part makes good"),
            (      0,         0,       1, u64::MAX, "never"),
            (      1,         0, u64::MAX, u64::MAX, "not in any time that can be told"),
        ];
        for (limit, remainder, missing, when, why) in rows {
            let state = RefillProgress { upto: Timestamp(0), remainder };
            let got = ROLLING.available_at(limit, &state, Timestamp(5), missing);
            assert_eq!(got, Timestamp(when), "{why}");
            if got > Timestamp(5) && got < Timestamp::NEVER {
                let refilled = |at: u64| ROLLING.refill(limit, &mut state.clone(), Timestamp(at), u64::MAX);
                assert!(refilled(got.0) >= missing && refilled(got.0 - 1) < missing, "{why}");
            }
        }
    }

    #[test]
    fn refill_is_independent_of_polling_frequency() {
        let mut rng = TestRng(1);
        for round in 0..300 {
            let rolling = Rolling { period_ms: 1 + rng.below(100_000), burst: MAX_AMOUNT };
            let limit = 1 + rng.below(1 << (round % 40));
            let mut often = RefillProgress::default();
            let mut once = RefillProgress::default();
            let mut at = 0;
            let mut refilled = 0;
            for _ in 0..50 {
                at += rng.below(2_000);
                refilled += rolling.refill(limit, &mut often, Timestamp(at), u64::MAX);
            }
            assert_eq!(refilled, rolling.refill(limit, &mut once, Timestamp(at), u64::MAX), "round {round}");
            assert_eq!(often, once, "round {round}");
            assert_eq!(
                u128::from(refilled),
                u128::from(limit) * u128::from(at) / u128::from(rolling.period_ms)
            );
        }
    }

    /// The token bucket guarantee: spend in any interval is at most the burst plus the refill.
    #[test]
    fn in_any_interval_no_more_is_spent_than_burst_and_rate_allow() {
        let mut rng = TestRng(2);
        for round in 0..200 {
            let rolling = Rolling { period_ms: 1 + rng.below(5_000), burst: 1 + rng.below(50) };
            let limit = 1 + rng.below(200);
            let mut at = 0;
            let mut free = rolling.burst;
            let mut state = RefillProgress::default();
            let mut spends = Vec::new();
            for _ in 0..60 {
                at += rng.below(400);
                free += rolling.refill(limit, &mut state, Timestamp(at), rolling.burst - free);
                let spent = rng.below(free + 1);
                free -= spent;
                spends.push((at, spent));
            }
            for from in 0..spends.len() {
                let mut sum = 0;
                for (until, spent) in &spends[from..] {
                    sum += spent;
                    let allowed = u128::from(rolling.burst) * u128::from(rolling.period_ms)
                        + u128::from(limit) * u128::from(until - spends[from].0);
                    assert!(u128::from(sum) * u128::from(rolling.period_ms) <= allowed, "round {round}");
                }
            }
        }
    }

    #[test]
    fn a_change_of_the_limit_keeps_what_was_minted() {
        let mut state = RefillProgress::default();
        assert_eq!(ROLLING.refill(100, &mut state, Timestamp(155), 1_000), 15, "15.5 by the old limit");
        assert_eq!(
            ROLLING.refill(10, &mut state, Timestamp(205), 1_000),
            1,
            "the half and another by the new one"
        );
        assert_eq!(state.remainder, 0);
    }
}
