//! `tollgate explain`: shows why requests were refused, truncated or failed over, or how a request would be handled.

use std::process::ExitCode;

use http::Method;
use serde_json::{Value, json};

use super::admin_client::{RequestBody, call_admin, call_admin_with_body};
use super::budget::format_forecasts;
use super::fail;
use super::inspect::{format_fields, format_value, items, sanitize};
use super::print;
use crate::settings::{Explain, TimeRange};

pub(crate) fn run(args: &Explain) -> ExitCode {
    explain(args).unwrap_or_else(|reason| fail(&reason))
}

fn explain(args: &Explain) -> Result<ExitCode, String> {
    let Explain { query_args, times, consumer, team, at, request, kind, model, key, host, source, header } =
        args;
    let text = if model.is_some() {
        let headers: Value = header.iter().cloned().collect();
        let mut body =
            json!({"model": model, "key": key, "consumer": consumer, "host": host, "headers": headers});
        // Older nodes reject this field.
        if let Some(source) = source {
            body["source"] = json!(source);
        }
        let body = RequestBody { content_type: "application/json", body: body.to_string().into() };
        call_admin_with_body(&query_args.target, Method::POST, "/v1/explain", Some(body))?
    } else {
        let filters =
            [("consumer", consumer), ("team", team), ("at", at), ("request_id", request), ("kind", kind)];
        call_admin(&query_args.target, Method::GET, &format!("/v1/incidents?{}", times.query(&filters)))?
    };
    let response: Value =
        serde_json::from_str(&text).map_err(|error| format!("invalid admin API response: {error}"))?;
    if let Some(reason) = response["unmatched"][0].as_str() {
        return Err(reason.to_owned());
    }
    let lines = if model.is_some() { format_dry_run(&response) } else { format_incidents(&response, times) };
    let printed =
        print(&if query_args.json { text } else { lines.iter().map(|line| sanitize(line) + "\n").collect() });
    Ok(if response["refused"].is_null() { printed } else { ExitCode::FAILURE })
}

fn format_incidents(response: &Value, times: &TimeRange) -> Vec<String> {
    let mut lines = Vec::new();
    for item in items(&response["incidents"]).rev() {
        let [kind, reason, status, id] = format_fields(item, ["kind", "reason", "status", "request_id"]);
        let count = item["count"].as_u64().unwrap_or(0);
        let others = if count > 1 { format!(" and {} similar", count - 1) } else { String::new() };
        let at = times.format_time(&item["time_ms"]);
        lines.push(format!("{at}  {kind} ({reason}, {status})  {id}{others}"));
        let fields = ["consumer", "key", "model", "route", "backend", "budget", "node_name"];
        lines.push(format!("  {}", labeled_fields(item, &fields).join(", ")));
        lines.push(format!("  {}", format_value(&item["message"])));
    }
    if lines.is_empty() {
        let bounds = [("from", &response["since_ms"]), ("until", &response["until_ms"])];
        let bounds = bounds.map(|(name, at)| {
            if at.as_u64() > Some(0) { format!(" {name} {}", times.format_time(at)) } else { String::new() }
        });
        lines.push(format!(
            "No matching request was refused, truncated, delayed or failed over{}. Incidents are kept for 30 days. \
             `tollgate requests` also finds those that succeeded.",
            bounds.concat()
        ));
    }
    if response["more"] == true {
        lines.push("There may be more: specify a consumer or a shorter time range.".to_owned());
    }
    lines.extend(items(&response["unanswered"]).map(|node| {
        format!("Node {} may have more: {}", format_value(&node["name"]), format_value(&node["why"]))
    }));
    lines
}

fn format_dry_run(response: &Value) -> Vec<String> {
    let mut lines =
        labeled_fields(response, &["consumer", "team", "key", "gateway", "route", "tags", "note"]);
    for item in items(&response["backends"]) {
        let [backend, model, priority] = format_fields(item, ["backend", "served_model", "priority"]);
        lines.extend([String::new(), format!("priority {priority}: {model} at {backend}")]);
        if item["budgets"][0].is_null() {
            lines.push("  no budget applies to this backend".to_owned());
        } else {
            lines.extend(format_forecasts(&item["budgets"]).lines().map(|line| format!("  {line}")));
        }
        lines.extend(items(&item["capacities"]).map(format_capacity));
        lines.extend(item["unpaid"].as_str().map(|reason| format!("  not paid: {reason}")));
    }
    lines.push(String::new());
    if let Some(status) = response["status"].as_u64() {
        lines.push(format!("status: {status} ({})", format_value(&response["reason"])));
    }
    lines.push(match response["refused"].as_str() {
        Some(reason) => format!("Refused: {reason}."),
        None => "Admitted, if the remaining budget covers the request.".to_owned(),
    });
    lines
}

fn format_capacity(item: &Value) -> String {
    let [name, class, priority, waiting] = format_fields(item, ["capacity", "class", "priority", "waiting"]);
    let limits =
        item["limits"].as_object().into_iter().flatten().map(|(name, limit)| format!(", {name} {limit}"));
    let queue = item["waits_for"].as_str().map(|limit| {
        let seconds = item["clears_in_ms"].as_u64().unwrap_or(0).div_ceil(1_000);
        let time = (seconds > 0).then(|| format!(", and a new one would wait about {seconds} s"));
        format!(" for {limit}{}", time.unwrap_or_default())
    });
    let limits = limits.collect::<Vec<_>>().concat();
    format!(
        "  Capacity {name}{limits}: class {class}, priority {priority}; {waiting} requests wait ahead{}",
        queue.unwrap_or_default()
    )
}

/// Returns `name: value` for each of `fields` that is a non-empty string.
fn labeled_fields(object: &Value, fields: &[&str]) -> Vec<String> {
    let labeled = |field: &&str| {
        let text = object[field].as_str().filter(|text| !text.is_empty())?;
        Some(format!("{}: {text}", field.trim_end_matches("_name")))
    };
    fields.iter().filter_map(labeled).collect()
}
