//! Serves the bill through the usage, cost and key endpoints of OpenAI and Anthropic. Pages are short, so that clients must
//! follow them. Only keys that contain `admin` may read reports.

use std::collections::BTreeSet;
use std::ops::Range;

use http::StatusCode;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::bill::{Bill, Books, Charge};
use super::stats::RecordedRequest;

const PAGE_ROWS: usize = 3;
const DAY_S: i64 = 86_400;
const PROJECT: &str = "proj_simulated";
const OPENAI_TYPES: [&str; 4] = ["input", "input_cached", "input_cache_write_30m", "output"];
const ANTHROPIC_TYPES: [&str; 4] = [
    "uncached_input_tokens",
    "cache_read_input_tokens",
    "cache_creation.ephemeral_5m_input_tokens",
    "output_tokens",
];

struct Query(Vec<(String, String)>);

/// The API key of a request.
pub(crate) fn key_of(request: &RecordedRequest) -> &str {
    let key = ["authorization", "x-api-key", "api-key"]
        .iter()
        .find_map(|name| request.headers.get(*name)?.to_str().ok());
    key.unwrap_or_default().trim_start_matches("Bearer ")
}

/// Returns `None` for other paths.
pub(crate) fn respond(bill: &Bill, request: &RecordedRequest) -> Option<(StatusCode, Value)> {
    let error = |status, message: &str| (status, json!({"error": {"type": "api_error", "message": message}}));
    let mut books = bill.books();
    if request.uri.path() == "/simulate/bill" {
        let applied = serde_json::from_slice(&request.body).map(|change| books.apply(change));
        return Some(applied.map_or_else(
            |cause| error(StatusCode::BAD_REQUEST, &cause.to_string()),
            |()| (StatusCode::OK, json!({})),
        ));
    }
    let path = request.uri.path().strip_prefix("/v1/organization")?;
    if !key_of(request).contains("admin") {
        return Some(error(
            StatusCode::UNAUTHORIZED,
            &format!("Incorrect API key provided: {}", key_of(request)),
        ));
    } else if let Some(status) = books.statuses.pop_front().filter(|status| *status != 200) {
        return Some(error(
            StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY),
            "scripted failure",
        ));
    }
    let query = Query(
        form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes()).into_owned().collect(),
    );
    let has_beta =
        request.headers.get("anthropic-beta").is_some_and(|betas| betas == "analytics-usage-cost-2026-08-24");
    let page = match path {
        "/costs" | "/usage/completions" | "/usage/embeddings" => openai_report(&books, path, &query),
        "s/analytics/cost" | "s/analytics/usage" if has_beta => anthropic_report(&books, path, &query),
        "s/api_keys" => Some(keys(&books, query.get("after_id"), anthropic_key)),
        _ if path == format!("/projects/{PROJECT}/api_keys") => {
            Some(keys(&books, query.get("after"), openai_key))
        }
        _ => return Some(error(StatusCode::NOT_FOUND, "unknown report")),
    };
    Some(
        page.map_or_else(
            || error(StatusCode::BAD_REQUEST, "invalid time range"),
            |page| (StatusCode::OK, page),
        ),
    )
}

impl Query {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| &**value)
    }

    /// A field has a value only if the report is grouped by it.
    fn grouped(&self, name: &str, value: impl Into<Value>) -> Value {
        if self.0.iter().any(|(known, group)| known.starts_with("group_by") && group == name) {
            value.into()
        } else {
            Value::Null
        }
    }

    fn days(&self, names: [&str; 2], seconds: impl Fn(&str) -> Option<i64>) -> Option<Range<i64>> {
        let [start, end] = names.map(|name| seconds(self.get(name)?));
        Some(start? / DAY_S..(end? + DAY_S - 1) / DAY_S)
            .filter(|days| !days.is_empty() && days.end - days.start < 10_000)
    }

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

fn hint(key: &str) -> String {
    format!("sk-...{}", &key[key.floor_char_boundary(key.len().saturating_sub(4))..])
}

fn time(day: i64) -> String {
    Timestamp::from_second(day * DAY_S).unwrap_or_default().to_string()
}

fn openai_report(books: &Books, path: &str, query: &Query) -> Option<Value> {
    let costs = |charge: Charge<'_>| -> Vec<Value> {
        let items = OPENAI_TYPES
            .into_iter()
            .zip(charge.tokens)
            .zip(charge.usd)
            .filter(|((_, tokens), _)| *tokens > 0);
        let item = |((kind, tokens), usd): ((&str, u64), f64)| {
            json!({
                "object": "organization.costs.result", "amount": {"value": usd, "currency": "usd"},
                "project_id": query.grouped("project_id", PROJECT), "api_key_id": query.grouped("api_key_id", key_id(charge.key)),
                "line_item": query.grouped("line_item", format!("{}, {kind}_tokens", charge.model)),
                "model": query.grouped("line_item", charge.model), "token_type": query.grouped("line_item", kind),
                "quantity": query.grouped("line_item", tokens), "quantity_unit": query.grouped("line_item", "tokens"),
            })
        };
        items.map(item).collect()
    };
    let usage = |Charge { key, model, requests, tokens: [input, cached, written, output], .. }: Charge<
        '_,
    >| {
        let kind = if model.contains("embedding") { "embeddings" } else { "completions" };
        path.ends_with(kind).then(|| json!({
            "object": format!("organization.usage.{kind}.result"), "num_model_requests": requests,
            "api_key_id": query.grouped("api_key_id", key_id(key)), "model": query.grouped("model", model),
            "input_tokens": input + cached + written, "input_cached_tokens": cached, "input_cache_write_tokens": written, "output_tokens": output,
        }))
    };
    let fee = |(_, name, usd): &(i64, String, f64)| json!({"object": "organization.costs.result", "amount": {"value": usd, "currency": "usd"}, "line_item": query.grouped("line_item", &**name)});
    let bucket = |day: i64| {
        let charges = books.charges(false).filter(|charge| charge.day == day);
        let fees = books.fees.iter().filter(|fee| fee.0 == day);
        let results: Vec<_> = if path == "/costs" {
            charges.flat_map(costs).chain(fees.map(fee)).collect()
        } else {
            charges.filter_map(usage).collect()
        };
        json!({"object": "bucket", "start_time": day * DAY_S, "end_time": (day + 1) * DAY_S, "results": results})
    };
    Some(query.page(query.days(["start_time", "end_time"], |text| text.parse().ok())?.map(bucket).collect()))
}

fn anthropic_report(books: &Books, path: &str, query: &Query) -> Option<Value> {
    let days = query.days(["starting_at", "ending_at"], |text| text.parse().ok().map(Timestamp::as_second));
    let days = days.filter(|days| days.end - days.start <= 31)?;
    let row = |day, group: Value, (name, value): (&str, Value)| json!({"starting_at": time(day), "ending_at": time(day + 1), "group": group, name: value});
    let cost = |usd: f64| {
        (
            "cost",
            json!({"amount": format!("{:.9}", usd * 100.0), "list_amount": format!("{:.9}", usd * 100.0), "currency": "USD"}),
        )
    };
    let mut rows = Vec::new();
    for Charge { day, key, model, requests, tokens, usd } in
        books.charges(true).filter(|charge| days.contains(&charge.day))
    {
        let mut group = json!({"model": query.grouped("model", model), "api_key_id": query.grouped("api_key_id", key_id(key))});
        if path.ends_with("usage") {
            let usage = json!({
                "requests": requests, "uncached_input_tokens": tokens[0], "cache_read_input_tokens": tokens[1], "output_tokens": tokens[3],
                "cache_creation": {"ephemeral_5m_input_tokens": tokens[2], "ephemeral_1h_input_tokens": 0},
                "total_tokens": tokens.iter().sum::<u64>(), "server_tool_use": {"web_search_requests": 0},
            });
            rows.push(row(day, group, ("usage", usage)));
            continue;
        }
        for (kind, usd) in ANTHROPIC_TYPES.into_iter().zip(usd).filter(|(_, usd)| *usd > 0.0) {
            group["cost_type"] = query.grouped("cost_type", "tokens");
            group["token_type"] = query.grouped("token_type", kind);
            rows.push(row(day, group.clone(), cost(usd)));
        }
    }
    let fees = books.fees.iter().filter(|(day, ..)| days.contains(day) && path.ends_with("cost"));
    rows.extend(fees.map(|(day, name, usd)| {
        row(*day, json!({"cost_type": query.grouped("cost_type", &**name)}), cost(*usd))
    }));
    let mut page = query.page(rows);
    page["data_refreshed_at"] = Timestamp::now().to_string().into();
    Some(page)
}

/// One key per page.
fn keys(books: &Books, after: Option<&str>, describe: fn(&str) -> Value) -> Value {
    let all: BTreeSet<(String, &str)> = books
        .charges(false)
        .chain(books.charges(true))
        .map(|charge| (key_id(charge.key), charge.key))
        .collect();
    let mut rest = all.iter().filter(|(id, _)| Some(&**id) > after);
    let first = rest.next();
    let id = first.map(|(id, _)| id);
    let data = Vec::from_iter(first.map(|(_, key)| describe(key)));
    json!({"object": "list", "data": data, "first_id": id, "last_id": id, "has_more": rest.next().is_some()})
}

fn openai_key(key: &str) -> Value {
    json!({
        "object": "organization.project.api_key", "id": key_id(key), "name": hint(key), "redacted_value": hint(key), "created_at": 0,
        "owner": {}, "owner_project_access": "active",
    })
}

fn anthropic_key(key: &str) -> Value {
    json!({
        "type": "api_key", "id": key_id(key), "name": hint(key), "partial_key_hint": hint(key), "created_at": time(0), "status": "active",
        "key_type": "user", "scope": {"type": "organization"},
    })
}
