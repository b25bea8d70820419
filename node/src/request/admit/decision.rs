//! The reservation decision: how many output tokens to reserve for a request, and how to keep the response within them.
//!
//! | budgets | response | first choice | fallbacks |
//! | --- | --- | --- | --- |
//! | ample | any | the max length | |
//! | scarce | can be stopped | the p90 length, extended while it streams | the median; finally all that is left, as a cap |
//! | scarce | cannot be stopped | a share of what is left, as a cap | the p90 length, then the median |
//!
//! The caller tries a shorter length only if the longer one is unavailable for the rest of the window. If other
//! requests have only reserved the quota, the caller waits instead, because a short reservation truncates the response.

use std::ops::RangeInclusive;

use smallvec::{SmallVec, smallvec};
use tollgate_ratelimit::response::{DeliveryMode, has_headroom};
use tollgate_ratelimit::unit::Amount;

/// The p90 and median lengths assumed for an unknown model. They are small so that a small budget serves several requests at
/// once; reservations grow as needed.
const DEFAULT_LENGTHS: [u64; 2] = [64, 32];
/// The Responses API rejects a lower cap, and a shorter response is useless.
const MIN_CAP: u64 = 16;
/// A capped response gets 1/N of the remaining budget, which leaves some for other requests.
const SHARE: u64 = 8;
/// Replaces `SHARE` when no other request is using the budget.
const SHARE_ALONE: u64 = 2;
/// While response lengths are unknown, no cap is lower than 1/N of the remaining budget.
const MIN_SHARE: u64 = 16;

/// One amount for each budget that covers the request.
pub(super) type Amounts = SmallVec<[Amount; 8]>;
/// Reservation sizes to try, longest first.
pub(super) type ReservationSizes = SmallVec<[ReservationSize; 3]>;

/// The size of a reservation, and how it is enforced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReservationSize {
    /// Output tokens of one response.
    pub(super) length: u64,
    pub(super) control: OutputControl,
}

/// How a response is kept within its reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutputControl {
    /// The max length is reserved, or no budget limits the length.
    Full,
    /// The reservation grows while the response streams. The response is truncated when the budget runs out.
    Growing,
    /// The upstream receives the length as its output cap.
    Capped,
}

/// What a request may use.
pub(super) struct Demand {
    /// The max length of the response, in tokens.
    pub(super) max_length: u64,
    pub(super) is_streamed: bool,
    pub(super) limits: Limited,
    /// None until the input has been counted.
    pub(super) history: Option<History>,
}

/// What the enforced budgets limit. Each level includes those before it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Limited {
    Requests,
    Input,
    Output,
}

/// What is known from earlier and concurrent requests.
#[derive(Clone, Copy)]
pub(super) struct History {
    /// The p90 and median response lengths, once enough responses were seen.
    pub(super) typical_lengths: [Option<u64>; 2],
    /// Tokens that the provider generates before it reacts to a disconnect.
    pub(super) tokens_in_flight: u64,
    /// Whether the upstream streams, so that the gateway can stop the response.
    pub(super) is_stoppable: bool,
    /// Whether no other request has reserved or is waiting for the same budgets.
    pub(super) is_alone: bool,
}

/// The budgets that cover a request, by index. These are functions because an ample budget needs few of the values.
pub(super) struct Budgets<'a> {
    /// What the request costs each budget with a response of this length.
    pub(super) cost: &'a dyn Fn(u64) -> Amounts,
    /// None for a shadow budget, which never refuses.
    pub(super) balance: &'a dyn Fn(usize, Balance) -> Option<Amount>,
    /// Whether the budget reserves tokens or money, not just one unit per request.
    pub(super) counts_usage: &'a dyn Fn(usize) -> bool,
}

/// Ways to measure what a budget has left.
#[derive(Clone, Copy)]
pub(super) enum Balance {
    /// Unspent in this node's leases.
    Leased,
    /// This node's share of what remains after the waiting requests.
    Spare,
    /// All that this node could get.
    Remaining,
}

/// Decides what to reserve. An empty result means: count the input and decide again.
pub(super) fn decide(demand: &Demand, budgets: &Budgets<'_>) -> ReservationSizes {
    let max_length = demand.max_length;
    match (demand.limits, demand.history) {
        (Limited::Input | Limited::Output, None) if !budgets.are_ample(demand) => ReservationSizes::new(),
        (Limited::Output, Some(history)) if history.is_stoppable => growing(max_length, &history, budgets),
        (Limited::Output, Some(history)) => capped(max_length, &history, budgets),
        (Limited::Requests | Limited::Input | Limited::Output, _) => {
            smallvec![ReservationSize { length: max_length, control: OutputControl::Full }]
        }
    }
}

fn growing(max_length: u64, history: &History, budgets: &Budgets<'_>) -> ReservationSizes {
    let [p90, median] = [0, 1].map(|index| {
        history.typical_lengths[index].unwrap_or(DEFAULT_LENGTHS[index]) + history.tokens_in_flight
    });
    let mut sizes = descending([p90, median], max_length, OutputControl::Growing);
    // The last choice takes all that is left, but no less than the median. It is tried even if it seems unaffordable:
    // other nodes' leases are not visible here, so only the leader's refusal is final.
    let min = history.typical_lengths[1].unwrap_or(0).max(MIN_CAP);
    let affordable = longest_affordable(min..=median, |length| budgets.can_afford(length));
    if sizes.iter().all(|longer| longer.length > affordable) {
        sizes.push(ReservationSize { length: affordable, control: OutputControl::Capped });
    }
    sizes
}

fn capped(max_length: u64, history: &History, budgets: &Budgets<'_>) -> ReservationSizes {
    let share = if history.is_alone { SHARE_ALONE } else { SHARE };
    let mut fair = max_length;
    let takes_all = history.is_alone && budgets.fits_share(fair, 1);
    while !takes_all && fair > MIN_CAP && !budgets.fits_share(fair, share) {
        fair = (fair / 2).max(MIN_CAP);
    }
    if let [Some(p90), Some(median)] = history.typical_lengths {
        return descending(
            [fair.max(p90), p90.max(MIN_CAP), median.max(MIN_CAP)],
            max_length,
            OutputControl::Capped,
        );
    }
    // Response lengths are unknown. Waiting until the first responses reveal them is better than a very low cap.
    let can_afford = |length| budgets.can_afford(length);
    let min = if history.is_alone {
        longest_affordable(MIN_CAP..=DEFAULT_LENGTHS[0] + 1, can_afford)
    } else {
        DEFAULT_LENGTHS[0].max(longest_affordable(MIN_CAP..=max_length, can_afford) / MIN_SHARE)
    };
    descending([fair.max(min)], max_length, OutputControl::Capped)
}

fn descending<const N: usize>(
    lengths: [u64; N],
    max_length: u64,
    control: OutputControl,
) -> ReservationSizes {
    let mut lengths = lengths.map(|length| length.min(max_length));
    lengths.sort_unstable_by(|one, other| other.cmp(one));
    let to_size = |length| ReservationSize {
        length,
        control: if length == max_length { OutputControl::Full } else { control },
    };
    let mut sizes: ReservationSizes = lengths.into_iter().map(to_size).collect();
    sizes.dedup();
    sizes
}

impl Budgets<'_> {
    /// Whether every budget has far more than the request's max cost.
    fn are_ample(&self, demand: &Demand) -> bool {
        let is_incremental = demand.is_streamed || demand.limits != Limited::Output;
        let delivery = if is_incremental { DeliveryMode::Streaming } else { DeliveryMode::NonStreaming };
        (self.cost)(demand.max_length).into_iter().enumerate().all(|(index, cost)| {
            let is_ample = |balance| {
                (self.balance)(index, balance).is_none_or(|left| has_headroom(cost, left, delivery))
            };
            !(self.counts_usage)(index) || is_ample(Balance::Leased) || is_ample(Balance::Spare)
        })
    }

    /// Whether the output costs at most `1 / share` of what is spare after paying for the input.
    fn fits_share(&self, length: u64, share: u64) -> bool {
        let costs = (self.cost)(0).into_iter().zip((self.cost)(length));
        costs.enumerate().all(|(index, (input, total))| {
            let fits = |spare: Amount| total.saturating_sub(input) <= spare.saturating_sub(input) / share;
            (self.balance)(index, Balance::Spare).is_none_or(fits)
        })
    }

    fn can_afford(&self, length: u64) -> bool {
        let mut costs = (self.cost)(length).into_iter().enumerate();
        costs.all(|(index, cost)| (self.balance)(index, Balance::Remaining).is_none_or(|left| cost <= left))
    }
}

/// Binary search for the longest affordable length, excluding the end of the range. Returns the start if no length is
/// affordable.
pub(super) fn longest_affordable(lengths: RangeInclusive<u64>, can_afford: impl Fn(u64) -> bool) -> u64 {
    let (mut low, mut high) = (*lengths.start(), *lengths.end());
    while low + 1 < high {
        let middle = u64::midpoint(low, high);
        if can_afford(middle) { low = middle } else { high = middle }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::OutputControl::{Capped, Full, Growing};
    use super::*;

    /// Decides for one token budget. `left` is None for a shadow budget.
    fn decided(demand: &Demand, input: u64, left: Option<u64>) -> Vec<(u64, OutputControl)> {
        let budgets = Budgets {
            cost: &|length| smallvec![input + length],
            balance: &|_, balance| left.map(|left| if matches!(balance, Balance::Leased) { 0 } else { left }),
            counts_usage: &|_| true,
        };
        decide(demand, &budgets).iter().map(|one| (one.length, one.control)).collect()
    }

    #[test]
    fn input_is_counted_only_when_a_budget_is_scarce() {
        let (whole, count) = (&[(1_000, Full)][..], &[][..]);
        #[rustfmt::skip]
        let rows = [
            // limits           input      left             expected  why
            (Limited::Output,   500,       Some(1_000_000), whole,    "ample"),
            (Limited::Output,   500,       Some(1_600),     count,    "affordable, but it would starve others"),
            (Limited::Output,   2_000_000, Some(1_000_000), count,    "the body has far more bytes than tokens"),
            (Limited::Input,    500,       Some(100),       count,    "an input limit needs the count too"),
            (Limited::Requests, 500,       Some(0),         whole,    "a count changes nothing for a request limit"),
            (Limited::Output,   500,       None,            whole,    "a shadow budget never binds"),
        ];
        for (limits, input, left, expected, why) in rows {
            let demand = Demand { max_length: 1_000, is_streamed: false, limits, history: None };
            assert_eq!(decided(&demand, input, left), expected, "{why}");
        }
    }

    /// Max length, usual lengths, remaining budget, whether others compete; the sizes if the response can be stopped, and
    /// if it cannot.
    type Case<'a> =
        (u64, [Option<u64>; 2], u64, bool, &'a [(u64, OutputControl)], &'a [(u64, OutputControl)], &'a str);

    #[test]
    fn a_scarce_budget_gets_descending_sizes() {
        let typical_lengths = [Some(400), Some(100)];
        #[rustfmt::skip]
        let rows: [Case<'_>; 12] = [
            (64_000, typical_lengths,        50_000,  false, &[(410, Growing), (110, Growing), (109, Capped)], &[(16_000, Capped), (400, Capped), (100, Capped)], "alone it gets up to half"),
            (64_000, typical_lengths,        100_000, true,  &[(410, Growing), (110, Growing), (109, Capped)], &[(8_000, Capped), (400, Capped), (100, Capped)],  "others compete"),
            (64_000, [None, None], 100_000, true,  &[(74, Growing), (42, Growing), (41, Capped)],    &[(8_000, Capped)],                                "unknown lengths"),
            (200,    typical_lengths,        100_000, true,  &[(200, Full), (110, Growing), (109, Capped)],   &[(200, Full), (100, Capped)],                    "never above the client's cap"),
            (64_000, typical_lengths,        800,     true,  &[(410, Growing), (110, Growing), (109, Capped)], &[(400, Capped), (100, Capped)],                   "little is left"),
            (64_000, typical_lengths,        105,     true,  &[(410, Growing), (110, Growing), (105, Capped)], &[(400, Capped), (100, Capped)],                   "the last of the budget"),
            (64_000, typical_lengths,        50,      true,  &[(410, Growing), (110, Growing), (100, Capped)], &[(400, Capped), (100, Capped)],                   "other nodes may have enough"),
            (64_000, [None, None], 30,      true,  &[(74, Growing), (42, Growing), (30, Capped)],    &[(64, Capped)],                                   "it may be enough"),
            (64_000, [None, None], 50,      false, &[(74, Growing), (42, Growing), (41, Capped)],    &[(50, Capped)],                                   "no other response will show the lengths"),
            (64_000, [None, None], 400,     true,  &[(74, Growing), (42, Growing), (41, Capped)],    &[(64, Capped)],                                   "a small budget for many"),
            (500,    typical_lengths,        800,     false, &[(410, Growing), (110, Growing), (109, Capped)], &[(500, Full), (400, Capped), (100, Capped)],     "alone it gets its full cap"),
            (5,      typical_lengths,        800,     true,  &[(5, Full)],                                    &[(5, Full)],                                     "a short response is reserved in full"),
        ];
        for (max_length, typical_lengths, left, has_others, if_stoppable, otherwise, why) in rows {
            for (is_stoppable, expected) in [(true, if_stoppable), (false, otherwise)] {
                let history = Some(History {
                    typical_lengths,
                    tokens_in_flight: 10,
                    is_stoppable,
                    is_alone: !has_others,
                });
                let demand =
                    Demand { max_length, is_streamed: is_stoppable, limits: Limited::Output, history };
                assert_eq!(decided(&demand, 0, Some(left)), expected, "{why}");
                assert_eq!(decided(&demand, 7_000, Some(left + 7_000)), expected, "after the input: {why}");
            }
        }
    }
}
