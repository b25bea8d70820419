//! What a provider has billed, whichever report it comes from.

use std::collections::BTreeMap;

use jiff::civil::Date;
use jiff::{Timestamp, tz::Offset};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(crate) const DAY_S: i64 = 86_400;

/// A UTC day, counted from 1970-01-01.
pub type Day = u32;

/// One provider's charges.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Invoice {
    /// The charges. Several may have the same day, model, key and item.
    pub lines: Vec<InvoiceLine>,
    /// What is known about the keys that the lines name.
    pub keys: BTreeMap<String, ProviderKey>,
    /// The first day for which the provider may still add usage, counted from 1970-01-01.
    pub open_from: Day,
    /// Whether the costs and the tokens come from reports of different ages. Open days then show no prices.
    #[serde(default)]
    pub is_skewed: bool,
    /// Caveats for the reader.
    pub notes: Vec<String>,
}

/// A charge, a quantity, or both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InvoiceLine {
    /// The UTC day, counted from 1970-01-01.
    pub day: Day,
    /// The model, or the description of the charge.
    pub model: String,
    /// Whether `model` is a description, in which the model's name has to be found.
    pub is_description: bool,
    /// The provider's key, project or resource. Empty if the report names none.
    pub key: String,
    /// What is charged.
    pub item: Item,
    /// The tokens, or 0 if this line does not count them.
    pub tokens: u64,
    /// The requests, or 0 if this line does not count them.
    pub requests: u64,
    /// Negative for a credit.
    pub nano_usd: i64,
}

/// What a line charges for. The four token types come first, and do not overlap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Item {
    /// Input that is neither read from a cache nor written to one.
    Input,
    /// Input that is read from a cache.
    CachedInput,
    /// Input that is written to a cache.
    CacheWrite,
    /// Output, with reasoning.
    Output,
    /// Usage of a model that is not counted in one token type, such as seconds of audio.
    OtherUsage,
    /// Web and file searches.
    Search,
    /// Anything that the gateway does not meter.
    #[default]
    Fee,
}

impl Item {
    /// Whether it is one of the token types.
    pub(crate) const fn is_tokens(self) -> bool {
        (self as usize) < Self::OtherUsage as usize
    }
}

/// A number for each token type, in the order of [`Item`].
pub(super) type PerType<T> = [T; Item::OtherUsage as usize];

/// A key, project or resource at the provider.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProviderKey {
    /// What its owner calls it.
    pub name: String,
    /// The part after the colon in the ledger's `account`, if the gateway uses it.
    pub identity: Option<String>,
}

/// The day that contains a time.
pub fn day_of(at: Timestamp) -> Day {
    Day::try_from(at.as_second().div_euclid(DAY_S)).unwrap_or(0)
}

/// The start of a day.
pub fn start_of(day: Day) -> Timestamp {
    Timestamp::from_second(i64::from(day) * DAY_S).unwrap_or(Timestamp::MAX)
}

/// A day as a date.
pub fn date_of(day: Day) -> Date {
    Offset::UTC.to_datetime(start_of(day)).date()
}

/// The current day.
pub fn today() -> Day {
    tollgate_runtime::clock::unix_hour(tollgate_runtime::clock::unix_ms()) / 24
}

/// Converts dollars. `None` for an amount that no invoice has.
#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
pub(crate) fn nano_usd(dollars: f64) -> Option<i64> {
    (dollars.abs() < 1e9).then(|| (dollars * 1e9).round() as i64)
}

/// Rounds a quantity. A negative one, as in a refund, counts as 0.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
pub(crate) fn whole(quantity: f64) -> u64 {
    quantity.round() as u64
}

/// Formats an amount in dollars, with at least two decimal places.
pub fn format_dollars(nano_usd: i64) -> String {
    let sign = if nano_usd < 0 { "-" } else { "" };
    let amount = nano_usd.unsigned_abs();
    let fraction = format!("{:09}", amount % 1_000_000_000);
    format!("{sign}{}.{:0<2}", amount / 1_000_000_000, fraction.trim_end_matches('0'))
}
