//! Bills in other currencies than the ledger's, which is USD.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The millionths in one unit of a currency. Billionths would overflow for currencies with small units.
pub const MICROS: i64 = 1_000_000;
/// The currencies without a minor unit, by ISO 4217.
const WITHOUT_CENTS: [&str; 16] = [
    "BIF", "CLP", "DJF", "GNF", "ISK", "JPY", "KMF", "KRW", "PYG", "RWF", "UGX", "VND", "VUV", "XAF", "XOF",
    "XPF",
];

/// A currency code of ISO 4217, such as `EUR`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Currency(String);

/// The rates that an operator has stated: the USD for one unit of each currency.
pub type Rates = BTreeMap<Currency, f64>;

/// An amount in some currency.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Money {
    /// Its currency.
    pub currency: Currency,
    /// Millionths of one unit.
    pub micros: i64,
}

impl Currency {
    /// The ledger's currency.
    pub fn usd() -> Self {
        Self("USD".to_owned())
    }

    /// Whether this is the ledger's currency.
    pub fn is_usd(&self) -> bool {
        self.0 == "USD"
    }

    /// The millionths in the smallest amount that an invoice can have, which this crate calls a cent.
    pub fn micros_per_cent(&self) -> i64 {
        if WITHOUT_CENTS.contains(&self.0.as_str()) { MICROS } else { MICROS / 100 }
    }

    /// Rounds millionths to the nearest cent.
    pub fn to_cents(&self, micros: i64) -> i64 {
        let cent = self.micros_per_cent();
        micros.saturating_add(cent / 2).div_euclid(cent)
    }

    /// Formats cents as a decimal number, without the currency.
    pub fn format(&self, cents: i64) -> String {
        if self.micros_per_cent() == MICROS {
            return cents.to_string();
        }
        let sign = if cents < 0 { "-" } else { "" };
        format!("{sign}{}.{:02}", cents.unsigned_abs() / 100, cents.unsigned_abs() % 100)
    }

    /// Says how to state this currency's rate.
    pub(crate) fn rate_hint(&self) -> String {
        format!("pass --rate {self}=RATE, with the USD for 1 {self}")
    }
}

impl FromStr for Currency {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let code = text.trim();
        if code.len() == 3 && code.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            Ok(Self(code.to_ascii_uppercase()))
        } else {
            Err("expected a currency code such as USD or EUR")
        }
    }
}

impl fmt::Display for Currency {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// Converts units of a currency to millionths.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
pub fn micros(units: f64) -> i64 {
    (units * 1e6).round() as i64
}
