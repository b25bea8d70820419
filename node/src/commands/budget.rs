//! `tollgate budget`: shows budget balances and makes manual adjustments.

use std::process::ExitCode;

use bytes::Bytes;
use http::Method;
use jiff::Timestamp;
use serde_json::{Value, json};
use tollgate_ratelimit::money::format_usd;

use super::admin_client::{RequestBody, call_admin, send_request};
use super::inspect::{
    align, escape_query, format_fields, format_value, items, parse_response, print_result, print_warnings,
    render, show,
};
use crate::settings::{AdjustmentArgs, AdminArgs, BudgetCommand};

pub(crate) fn run(command: &BudgetCommand) -> ExitCode {
    match command {
        BudgetCommand::List(query_args) => print_result(
            fetch_budgets(&query_args.target, "").and_then(|text| render(query_args, text, format_budgets)),
        ),
        BudgetCommand::Forecast { search, limit, query_args } => {
            let path =
                format!("/v1/budgets/forecast?limit={limit}&search={}", escape_query(&search.join(" ")));
            show(query_args, &path, |response| {
                let more = response["total"].as_u64().unwrap_or(0).saturating_sub((*limit).into());
                let hint = format!("{more} more buckets: raise --limit, or add words to search for.\n");
                format_forecasts(&response["buckets"]) + if more > 0 { &hint } else { "" }
            })
        }
        BudgetCommand::Show { name, query_args } => {
            let response = fetch_budgets(&query_args.target, &format!("?search={}", escape_query(name)));
            let format = |budget: Value| {
                if query_args.json { format!("{budget:#}\n") } else { format_budget(&budget) }
            };
            print_result(response.and_then(|text| find_budget(&text, name)).map(format))
        }
        BudgetCommand::Give { amount, entry } => submit_adjustment(entry, "/v1/budgets/give", Some(amount)),
        BudgetCommand::Reset(entry) => submit_adjustment(entry, "/v1/budgets/reset", None),
        BudgetCommand::Log(query_args) => {
            show(query_args, "/v1/budgets/log", |response| format_log(&response["entries"]))
        }
    }
}

/// Fetches all budgets, and warns if a region's usage is missing from them.
fn fetch_budgets(target: &AdminArgs, query: &str) -> Result<String, String> {
    let text = call_admin(target, Method::GET, &format!("/v1/budgets{query}"))?;
    print_warnings(&parse_response(&text).unwrap_or_default()["missing_regions"]);
    Ok(text)
}

/// Submits an adjustment. The client generates the ID, so that a retry after a lost response is idempotent.
fn submit_adjustment(entry: &AdjustmentArgs, path: &str, amount: Option<&str>) -> ExitCode {
    let AdjustmentArgs { name, whom, reason, by, id, query_args } = entry;
    let id = id.clone().unwrap_or_else(|| format!("{:016x}", rand::random::<u64>()));
    let mut body = json!({"budget": name, "reason": reason, "by": by, "id": id});
    if let Some(whom) = whom {
        body["for"] = json!(whom);
    }
    if let Some(amount) = amount {
        body["amount"] = json!(amount);
    }
    let message = RequestBody { content_type: "application/json", body: Bytes::from(body.to_string()) };
    let response = send_request(&query_args.target, Method::POST, path, Some(message))
        .map_err(|message| format!("{message}\nThe adjustment may have been applied. Retry with --id {id}"))
        .and_then(|response| response.into_text(&query_args.target));
    print_result(response.and_then(|text| render(query_args, text, |entry| format_log(&json!([entry])))))
}

fn format_budgets(response: &Value) -> String {
    let rows = items(&response["budgets"]).map(|budget| {
        let shown = |field: &str| format_amount(&budget["counts"], &budget[field]);
        let limit = match budget["adjusted"].as_i64() {
            Some(more) if more > 0 => format!("{} +{}", shown("limit"), shown("adjusted")),
            Some(0) | None => shown("limit"),
            Some(_) => format!("{} {}", shown("limit"), shown("adjusted")),
        };
        let left = match budget["left_for"].as_str() {
            Some(whom) => format!("{} ({whom})", shown(left_field(budget))),
            None => shown(left_field(budget)),
        };
        let spent = shown("spent");
        let held = shown("held");
        let full_at = format_time(&budget["whole_ms"]);
        json!([budget["name"], budget["counts"], limit, spent, held, left, full_at, enforcement(budget)])
    });
    // LEASED is the part of LEFT that nodes hold. RESETS is when the budget is full again.
    align(&["NAME", "UNIT", "LIMIT", "SPENT", "LEASED", "LEFT", "RESETS", "ENFORCEMENT"], rows)
}

/// The field with the amount that can still be spent. Older nodes send only the amount that can still be leased.
pub(super) fn left_field(status: &Value) -> &'static str {
    if status["remaining"].is_null() { "left" } else { "remaining" }
}

fn format_budget(budget: &Value) -> String {
    let counts = &budget["counts"];
    let rows = items(&budget["buckets"]).map(|bucket| {
        let [allowed, spent, held, left] = ["allowed", "spent", "leased", left_field(bucket)]
            .map(|field| format_amount(counts, &bucket[field]));
        json!([bucket_name(bucket), allowed, spent, held, left, format_time(&bucket["whole_ms"])])
    });
    let [name, unit] = format_fields(budget, ["name", "counts"]);
    format!("{name}: {} {unit}, {}\n", format_amount(counts, &budget["limit"]), enforcement(budget))
        + &align(&["FOR", "ALLOWED", "SPENT", "LEASED", "LEFT", "RESETS"], rows)
}

/// Formats buckets with their balances and forecasts.
pub(super) fn format_forecasts(buckets: &Value) -> String {
    let rows = items(buckets).map(|bucket| {
        let counts = &bucket["counts"];
        let [allowed, spent, left, forecast] =
            ["allowed", "spent", "left", "forecast"].map(|field| format_amount(counts, &bucket[field]));
        let ends =
            if bucket["refill"].is_null() { format_time(&bucket["until_ms"]) } else { "rolling".to_owned() };
        let runs_out = match (bucket["forecast"].is_null(), &bucket["runs_out_ms"]) {
            _ if bucket["left"] == 0 => json!("used up"),
            (true, _) => Value::Null,
            (false, Value::Null) => json!("no"),
            (false, at_ms) => json!(format_time(at_ms)),
        };
        json!([bucket["budget"], bucket_name(bucket), counts, allowed, spent, left, ends, forecast, runs_out])
    });
    align(&["BUDGET", "FOR", "UNIT", "ALLOWED", "SPENT", "LEFT", "WINDOW ENDS", "FORECAST", "RUNS OUT"], rows)
}

fn format_log(entries: &Value) -> String {
    let rows = items(entries).flat_map(|entry| {
        items(&entry["changes"]).map(move |change| {
            let at = format_time(&entry["at_ms"]);
            let given = format_amount(&change["counts"], &change["amount"]);
            json!([
                at,
                entry["by"],
                change["budget"],
                bucket_name(change),
                given,
                entry["reason"],
                entry["id"]
            ])
        })
    });
    align(&["AT", "BY", "BUDGET", "FOR", "CREDITED", "REASON", "ID"], rows)
}

/// The bucket of a row. The API calls the only bucket of a budget without `per` "everybody".
fn bucket_name(row: &Value) -> Value {
    if row["for"] == "everybody" { "all".into() } else { row["for"].clone() }
}

/// Formats a cost as USD, and any other amount as a plain number.
fn format_amount(counts: &Value, number: &Value) -> String {
    match number.as_i64() {
        Some(nano_usd) if counts == "cost" => {
            let sign = if nano_usd < 0 { "-" } else { "" };
            format!("{sign}{}", format_usd(nano_usd.unsigned_abs()))
        }
        Some(_) | None => format_value(number),
    }
}

/// Formats a Unix time in milliseconds as `2026-11-23 14:00:00Z`, or `never` if there is none.
pub(super) fn format_time(at_ms: &Value) -> String {
    let at = at_ms.as_i64().and_then(|at_ms| Timestamp::from_millisecond(at_ms).ok());
    at.map_or_else(|| "never".to_owned(), |at| at.strftime("%Y-%m-%d %H:%M:%SZ").to_string())
}

/// `strict`, `shadow` or `bounded`.
fn enforcement(budget: &Value) -> String {
    let written = &budget["enforcement"];
    if written.is_object() { "bounded".to_owned() } else { format_value(written).to_lowercase() }
}

/// Finds a budget by name. The namespace may be omitted if the name is unique.
fn find_budget(response: &str, name: &str) -> Result<Value, String> {
    let response: Value =
        serde_json::from_str(response).map_err(|error| format!("invalid admin API response: {error}"))?;
    let has_name = |one: &&Value| {
        let full = one["name"].as_str().unwrap_or_default();
        full == name || full.split_once('/').is_some_and(|(_, short)| short == name)
    };
    let found: Vec<&Value> = items(&response["budgets"]).filter(has_name).collect();
    if let Some(one) = found.iter().find(|one| one["name"] == name) {
        return Ok((**one).clone());
    }
    match found.as_slice() {
        [one] => Ok((*one).clone()),
        [] => Err(format!("there is no budget `{name}`; see `tollgate budget list`")),
        several => {
            let names: Vec<String> = several.iter().map(|one| format_value(&one["name"])).collect();
            Err(format!("`{name}` matches several budgets: {}", names.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unambiguous_budget_is_found_without_its_namespace() {
        let response = r#"{"budgets": [{"name": "a/x"}, {"name": "b/x"}, {"name": "b/y"}, {"name": "x"}, {"name": "b/p/0"}]}"#;
        let of = |name| find_budget(response, name).map(|one| format_value(&one["name"]));
        for (name, want) in [("b/x", "b/x"), ("y", "b/y"), ("x", "x"), ("p/0", "b/p/0")] {
            assert_eq!(of(name).as_deref(), Ok(want));
        }
        assert!(of("z").is_err_and(|message| message.contains("there is no budget `z`")));
        let two = r#"{"budgets": [{"name": "a/x"}, {"name": "b/x"}]}"#;
        assert!(find_budget(two, "x").is_err_and(|message| message.contains("a/x, b/x")));
    }

    #[test]
    fn budgets_are_listed_in_their_units() {
        let response = json!({"budgets": [
            {"name": "a/money", "counts": "cost", "limit": 500_000_000_000_u64, "spent": 1_250_000_000, "held": 0, "adjusted": 5_000_000_000_u64,
             "left": -50_000_000, "left_for": null, "whole_ms": 1_800_000_000_000_u64, "enforcement": "Strict"},
            {"name": "a/each", "counts": "requests", "limit": 10, "spent": 12, "held": 1,
             "left": 0, "left_for": "user=alice", "whole_ms": null, "enforcement": {"Bounded": {"per_node": 1}}},
        ]});
        let text = format_budgets(&response);
        let lines: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(
            lines[1],
            "a/money cost 500.00 USD +5.00 USD 1.25 USD 0.00 USD -0.05 USD 2027-01-15 08:00:00Z strict"
        );
        assert_eq!(lines[2], "a/each requests 10 12 1 0 (user=alice) never bounded");
    }
}
