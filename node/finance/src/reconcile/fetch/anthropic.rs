//! Builds an invoice from the cost and usage reports of Anthropic's Analytics API.
//!
//! The fields are those of `anthropic.types.beta.organization.analytics` in its Python SDK, version 2.25.

use std::ops::Range;
use std::time::Duration;

use serde::Deserialize;
use tollgate_crds::{BillingAccount, key_identity};

use super::{Client, Parameters, check_currency, token_lines, without_keys};
use crate::reconcile::invoice::{Day, Invoice, InvoiceLine, Item, ProviderKey, day_of, nano_usd, start_of};

/// The longest period of one report.
const MAX_DAYS: Day = 31;
/// Reports that were refreshed within this time of each other are taken to cover the same requests.
const MAX_SKEW: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
struct CostRow {
    starting_at: String,
    group: Group,
    cost: Cost,
}

#[derive(Deserialize)]
struct UsageRow {
    starting_at: String,
    group: Group,
    usage: Usage,
}

#[derive(Deserialize)]
struct Group {
    model: Option<String>,
    api_key_id: Option<String>,
    cost_type: Option<String>,
    token_type: Option<String>,
}

#[derive(Deserialize)]
struct Cost {
    /// In cents, after discounts and before credits.
    amount: String,
    currency: String,
}

#[derive(Deserialize)]
struct Usage {
    requests: Option<u64>,
    uncached_input_tokens: u64,
    cache_read_input_tokens: u64,
    cache_creation: CacheCreation,
    output_tokens: u64,
}

#[derive(Deserialize)]
struct CacheCreation {
    ephemeral_1h_input_tokens: u64,
    ephemeral_5m_input_tokens: u64,
}

#[derive(Deserialize)]
struct Key {
    id: String,
    name: String,
    partial_key_hint: Option<String>,
}

/// Adds the account's costs, usage and keys to `invoice`.
pub(super) async fn read(
    account: &BillingAccount,
    days: &Range<Day>,
    mut invoice: Invoice,
) -> Result<Invoice, String> {
    let headers = [
        ("x-api-key", account.admin_key.expose()),
        ("anthropic-version", "2023-06-01"),
        ("anthropic-beta", "analytics-usage-cost-2026-08-24"),
    ];
    let client = Client::new(account, &headers)?;
    for first in days.clone().step_by(MAX_DAYS as usize) {
        let period = first..days.end.min(first + MAX_DAYS);
        let by_type = parameters(&period, &["model", "api_key_id", "cost_type", "token_type"]);
        let costs = client.list::<CostRow>("/v1/organizations/analytics/cost", &by_type, "page").await?;
        let by_model = parameters(&period, &["model", "api_key_id"]);
        let usage = client.list::<UsageRow>("/v1/organizations/analytics/usage", &by_model, "page").await?;

        // The day on which a report was last refreshed is incomplete, so it and all later days count as open.
        for refreshed_at in [costs.refreshed_at, usage.refreshed_at].into_iter().flatten() {
            invoice.open_from = invoice.open_from.min(day_of(refreshed_at));
        }
        // Costs and usage of different or unknown ages cannot be combined into prices.
        invoice.is_skewed |= match (costs.refreshed_at, usage.refreshed_at) {
            (Some(costs_at), Some(usage_at)) => costs_at.duration_since(usage_at).unsigned_abs() > MAX_SKEW,
            _ => true,
        };

        for row in costs.rows {
            invoice.lines.push(row.line()?);
        }
        for UsageRow { starting_at, group, usage } in usage.rows {
            let written = usage
                .cache_creation
                .ephemeral_1h_input_tokens
                .saturating_add(usage.cache_creation.ephemeral_5m_input_tokens);
            let tokens =
                [usage.uncached_input_tokens, usage.cache_read_input_tokens, written, usage.output_tokens];
            invoice.lines.extend(token_lines(group.line(&starting_at)?, usage.requests.unwrap_or(0), tokens));
        }
    }

    // The masked form of each key lets the comparison tell the gateway's keys from others.
    let page_size = vec![("limit", "1000".to_owned())];
    match client.list::<Key>("/v1/organizations/api_keys", &page_size, "after_id").await {
        Ok(keys) => {
            for Key { id, name, partial_key_hint } in keys.rows {
                let identity = partial_key_hint.as_deref().and_then(key_identity);
                invoice.keys.insert(id, ProviderKey { name, identity, is_opaque: false });
            }
        }
        Err(error) => invoice.notes.push(without_keys(&error)),
    }
    Ok(invoice)
}

/// The query parameters of a daily report that is grouped by `groups`.
fn parameters(days: &Range<Day>, groups: &[&str]) -> Parameters {
    let mut parameters = vec![
        ("starting_at", start_of(days.start).to_string()),
        ("ending_at", start_of(days.end).to_string()),
        ("beta", "true".to_owned()),
        ("time_bucket_width", "1d".to_owned()),
        // The default order, by amount, can change between pages.
        ("order_by", "time".to_owned()),
        ("limit", "1000".to_owned()),
    ];
    parameters.extend(groups.iter().map(|group| ("group_by[]", (*group).to_owned())));
    parameters
}

impl Group {
    /// An invoice line with this group's day, model and key, and without amounts.
    fn line(&self, starting_at: &str) -> Result<InvoiceLine, String> {
        let day =
            day_of(starting_at.parse().map_err(|_| format!("the report has the time `{starting_at}`"))?);
        let model = self.model.clone().unwrap_or_default();
        let key = self.api_key_id.clone().unwrap_or_default();
        Ok(InvoiceLine { day, model, key, ..InvoiceLine::default() })
    }
}

impl CostRow {
    fn line(&self) -> Result<InvoiceLine, String> {
        let Cost { amount, currency } = &self.cost;
        let line = self.group.line(&self.starting_at)?;
        check_currency(currency)?;
        let nano_usd = amount.parse::<f64>().ok().and_then(|cents| nano_usd(cents / 100.0));
        let nano_usd = nano_usd.ok_or_else(|| format!("the cost report has the amount `{amount}`"))?;

        let cost_type = self.group.cost_type.as_deref().unwrap_or("(no cost type)");
        let item = match (cost_type, self.group.token_type.as_deref().unwrap_or_default()) {
            ("web_search", _) => Item::Search,
            ("tokens", "uncached_input_tokens") => Item::Input,
            ("tokens", "cache_read_input_tokens") => Item::CachedInput,
            ("tokens", "output_tokens") => Item::Output,
            ("tokens", other) if other.starts_with("cache_creation.") => Item::CacheWrite,
            ("tokens", _) if !line.model.is_empty() => Item::OtherUsage,
            // Anything else is a fee, the default item, and is listed under its cost type.
            _ => return Ok(InvoiceLine { model: cost_type.to_owned(), nano_usd, ..line }),
        };
        Ok(InvoiceLine { item, nano_usd, ..line })
    }
}
