//! The result of comparing the ledger with an invoice. A difference is the provider's amount minus the ledger's.

use std::collections::BTreeMap;
use std::ops::Range;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::invoice::{Day, date_of};
use crate::currency::Currency;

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
    /// What became of the bill's rows.
    #[serde(default)]
    pub rows: Rows,
    /// The parts of the bill that are not in USD.
    #[serde(default)]
    pub currencies: Vec<CurrencyTotal>,
    /// The provider's amount, divided among the teams.
    #[serde(default)]
    pub shares: Vec<Share>,
    /// The backends whose usage was compared.
    #[serde(default)]
    pub backends: Vec<String>,
}

/// The rows of a bill. Each is matched, unrecognized or excluded, and the three amounts add up to the bill.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rows {
    /// All rows.
    pub bill_nano_usd: i64,
    /// Usage of a known model, and fees.
    pub matched_nano_usd: i64,
    /// Charges of a model service whose model is not known.
    pub unrecognized_nano_usd: i64,
    /// Charges that are neither compared nor divided, such as those of services that are not models.
    pub excluded_nano_usd: i64,
    /// The unrecognized charges by name.
    pub unrecognized: BTreeMap<String, i64>,
    /// The excluded charges by name.
    pub excluded: BTreeMap<String, i64>,
}

/// The rows of a bill in one currency.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CurrencyTotal {
    /// The currency.
    pub currency: Currency,
    /// The matched and unrecognized rows, in millionths of the currency.
    pub micros: i64,
    /// The same rows in USD.
    pub nano_usd: i64,
    /// The excluded rows, in millionths of the currency.
    pub excluded_micros: i64,
    /// The average rate at which the rows were converted.
    pub usd_per_unit: f64,
}

/// One team's part of one kind of charge.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Share {
    /// The team. It is empty for usage without a team, and null if no team has used the account.
    pub team: Option<String>,
    /// The kind of charge.
    pub kind: ShareKind,
    /// For usage, the model.
    pub model: String,
    /// For usage, what the ledger has.
    pub usage: TeamUsage,
    /// The team's part of the provider's amount.
    pub nano_usd: i64,
}

/// The kinds of charges that a statement tells apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ShareKind {
    /// Usage that passed the gateway.
    #[default]
    Usage,
    /// Traffic that did not pass the gateway.
    Outside,
    /// Charges whose model is not known.
    Unrecognized,
    /// Charges that the gateway does not meter.
    Fees,
    /// Negative fees.
    Credits,
    /// Charges and refunds for an earlier billing period.
    Corrections,
}

/// What a team has used.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TeamUsage {
    /// Its cost in the ledger.
    pub nano_usd: u64,
    /// Its tokens.
    pub tokens: u64,
    /// Its requests that have no price in the ledger.
    #[serde(default)]
    pub unpriced_requests: u64,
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
    /// Charges whose model is not known, less the ledger's usage that they may be for.
    #[serde(default)]
    pub unrecognized: i64,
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

impl TeamUsage {
    /// Adds other usage to this.
    pub const fn add(&mut self, other: Self) {
        self.nano_usd = self.nano_usd.saturating_add(other.nano_usd);
        self.tokens = self.tokens.saturating_add(other.tokens);
        self.unpriced_requests = self.unpriced_requests.saturating_add(other.unpriced_requests);
    }
}

impl ShareKind {
    /// All kinds, in the order in which a statement lists them.
    pub const ALL: [Self; 6] =
        [Self::Usage, Self::Outside, Self::Unrecognized, Self::Fees, Self::Credits, Self::Corrections];

    /// The name in statements.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Usage => "usage",
            Self::Outside => "outside",
            Self::Unrecognized => "unrecognized",
            Self::Fees => "fees",
            Self::Credits => "credits",
            Self::Corrections => "corrections",
        }
    }
}

impl Causes {
    /// Each cause with its name.
    pub const fn named(self) -> [(&'static str, i64); 8] {
        let Self { bypass, price, estimates, fees, open, timing, unexplained, unrecognized } = self;
        [
            ("bypass", bypass),
            ("price", price),
            ("estimates", estimates),
            ("fees", fees),
            ("open", open),
            ("timing", timing),
            ("unexplained", unexplained),
            ("unrecognized", unrecognized),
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
                    unrecognized: one.unrecognized.saturating_add(other.unrecognized),
                },
            }
        })
    }
}
