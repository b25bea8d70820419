//! A provider's bill in a common form, which reconciliation compares with the ledger.
//!
//! `fetch` builds an [`Invoice`] from a provider's API, and `focus` builds one from a billing export. A bill often
//! describes a charge in free text, so a line carries [`ModelHints`] that help `recognize` find its model. The
//! operator can also state what a charge is with a [`BillRule`]. A line to which a rule was applied is *mapped*.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_crds::{BillRule, BilledTokenType, ChargeKind};

pub use super::arithmetic::format_dollars;
pub(crate) use super::arithmetic::{divide, nano_usd, scale, whole};
pub(crate) use super::days::DAY_S;
pub use super::days::{Day, date_of, day_of, first_of_month, month_of, start_of, today};
use crate::currency::Money;
use crate::names::vocabulary::{CACHES, INPUTS, OUTPUTS, WRITES, has_any};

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

// `recognize` uses `stands_for` if it is set: a rule or the reader of an export has then stated the model outright,
// as in `claude-*`. Otherwise it looks for `resource` among the ledger's models, and then for the `spellings`.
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
    /// Resets the fields that a node of version 0.2.0 would reject, so that it accepts the invoice during a rolling
    /// upgrade. A field with its default value is not serialized.
    pub fn drop_newer_fields(&mut self) {
        self.has_stated_rate = false;
        self.hours = None;
        self.keys.values_mut().for_each(|key| key.is_opaque = false);
        self.lines.retain(|line| !line.is_excluded);
        for line in &mut self.lines {
            let hints = std::mem::take(&mut line.hints);
            // That version has no hints, so the model that a rule has named replaces the line's description.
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
    /// Applies the first rule that matches this line's name, and returns it. A line is mapped at most once.
    pub fn apply_first<'r>(&mut self, rules: &'r [BillRule]) -> Option<&'r BillRule> {
        if self.is_mapped || rules.is_empty() {
            return None;
        }
        let name = self.model.to_lowercase();
        let rule = rules.iter().find(|rule| self.accepts(rule) && name.contains(&rule.contains))?;
        self.apply(rule);
        Some(rule)
    }

    /// A line that is already excluded accepts only a rule with `treat_as`, which can include it again.
    const fn accepts(&self, rule: &BillRule) -> bool {
        !self.is_excluded || rule.treat_as.is_some()
    }

    /// Overrides the line's model, kind of charge and token type with those that the rule states.
    fn apply(&mut self, rule: &BillRule) {
        self.is_mapped = true;
        self.is_excluded = rule.treat_as == Some(ChargeKind::Excluded);
        if let Some(model) = &rule.model {
            self.hints.stands_for.clone_from(model);
        }

        if rule.treat_as == Some(ChargeKind::Fee) {
            self.item = Item::Fee;
        }
        // A correction is for an earlier period, so it never becomes usage of this one. Tokens are usage already.
        let is_correction = self.corrects.is_some();
        if rule.treat_as == Some(ChargeKind::Usage) && !is_correction && !self.item.is_tokens() {
            self.item = Item::OtherUsage;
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
    }
}

impl Item {
    /// The token type that the words of a description name.
    pub(crate) fn token_type_in(words: &[String]) -> Option<Self> {
        if has_any(words, CACHES) {
            return Some(if has_any(words, WRITES) { Self::CacheWrite } else { Self::CachedInput });
        }
        Self::first_direction(words, INPUTS, OUTPUTS)
            .or_else(|| Self::first_direction(words, &["prompt", "embed"], &["response", "completion"]))
    }

    /// `Input` or `Output`, by the first word that is in either list. A description can have words from both, as in
    /// Google's `output token count gemini 2.5 flash short input text`.
    fn first_direction(words: &[String], inputs: &[&str], outputs: &[&str]) -> Option<Self> {
        for word in words {
            if inputs.contains(&word.as_str()) {
                return Some(Self::Input);
            }
            if outputs.contains(&word.as_str()) {
                return Some(Self::Output);
            }
        }
        None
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
