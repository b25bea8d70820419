//! Tells what a row charges for. FOCUS has no column for the token type, so it is read from the clouds' descriptions, such
//! as Azure's `gpt-4o-0806-Inp-glbl`, AWS's `USE1-NovaPro-output-tokens` and Google's `Gemini 2.5 Flash Input Text Caching`.

use super::values::Decimals;
use super::{Column, Record};
use crate::reconcile::invoice::{Day, Invoice, InvoiceLine, Item, ProviderKey, whole};
use crate::reconcile::models::words;

/// One of these is in the name of each service that serves models.
const SERVICES: [&str; 11] = [
    "bedrock",
    "openai",
    "foundry",
    "azure ai",
    "cognitive",
    "vertex",
    "gemini",
    "generative",
    "claude",
    "anthropic",
    "inference",
];
/// Charges with one of these words are not for single requests, even if they name a model or tokens.
const FEES: [&str; 10] = [
    "provisioned",
    "ptu",
    "reserved",
    "storage",
    "training",
    "tuning",
    "hosting",
    "guardrail",
    "guardrails",
    "customization",
];
const WRITES: [&str; 4] = ["write", "writes", "creation", "wr"];
const CACHES: [&str; 5] = ["cache", "cached", "caching", "cchd", "cd"];
const OUTPUTS: [&str; 7] = ["output", "outp", "outpt", "opt", "out", "response", "completion"];
const INPUTS: [&str; 6] = ["input", "inp", "inpt", "prompt", "embedding", "embeddings"];
const OTHER_UNITS: [&str; 6] = ["second", "seconds", "minute", "minutes", "characters", "images"];
/// No single token costs this many dollars, and a million tokens at AWS Marketplace cost more.
const MIN_USD_PER_MILLION: f64 = 0.01;
/// A discount or a markup changes a cost by less than this factor.
const MAX_PRICE_FACTOR: f64 = 5.0;

/// The provider, the category, the model's ID, the service, the description, the meter, the unit and the key.
pub(super) type Values<'a> = [&'a str; 8];

pub(super) fn is_ai_service(record: &Record<'_>) -> bool {
    let service = record.get(Column::ServiceName).to_ascii_lowercase();
    SERVICES.iter().any(|name| service.contains(name)) || !model_id(record).is_empty()
}

pub(super) fn values<'a>(record: &Record<'a>) -> Values<'a> {
    let [provider, category, service, description, meter, unit] = [
        Column::Provider,
        Column::ChargeCategory,
        Column::ServiceName,
        Column::ChargeDescription,
        Column::SkuMeter,
        Column::PricingUnit,
    ]
    .map(|column| record.get(column));
    // A correction is for another period, and says nothing about prices.
    let category = Some(record.get(Column::ChargeClass))
        .filter(|class| class.eq_ignore_ascii_case("correction"))
        .unwrap_or(category);
    // At Azure, keys belong to a resource. Elsewhere a resource is a model.
    let resource = if provider.starts_with("Microsoft") { record.get(Column::ResourceName) } else { "" };
    let key = [record.get(Column::Principal), resource, record.get(Column::SubAccountId)]
        .into_iter()
        .find(|key| !key.is_empty());
    [provider, category, model_id(record), service, description, meter, unit, key.unwrap_or_default()]
}

/// FOCUS 1.4 has `ModelId` in the JSON object `SkuPriceDetails`.
fn model_id<'a>(record: &Record<'a>) -> &'a str {
    let after = record.get(Column::SkuPriceDetails).split_once("\"ModelId\"").map_or("", |(_, after)| after);
    after
        .trim_start_matches([' ', ':', '-', '>'])
        .strip_prefix('"')
        .and_then(|rest| rest.split('"').next())
        .unwrap_or_default()
}

pub(super) fn is_tokens(record: &Record<'_>) -> bool {
    item(values(record)).is_tokens()
}

fn item([_, category, model_id, _, description, meter, ..]: Values<'_>) -> Item {
    let text = words(&format!("{description} {meter}"));
    let has = |names: &[&str]| text.iter().any(|word| names.contains(&&**word));
    let rules = [
        (!(category.is_empty() || category.eq_ignore_ascii_case("usage")) || has(&FEES), Item::Fee),
        (has(&["grounding", "grounded"]) || has(&["search"]) && has(&["web", "file", "fees"]), Item::Search),
        (has(&CACHES) && has(&WRITES), Item::CacheWrite),
        (has(&CACHES), Item::CachedInput),
        (has(&OUTPUTS), Item::Output),
        (has(&INPUTS), Item::Input),
        (!model_id.is_empty() || has(&OTHER_UNITS) || has(&["tokens"]), Item::OtherUsage),
    ];
    rules.into_iter().find(|(applies, _)| *applies).map_or(Item::Fee, |(_, item)| item)
}

/// Converts a row's `PricingQuantity` to the unit that the row names, if it counts blocks of that unit.
///
/// Azure writes the unit `Units`, and the quantity "after accounting for pricing block size" (microsoft/finops-toolkit,
/// `docs-mslearn/focus/mapping.md`).
pub(super) fn in_pricing_units(record: &Record<'_>, quantity: f64, mut decimals: Decimals) -> f64 {
    let mut positive = |column| decimals.parse(record.get(column)).filter(|number| *number > 0.0);
    let cost = positive(Column::BilledCost).unwrap_or(0.0);
    // Older exports of AWS Marketplace state no size at all, so only the price shows it.
    let is_in_millions = record.get(Column::ServiceName).contains("Bedrock Edition")
        && record.get(Column::PricingUnit).eq_ignore_ascii_case("units")
        && cost >= quantity * MIN_USD_PER_MILLION;
    let block = match positive(Column::BlockSize) {
        Some(size) => size,
        None if is_in_millions => 1e6,
        None => unit_size(&words(record.get(Column::UnitDescription)), &[]),
    };
    if block <= 1.0 {
        return quantity;
    }
    // Some of Azure's exports divide the quantity by the block size twice. The cost and the price of a block reveal that.
    let price = positive(Column::ContractedUnitPrice).or_else(|| positive(Column::ListUnitPrice));
    let excess = price.map_or(1.0, |price| cost / price / quantity);
    let is_divided_twice =
        excess > MAX_PRICE_FACTOR && (block / MAX_PRICE_FACTOR..block * MAX_PRICE_FACTOR).contains(&excess);
    let blocks = if is_divided_twice { quantity * block } else { quantity };
    let text = words(&format!("{} {}", record.get(Column::ChargeDescription), record.get(Column::SkuMeter)));
    let unit_has_size = unit_size(&words(record.get(Column::PricingUnit)), &text) > 1.0;
    if unit_has_size { blocks } else { blocks * block }
}

/// Adds the sum of the rows that have the same values.
pub(super) fn add(invoice: &mut Invoice, day: Day, values: Values<'_>, (quantity, nano_usd): (f64, i64)) {
    let [_, _, model_id, service, description, meter, unit, key] = values;
    let parts: Vec<&str> =
        [service, description, meter].into_iter().filter(|part| !part.is_empty()).collect();
    let text = words(&format!("{description} {meter}"));
    let unit = words(unit);
    let item = item(values);
    let is_named = item != Item::Fee && !model_id.is_empty();
    let is_in_tokens = !unit.iter().any(|word| OTHER_UNITS.contains(&&**word));
    // Google's projects and Azure's resources are in the ledger by name, and AWS's roles by their account.
    let identity = key.split(':').nth(4).filter(|_| key.starts_with("arn:")).unwrap_or(key).to_lowercase();
    invoice.keys.insert(
        key.to_owned(),
        ProviderKey { name: String::new(), identity: Some(identity).filter(|name| !name.is_empty()) },
    );
    invoice.lines.push(InvoiceLine {
        day,
        model: if is_named { model_id.to_owned() } else { parts.join(": ") },
        is_description: !is_named,
        key: key.to_owned(),
        item,
        tokens: if is_in_tokens { whole(quantity * unit_size(&unit, &text)) } else { 0 },
        requests: 0,
        nano_usd,
    });
}

/// The tokens in a unit such as `1K tokens` or `1,000,000 Units`. AWS Marketplace has the unit `Units`, and the size in the
/// description.
fn unit_size(unit: &[String], text: &[String]) -> f64 {
    let size = |word: &String| match &**word {
        "k" | "thousand" => Some(1e3),
        "m" | "million" => Some(1e6),
        _ => None,
    };
    let digits: String = unit
        .iter()
        .filter(|word| word.bytes().all(|byte| byte.is_ascii_digit()))
        .map(String::as_str)
        .collect();
    match (digits.parse::<f64>().ok(), unit.iter().find_map(size)) {
        (None, None) if unit == ["units"] && text.iter().any(|word| word == "million") => 1e6,
        (number, size) => number.unwrap_or(1.0) * size.unwrap_or(1.0),
    }
}
