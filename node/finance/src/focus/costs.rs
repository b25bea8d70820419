//! Reads the cost of a row of a billing export, in the bill's currency and in USD.
//!
//! A *reservation* here is capacity that was bought in advance from the cloud. It is *billed* in one purchase row, and
//! *amortized* over the rows of the usage that it covers. The caller chooses which of the two costs counts.

use super::columns::{Column, Record};
use super::numbers::Decimals;
use crate::currency::{Currency, Rates};
use crate::reconcile::invoice::nano_usd;

/// An amount below this counts as 0 USD if no exchange rate is known. A larger one is then an error.
const NEGLIGIBLE: f64 = 0.01;

/// An amount in the bill's currency and in USD.
#[derive(Clone, Copy, Default)]
pub(super) struct Cost {
    pub(super) units: f64,
    pub(super) nano_usd: i64,
}

/// The costs of one row.
pub(super) struct Costs {
    pub(super) currency: Currency,
    pub(super) billed: Cost,
    /// The cost that belongs to the row's period, if it differs from the billed one because of a reservation.
    pub(super) amortized: Option<Cost>,
    /// Whether the conversion to USD used an exchange rate that the operator gave with `--rate`.
    pub(super) has_stated_rate: bool,
}

impl Cost {
    pub(super) fn add(&mut self, other: Self) {
        self.units += other.units;
        self.nano_usd = self.nano_usd.saturating_add(other.nano_usd);
    }

    pub(super) fn minus(self, other: Self) -> Self {
        Self { units: self.units - other.units, nano_usd: self.nano_usd - other.nano_usd }
    }
}

impl Costs {
    pub(super) fn read(record: &Record<'_>, decimals: &mut Decimals, rates: &Rates) -> Result<Self, String> {
        let currency = record.get(Column::BillingCurrency).parse::<Currency>();
        let currency =
            currency.map_err(|_| record.invalid(Column::BillingCurrency, "a code such as USD or EUR"))?;
        let mut number = |column| decimals.parse(record.get(column));
        let billed =
            number(Column::BilledCost).ok_or_else(|| record.invalid(Column::BilledCost, "an amount"))?;

        // FOCUS bills a reservation in a purchase row, and spreads it over the `EffectiveCost` of the usage it covers.
        let is_prepaid = billed == 0.0
            || record.is(Column::ChargeCategory, "purchase")
            || !record.get(Column::CommitmentDiscountId).is_empty();
        let effective = if is_prepaid { number(Column::EffectiveCost) } else { None };
        let effective = effective.filter(|effective| (effective - billed).abs() > f64::EPSILON);

        // Converts an amount to USD. `in_usd` is the column in which the row may state the result itself.
        let mut has_stated_rate = false;
        let mut cost = |units: f64, in_usd: Column| {
            let dollars = if currency.is_usd() {
                units
            } else if let Some(dollars) = dollars_from_row(record, units, in_usd, *decimals) {
                dollars
            } else if let Some(rate) = rates.get(&currency) {
                has_stated_rate = true;
                units * rate
            } else if units.abs() < NEGLIGIBLE {
                0.0
            } else {
                return Err(format!(
                    "the cost is in {currency}, and not also in USD; {}",
                    currency.rate_hint()
                ));
            };
            let nano_usd =
                nano_usd(dollars).ok_or_else(|| record.invalid(Column::BilledCost, "an amount"))?;
            Ok(Cost { units, nano_usd })
        };
        let billed = cost(billed, Column::BilledCostInUsd)?;
        let amortized = effective.map(|units| cost(units, Column::EffectiveCostInUsd)).transpose()?;
        Ok(Self { currency, billed, amortized, has_stated_rate })
    }
}

/// Converts an amount to USD with the row's own USD column or exchange rate, if it has one (microsoft/finops-toolkit,
/// `docs-mslearn/focus/metadata.md`).
fn dollars_from_row(record: &Record<'_>, units: f64, in_usd: Column, mut decimals: Decimals) -> Option<f64> {
    // Some agreements have 0 in the USD columns.
    let mut stated = |column| decimals.parse(record.get(column)).filter(|number| *number != 0.0);
    if let Some(dollars) = stated(in_usd) {
        return Some(dollars);
    }
    // The rate converts the pricing currency to the billing currency, so it helps only if prices are in USD. If the row
    // does not name the pricing currency, a rate other than 1 is taken to be from USD.
    let rate = stated(Column::ExchangeRate).filter(|rate| *rate > 0.0)?;
    let is_from_usd = match record.get(Column::PricingCurrency) {
        "" => (rate - 1.0).abs() > f64::EPSILON,
        currency => currency.eq_ignore_ascii_case("usd"),
    };
    is_from_usd.then_some(units / rate)
}
