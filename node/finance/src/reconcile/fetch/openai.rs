//! OpenAI's Admin API. The fields are those of `openai.types.admin.organization` in its Python SDK, version 3.76.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::Deserialize;
use tollgate_crds::{BillingAccount, key_identity};

use super::{Client, Parameters, check_currency, without_keys};
use crate::reconcile::invoice::{
    DAY_S, Day, Invoice, InvoiceLine, Item, ProviderKey, nano_usd, start_of, whole,
};
use crate::reconcile::models::{family, words};

const DAYS_PER_PAGE: &str = "7";

/// One day of a report.
#[derive(Deserialize)]
struct Bucket<T> {
    start_time: i64,
    results: Vec<T>,
}

#[derive(Deserialize)]
struct Cost {
    amount: Amount,
    api_key_id: Option<String>,
    project_id: Option<String>,
    line_item: Option<String>,
    model: Option<String>,
    token_type: Option<String>,
    quantity: Option<f64>,
    quantity_unit: Option<String>,
}

/// An amount in dollars. Some responses have the number as a string.
#[derive(Deserialize)]
struct Amount {
    value: serde_json::Value,
    currency: Option<String>,
}

#[derive(Deserialize)]
struct Usage {
    api_key_id: Option<String>,
    model: Option<String>,
    num_model_requests: u64,
    /// Includes cache reads and writes.
    input_tokens: u64,
    input_cached_tokens: Option<u64>,
    input_cache_write_tokens: Option<u64>,
    output_tokens: Option<u64>,
}

#[derive(Deserialize)]
struct Key {
    id: String,
    name: Option<String>,
    redacted_value: String,
}

/// Adds the account's costs, usage and keys to `invoice`.
pub(super) async fn read(
    account: &BillingAccount,
    days: &Range<Day>,
    mut invoice: Invoice,
) -> Result<Invoice, String> {
    let client =
        Client::new(account, &[("authorization", &format!("Bearer {}", account.admin_key.expose()))])?;

    // The projects in which an API key has costs. Keys can be listed only per project.
    let mut projects = BTreeSet::new();
    let by_item = parameters(days, &["project_id", "api_key_id", "line_item"]);
    let costs = client.list::<Bucket<Cost>>("/v1/organization/costs", &by_item, "page").await?;
    for (day, cost) in by_day(costs.rows) {
        if cost.api_key_id.is_some() {
            projects.extend(cost.project_id.clone());
        }
        invoice.lines.push(cost.line(day)?);
    }

    add_usage(&client, days, &mut invoice).await?;
    if let Err(error) = add_keys(&client, &projects, &mut invoice).await {
        invoice.notes.push(without_keys(&error));
    }
    Ok(invoice)
}

/// Adds the usage reports' requests and tokens to an invoice that has the costs. A cost may state its own token count
/// (`quantity`). That count is preferred, because a usage report may have been refreshed at another time.
async fn add_usage(client: &Client<'_>, days: &Range<Day>, invoice: &mut Invoice) -> Result<(), String> {
    let lacks_quantity = |line: &InvoiceLine| line.item.is_tokens() && line.nano_usd != 0 && line.tokens == 0;
    // If a cost has no quantity, its tokens must come from a usage report, which may be of another age.
    invoice.is_skewed = invoice.lines.iter().any(lacks_quantity);
    let with_quantity = invoice.lines.iter().filter(|line| line.tokens > 0);
    // The days and model families (names without a date or a version) whose tokens the costs already have.
    let counted: BTreeSet<_> = with_quantity.map(|line| (line.day, family(&line.model))).collect();

    let by_model = parameters(days, &["api_key_id", "model"]);
    for path in ["/v1/organization/usage/completions", "/v1/organization/usage/embeddings"] {
        let report = client.list::<Bucket<Usage>>(path, &by_model, "page").await?;
        for (day, usage) in by_day(report.rows) {
            let is_counted = counted.contains(&(day, family(usage.model.as_deref().unwrap_or_default())));
            for mut line in usage.lines(day) {
                if is_counted {
                    line.tokens = 0;
                }
                invoice.lines.push(line);
            }
        }
    }
    Ok(())
}

/// Adds the API keys of these projects.
async fn add_keys(
    client: &Client<'_>,
    projects: &BTreeSet<String>,
    invoice: &mut Invoice,
) -> Result<(), String> {
    let all_keys = vec![
        ("limit", "100".to_owned()),
        ("status", "all".to_owned()),
        ("owner_project_access", "any".to_owned()),
    ];
    for project in projects {
        let is_safe_in_path =
            project.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
        if !is_safe_in_path {
            continue;
        }

        let path = format!("/v1/organization/projects/{project}/api_keys");
        let keys = client.list::<Key>(&path, &all_keys, "after").await?;
        for Key { id, name, redacted_value } in keys.rows {
            let key = ProviderKey { name: name.unwrap_or_default(), identity: key_identity(&redacted_value) };
            invoice.keys.insert(id, key);
        }
    }
    Ok(())
}

/// The query parameters of a daily report that is grouped by `groups`.
fn parameters(days: &Range<Day>, groups: &[&str]) -> Parameters {
    let mut parameters = vec![
        ("start_time", start_of(days.start).as_second().to_string()),
        ("end_time", start_of(days.end).as_second().to_string()),
        ("bucket_width", "1d".to_owned()),
        ("limit", DAYS_PER_PAGE.to_owned()),
    ];
    parameters.extend(groups.iter().map(|group| ("group_by[]", (*group).to_owned())));
    parameters
}

fn by_day<T>(buckets: Vec<Bucket<T>>) -> impl Iterator<Item = (Day, T)> {
    buckets.into_iter().flat_map(|Bucket { start_time, results }| {
        results.into_iter().map(move |result| (Day::try_from(start_time / DAY_S).unwrap_or(0), result))
    })
}

impl Cost {
    /// Converts a cost to an invoice line, and derives what it charges for from the words of its name.
    fn line(self, day: Day) -> Result<InvoiceLine, String> {
        let Amount { value, currency } = &self.amount;
        if let Some(currency) = currency {
            check_currency(currency)?;
        }
        let dollars = value.as_f64().or_else(|| value.as_str()?.parse().ok());
        let nano_usd =
            dollars.and_then(nano_usd).ok_or_else(|| format!("the cost report has the amount {value}"))?;

        // A line item looks like `gpt-5, input_tokens`.
        let line_item = self.line_item.as_deref().unwrap_or("(no line item)");
        let (named, detail) = match line_item.split_once(", ") {
            Some((model, detail)) => (Some(model), detail),
            None => (None, ""),
        };
        // `all` has the words of the whole line item, and `detail` only those that describe the token type.
        let all = words(line_item);
        let detail = words(self.token_type.as_deref().unwrap_or(detail));
        let has = |words: &[String], word: &str| words.iter().any(|one| one == word);
        let unit = self.quantity_unit.as_deref().unwrap_or("tokens");
        // If the name has a prefix that ends in ` | `, the model is the last part.
        let model = self.model.as_deref().or(named).map(|model| model.rsplit(" | ").next().unwrap_or(model));

        let item = match model {
            _ if has(&all, "search") && has(&all, "calls") => Item::Search,
            // Capacity that is bought in advance, and training, also name a model.
            _ if ["scale", "training", "storage"].iter().any(|word| has(&all, word)) => Item::Fee,
            None => Item::Fee,
            Some(_) if !unit.ends_with("tokens") => Item::OtherUsage,
            Some(_) if has(&detail, "write") => Item::CacheWrite,
            Some(_) if has(&detail, "cached") => Item::CachedInput,
            Some(_) if has(&detail, "output") => Item::Output,
            Some(model) if has(&detail, "input") || model.contains("embedding") => Item::Input,
            Some(_) => Item::OtherUsage,
        };

        let tokens_per_unit = if unit == "1000_tokens" { 1e3 } else { 1.0 };
        let tokens = whole(self.quantity.unwrap_or(0.0) * tokens_per_unit);
        let name = if item == Item::Fee { line_item } else { model.unwrap_or(line_item) };
        Ok(InvoiceLine {
            day,
            model: name.to_owned(),
            key: self.api_key_id.unwrap_or_default(),
            item,
            tokens: if item.is_tokens() { tokens } else { 0 },
            nano_usd,
            ..InvoiceLine::default()
        })
    }
}

impl Usage {
    fn lines(self, day: Day) -> impl Iterator<Item = InvoiceLine> {
        let cached = self.input_cached_tokens.unwrap_or(0);
        let written = self.input_cache_write_tokens.unwrap_or(0);
        let uncached = self.input_tokens.saturating_sub(cached).saturating_sub(written);
        let output = self.output_tokens.unwrap_or(0);

        let line = InvoiceLine {
            day,
            model: self.model.unwrap_or_default(),
            key: self.api_key_id.unwrap_or_default(),
            ..InvoiceLine::default()
        };
        super::token_lines(line, self.num_model_requests, [uncached, cached, written, output])
    }
}
