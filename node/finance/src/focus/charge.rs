//! Turns the sum of similar rows of a billing export into a line of an invoice.
//!
//! A *charge* is what such rows have in common: what was bought, and who was charged. The latter is its *key*, the
//! cloud's counterpart of a provider's API key. A *meter* is the cloud's name for what it counts, such as the input
//! tokens of one model. An [`Item`] classifies the charge as a token type, a search, a fee or other usage.

use super::columns::{Column, Record};
use super::dialects::{Cloud, Description};
use super::services::{is_claude_meter, is_marketplace, model_id};
use crate::names::vocabulary::{has_any, words};
use crate::reconcile::invoice::{InvoiceLine, Item, ModelHints, ProviderKey};

/// Charges with one of these words are not for single requests, even if they name a model or tokens.
#[rustfmt::skip]
const FEES: &[&str] = &[
    "provisioned", "ptu", "reserved", "reservation", "storage", "training", "trng", "tuning", "hosting", "hstng",
    "guardrail", "guardrails", "customization", "interpreter",
];
/// The units of things that are rented.
const FEE_UNITS: &[&str] = &["hour", "hours", "hrs", "day", "days", "month", "months", "gb", "gibibyte"];
/// Words of models that are billed by the hour of audio.
const AUDIO: &[&str] = &["whisper", "transcribe"];

/// The values that identify a charge. Rows of one day with the same values are added up.
#[derive(Clone, Copy)]
pub(super) struct Charge<'a> {
    pub(super) provider: &'a str,
    category: &'a str,
    model_id: &'a str,
    description: Description<'a>,
    unit: &'a str,
    /// The role, resource or account that was charged.
    key: &'a str,
    /// The end of an ARN at AWS, which names a model or an inference profile.
    resource: &'a str,
}

impl<'a> Charge<'a> {
    pub(super) fn of(record: &Record<'a>) -> Self {
        let provider = record.get(Column::Provider);
        let cloud = Cloud::of(provider);
        let resource_id = record.get(Column::ResourceId);
        let resource = resource_id.rsplit('/').next().unwrap_or_default();

        // At Azure, API keys belong to a resource, so its name tells who was charged. At other clouds that column names
        // a model, and is ignored.
        let azure_resource = match record.get(Column::ResourceName) {
            _ if cloud != Cloud::Azure => "",
            "" => resource,
            name => name,
        };
        let keys = [record.get(Column::Principal), azure_resource, record.get(Column::SubAccountId)];
        // Azure's `PricingUnit` is mostly just `Units`, and another column has the real unit.
        let pricing_unit = record.get(Column::PricingUnit);
        let unit_description = record.get(Column::UnitDescription);
        let is_generic = pricing_unit.eq_ignore_ascii_case("units");
        let unit = if is_generic && !unit_description.is_empty() { unit_description } else { pricing_unit };

        Self {
            provider,
            category: record.get(Column::ChargeCategory),
            model_id: model_id(record),
            description: Description {
                service: record.get(Column::ServiceName),
                text: record.get(Column::ChargeDescription),
                meter: record.get(Column::SkuMeter),
            },
            unit,
            key: keys.into_iter().find(|key| !key.is_empty()).unwrap_or_default(),
            resource: if cloud == Cloud::Aws { resource } else { "" },
        }
    }

    /// The values as a list, for building a map key.
    pub(super) const fn to_values(self) -> [&'a str; 9] {
        let Self { provider, category, model_id, description, unit, key, resource } = self;
        let Description { service, text, meter } = description;
        [provider, category, model_id, service, text, meter, unit, key, resource]
    }

    /// The inverse of [`Charge::to_values`].
    pub(super) const fn from_values(values: [&'a str; 9]) -> Self {
        let [provider, category, model_id, service, text, meter, unit, key, resource] = values;
        let description = Description { service, text, meter };
        Self { provider, category, model_id, description, unit, key, resource }
    }

    pub(super) fn is_usage(&self) -> bool {
        self.category.is_empty() || self.category.eq_ignore_ascii_case("usage")
    }

    /// What the charge is for.
    pub(super) fn item(&self) -> Item {
        let text = words(&format!("{} {}", self.description.text, self.description.meter));
        let has = |names: &[&str]| has_any(&text, names);
        if !self.is_usage() || has(FEES) {
            return Item::Fee;
        }
        if self.is_claude_meter() {
            return Item::OtherUsage;
        }
        let is_rented = has_any(&words(self.unit), FEE_UNITS) && !has(AUDIO);
        let is_search = has(&["search"]) && has(&["web", "file", "fees", "query", "queries"]);
        if is_rented {
            Item::Fee
        } else if is_search || has(&["grounding", "grounded"]) {
            Item::Search
        } else {
            Cloud::of(self.provider).token_type(self.description).unwrap_or(Item::OtherUsage)
        }
    }

    /// The charge as a line without a day or amounts.
    pub(super) fn line(&self, item: Item) -> InvoiceLine {
        // Without a model ID, the line keeps the whole description, in which the model is searched for later.
        let is_named = item != Item::Fee && !self.model_id.is_empty();
        let hints = if !self.model_id.is_empty() {
            ModelHints { spellings: vec![self.model_id.to_owned()], ..ModelHints::default() }
        } else if self.is_claude_meter() {
            ModelHints { stands_for: "claude-*".to_owned(), ..ModelHints::default() }
        } else {
            let spellings = Cloud::of(self.provider).spellings(self.description);
            ModelHints { resource: self.resource.to_owned(), spellings, ..ModelHints::default() }
        };
        InvoiceLine {
            model: if is_named { self.model_id.to_owned() } else { self.full_description() },
            is_description: !is_named,
            key: self.key_name(),
            item,
            hints,
            ..InvoiceLine::default()
        }
    }

    /// Whether the key does not show whose usage it is. Azure charges a Marketplace offer to a resource of its own, and
    /// not to the one that the gateway calls.
    fn has_opaque_key(&self) -> bool {
        Cloud::of(self.provider) == Cloud::Azure
            && (is_marketplace(self.description.service) || self.is_claude_meter())
    }

    fn key_name(&self) -> String {
        if self.has_opaque_key() {
            format!("{} (Marketplace)", self.key).trim().to_owned()
        } else {
            self.key.to_owned()
        }
    }

    /// How the ledger identifies the key: Google's projects and Azure's resources by name, and AWS's roles by account.
    pub(super) fn provider_key(&self) -> ProviderKey {
        // The account is the fifth field of an ARN: `arn:aws:iam::123456789012:role/name`.
        let name = match self.key.split(':').nth(4) {
            Some(account) if self.key.starts_with("arn:") => account,
            _ => self.key,
        };
        let is_opaque = self.has_opaque_key();
        let identity = if name.is_empty() || is_opaque { None } else { Some(name.to_lowercase()) };
        ProviderKey { name: String::new(), identity, is_opaque }
    }

    /// Whether this is Azure's single meter for all Claude models, which names neither a model nor a token type.
    fn is_claude_meter(&self) -> bool {
        is_claude_meter(self.description.text) || is_claude_meter(self.description.meter)
    }

    pub(super) fn full_description(&self) -> String {
        let Description { service, text, meter } = self.description;
        let mut parts = vec![service, text, meter];
        parts.retain(|part| !part.is_empty());
        parts.join(": ")
    }
}
