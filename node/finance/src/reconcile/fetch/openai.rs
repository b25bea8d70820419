//! Builds an invoice from the cost and usage reports of OpenAI's Admin API.
//!
//! The fields are those of `openai.types.admin.organization` in its Python SDK, version 3.76.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::Deserialize;
use tollgate_crds::{BillingAccount, key_identity};

use super::{Client, Parameters, check_currency, without_keys};
use crate::names::family;
use crate::names::vocabulary::{MODALITIES, has_any, words};
use crate::reconcile::invoice::{
    DAY_S, Day, Invoice, InvoiceLine, Item, ModelHints, ProviderKey, nano_usd, start_of, whole,
};

const DAYS_PER_PAGE: &str = "7";
/// Capacity that is bought in advance, training and storage are fees, although they may name a model.
const FEES: &[&str] = &["scale", "training", "storage"];
/// Words of the models whose line items have no token type.
const UNTYPED_MODELS: &[&str] = &["embed", "whisper", "tts", "dall", "sora", "transcribe"];

/// One day of a report.
#[derive(Deserialize)]
struct Bucket<T> {
    start_time: i64,
    results: Vec<T>,
}

#[derive(Deserialize)]
struct Cost {
    amount: Option<Amount>,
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
    #[serde(default)]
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
    let mut without_amount = 0_u64;
    let by_item = parameters(days, &["project_id", "api_key_id", "line_item"]);
    let costs = client.list::<Bucket<Cost>>("/v1/organization/costs", &by_item, "page").await?;
    for (day, cost) in by_day(costs.rows) {
        if cost.api_key_id.is_some() {
            projects.extend(cost.project_id.clone());
        }
        match cost.nano_usd()? {
            Some(nano_usd) => invoice.lines.push(cost.line(day, nano_usd)),
            None => without_amount += 1,
        }
    }
    if without_amount > 0 {
        invoice
            .notes
            .push(format!("{without_amount} rows of the cost report have no amount, and count as 0"));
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
            let identity = key_identity(&redacted_value);
            let key = ProviderKey { name: name.unwrap_or_default(), identity, is_opaque: false };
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
    /// The amount, or `None` if the row has none.
    fn nano_usd(&self) -> Result<Option<i64>, String> {
        let Some(Amount { value, currency }) = &self.amount else { return Ok(None) };
        if value.is_null() {
            return Ok(None);
        }
        if let Some(currency) = currency {
            check_currency(currency)?;
        }
        let dollars = value.as_f64().or_else(|| value.as_str()?.parse().ok());
        dollars.and_then(nano_usd).map(Some).ok_or_else(|| format!("the cost report has the amount {value}"))
    }

    /// Converts a cost to an invoice line. If the row lacks `model` or `token_type`, they are read from its name, the
    /// `line_item`.
    fn line(self, day: Day, nano_usd: i64) -> InvoiceLine {
        let line_item = self.line_item.as_deref().unwrap_or("(no line item)");
        let LineItem { subject, detail } = LineItem::parse(line_item);
        let name_words = words(line_item);
        let unit = self.quantity_unit.as_deref().unwrap_or("tokens");
        // A name without a detail can be a model, such as `text-embedding-3-small`, or a fee.
        let is_certain = self.model.is_some() || detail.is_some();
        let is_in_tokens = self.quantity_unit.as_ref().is_some_and(|unit| unit.ends_with("tokens"));
        let is_model = is_certain || is_in_tokens || has_any(&name_words, UNTYPED_MODELS);
        let model = self.model.as_deref().map_or(subject, |model| LineItem::parse(model).subject);

        let item = if has_any(&name_words, &["search"]) && has_any(&name_words, &["calls"]) {
            Item::Search
        } else if has_any(&name_words, FEES) || !is_model {
            Item::Fee
        } else if unit.ends_with("tokens") {
            self.token_item(model, detail)
        } else {
            Item::OtherUsage
        };

        let is_fee = item == Item::Fee;
        // Unless the invoice line gets the exact name of the model, `recognize` needs a spelling to search for.
        let needs_spelling = is_model && (is_fee || self.model.is_none());
        let spellings = if needs_spelling { vec![model.to_owned()] } else { Vec::new() };
        let tokens_per_unit = if unit == "1000_tokens" { 1e3 } else { 1.0 };
        let tokens = whole(self.quantity.unwrap_or(0.0) * tokens_per_unit);
        InvoiceLine {
            day,
            model: if is_fee { line_item } else { model }.to_owned(),
            is_description: !is_fee && !is_certain,
            key: self.api_key_id.unwrap_or_default(),
            item,
            tokens: if item.is_tokens() { tokens } else { 0 },
            nano_usd,
            hints: ModelHints { spellings, ..ModelHints::default() },
            ..InvoiceLine::default()
        }
    }

    /// The token type that the row or the `detail` of its name states. An embedding model has only input.
    fn token_item(&self, model: &str, detail: Option<&str>) -> Item {
        for text in [self.token_type.as_deref(), detail].into_iter().flatten() {
            if let Some(item) = Item::token_type_in(&words(text)) {
                return item;
            }
        }
        if has_any(&words(model), &["embed"]) { Item::Input } else { Item::OtherUsage }
    }
}

/// The parts of a name such as `batch api | gpt-image-1 text, cached input`.
struct LineItem<'a> {
    /// The model or the fee, without the service before it and the modality after it.
    subject: &'a str,
    /// What follows the first comma.
    detail: Option<&'a str>,
}

impl<'a> LineItem<'a> {
    fn parse(name: &'a str) -> Self {
        let (start, detail) =
            name.split_once(", ").map_or((name, None), |(start, detail)| (start, Some(detail)));
        let subject = start.rsplit(" | ").next().unwrap_or(start);
        match subject.rsplit_once(' ') {
            Some((model, last)) if last == "text" || MODALITIES.contains(&last) => {
                Self { subject: model, detail }
            }
            Some(_) | None => Self { subject, detail },
        }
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_line_item_stands_in_for_the_optional_fields() {
        #[rustfmt::skip]
        let rows = [
            ("gpt-7, input",                             "gpt-7",            Item::Input),
            ("gpt-7, cache writes",                      "gpt-7",            Item::CacheWrite),
            ("priority | gpt-7, cached input, long context", "gpt-7",        Item::CachedInput),
            ("gpt-image-7 image, output",                "gpt-image-7",      Item::Output),
            ("gpt-realtime-7 audio, input",              "gpt-realtime-7",   Item::Input),
            ("text-embedding-7",                         "text-embedding-7", Item::Input),
            ("whisper",                                  "whisper",          Item::OtherUsage),
            ("code interpreter",                         "code interpreter", Item::Fee),
            ("gpt-7, training",                          "gpt-7, training",  Item::Fee),
        ];
        for (name, model, item) in rows {
            let cost: Cost = serde_json::from_value(json!({"line_item": name})).unwrap();
            assert_eq!(cost.nano_usd(), Ok(None), "the amount is optional");
            let line = cost.line(0, 1);
            assert_eq!((line.model.as_str(), line.item), (model, item), "{name}");
        }
    }
}
