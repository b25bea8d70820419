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

/// In dollars. Some responses have the number as a string.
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

pub(super) async fn read(
    account: &BillingAccount,
    days: &Range<Day>,
    mut invoice: Invoice,
) -> Result<Invoice, String> {
    let client =
        Client::new(account, &[("authorization", &format!("Bearer {}", account.admin_key.expose()))])?;
    let parameters = |groups: &[&str]| -> Parameters {
        let [start, end] = [days.start, days.end].map(|day| start_of(day).as_second().to_string());
        let period = [
            ("start_time", start),
            ("end_time", end),
            ("bucket_width", "1d".to_owned()),
            ("limit", DAYS_PER_PAGE.to_owned()),
        ];
        period.into_iter().chain(groups.iter().map(|group| ("group_by[]", (*group).to_owned()))).collect()
    };
    let mut projects = BTreeSet::new();
    let by_item = parameters(&["project_id", "api_key_id", "line_item"]);
    for (day, cost) in
        by_day(client.list::<Bucket<Cost>>("/v1/organization/costs", &by_item, "page").await?.rows)
    {
        projects.extend(cost.project_id.clone().filter(|_| cost.api_key_id.is_some()));
        invoice.lines.push(cost.line(day)?);
    }
    // A cost and its own quantity are equally recent, so the usage report counts only where that is missing.
    let is_tokens = |line: &&InvoiceLine| line.item.is_tokens() && line.nano_usd != 0;
    invoice.is_skewed = invoice.lines.iter().filter(is_tokens).any(|line| line.tokens == 0);
    let counted: BTreeSet<_> = invoice
        .lines
        .iter()
        .filter(|line| line.tokens > 0)
        .map(|line| (line.day, family(&line.model)))
        .collect();
    for path in ["/v1/organization/usage/completions", "/v1/organization/usage/embeddings"] {
        for (day, usage) in by_day(
            client.list::<Bucket<Usage>>(path, &parameters(&["api_key_id", "model"]), "page").await?.rows,
        ) {
            let is_counted = counted.contains(&(day, family(usage.model.as_deref().unwrap_or_default())));
            invoice.lines.extend(
                usage
                    .lines(day)
                    .map(|line| InvoiceLine { tokens: if is_counted { 0 } else { line.tokens }, ..line }),
            );
        }
    }
    for project in projects
        .iter()
        .filter(|id| id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte)))
    {
        let all = vec![
            ("limit", "100".to_owned()),
            ("status", "all".to_owned()),
            ("owner_project_access", "any".to_owned()),
        ];
        match client
            .list::<Key>(&format!("/v1/organization/projects/{project}/api_keys"), &all, "after")
            .await
        {
            Ok(keys) => invoice.keys.extend(keys.rows.into_iter().map(|Key { id, name, redacted_value }| {
                (id, ProviderKey { name: name.unwrap_or_default(), identity: key_identity(&redacted_value) })
            })),
            Err(error) => {
                invoice.notes.push(without_keys(&error));
                break;
            }
        }
    }
    Ok(invoice)
}

fn by_day<T>(buckets: Vec<Bucket<T>>) -> impl Iterator<Item = (Day, T)> {
    buckets.into_iter().flat_map(|Bucket { start_time, results }| {
        results.into_iter().map(move |result| (Day::try_from(start_time / DAY_S).unwrap_or(0), result))
    })
}

impl Cost {
    fn line(self, day: Day) -> Result<InvoiceLine, String> {
        let Amount { value, currency } = &self.amount;
        currency.as_deref().map(check_currency).transpose()?;
        let dollars = value.as_f64().or_else(|| value.as_str()?.parse().ok());
        let nano_usd =
            dollars.and_then(nano_usd).ok_or_else(|| format!("the cost report has the amount {value}"))?;
        // A line item looks like `gpt-5, input_tokens`.
        let line_item = self.line_item.as_deref().unwrap_or("(no line item)");
        let (named, detail) =
            line_item.split_once(", ").map_or((None, ""), |(model, detail)| (Some(model), detail));
        let all = words(line_item);
        let detail = words(self.token_type.as_deref().unwrap_or(detail));
        let has = |words: &[String], word: &str| words.iter().any(|one| one == word);
        let unit = self.quantity_unit.as_deref().unwrap_or("tokens");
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
        let tokens = whole(self.quantity.unwrap_or(0.0) * if unit == "1000_tokens" { 1e3 } else { 1.0 });
        Ok(InvoiceLine {
            day,
            model: model.filter(|_| item != Item::Fee).unwrap_or(line_item).to_owned(),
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
        let [cached, written, output] =
            [self.input_cached_tokens, self.input_cache_write_tokens, self.output_tokens]
                .map(Option::unwrap_or_default);
        let line = InvoiceLine {
            day,
            model: self.model.unwrap_or_default(),
            key: self.api_key_id.unwrap_or_default(),
            ..InvoiceLine::default()
        };
        super::token_lines(
            line,
            self.num_model_requests,
            [self.input_tokens.saturating_sub(cached).saturating_sub(written), cached, written, output],
        )
    }
}
