//! Tells the rows of model services from the rest of a cloud's bill.

use super::columns::{Column, Record};
use crate::names::vocabulary::{is_brand, words};
use crate::reconcile::invoice::Item;

/// Azure bills all Claude models through this Marketplace meter, which counts neither models nor tokens
/// (<https://learn.microsoft.com/azure/foundry/foundry-models/concepts/claude-models-billing>).
const CLAUDE_METER: &str = "claude-consumption-units";

/// One of these is in the name of each service that serves models.
#[rustfmt::skip]
const SERVICES: [&str; 11] = [
    "bedrock", "openai", "foundry", "azure ai", "cognitive", "vertex", "gemini", "generative", "claude", "anthropic",
    "inference",
];

/// Products that are billed under those services, but are not models.
#[rustfmt::skip]
const OTHER_PRODUCTS: &[&str] = &[
    // Azure. `Foundry Tools` is the meter category of all its AI services other than models.
    "foundry tools", "ai search", "cognitive search", "bot service", "video indexer", "translator", "form recognizer",
    "document intelligence", "computer vision", "custom vision", "azure vision", "content safety", "content moderator",
    "content understanding", "text analytics", "language understanding", "azure language", "azure speech", "face api",
    "anomaly detector", "personalizer", "immersive reader",
    // AWS.
    "agentcore", "dataautomation", "data automation",
    // Google Cloud.
    "code assist", "cloud assist", "cloud foundry", "vector search", "matching engine", "workbench", "notebooks",
    "colab", "pipelines", "feature store", "tensorboard", "automl", "agent engine", "reasoningengine",
];
/// Further Azure products that are not models. These words are common, so they must be the whole product name.
const OTHER_AZURE_PRODUCTS: [&str; 4] = ["speech", "language", "vision", "face"];

/// The kind of service that a row is for.
pub(super) enum Service {
    /// The row is for a model, and is compared with the ledger.
    Models,
    /// The row is excluded from the comparison. Reports list it under this name.
    Other(String),
}

/// Classifies a row by its model ID, or else by its service's name, or else by its description.
pub(super) fn of(record: &Record<'_>) -> Service {
    let service = record.get(Column::ServiceName);
    let description = record.get(Column::ChargeDescription);
    let lower_case = service.to_ascii_lowercase();
    if !model_id(record).is_empty() {
        return Service::Models;
    }
    if SERVICES.iter().any(|name| lower_case.contains(name)) {
        // Azure's descriptions are `PRODUCT - SKU - REGION`.
        let product = description.split(" - ").next().unwrap_or_default();
        return if is_other_product(record, product) { other(service, product) } else { Service::Models };
    }

    let text = format!("{description} {}", record.get(Column::SkuMeter));
    if sells_model(service, &text) {
        Service::Models
    } else if is_marketplace(service) {
        other(service, description)
    } else {
        other(service, "")
    }
}

fn other(service: &str, product: &str) -> Service {
    let service = if service.is_empty() { "(no service)" } else { service };
    Service::Other(if product.is_empty() { service.to_owned() } else { format!("{service}: {product}") })
}

fn is_other_product(record: &Record<'_>, product: &str) -> bool {
    let text =
        format!(" {} {} {product} ", record.get(Column::ServiceName), record.get(Column::MeterCategory));
    let text = text.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), " ");
    // A product's name starts a word: `OpenAI Search` does not have `AI Search`.
    let has = |name: &&str| text.match_indices(name).any(|(start, _)| text[..start].ends_with(' '));
    OTHER_PRODUCTS.iter().any(has)
        || OTHER_AZURE_PRODUCTS.iter().any(|name| product.eq_ignore_ascii_case(name))
}

/// Whether a row of some other service is for a model, as those of Marketplace offers and of reservations can be.
fn sells_model(service: &str, text: &str) -> bool {
    let lower_case = text.to_ascii_lowercase();
    if [CLAUDE_METER, "paygo-inference", "provisioned managed"].iter().any(|sign| lower_case.contains(sign)) {
        return true;
    }
    if !lower_case.contains("token") {
        return false;
    }
    let words = words(&format!("{service} {text}"));
    Item::token_type_in(&words).is_some() && words.iter().any(|word| is_brand(word))
}

pub(super) fn is_marketplace(service: &str) -> bool {
    service.contains("Marketplace") || service.eq_ignore_ascii_case("saas")
}

/// Whether a description is that of the meter for all Claude models.
pub(super) fn is_claude_meter(description: &str) -> bool {
    description.to_ascii_lowercase().contains(CLAUDE_METER)
}

/// The model's ID, if the row states it. FOCUS 1.4 has `ModelId` in the JSON object `SkuPriceDetails`.
pub(super) fn model_id<'a>(record: &Record<'a>) -> &'a str {
    let Some((_, after_name)) = record.get(Column::SkuPriceDetails).split_once("\"ModelId\"") else {
        return record.get(Column::Model);
    };
    // A JSON object has `:` after the name, and a map from a Parquet file is printed with `->`.
    let Some(value) = after_name.trim_start_matches([' ', ':', '-', '>']).strip_prefix('"') else {
        return "";
    };
    value.split('"').next().unwrap_or_default()
}
