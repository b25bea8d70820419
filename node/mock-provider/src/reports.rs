//! Serves the bill through the usage, cost and key endpoints of OpenAI and Anthropic. Pages are short, so that
//! clients must follow them. Only keys that contain `admin` may read reports.
//!
//! The *bill* is the simulated provider's own record of usage, and `Books` is its content. A `Charge` is the usage of
//! one key and model on one day, and a `Fee` is a fixed amount. Days are counted from 1970-01-01.

use std::collections::BTreeSet;
use std::ops::Range;

use http::StatusCode;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::bill::{Bill, Books, Charge, Fee, Provider};
use super::stats::RecordedRequest;

const PAGE_ROWS: usize = 3;
const DAY_S: i64 = 86_400;
/// The longest time range of a report.
const MAX_DAYS: i64 = 9_999;
const MAX_ANTHROPIC_DAYS: i64 = 31;
const PROJECT: &str = "proj_simulated";
/// Each provider's names for the four values of a charge's `tokens` and `usd`: uncached input, cached input, cache
/// writes and output.
const OPENAI_TYPES: [&str; 4] = ["input", "input_cached", "input_cache_write_30m", "output"];
const ANTHROPIC_TYPES: [&str; 4] = [
    "uncached_input_tokens",
    "cache_read_input_tokens",
    "cache_creation.ephemeral_5m_input_tokens",
    "output_tokens",
];

/// The parameters of a query string.
struct Query(Vec<(String, String)>);

/// The API key of a request.
pub(crate) fn key_of(request: &RecordedRequest) -> &str {
    let key = ["authorization", "x-api-key", "api-key"]
        .iter()
        .find_map(|name| request.headers.get(*name)?.to_str().ok());
    key.unwrap_or_default().trim_start_matches("Bearer ")
}

/// Responds to a request for a report, or to one that changes the bill. Returns `None` for other paths.
pub(crate) fn respond(bill: &Bill, request: &RecordedRequest) -> Option<(StatusCode, Value)> {
    let mut books = bill.books();
    if request.uri.path() == "/simulate/bill" {
        return Some(change_bill(&mut books, &request.body));
    }

    // OpenAI's paths start with `/v1/organization/`, and Anthropic's with `/v1/organizations/`.
    let path = request.uri.path();
    if !path.starts_with("/v1/organization") {
        return None;
    }
    let key = key_of(request);
    if !key.contains("admin") {
        return Some(error(StatusCode::UNAUTHORIZED, &format!("Incorrect API key provided: {key}")));
    }
    // A test can queue statuses for the next report requests. 200 lets one succeed.
    if let Some(status) = books.statuses.pop_front()
        && status != 200
    {
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
        return Some(error(status, "scripted failure"));
    }

    let query = Query::parse(request.uri.query().unwrap_or_default());
    let has_beta =
        request.headers.get("anthropic-beta").is_some_and(|betas| betas == "analytics-usage-cost-2026-08-24");
    let page = match path {
        "/v1/organization/costs"
        | "/v1/organization/usage/completions"
        | "/v1/organization/usage/embeddings" => openai_report(&books, path, &query),
        "/v1/organizations/analytics/cost" | "/v1/organizations/analytics/usage" if has_beta => {
            anthropic_report(&books, path, &query)
        }
        "/v1/organizations/api_keys" => Some(keys(&books, query.get("after_id"), anthropic_key)),
        _ if path == format!("/v1/organization/projects/{PROJECT}/api_keys") => {
            Some(keys(&books, query.get("after"), openai_key))
        }
        _ => return Some(error(StatusCode::NOT_FOUND, "unknown report")),
    };
    match page {
        Some(page) => Some((StatusCode::OK, page)),
        None => Some(error(StatusCode::BAD_REQUEST, "invalid time range")),
    }
}

fn change_bill(books: &mut Books, body: &[u8]) -> (StatusCode, Value) {
    match serde_json::from_slice(body) {
        Ok(change) => {
            books.apply(change);
            (StatusCode::OK, json!({}))
        }
        Err(cause) => error(StatusCode::BAD_REQUEST, &cause.to_string()),
    }
}

fn error(status: StatusCode, message: &str) -> (StatusCode, Value) {
    (status, json!({"error": {"type": "api_error", "message": message}}))
}

impl Query {
    fn parse(text: &str) -> Self {
        Self(form_urlencoded::parse(text.as_bytes()).into_owned().collect())
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| &**value)
    }

    /// Returns `value` if the query has `group_by=name`, and null otherwise. The real reports fill in a field only if
    /// they are grouped by it.
    fn grouped(&self, name: &str, value: impl Into<Value>) -> Value {
        let is_grouped = self.0.iter().any(|(known, group)| known.starts_with("group_by") && group == name);
        if is_grouped { value.into() } else { Value::Null }
    }

    /// Returns the days that the time range between two parameters touches, or `None` if it is invalid.
    fn days(
        &self,
        start_name: &str,
        end_name: &str,
        parse_seconds: impl Fn(&str) -> Option<i64>,
    ) -> Option<Range<i64>> {
        let start_s = parse_seconds(self.get(start_name)?)?;
        let end_s = parse_seconds(self.get(end_name)?)?;
        // The start is rounded down to a whole day, and the end is rounded up.
        let days = start_s / DAY_S..(end_s + DAY_S - 1) / DAY_S;
        if days.is_empty() || days.end - days.start > MAX_DAYS {
            return None;
        }
        Some(days)
    }

    /// Returns the page of `rows` that the parameter `page` selects. Its value is a cursor such as `page+3`, with the
    /// index of the page's first row.
    fn page(&self, rows: Vec<Value>) -> Value {
        let start = self.get("page").and_then(|page| page.strip_prefix("page+")?.parse().ok()).unwrap_or(0);
        let next = (start + PAGE_ROWS < rows.len()).then(|| format!("page+{}", start + PAGE_ROWS));
        let data: Vec<_> = rows.into_iter().skip(start).take(PAGE_ROWS).collect();
        json!({"object": "page", "data": data, "has_more": next.is_some(), "next_page": next})
    }
}

fn key_id(key: &str) -> String {
    format!("key_{:08x}", crc32fast::hash(key.as_bytes()))
}

/// The `api_key_id` of a row. It is null for usage without a key.
fn grouped_key(query: &Query, key: &str) -> Value {
    if key.is_empty() { Value::Null } else { query.grouped("api_key_id", key_id(key)) }
}

/// The masked form of a key, which shows only its end.
fn hint(key: &str) -> String {
    format!("sk-...{}", &key[key.floor_char_boundary(key.len().saturating_sub(4))..])
}

/// The start of a day, in RFC 3339 format.
fn time(day: i64) -> String {
    Timestamp::from_second(day * DAY_S).unwrap_or_default().to_string()
}

/// OpenAI's cost or usage report, with one bucket for each day. Returns `None` if the time range is invalid.
fn openai_report(books: &Books, path: &str, query: &Query) -> Option<Value> {
    let days = query.days("start_time", "end_time", |text| text.parse().ok())?;

    let mut buckets = Vec::new();
    for day in days {
        let charges = books.charges(Provider::OpenAi).filter(|charge| charge.day == day);
        let mut results = Vec::new();
        if path.ends_with("/costs") {
            results.extend(charges.flat_map(|charge| openai_costs(&charge, query)));
            let fees = books.fees.iter().filter(|fee| fee.day == day);
            results.extend(fees.map(|fee| openai_fee(fee, query)));
        } else {
            results.extend(charges.filter_map(|charge| openai_usage(&charge, path, query)));
        }
        buckets.push(json!({
            "object": "bucket",
            "start_time": day * DAY_S,
            "end_time": (day + 1) * DAY_S,
            "results": results,
        }));
    }
    Some(query.page(buckets))
}

/// Returns one result for each type of token that the charge has.
fn openai_costs(charge: &Charge<'_>, query: &Query) -> Vec<Value> {
    let mut results = Vec::new();
    for (index, kind) in OPENAI_TYPES.into_iter().enumerate() {
        let tokens = charge.tokens[index];
        if tokens == 0 {
            continue;
        }
        results.push(json!({
            "object": "organization.costs.result",
            "amount": {"value": charge.usd[index], "currency": "usd"},
            "project_id": query.grouped("project_id", PROJECT),
            "api_key_id": grouped_key(query, charge.key),
            "line_item": query.grouped("line_item", format!("{}, {kind}_tokens", charge.model)),
            "model": query.grouped("line_item", charge.model),
            "token_type": query.grouped("line_item", kind),
            "quantity": query.grouped("line_item", tokens),
            "quantity_unit": query.grouped("line_item", "tokens"),
        }));
    }
    results
}

fn openai_fee(fee: &Fee, query: &Query) -> Value {
    json!({
        "object": "organization.costs.result",
        "amount": {"value": fee.usd, "currency": "usd"},
        "line_item": query.grouped("line_item", fee.name.as_str()),
    })
}

/// Returns `None` if the report at `path` is for another kind of model.
fn openai_usage(charge: &Charge<'_>, path: &str, query: &Query) -> Option<Value> {
    let kind = if charge.model.contains("embedding") { "embeddings" } else { "completions" };
    if !path.ends_with(kind) {
        return None;
    }

    let [input, cached, written, output] = charge.tokens;
    Some(json!({
        "object": format!("organization.usage.{kind}.result"),
        "num_model_requests": charge.requests,
        "api_key_id": grouped_key(query, charge.key),
        "model": query.grouped("model", charge.model),
        "input_tokens": input + cached + written,
        "input_cached_tokens": cached,
        "input_cache_write_tokens": written,
        "output_tokens": output,
    }))
}

/// Anthropic's cost or usage report. Returns `None` if the time range is invalid.
fn anthropic_report(books: &Books, path: &str, query: &Query) -> Option<Value> {
    let days = query.days("starting_at", "ending_at", |text| text.parse().ok().map(Timestamp::as_second))?;
    if days.end - days.start > MAX_ANTHROPIC_DAYS {
        return None;
    }
    let is_usage_report = path.ends_with("usage");

    let mut rows = Vec::new();
    for charge in books.charges(Provider::Anthropic).filter(|charge| days.contains(&charge.day)) {
        let mut group = json!({
            "model": query.grouped("model", charge.model),
            "api_key_id": grouped_key(query, charge.key),
        });
        if is_usage_report {
            rows.push(anthropic_usage(&charge, &group));
            continue;
        }
        for (kind, usd) in ANTHROPIC_TYPES.into_iter().zip(charge.usd).filter(|(_, usd)| *usd > 0.0) {
            group["cost_type"] = query.grouped("cost_type", "tokens");
            group["token_type"] = query.grouped("token_type", kind);
            rows.push(anthropic_cost(charge.day, &group, usd));
        }
    }
    if !is_usage_report {
        for fee in books.fees.iter().filter(|fee| days.contains(&fee.day)) {
            let group = json!({"cost_type": query.grouped("cost_type", fee.name.as_str())});
            rows.push(anthropic_cost(fee.day, &group, fee.usd));
        }
    }

    let mut page = query.page(rows);
    page["data_refreshed_at"] = Timestamp::now().to_string().into();
    Some(page)
}

fn anthropic_usage(charge: &Charge<'_>, group: &Value) -> Value {
    let [input, cached, written, output] = charge.tokens;
    json!({
        "starting_at": time(charge.day),
        "ending_at": time(charge.day + 1),
        "group": group,
        "usage": {
            "requests": charge.requests,
            "uncached_input_tokens": input,
            "cache_read_input_tokens": cached,
            "output_tokens": output,
            "cache_creation": {"ephemeral_5m_input_tokens": written, "ephemeral_1h_input_tokens": 0},
            "total_tokens": input + cached + written + output,
            "server_tool_use": {"web_search_requests": 0},
        },
    })
}

fn anthropic_cost(day: i64, group: &Value, usd: f64) -> Value {
    let cents = format!("{:.9}", usd * 100.0);
    json!({
        "starting_at": time(day),
        "ending_at": time(day + 1),
        "group": group,
        "cost": {"amount": cents, "list_amount": cents, "currency": "USD"},
    })
}

/// Lists the keys that have been used, one per page. `after` is the ID of the previous page's key.
fn keys(books: &Books, after: Option<&str>, describe: fn(&str) -> Value) -> Value {
    let charges = books.charges(Provider::OpenAi).chain(books.charges(Provider::Anthropic));
    let all: BTreeSet<(String, &str)> = charges.map(|charge| (key_id(charge.key), charge.key)).collect();

    let mut rest = all.iter().filter(|(id, _)| after.is_none_or(|after| id.as_str() > after));
    let first = rest.next();
    let id = first.map(|(id, _)| id);
    let data = Vec::from_iter(first.map(|(_, key)| describe(key)));
    json!({"object": "list", "data": data, "first_id": id, "last_id": id, "has_more": rest.next().is_some()})
}

fn openai_key(key: &str) -> Value {
    json!({
        "object": "organization.project.api_key",
        "id": key_id(key),
        "name": hint(key),
        "redacted_value": hint(key),
        "created_at": 0,
        "owner": {},
        "owner_project_access": "active",
    })
}

fn anthropic_key(key: &str) -> Value {
    json!({
        "type": "api_key",
        "id": key_id(key),
        "name": hint(key),
        "partial_key_hint": hint(key),
        "created_at": time(0),
        "status": "active",
        "key_type": "user",
        "scope": {"type": "organization"},
    })
}
