//! A ledger row's counters as a flat array, which queries sum. The array has the numeric columns of a segment, followed
//! by one derived counter.

use tollgate_ratelimit::quota_state::rows::Change;
use tollgate_ratelimit::{Row, Savings, Usage};

/// The column names. They are part of the file format and must never change.
pub(crate) const COUNTER_NAMES: [&str; 31] = [
    "requests",
    "estimated_requests",
    "unknown_requests",
    "unpriced_requests",
    "cost_nano_usd",
    "input_tokens",
    "cached_input_tokens",
    "cache_creation_input_tokens",
    "output_tokens",
    "reasoning_tokens",
    "total_tokens",
    "estimated_input_tokens",
    "estimated_cached_input_tokens",
    "estimated_cache_creation_input_tokens",
    "estimated_output_tokens",
    "estimated_reasoning_tokens",
    "estimated_total_tokens",
    "unknown_input_tokens",
    "unknown_cached_input_tokens",
    "unknown_cache_creation_input_tokens",
    "unknown_output_tokens",
    "unknown_reasoning_tokens",
    "unknown_total_tokens",
    "correction_requests",
    "correction_input_tokens",
    "correction_output_tokens",
    "correction_total_tokens",
    "correction_cost_nano_usd",
    "saved_requests",
    "saved_tokens",
    "saved_cost_nano_usd",
];
/// The indexes of `input_tokens`, `estimated_input_tokens` and `unknown_input_tokens`. Each starts a group of six token
/// counters.
const USAGE_OFFSETS: [usize; 3] = [5, 11, 17];
/// The first correction column.
const CORRECTIONS_OFFSET: usize = 23;
/// The first column of the response cache's savings. Older files lack these columns.
pub(crate) const SAVINGS_OFFSET: usize = 28;
/// The index of `provisional_requests`. It has no column: readers derive it from a row's tags, which summaries and
/// rollups also keep.
pub(crate) const PROVISIONAL: usize = COUNTER_NAMES.len();
/// The index of `requests`.
pub(crate) const REQUESTS: usize = 0;

/// One value per numeric column, followed by the derived counter. Sums saturate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters(pub(crate) [i64; PROVISIONAL + 1]);

impl Counters {
    /// Lays out a row and its corrections (`change`) in the order of `COUNTER_NAMES`. The derived counter stays 0.
    pub(crate) fn from_row(row: &Row, change: &Change) -> Self {
        let signed = |number| i64::try_from(number).unwrap_or(i64::MAX);
        let unpriced = if row.is_unpriced() { row.requests } else { 0 };
        let mut values = [0; PROVISIONAL + 1];
        let first = [row.requests, row.estimated_requests, row.unknown_requests, unpriced, row.cost_nano_usd];
        values[..first.len()].copy_from_slice(&first.map(signed));
        for (offset, usage) in
            USAGE_OFFSETS.into_iter().zip([row.usage, row.estimated_usage, row.unknown_usage])
        {
            let Usage { input, cached_input, cache_creation_input, output, reasoning, total } = usage;
            let tokens = [input, cached_input, cache_creation_input, output, reasoning, total];
            values[offset..offset + tokens.len()].copy_from_slice(&tokens.map(signed));
        }
        let Change { requests, input, output, total, cost_nano_usd } = *change;
        values[CORRECTIONS_OFFSET..SAVINGS_OFFSET].copy_from_slice(&[
            requests,
            input,
            output,
            total,
            cost_nano_usd,
        ]);
        let Savings { requests, tokens, cost_nano_usd } = row.saved;
        values[SAVINGS_OFFSET..PROVISIONAL].copy_from_slice(&[requests, tokens, cost_nano_usd].map(signed));
        Self(values)
    }

    /// The settled usage and cost, without corrections.
    pub fn row(&self) -> Row {
        let values = self.0.map(i64::unsigned_abs);
        let [requests, estimated_requests, unknown_requests, _, cost_nano_usd, ..] = values;
        let [usage, estimated_usage, unknown_usage] = USAGE_OFFSETS.map(|offset| {
            let [input, cached_input, cache_creation_input, output, reasoning, total] =
                std::array::from_fn(|kind| values[offset + kind]);
            Usage { input, cached_input, cache_creation_input, output, reasoning, total }
        });
        Row {
            requests,
            estimated_requests,
            usage,
            estimated_usage,
            unknown_requests,
            unknown_usage,
            cost_nano_usd,
            // Sums do not track the version of the price list.
            prices: 0,
            saved: self.savings(),
        }
    }

    fn savings(&self) -> Savings {
        let [requests, tokens, cost_nano_usd] =
            std::array::from_fn(|index| self.0[SAVINGS_OFFSET + index].unsigned_abs());
        Savings { requests, tokens, cost_nano_usd }
    }

    /// The number of requests whose cost is unknown.
    pub const fn unpriced_requests(&self) -> u64 {
        let [_, _, _, unpriced, ..] = self.0;
        unpriced.unsigned_abs()
    }

    /// The number of requests that were charged a fallback price.
    pub const fn provisional_requests(&self) -> u64 {
        self.0[PROVISIONAL].unsigned_abs()
    }

    /// The corrections made by operators.
    pub fn change(&self) -> Change {
        let [requests, input, output, total, cost_nano_usd] =
            std::array::from_fn(|index| self.0[CORRECTIONS_OFFSET + index]);
        Change { requests, input, output, total, cost_nano_usd }
    }
}
