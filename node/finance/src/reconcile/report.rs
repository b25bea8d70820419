//! The result of comparing the ledger with an invoice. A difference is the provider's amount minus the ledger's.

use std::collections::BTreeMap;
use std::ops::Range;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::invoice::{Day, date_of};

/// The result for one provider account.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AccountReport {
    /// The BillingAccount, or the provider of a billing export.
    pub account: String,
    /// The first day, in UTC.
    pub since: String,
    /// The day after the last one.
    pub until: String,
    /// Why there is no comparison.
    pub error: Option<String>,
    /// Null if there is an error.
    pub comparison: Option<Comparison>,
}

/// Both sides, and why they differ.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Comparison {
    /// The totals.
    #[serde(flatten)]
    pub amounts: Amounts,
    /// The first day that the provider has not closed.
    pub open_from: String,
    /// One per day and model.
    pub lines: Vec<ReportLine>,
    /// A PriceList with the provider's prices, as YAML, if they differ.
    pub price_list: Option<String>,
    /// The ledger's side by team. Usage without a team has an empty name.
    pub teams: BTreeMap<String, TeamUsage>,
    /// Caveats for the reader.
    pub notes: Vec<String>,
}

/// What a team has used.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TeamUsage {
    /// Its cost in the ledger.
    pub nano_usd: u64,
    /// Its tokens.
    pub tokens: u64,
}

/// One day of one model or fee.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReportLine {
    /// The UTC day.
    pub day: String,
    /// The model without its date, `(search)`, or the provider's description.
    pub model: String,
    /// The amounts.
    #[serde(flatten)]
    pub amounts: Amounts,
    /// The bypass by the provider's key. Keys that cannot be told apart are joined by ` or `.
    pub bypass_by_key: BTreeMap<String, i64>,
    /// Whether the reports allow only an estimate of how the difference divides.
    pub is_approximate: bool,
}

/// Amounts in nano-dollars.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Amounts {
    /// What the provider has billed.
    pub provider_nano_usd: i64,
    /// What the ledger has recorded.
    pub ledger_nano_usd: i64,
    /// The parts of the difference, which add up to it.
    pub difference_nano_usd: Causes,
}

/// A difference by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Causes {
    /// Traffic that did not pass the gateway.
    pub bypass: i64,
    /// The provider charges another price for the ledger's tokens.
    pub price: i64,
    /// The ledger has estimates for requests that ended without usage.
    pub estimates: i64,
    /// Charges that the gateway does not meter.
    pub fees: i64,
    /// Usage that the provider has not reported yet.
    pub open: i64,
    /// Usage that the provider has billed on a later day.
    pub timing: i64,
    /// The rest.
    pub unexplained: i64,
}

impl AccountReport {
    /// The report of a comparison, or of its failure.
    pub fn new(account: &str, days: &Range<Day>, result: Result<Comparison, String>) -> Self {
        Self {
            account: account.to_owned(),
            since: date_of(days.start).to_string(),
            until: date_of(days.end).to_string(),
            error: result.as_ref().err().cloned(),
            comparison: result.ok(),
        }
    }
}

impl Causes {
    /// Each cause with its name.
    pub const fn named(self) -> [(&'static str, i64); 7] {
        let Self { bypass, price, estimates, fees, open, timing, unexplained } = self;
        [
            ("bypass", bypass),
            ("price", price),
            ("estimates", estimates),
            ("fees", fees),
            ("open", open),
            ("timing", timing),
            ("unexplained", unexplained),
        ]
    }
}

impl Amounts {
    /// Adds up some amounts.
    pub fn sum(all: impl IntoIterator<Item = Self>) -> Self {
        all.into_iter().fold(Self::default(), |sum, next| {
            let one = sum.difference_nano_usd;
            let other = next.difference_nano_usd;
            Self {
                provider_nano_usd: sum.provider_nano_usd.saturating_add(next.provider_nano_usd),
                ledger_nano_usd: sum.ledger_nano_usd.saturating_add(next.ledger_nano_usd),
                difference_nano_usd: Causes {
                    bypass: one.bypass.saturating_add(other.bypass),
                    price: one.price.saturating_add(other.price),
                    estimates: one.estimates.saturating_add(other.estimates),
                    fees: one.fees.saturating_add(other.fees),
                    open: one.open.saturating_add(other.open),
                    timing: one.timing.saturating_add(other.timing),
                    unexplained: one.unexplained.saturating_add(other.unexplained),
                },
            }
        })
    }
}
