//! The reservation decision: how many output tokens to reserve for a request, and how to keep the response within them.
//!
//! All lengths are in output tokens. A budget is *ample* if it has far more left than the request's max cost, and
//! *scarce* otherwise. If all budgets are ample, the max length is reserved. Otherwise less is reserved, in one of two
//! ways:
//!
//! - A *growing* reservation starts small and is extended while the response streams. That requires a response that the
//!   gateway can stop when the budget runs out.
//! - A *capped* reservation has a fixed length, which is sent to the upstream as the response's max length (its *cap*).
//!
//! The decision is a list of sizes to try in turn. For scarce budgets, they are:
//!
//! | response | first choice | fallbacks |
//! | --- | --- | --- |
//! | can be stopped | the p90 length plus a lead, growing | the p90; the median; all that is left, capped |
//! | can be stopped, but competes with large reservations | a safe length, growing | all that is left, capped |
//! | cannot be stopped | a fraction of what is left, capped | a safe length, or all that is left if that is less |
//!
//! A *lead* is output that is reserved ahead of the response, so that it can go on while its reservation is extended. A
//! *safe length* is one that hardly any response exceeds. A *large reservation* is far above what its request is likely
//! to use. A *share* in this file is a fraction of a balance, not a lease.
//!
//! If the missing quota is reserved by other requests but not yet spent, the caller waits instead of trying a length
//! that may be too short, because a short reservation truncates the response.

use std::ops::RangeInclusive;

use smallvec::SmallVec;
use tollgate_ratelimit::response::{DeliveryMode, has_headroom};
use tollgate_ratelimit::unit::Amount;

/// The p90 and median lengths assumed for an unknown model. They are small so that a small budget serves several
/// requests at once. Reservations grow as needed.
const DEFAULT_P90_LENGTH: u64 = 64;
const DEFAULT_MEDIAN_LENGTH: u64 = 32;
/// The Responses API rejects a lower cap, and a shorter response is useless.
const MIN_CAP: u64 = 16;
/// A capped response gets 1/N of the remaining budget, which leaves some for other requests.
const CAP_DIVISOR: u64 = 8;
/// Replaces `CAP_DIVISOR` when no other request is using the budget.
const CAP_DIVISOR_ALONE: u64 = 2;
/// A growing reservation gets as much lead as keeps its output within 1/N of the remaining budget.
const LEAD_DIVISOR: u64 = 64;
/// A request is sent without a lower cap if its max length costs at most 1/N of the remaining budget.
const UNCHANGED_DIVISOR: u64 = 4;
/// The safe length while response lengths are unknown. OpenAI advises to leave this much for reasoning and output.
/// <https://developers.openai.com/api/docs/guides/reasoning>
const DEFAULT_SAFE_LENGTH: u64 = 25_000;
/// If lengths vary, the safe length is N times the longest response so far, and at least `MIN_SAFE_LENGTH`.
const SAFETY_FACTOR: u64 = 4;
const MIN_SAFE_LENGTH: u64 = 8_192;
/// If lengths hardly vary, the safe length is only N times the longest response so far.
const UNIFORM_SAFETY_FACTOR: u64 = 2;

/// One amount for each budget that covers the request.
pub(super) type Amounts = SmallVec<Amount, 8>;
/// Reservation sizes to try, longest first.
pub(super) type ReservationSizes = SmallVec<ReservationSize, 4>;

/// The size of a reservation, and how it is enforced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReservationSize {
    /// Output tokens of one response.
    pub(super) length: u64,
    pub(super) control: OutputControl,
    /// Whether the next, smaller size is also enough, so that this size is not worth a long wait.
    pub(super) is_generous: bool,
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
    /// `None` in the first decision, which uses only an upper bound of the input. It is set once the input has been
    /// counted.
    pub(super) history: Option<History>,
}

/// What the enforced budgets count: only requests, also input tokens, or also output tokens.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Limited {
    Requests,
    Input,
    Output,
}

/// What is known from earlier and concurrent requests.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct History {
    /// The p90 response length, once enough responses were seen.
    pub(super) p90_length: Option<u64>,
    /// The median response length, once enough responses were seen.
    pub(super) median_length: Option<u64>,
    /// The longest recent response.
    pub(super) longest: Option<u64>,
    pub(super) has_uniform_lengths: bool,
    /// The longest length to consider. It is lowered each time the cluster refuses a length.
    pub(super) ceiling: u64,
    /// Tokens that the provider generates before it reacts to a disconnect.
    pub(super) tokens_in_flight: u64,
    /// The full lead: enough tokens for the response to continue while the cluster stalls.
    pub(super) lead_tokens: u64,
    /// The part of the lead that every growing reservation includes: the tokens that the provider generates while a
    /// slow cluster grants a lease.
    pub(super) min_lead_tokens: u64,
    /// Whether the gateway sees all billed output and can stop it.
    pub(super) is_stoppable: bool,
    /// Whether recent requests have reserved far more of these budgets than they used. Such a request can take the
    /// quota that a small reservation needs to grow.
    pub(super) has_large_reservations: bool,
    /// Whether the actual input is likely to be far below its upper bound.
    pub(super) has_loose_input: bool,
    /// Whether no other request has reserved or is waiting for the same budgets.
    pub(super) is_alone: bool,
}

/// The budgets that cover a request, by index. The fields are functions so that values are computed only on demand: an
/// ample budget needs few of them.
pub(super) struct Budgets<'a> {
    /// What the request costs each budget with a response of this length.
    pub(super) cost: &'a dyn Fn(u64) -> Amounts,
    /// What the budget at an index has left. `None` for a shadow budget, which only records usage and never refuses.
    pub(super) balance: &'a dyn Fn(usize, Balance) -> Option<Amount>,
    /// Whether the budget reserves tokens or money, not just one unit per request.
    pub(super) counts_usage: &'a dyn Fn(usize) -> bool,
}

/// Ways to measure what a budget has left.
#[derive(Clone, Copy)]
pub(super) enum Balance {
    /// Unspent in this node's leases.
    Leased,
    /// This node's portion of `Available`.
    NodeShare,
    /// What this node could reserve, minus what its waiting requests need.
    Available,
    /// All that is not spent, including what other nodes have leased and other requests have reserved.
    Unspent,
    /// The whole limit.
    Limit,
}

/// Decides what to reserve. An empty result means: count the input and decide again.
pub(super) fn decide(demand: &Demand, budgets: &Budgets<'_>) -> ReservationSizes {
    let max_length = demand.max_length;
    match (demand.limits, demand.history) {
        // A budget is scarce, so the upper bound of the input is too rough.
        (Limited::Input | Limited::Output, None) if !budgets.are_ample(demand) => ReservationSizes::new(),
        (Limited::Output, Some(history)) if history.is_stoppable && !history.has_large_reservations => {
            growing(max_length, &history, budgets)
        }
        (Limited::Output, Some(history)) => capped(max_length, &history, budgets),
        // All budgets are ample, or none limits the output.
        (Limited::Requests | Limited::Input | Limited::Output, _) => SmallVec::from([ReservationSize {
            length: max_length,
            control: OutputControl::Full,
            is_generous: false,
        }]),
    }
}

/// The sizes for a response that the gateway can stop: the first row of the table above.
fn growing(max_length: u64, history: &History, budgets: &Budgets<'_>) -> ReservationSizes {
    // Every size also covers the output that arrives while the response is stopped or its reservation is extended.
    let margin = history.tokens_in_flight.saturating_add(history.min_lead_tokens);
    let p90 = history.p90_length.unwrap_or(DEFAULT_P90_LENGTH).saturating_add(margin);
    let median = history.median_length.unwrap_or(DEFAULT_MEDIAN_LENGTH).saturating_add(margin);
    // The first choice adds as much of the full lead as the budgets can spare.
    let further_lead = history.lead_tokens.saturating_sub(history.min_lead_tokens);
    let search_end = p90.saturating_add(further_lead).saturating_add(1); // The search excludes its end.
    let with_lead = longest_affordable(p90..=search_end, |length| budgets.fits_share(length, LEAD_DIVISOR));
    let mut sizes = descending([with_lead, p90, median], max_length, OutputControl::Growing);
    sizes[0].is_generous = sizes[0].length > p90;
    // The last choice is a cap: the longest length that all unspent quota pays for, including other nodes' leases. It
    // is at least the median without the margin. It is tried even if it seems unaffordable, because only the leader's
    // refusal is final.
    let min = history.median_length.unwrap_or(0).max(MIN_CAP);
    let affordable = longest_affordable(min..=median, |length| budgets.can_afford(length, Balance::Unspent));
    if sizes.iter().all(|longer| longer.length > affordable) {
        sizes.push(ReservationSize {
            length: affordable,
            control: OutputControl::Capped,
            is_generous: false,
        });
    }
    sizes
}

/// The sizes for the other two rows of the table. Despite the name, a stoppable response may get a growing size here.
fn capped(max_length: u64, history: &History, budgets: &Budgets<'_>) -> ReservationSizes {
    let (min, safe) = min_and_safe_length(history, budgets);
    // The min length is tried even if it seems unaffordable, because only the leader's refusal is final.
    let min = min.max(MIN_CAP).min(max_length);
    let search_end = max_length.min(history.ceiling).saturating_add(1); // The search excludes its end.
    let longest = |fits: &dyn Fn(u64) -> bool| longest_affordable(min..=search_end, fits);
    let affordable = longest(&|length| budgets.can_afford(length, Balance::Unspent));
    let safe = safe.max(min).min(affordable);

    // A response that can be stopped starts at the safe length. It may grow only if the budgets have more than that.
    if history.is_stoppable {
        let control = if safe < affordable { OutputControl::Growing } else { OutputControl::Capped };
        return descending([safe], max_length, control);
    }

    // The request keeps its own max length if the budgets can pay for it and other requests would not miss the quota.
    // Otherwise it is capped at a fraction of the balance, and falls back to the safe length.
    let is_unchanged =
        affordable == max_length && (history.is_alone || budgets.fits_share(max_length, UNCHANGED_DIVISOR));
    let divisor = if history.is_alone { CAP_DIVISOR_ALONE } else { CAP_DIVISOR };
    let fair = if is_unchanged { max_length } else { longest(&|length| budgets.fits_share(length, divisor)) };
    let mut sizes = descending([fair.max(safe), safe], max_length, OutputControl::Capped);
    sizes[0].is_generous = sizes.len() > 1;
    sizes
}

/// Returns the min length, which a budget must afford for a response to start, and the safe length.
fn min_and_safe_length(history: &History, budgets: &Budgets<'_>) -> (u64, u64) {
    let p90 = history.p90_length.unwrap_or(0);
    let median = history.median_length.unwrap_or(0);
    let Some(longest) = history.longest else { return (median, DEFAULT_SAFE_LENGTH) };
    if history.has_uniform_lengths {
        return (median, longest.saturating_mul(UNIFORM_SAFETY_FACTOR));
    }
    let safe = longest.saturating_mul(SAFETY_FACTOR).max(MIN_SAFE_LENGTH);
    // If no response was more than 1.5 times the median, the median is a sufficient min length.
    if longest <= median.saturating_mul(3) / 2 {
        return (median, safe);
    }

    // Lengths vary widely, so a higher min length avoids truncated responses. But a remainder of the budget below the
    // min length is never used. A length is therefore chosen only if it costs a small part of the budget's limit.
    let is_small = |length: u64| budgets.can_afford(length.saturating_mul(CAP_DIVISOR), Balance::Limit);
    // A loose input bound makes the budget look emptier than it is, so do not accept less than the safe length.
    let min = if history.has_loose_input && is_small(safe) {
        safe
    } else if is_small(p90) {
        p90
    } else {
        median
    };
    (min, safe)
}

/// Turns lengths into distinct sizes, longest first. A length that reaches `max_length` needs no `control`, and is
/// `Full`.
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
        is_generous: false,
    };
    let mut sizes: ReservationSizes = lengths.into_iter().map(to_size).collect();
    sizes.dedup();
    sizes
}

impl Budgets<'_> {
    /// Whether every budget has far more than the request's max cost.
    fn are_ample(&self, demand: &Demand) -> bool {
        // The headroom that counts as ample depends on whether the output is streamed. That matters only if a budget
        // limits the output.
        let is_incremental = demand.is_streamed || demand.limits != Limited::Output;
        let delivery = if is_incremental { DeliveryMode::Streaming } else { DeliveryMode::NonStreaming };
        (self.cost)(demand.max_length).into_iter().enumerate().all(|(index, cost)| {
            let is_ample = |balance| {
                (self.balance)(index, balance).is_none_or(|left| has_headroom(cost, left, delivery))
            };
            !(self.counts_usage)(index) || is_ample(Balance::Leased) || is_ample(Balance::NodeShare)
        })
    }

    /// Whether the output costs at most `1 / divisor` of what is available after paying for the input. For example,
    /// with 1,000 available, an input of 200 and a divisor of 8, the output may cost 100.
    fn fits_share(&self, length: u64, divisor: u64) -> bool {
        // The cost with no output is the cost of the input.
        let costs = (self.cost)(0).into_iter().zip((self.cost)(length));
        costs.enumerate().all(|(index, (input, total))| {
            let fits = |spare: Amount| total.saturating_sub(input) <= spare.saturating_sub(input) / divisor;
            (self.balance)(index, Balance::Available).is_none_or(fits)
        })
    }

    fn can_afford(&self, length: u64, balance: Balance) -> bool {
        let mut costs = (self.cost)(length).into_iter().enumerate();
        costs.all(|(index, cost)| (self.balance)(index, balance).is_none_or(|left| cost <= left))
    }
}

/// Binary search for the longest affordable length, excluding the end of the range. Returns the start if no length is
/// affordable.
pub(super) fn longest_affordable(lengths: RangeInclusive<u64>, can_afford: impl Fn(u64) -> bool) -> u64 {
    let mut low = *lengths.start();
    let mut high = *lengths.end();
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
            cost: &|length| SmallVec::from([input + length]),
            balance: &|_, balance| {
                left.map(|left| match balance {
                    Balance::Leased => 0,
                    Balance::Limit => 1_000_000,
                    Balance::NodeShare | Balance::Available | Balance::Unspent => left,
                })
            },
            counts_usage: &|_| true,
        };
        decide(demand, &budgets).iter().map(|one| (one.length, one.control)).collect()
    }

    #[test]
    fn input_is_counted_only_when_a_budget_is_scarce() {
        let whole = &[(1_000, Full)][..];
        let count = &[][..];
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

    type Sizes<'a> = &'a [(u64, OutputControl)];
    /// Max length, whether lengths are known, remaining budget, whether others compete; the sizes if the response can
    /// be stopped, and if it cannot.
    type Case<'a> = (u64, bool, u64, bool, Sizes<'a>, Sizes<'a>, &'a str);

    /// The median length is 100, the p90 400, and the longest 500.
    fn history(is_known: bool) -> History {
        History {
            p90_length: is_known.then_some(400),
            median_length: is_known.then_some(100),
            longest: is_known.then_some(500),
            has_uniform_lengths: false,
            ceiling: u64::MAX,
            tokens_in_flight: 10,
            lead_tokens: 0,
            min_lead_tokens: 0,
            is_stoppable: false,
            has_large_reservations: false,
            has_loose_input: false,
            is_alone: false,
        }
    }

    #[test]
    fn a_scarce_budget_gets_descending_sizes() {
        let usual = &[(410, Growing), (110, Growing), (109, Capped)][..];
        let unknown = &[(74, Growing), (42, Growing), (41, Capped)][..];
        #[rustfmt::skip]
        let rows: [Case<'_>; 13] = [
            (64_000, true,  50_000,  false, usual,   &[(25_000, Capped), (8_192, Capped)], "alone it gets half"),
            (64_000, true,  100_000, true,  usual,   &[(12_500, Capped), (8_192, Capped)], "others compete"),
            (20_000, true,  100_000, true,  usual,   &[(20_000, Full), (8_192, Capped)],   "a cap that fits is not changed"),
            (20_000, false, 30_000,  false, unknown, &[(20_000, Full)],                    "alone it keeps its cap"),
            (64_000, false, 100_000, true,  unknown, &[(25_000, Capped)],                  "unknown lengths"),
            (64_000, false, 400,     true,  unknown, &[(400, Capped)],                     "others wait for the first response"),
            (64_000, true,  800,     true,  usual,   &[(800, Capped)],                     "less than the safe length is left"),
            (200,    true,  100_000, true,  &[(200, Full), (110, Growing), (109, Capped)],    &[(200, Full)],   "never above the client's cap"),
            (64_000, true,  105,     true,  &[(410, Growing), (110, Growing), (105, Capped)], &[(400, Capped)], "the last of the budget"),
            (64_000, true,  50,      true,  &[(410, Growing), (110, Growing), (100, Capped)], &[(400, Capped)], "other nodes may have enough"),
            (64_000, false, 30,      true,  &[(74, Growing), (42, Growing), (30, Capped)],    &[(30, Capped)],  "it may be enough"),
            (500,    true,  800,     false, usual,        &[(500, Full)], "the client's cap is below the safe length"),
            (5,      true,  800,     true,  &[(5, Full)], &[(5, Full)],   "a short response is reserved in full"),
        ];
        for (max_length, is_known, left, has_others, if_stoppable, otherwise, why) in rows {
            for (is_stoppable, expected) in [(true, if_stoppable), (false, otherwise)] {
                let history = Some(History { is_stoppable, is_alone: !has_others, ..history(is_known) });
                let demand =
                    Demand { max_length, is_streamed: is_stoppable, limits: Limited::Output, history };
                assert_eq!(decided(&demand, 0, Some(left)), expected, "{why}");
                assert_eq!(decided(&demand, 7_000, Some(left + 7_000)), expected, "after the input: {why}");
            }
        }
    }

    #[test]
    fn the_last_cap_includes_what_other_nodes_have_leased() {
        let budgets = Budgets {
            cost: &|length| SmallVec::from([length]),
            balance: &|_, balance| Some(if matches!(balance, Balance::Unspent) { 20 } else { 0 }),
            counts_usage: &|_| true,
        };
        let last = growing(1_000, &history(false), &budgets).pop().unwrap();
        assert_eq!((last.length, last.control), (20, Capped));
    }

    #[test]
    fn a_stream_starts_with_a_safe_length_beside_large_reservations() {
        for (left, expected) in [(50_000, (8_192, Growing)), (800, (800, Capped))] {
            let history = Some(History { is_stoppable: true, has_large_reservations: true, ..history(true) });
            let demand = Demand { max_length: 64_000, is_streamed: true, limits: Limited::Output, history };
            assert_eq!(decided(&demand, 0, Some(left)), [expected]);
        }
    }

    #[test]
    fn a_stream_starts_with_the_lead_that_the_budget_can_spare() {
        for (left, expected) in [(500_000, 3_410), (64_000, 1_000), (6_400, 410)] {
            let history = Some(History { is_stoppable: true, lead_tokens: 3_000, ..history(true) });
            let demand = Demand { max_length: 64_000, is_streamed: true, limits: Limited::Output, history };
            assert_eq!(decided(&demand, 0, Some(left))[0], (expected, Growing));
        }
    }

    #[test]
    fn every_size_of_a_stream_covers_the_wait_for_a_slow_cluster() {
        let history = Some(History { is_stoppable: true, min_lead_tokens: 500, ..history(true) });
        let demand = Demand { max_length: 64_000, is_streamed: true, limits: Limited::Output, history };
        assert_eq!(decided(&demand, 0, Some(6_400))[..2], [(910, Growing), (610, Growing)]);
    }

    #[test]
    fn responses_of_one_length_use_the_whole_budget() {
        let lengths = History {
            p90_length: Some(111),
            median_length: Some(100),
            longest: Some(111),
            has_uniform_lengths: true,
            ..history(true)
        };
        let demand =
            Demand { max_length: 64_000, is_streamed: true, limits: Limited::Output, history: Some(lengths) };
        assert_eq!(decided(&demand, 0, Some(100)), [(100, Capped)]);
        assert_eq!(decided(&demand, 0, Some(1_000)), [(222, Capped)]);
    }

    #[test]
    fn a_request_with_a_loose_input_bound_needs_the_safe_length() {
        let history = Some(History { has_loose_input: true, ..history(true) });
        let demand = Demand { max_length: 64_000, is_streamed: true, limits: Limited::Output, history };
        assert_eq!(decided(&demand, 0, Some(800)), [(8_192, Capped)]);
    }

    #[test]
    fn a_refused_length_is_not_tried_again() {
        for (ceiling, expected) in [(700, 700), (10, 400)] {
            let history = Some(History { ceiling, ..history(true) });
            let demand = Demand { max_length: 64_000, is_streamed: true, limits: Limited::Output, history };
            assert_eq!(decided(&demand, 0, Some(800)), [(expected, Capped)]);
        }
    }
}
