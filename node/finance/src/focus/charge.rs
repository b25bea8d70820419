//! Classifies a row: what does it charge for? FOCUS has no column for the token type, so the type is read from the
//! clouds' descriptions, such as Azure's `gpt-4o-0806-Inp-glbl`, AWS's `USE1-NovaPro-output-tokens` and Google's
//! `Gemini 2.5 Flash Input Text Caching`.
//!
//! FOCUS is the FinOps Open Cost and Usage Specification, the common format of the clouds' billing exports. A `Record`
//! is one row of such an export.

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

// The words and abbreviations that descriptions use for each token type.
const WRITES: [&str; 4] = ["write", "writes", "creation", "wr"];
const CACHES: [&str; 5] = ["cache", "cached", "caching", "cchd", "cd"];
const OUTPUTS: [&str; 7] = ["output", "outp", "outpt", "opt", "out", "response", "completion"];
const INPUTS: [&str; 6] = ["input", "inp", "inpt", "prompt", "embedding", "embeddings"];

/// Units of usage that are not tokens.
const OTHER_UNITS: [&str; 6] = ["second", "seconds", "minute", "minutes", "characters", "images"];
/// A price that tells whether a unit at AWS Marketplace is one token or a million: one token always costs less, and a
/// million cost more.
const MIN_USD_PER_MILLION: f64 = 0.01;
/// A discount or a markup changes a cost by less than this factor.
const MAX_PRICE_FACTOR: f64 = 5.0;

/// The values that identify a charge. Rows of one day with the same values are added up.
#[derive(Clone, Copy)]
pub(super) struct Charge<'a> {
    pub(super) provider: &'a str,
    category: &'a str,
    model_id: &'a str,
    service: &'a str,
    description: &'a str,
    meter: &'a str,
    unit: &'a str,
    /// The role, resource or account that was charged.
    key: &'a str,
}

/// The sum of a charge's rows.
#[derive(Clone, Copy, Default)]
pub(super) struct Total {
    pub(super) quantity: f64,
    pub(super) nano_usd: i64,
}

impl<'a> Charge<'a> {
    pub(super) fn of(record: &Record<'a>) -> Self {
        let provider = record.get(Column::Provider);

        // A correction is for another period, and says nothing about prices. It gets its own category, so `item` counts
        // it as a fee and not as usage.
        let class = record.get(Column::ChargeClass);
        let is_correction = class.eq_ignore_ascii_case("correction");
        let category = if is_correction { class } else { record.get(Column::ChargeCategory) };

        // At Azure, API keys belong to a resource, so its name tells who was charged. At other clouds that column names
        // a model, and is ignored.
        let resource = if provider.starts_with("Microsoft") { record.get(Column::ResourceName) } else { "" };
        let keys = [record.get(Column::Principal), resource, record.get(Column::SubAccountId)];

        Self {
            provider,
            category,
            model_id: model_id(record),
            service: record.get(Column::ServiceName),
            description: record.get(Column::ChargeDescription),
            meter: record.get(Column::SkuMeter),
            unit: record.get(Column::PricingUnit),
            key: keys.into_iter().find(|key| !key.is_empty()).unwrap_or_default(),
        }
    }

    /// The values as a list, for building a map key.
    pub(super) const fn to_values(self) -> [&'a str; 8] {
        let Self { provider, category, model_id, service, description, meter, unit, key } = self;
        [provider, category, model_id, service, description, meter, unit, key]
    }

    /// The inverse of [`Charge::to_values`].
    pub(super) const fn from_values(values: [&'a str; 8]) -> Self {
        let [provider, category, model_id, service, description, meter, unit, key] = values;
        Self { provider, category, model_id, service, description, meter, unit, key }
    }

    /// What the charge is for.
    pub(super) fn item(&self) -> Item {
        let text = self.words();
        let has = |names: &[&str]| text.iter().any(|word| names.contains(&word.as_str()));
        let is_usage = self.category.is_empty() || self.category.eq_ignore_ascii_case("usage");

        if !is_usage || has(&FEES) {
            Item::Fee
        } else if has(&["grounding", "grounded"]) || (has(&["search"]) && has(&["web", "file", "fees"])) {
            Item::Search
        } else if has(&CACHES) && has(&WRITES) {
            Item::CacheWrite
        } else if has(&CACHES) {
            Item::CachedInput
        } else if has(&OUTPUTS) {
            Item::Output
        } else if has(&INPUTS) {
            Item::Input
        } else if !self.model_id.is_empty() || has(&OTHER_UNITS) || has(&["tokens"]) {
            Item::OtherUsage
        } else {
            Item::Fee
        }
    }

    /// Adds the charge to an invoice, as one line.
    pub(super) fn add_to(&self, invoice: &mut Invoice, day: Day, total: Total) {
        let item = self.item();
        // Without a model ID, the line keeps the whole description, in which the model is searched for later.
        let is_named = item != Item::Fee && !self.model_id.is_empty();
        let model = if is_named { self.model_id.to_owned() } else { self.full_description() };

        let unit = words(self.unit);
        let is_in_tokens = !unit.iter().any(|word| OTHER_UNITS.contains(&word.as_str()));
        let tokens = if is_in_tokens { whole(total.quantity * unit_size(&unit, &self.words())) } else { 0 };

        let key = self.key.to_owned();
        invoice.keys.insert(key.clone(), ProviderKey { name: String::new(), identity: self.identity() });
        invoice.lines.push(InvoiceLine {
            day,
            model,
            is_description: !is_named,
            key,
            item,
            tokens,
            requests: 0,
            nano_usd: total.nano_usd,
        });
    }

    /// How the ledger identifies the key: Google's projects and Azure's resources by name, and AWS's roles by account.
    /// `None` if the row names no key.
    fn identity(&self) -> Option<String> {
        // The account is the fifth field of an ARN: `arn:aws:iam::123456789012:role/name`.
        let name = match self.key.split(':').nth(4) {
            Some(account) if self.key.starts_with("arn:") => account,
            _ => self.key,
        };
        if name.is_empty() { None } else { Some(name.to_lowercase()) }
    }

    fn full_description(&self) -> String {
        let mut parts = vec![self.service, self.description, self.meter];
        parts.retain(|part| !part.is_empty());
        parts.join(": ")
    }

    /// The lower-case words of the description and the meter.
    fn words(&self) -> Vec<String> {
        words(&format!("{} {}", self.description, self.meter))
    }
}

/// Whether a row is from a service that serves models, or names a model.
pub(super) fn is_ai_service(record: &Record<'_>) -> bool {
    let service = record.get(Column::ServiceName).to_ascii_lowercase();
    SERVICES.iter().any(|name| service.contains(name)) || !model_id(record).is_empty()
}

/// Reads `ModelId` from the JSON object `SkuPriceDetails`, where FOCUS 1.4 has it. Empty if it is missing.
fn model_id<'a>(record: &Record<'a>) -> &'a str {
    let Some((_, after_name)) = record.get(Column::SkuPriceDetails).split_once("\"ModelId\"") else {
        return "";
    };
    // A JSON object has `:` after the name, and a map from a Parquet file is printed with `->`.
    let Some(value) = after_name.trim_start_matches([' ', ':', '-', '>']).strip_prefix('"') else {
        return "";
    };
    value.split('"').next().unwrap_or_default()
}

/// Converts a row's `PricingQuantity` to the unit that the row names, if it counts blocks of that unit.
///
/// Azure writes the unit `Units`, and the quantity "after accounting for pricing block size"
/// (microsoft/finops-toolkit, `docs-mslearn/focus/mapping.md`).
pub(super) fn in_pricing_units(record: &Record<'_>, quantity: f64, mut decimals: Decimals) -> f64 {
    let mut positive = |column| decimals.parse(record.get(column)).filter(|number| *number > 0.0);
    let cost = positive(Column::BilledCost).unwrap_or(0.0);
    // Older exports of AWS Marketplace, whose services are named `… Bedrock Edition`, state no block size. Only the
    // price shows that they count millions of tokens.
    let is_in_millions = record.get(Column::ServiceName).contains("Bedrock Edition")
        && record.get(Column::PricingUnit).eq_ignore_ascii_case("units")
        && cost >= quantity * MIN_USD_PER_MILLION;
    // `block` is the number of tokens that one unit of `quantity` stands for, such as 1,000.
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
    // `excess` is the cost divided by price times quantity. It is about 1 in a correct row, and about `block` in a row
    // that was divided twice.
    let excess = price.map_or(1.0, |price| cost / price / quantity);
    let is_divided_twice =
        excess > MAX_PRICE_FACTOR && (block / MAX_PRICE_FACTOR..block * MAX_PRICE_FACTOR).contains(&excess);
    let blocks = if is_divided_twice { quantity * block } else { quantity };

    // If the unit states a size, `Charge::add_to` multiplies by it later. Otherwise that is done here.
    let text = words(&format!("{} {}", record.get(Column::ChargeDescription), record.get(Column::SkuMeter)));
    let unit_has_size = unit_size(&words(record.get(Column::PricingUnit)), &text) > 1.0;
    if unit_has_size { blocks } else { blocks * block }
}

/// The tokens in a unit such as `1K tokens` or `1,000,000 Units`. AWS Marketplace has the unit `Units`, and states the
/// size in the description, which is `text`.
fn unit_size(unit: &[String], text: &[String]) -> f64 {
    let size = |word: &String| match &**word {
        "k" | "thousand" => Some(1e3),
        "m" | "million" => Some(1e6),
        _ => None,
    };
    // `1,000,000` arrives as the words `1`, `000` and `000`, which are joined again.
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
