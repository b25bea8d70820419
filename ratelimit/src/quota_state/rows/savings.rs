//! What the response cache has saved, and the encoding of a [`Row`] that includes it.
//!
//! Batches, journals and snapshots store a row's fields in order, without names. A row without savings has the same
//! bytes in every data format. A row with savings sets a bit above the 32 of `prices`, and the savings follow.

use std::fmt;

use serde::de::{self, SeqAccess, Visitor};
use serde::ser::SerializeTuple as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Row;
use crate::unit::Amount;
use crate::usage::{Usage, subtract_sub_bucket};

/// The bit beside `prices` which says that savings follow.
const HAS_SAVINGS: u64 = 1 << u32::BITS;

/// Requests that the response cache has answered, and what the provider would have billed for them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Savings {
    /// The part of the row's requests that reached no provider.
    pub requests: u64,
    /// The total tokens of the original responses.
    pub tokens: u64,
    /// The cost of the original responses.
    pub cost_nano_usd: Amount,
}

/// The fields that every encoded row has.
#[derive(Serialize, Deserialize)]
struct Totals {
    requests: u64,
    estimated_requests: u64,
    usage: Usage,
    estimated_usage: Usage,
    unknown_requests: u64,
    unknown_usage: Usage,
    cost_nano_usd: Amount,
    /// The row's `prices`, and [`HAS_SAVINGS`].
    prices: u64,
}

impl Savings {
    pub(super) const fn plus(self, other: Self) -> Self {
        Self {
            requests: self.requests.saturating_add(other.requests),
            tokens: self.tokens.saturating_add(other.tokens),
            cost_nano_usd: self.cost_nano_usd.saturating_add(other.cost_nano_usd),
        }
    }

    /// `None` if `other` is larger in any field.
    pub(super) fn minus(self, other: Self) -> Option<Self> {
        Some(Self {
            requests: subtract_sub_bucket(self.requests, other.requests)?,
            tokens: subtract_sub_bucket(self.tokens, other.tokens)?,
            cost_nano_usd: subtract_sub_bucket(self.cost_nano_usd, other.cost_nano_usd)?,
        })
    }
}

impl Serialize for Row {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self {
            requests,
            estimated_requests,
            usage,
            estimated_usage,
            unknown_requests,
            unknown_usage,
            cost_nano_usd,
            prices,
            saved,
        } = *self;
        let has_savings = saved != Savings::default();
        let flag = if has_savings { HAS_SAVINGS } else { 0 };

        let mut parts = serializer.serialize_tuple(1 + usize::from(has_savings))?;
        parts.serialize_element(&Totals {
            requests,
            estimated_requests,
            usage,
            estimated_usage,
            unknown_requests,
            unknown_usage,
            cost_nano_usd,
            prices: u64::from(prices) | flag,
        })?;
        if has_savings {
            parts.serialize_element(&saved)?;
        }
        parts.end()
    }
}

impl<'de> Deserialize<'de> for Row {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(2, RowVisitor)
    }
}

struct RowVisitor;

impl<'de> Visitor<'de> for RowVisitor {
    type Value = Row;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a ledger row")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Row, A::Error> {
        let totals: Totals = parts.next_element()?.ok_or_else(|| de::Error::invalid_length(0, &self))?;
        let saved = if totals.prices & HAS_SAVINGS == 0 {
            Savings::default()
        } else {
            parts.next_element()?.ok_or_else(|| de::Error::invalid_length(1, &self))?
        };
        Ok(Row {
            requests: totals.requests,
            estimated_requests: totals.estimated_requests,
            usage: totals.usage,
            estimated_usage: totals.estimated_usage,
            unknown_requests: totals.unknown_requests,
            unknown_usage: totals.unknown_usage,
            cost_nano_usd: totals.cost_nano_usd,
            prices: u32::try_from(totals.prices & !HAS_SAVINGS).map_err(de::Error::custom)?,
            saved,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_row_with_savings_has_a_longer_encoding() {
        let plain = Row { requests: 3, cost_nano_usd: 4, prices: u32::MAX, ..Row::default() };
        let saving = Row { saved: Savings { requests: 1, tokens: 2, cost_nano_usd: 5 }, ..plain };
        let start = [&[3][..], &[0; 20], &[4, 0xff, 0xff, 0xff, 0xff]].concat();
        assert_eq!(postcard::to_vec(&plain).unwrap(), [&start[..], &[0x0f]].concat());
        assert_eq!(postcard::to_vec(&saving).unwrap(), [&start[..], &[0x1f, 1, 2, 5]].concat());

        let rows = vec![plain, saving, plain, saving];
        let bytes = postcard::to_vec(&rows).unwrap();
        assert_eq!(postcard::from_bytes::<Vec<Row>>(&bytes).unwrap(), rows);
        assert!(postcard::from_bytes::<Vec<Row>>(&bytes[..bytes.len() - 1]).is_err());
    }
}
