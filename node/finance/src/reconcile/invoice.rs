//! What a provider has billed, whichever report it comes from.

use std::collections::BTreeMap;
use std::ops::Range;

use jiff::civil::Date;
use jiff::{Timestamp, tz::Offset};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_crds::{BillRule, BilledTokenType, ChargeKind};

use crate::currency::Money;
use crate::names::vocabulary::{CACHES, INPUTS, OUTPUTS, WRITES, has_any};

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
    /// Whether some amounts were converted at a rate that the operator has stated. No prices are then suggested.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_stated_rate: bool,
    /// The start and the end of the billing periods, in hours since 1970. They need not be at midnight UTC.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hours: Option<[u32; 2]>,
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
    /// The amount as it was billed, if that was not in USD.
    #[serde(default, skip_serializing_if = "is_default")]
    pub billed: Option<Money>,
    /// Further evidence of the model.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hints: ModelHints,
    /// For a correction, the day of the usage that it corrects.
    #[serde(default, skip_serializing_if = "is_default")]
    pub corrects: Option<Day>,
    /// Whether the charge is left out of the comparison, like those of services that are not models.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_excluded: bool,
    /// Whether an operator's rule has been applied.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_mapped: bool,
}

/// What tells the model of a charge, in order of precedence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ModelHints {
    /// The model, or a pattern for the models that share the charge.
    #[serde(skip_serializing_if = "is_default")]
    pub stands_for: String,
    /// The ID of the resource that was charged. It counts if the ledger has it as a model.
    #[serde(skip_serializing_if = "is_default")]
    pub resource: String,
    /// The parts of the description that start with the model's name.
    #[serde(skip_serializing_if = "is_default")]
    pub spellings: Vec<String>,
}

/// What a line charges for. The four token types come first, and do not overlap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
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

impl Invoice {
    /// Leaves only what a node of version 0.2.0 accepts, for the time of a rolling upgrade.
    pub fn drop_newer_fields(&mut self) {
        self.has_stated_rate = false;
        self.hours = None;
        self.keys.values_mut().for_each(|key| key.is_opaque = false);
        self.lines.retain(|line| !line.is_excluded);
        for line in &mut self.lines {
            let hints = std::mem::take(&mut line.hints);
            if line.is_mapped && line.item != Item::Fee {
                line.model = hints.stands_for;
                line.is_description = false;
            }
            line.billed = None;
            line.corrects = None;
            line.is_mapped = false;
        }
    }
}

impl InvoiceLine {
    /// Applies the first rule that fits, unless one has been applied already. Returns that rule.
    pub fn apply_first<'r>(&mut self, rules: &'r [BillRule]) -> Option<&'r BillRule> {
        if self.is_mapped || rules.is_empty() {
            return None;
        }
        let name = self.model.to_lowercase();
        // Only a rule that says what a charge is can bring an excluded one back.
        let fits = |rule: &&BillRule| {
            (!self.is_excluded || rule.treat_as.is_some()) && name.contains(&rule.contains)
        };
        let rule = rules.iter().find(fits)?;

        self.is_mapped = true;
        self.is_excluded = rule.treat_as == Some(ChargeKind::Excluded);
        if let Some(model) = &rule.model {
            self.hints.stands_for.clone_from(model);
        }
        match rule.treat_as {
            Some(ChargeKind::Fee) => self.item = Item::Fee,
            // A correction is for another period, so it cannot be compared with this one's usage.
            Some(ChargeKind::Usage) if !self.item.is_tokens() && self.corrects.is_none() => {
                self.item = Item::OtherUsage;
            }
            Some(ChargeKind::Usage | ChargeKind::Excluded) | None => {}
        }
        if let Some(token_type) = rule.token_type
            && self.item != Item::Fee
        {
            self.item = match token_type {
                BilledTokenType::Input => Item::Input,
                BilledTokenType::CachedInput => Item::CachedInput,
                BilledTokenType::CacheWrite => Item::CacheWrite,
                BilledTokenType::Output => Item::Output,
            };
        }
        Some(rule)
    }
}

impl Item {
    /// The token type that the words of a description name.
    pub(crate) fn token_type_in(words: &[String]) -> Option<Self> {
        if has_any(words, CACHES) {
            return Some(if has_any(words, WRITES) { Self::CacheWrite } else { Self::CachedInput });
        }
        // The first word decides, because Google writes `output token count gemini 2.5 flash short input text`.
        let first_of = |inputs: &[&str], outputs: &[&str]| {
            words.iter().map(String::as_str).find_map(|word| {
                if inputs.contains(&word) {
                    Some(Self::Input)
                } else {
                    outputs.contains(&word).then_some(Self::Output)
                }
            })
        };
        first_of(INPUTS, OUTPUTS).or_else(|| first_of(&["prompt", "embed"], &["response", "completion"]))
    }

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
    /// Whether the bill does not show whose usage it is, as with a Marketplace subscription.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_opaque: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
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

/// The first day of the month that contains a day.
pub fn first_of_month(day: Day) -> Day {
    day - Day::from(date_of(day).day().unsigned_abs() - 1)
}

/// The days of the month that contains a day.
pub fn month_of(day: Day) -> Range<Day> {
    let first = first_of_month(day);
    first..first.saturating_add(date_of(day).days_in_month().unsigned_abs().into())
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

/// Multiplies by a fraction, and rounds.
pub(crate) fn scale(amount: i64, numerator: u64, denominator: u64) -> i64 {
    let product = i128::from(amount) * i128::from(numerator);
    let denominator = i128::from(denominator.max(1));
    i64::try_from((product + denominator / 2).div_euclid(denominator)).unwrap_or(i64::MAX)
}

/// Divides `total` in proportion to `weights`, into parts that add up to it. `None` if all weights are 0.
pub(crate) fn divide(total: i64, weights: &[u64]) -> Option<Vec<i64>> {
    let sum: i128 = weights.iter().map(|weight| i128::from(*weight)).sum();
    if sum == 0 {
        return None;
    }
    // Each part is what its weight adds to a running total, so the rounding errors do not accumulate.
    let mut given = 0;
    let mut weight_so_far = 0;
    let parts = weights.iter().map(|weight| {
        weight_so_far += i128::from(*weight);
        let due = i128::from(total).saturating_mul(weight_so_far) / sum;
        i64::try_from(due - std::mem::replace(&mut given, due)).unwrap_or(i64::MAX)
    });
    Some(parts.collect())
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
