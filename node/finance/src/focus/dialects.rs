//! Where each cloud writes the model and the token type. FOCUS has no column for either.
//!
//! | cloud | example | the model's name |
//! | --- | --- | --- |
//! | Azure | `Azure OpenAI GPT5 - 5.2 cd inp Gl - US East 2` | starts the meter; the product has the brand |
//! | AWS | `USW2-Llama3-3-70B-input-tokens` | follows the region in the usage type, or is the Marketplace service |
//! | Google | `Generate content input token count gemini 2.0 flash` | starts with its brand |

use super::services::is_marketplace;
use crate::names::vocabulary::{MODALITIES, has_any, is_brand, words};
use crate::reconcile::invoice::Item;

/// The cloud that an export comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cloud {
    Azure,
    Aws,
    Google,
    Other,
}

/// The columns that describe a charge.
#[derive(Clone, Copy)]
pub(super) struct Description<'a> {
    pub(super) service: &'a str,
    pub(super) text: &'a str,
    pub(super) meter: &'a str,
}

impl Cloud {
    pub(super) fn of(provider: &str) -> Self {
        let provider = provider.to_ascii_lowercase();
        let has = |names: &[&str]| names.iter().any(|name| provider.contains(name));
        if has(&["microsoft", "azure"]) {
            Self::Azure
        } else if has(&["aws", "amazon"]) {
            Self::Aws
        } else if has(&["google", "vertex"]) {
            Self::Google
        } else {
            Self::Other
        }
    }

    /// The token type that a description names.
    pub(super) fn token_type(self, Description { text, meter, .. }: Description<'_>) -> Option<Item> {
        let in_description = Item::token_type_in(&words(&format!("{text} {meter}")));
        if self != Self::Azure {
            return in_description;
        }
        // At Azure, the SKU takes precedence. It may have `In` for input, which elsewhere in the description is a
        // region in India.
        let sku = words(if meter.is_empty() { azure_sku(text) } else { meter });
        if let Some(token_type) = Item::token_type_in(&sku) {
            return Some(token_type);
        }
        if has_any(&sku, &["in"]) { Some(Item::Input) } else { in_description }
    }

    /// The parts of a description that start with the model's name, in order of preference.
    pub(super) fn spellings(self, Description { service, text, meter }: Description<'_>) -> Vec<String> {
        let mut all: Vec<String> = match self {
            // A Marketplace row has `OFFER - PLAN - METER`.
            Self::Azure if is_marketplace(service) || text.contains("paygo-inference") => {
                text.split(" - ").take(2).map(str::to_owned).collect()
            }
            Self::Azure => [meter, azure_sku(text)].map(str::to_owned).into(),
            // A Marketplace service is named `MODEL (Amazon Bedrock Edition)`.
            Self::Aws if service.contains('(') => service.split('(').take(1).map(str::to_owned).collect(),
            Self::Aws => {
                // A description is like `$0.003 per 1K tokens for NovaPro-input-tokens in US East`.
                let described = text.split_once(" for ").map_or(text, |(_, rest)| rest);
                [meter, described].map(|text| without_aws_region(text).to_owned()).into()
            }
            Self::Google => vec![google_name(text), google_name(meter), service.to_owned()],
            Self::Other => Vec::new(),
        };
        all.retain(|spelling| !spelling.is_empty());
        // Drop a spelling that is only a prefix of the one before it.
        all.dedup_by(|next, previous| previous.starts_with(next.as_str()));
        all
    }
}

/// The SKU in `PRODUCT - SKU - REGION`. The product or the region may be missing.
fn azure_sku(description: &str) -> &str {
    let mut parts = description.split(" - ");
    let first = parts.next().unwrap_or_default();
    let has_type = |part: &str| Item::token_type_in(&words(part)).is_some();
    let Some(second) = parts.next() else { return first };
    // Two parts are `PRODUCT - SKU`, unless only the first names a token type. Then they are `SKU - REGION`.
    let has_two_parts = parts.next().is_none();
    let lacks_product = has_two_parts && has_type(first) && !has_type(second);
    if lacks_product { first } else { second }
}

/// Removes a prefix such as `USE1-` or `EU-`.
fn without_aws_region(usage_type: &str) -> &str {
    let Some((prefix, rest)) = usage_type.split_once('-') else { return usage_type };
    let is_code = (2..=5).contains(&prefix.len())
        && prefix.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
    if is_code && !words(prefix).iter().any(|word| is_brand(word)) { rest } else { usage_type }
}

/// The part of Google's description that starts with the model's brand, such as `gemini`. Without a known brand, the
/// part after `as a Service`, or else the whole description.
fn google_name(description: &str) -> String {
    let lower_case = description.to_ascii_lowercase();
    let parts: Vec<&str> = lower_case.split(' ').collect();
    let starts_with_brand = |part: &&str| words(part).first().is_some_and(|word| is_brand(word));
    let Some(start) = parts.iter().position(starts_with_brand) else {
        let after_service = description.split_once("as a Service ").map(|(_, name)| name);
        return after_service.unwrap_or(description).to_owned();
    };
    // The capitals are kept, because they separate words.
    let mut name = description.split(' ').skip(start).collect::<Vec<_>>().join(" ");

    // Gemini 3.1 Pro is also billed under the SKUs of Gemini 3 Pro.
    if matches!(parts[start..], ["gemini", "3" | "3.0", "pro", ..]) {
        name = format!("gemini 3.0 / 3.1 {}", parts[start + 2..].join(" "));
    }
    // In `input token count gemini 3 flash image`, the last word may be the modality of the input, and not part of the
    // name. Appending `input` gives `image input`, which `ModelName::in_description` recognizes as that.
    let before = words(&parts[..start].join(" "));
    if has_any(&before, &["input"]) && !has_any(&before, MODALITIES) && !has_any(&before, &["text"]) {
        name.push_str(" input");
    }
    name
}
