//! Reads the cost of a row: in its own currency and in USD, as billed and with reservations amortized.

use super::columns::{Column, Record};
use super::numbers::Decimals;
use crate::currency::{Currency, Rates};
use crate::reconcile::invoice::nano_usd;

/// An amount below this may be 0 when it is converted.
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
    /// Whether the conversion needed the operator's rate.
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

        let mut has_stated_rate = false;
        let mut cost = |units: f64, in_usd: Column| {
            let dollars = if currency.is_usd() {
                units
            } else if let Some(dollars) = own_dollars(record, units, in_usd, *decimals) {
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

/// Converts an amount with what the row itself states (microsoft/finops-toolkit, `docs-mslearn/focus/metadata.md`).
fn own_dollars(record: &Record<'_>, units: f64, in_usd: Column, mut decimals: Decimals) -> Option<f64> {
    // Some agreements have 0 in the USD columns.
    let mut stated = |column| decimals.parse(record.get(column)).filter(|number| *number != 0.0);
    if let Some(dollars) = stated(in_usd) {
        return Some(dollars);
    }
    // The rate leads from the pricing currency to the billing currency. It is 1 if they are the same.
    let rate = stated(Column::ExchangeRate).filter(|rate| *rate > 0.0)?;
    let is_from_usd = match record.get(Column::PricingCurrency) {
        "" => (rate - 1.0).abs() > f64::EPSILON,
        currency => currency.eq_ignore_ascii_case("usd"),
    };
    is_from_usd.then_some(units / rate)
}
