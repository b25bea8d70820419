//! Counts the tokens of a row of a billing export, and checks the count against the row's cost and unit price.
//!
//! A row's quantity is in blocks of some *size*: 2.5 with the unit `1K tokens` is 2,500 tokens. Each cloud states the
//! size in another way, and some state it wrongly or not at all.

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
    // Without a price, a cost and a quantity, there is nothing to check.
    let Some(price) = price else { return Some(quantity * size) };
    let can_check = cost > 0.0 && quantity > 0.0;
    if !can_check {
        return Some(quantity * size);
    }

    // The cost should be about price times quantity, which makes this ratio about 1.
    let ratio = cost / price / quantity;
    let is_about = |factor: f64| (factor / MAX_PRICE_FACTOR..factor * MAX_PRICE_FACTOR).contains(&ratio);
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

/// Whether a row with the unit `Units`, as at AWS Marketplace, counts millions of tokens. The description may say so.
/// In older exports of the services named `… Bedrock Edition`, only the price shows it.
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
