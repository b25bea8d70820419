//! The limits that a key can have without a manifest.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Patch;

/// Sets limits. An absent field stays as it is, and null removes its limit.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LimitsChange {
    /// The most to spend in each period, in US dollars, such as `"50"`.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub budget: Patch<AmountText>,
    /// When the budget resets, in UTC. A new budget defaults to `month`. Another period starts at a spend of zero.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub requests_per_minute: Patch<u64>,
    /// Input and output tokens together.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub tokens_per_minute: Patch<u64>,
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub concurrent_requests: Patch<u32>,
    /// The allowed models. `*` matches any text. If the list is empty, all are allowed.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub models: Patch<Vec<String>>,
}

/// A key's own limits. Those of its Consumer, its team and all other Budgets apply too.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Limits {
    /// In US dollars.
    pub budget: Option<String>,
    pub period: Option<Period>,
    pub requests_per_minute: Option<u64>,
    pub tokens_per_minute: Option<u64>,
    pub concurrent_requests: Option<u32>,
    /// If the list is empty, all models are allowed.
    pub models: Vec<String>,
}

/// When a budget resets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Period {
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Year,
    Never,
}

/// An amount as people write it, or as a number.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected an amount, as a string or a number")]
#[schemars(inline)]
pub enum AmountText {
    Text(String),
    Number(f64),
}

impl Period {
    pub const ALL: [Self; 8] =
        [Self::Second, Self::Minute, Self::Hour, Self::Day, Self::Week, Self::Month, Self::Year, Self::Never];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Second => "second",
            Self::Minute => "minute",
            Self::Hour => "hour",
            Self::Day => "day",
            Self::Week => "week",
            Self::Month => "month",
            Self::Year => "year",
            Self::Never => "never",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|period| period.name() == name)
    }
}

impl AmountText {
    /// The amount as text. A number keeps nine decimals, which is the precision of money.
    pub fn to_text(&self) -> String {
        match self {
            Self::Text(text) => text.clone(),
            Self::Number(number) => {
                format!("{number:.9}").trim_end_matches('0').trim_end_matches('.').to_owned()
            }
        }
    }
}
