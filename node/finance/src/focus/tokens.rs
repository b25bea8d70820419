//! Counts the tokens of a row, and checks the count against the row's cost and unit price.

use super::columns::{Column, Record};
use super::numbers::Decimals;
use crate::names::vocabulary::{has_any, words};

/// Units of usage that are not tokens.
const OTHER_UNITS: &[&str] = &["second", "seconds", "minute", "minutes", "characters", "image", "images"];
/// A price that tells whether a unit at AWS Marketplace is one token or a million: one token always costs less, and a
/// million cost more.
const MIN_USD_PER_MILLION: f64 = 0.01;
/// A discount or a markup changes a cost by less than this factor.
const MAX_PRICE_FACTOR: f64 = 20.0;
/// A smaller cost may have been rounded, and then says little about the quantity.
const MIN_EXACT_COST: f64 = 0.05;

/// The tokens that a row charges for. `None` if its quantity contradicts its cost and its unit price.
pub(super) fn count(record: &Record<'_>, quantity: f64, mut decimals: Decimals) -> Option<f64> {
    let unit = words(record.get(Column::PricingUnit));
    if has_any(&unit, OTHER_UNITS) {
        return Some(0.0);
    }
    let mut positive = |column| decimals.parse(record.get(column)).filter(|number| *number > 0.0);
    let cost = positive(Column::BilledCost).unwrap_or(0.0);

    // Azure writes the unit `Units`, and the quantity "after accounting for pricing block size"
    // (microsoft/finops-toolkit, `docs-mslearn/focus/mapping.md`).
    let stated_sizes =
        [size_in(&unit), positive(Column::BlockSize), size_in(&words(record.get(Column::UnitDescription)))];
    let size = stated_sizes.into_iter().flatten().find(|size| *size > 1.0);
    let size = size.unwrap_or_else(|| if is_in_millions(record, quantity, cost) { 1e6 } else { 1.0 });

    let price = positive(Column::ContractedUnitPrice).or_else(|| positive(Column::ListUnitPrice));
    let Some(price) = price.filter(|_| cost > 0.0 && quantity > 0.0) else { return Some(quantity * size) };
    let excess = cost / price / quantity;
    let is_about = |factor: f64| (factor / MAX_PRICE_FACTOR..factor * MAX_PRICE_FACTOR).contains(&excess);
    if is_about(1.0) {
        Some(quantity * size)
    } else if is_about(size) {
        // Some of Azure's exports divide the quantity by the block size twice.
        Some(quantity * size * size)
    } else if cost.max(price * quantity) < MIN_EXACT_COST {
        Some(quantity * size)
    } else {
        None
    }
}

/// AWS Marketplace has the unit `Units`. The description may state the size. In older exports of the services named
/// `… Bedrock Edition`, only the price shows it.
fn is_in_millions(record: &Record<'_>, quantity: f64, cost: f64) -> bool {
    if !record.is(Column::PricingUnit, "units") {
        return false;
    }
    let text = words(&format!("{} {}", record.get(Column::ChargeDescription), record.get(Column::SkuMeter)));
    has_any(&text, &["million"])
        || (record.get(Column::ServiceName).contains("Bedrock Edition")
            && cost >= quantity * MIN_USD_PER_MILLION)
}

/// The number in a unit such as `1K tokens` or `1,000,000 Units`.
fn size_in(unit: &[String]) -> Option<f64> {
    let factor = unit.iter().find_map(|word| match word.as_str() {
        "k" | "thousand" => Some(1e3),
        "m" | "million" => Some(1e6),
        _ => None,
    });
    // `1,000,000` arrives as the words `1`, `000` and `000`, which are joined again.
    let numbers = unit.iter().filter(|word| word.bytes().all(|byte| byte.is_ascii_digit()));
    match (numbers.map(String::as_str).collect::<String>().parse::<f64>().ok(), factor) {
        (None, None) => None,
        (number, factor) => Some(number.unwrap_or(1.0) * factor.unwrap_or(1.0)),
    }
}
