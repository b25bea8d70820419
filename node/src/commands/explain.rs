//! `tollgate explain`: shows why requests were refused, truncated or failed over, or how a request would be handled.

use std::process::ExitCode;

use http::Method;
use serde_json::{Value, json};

use super::ask::{Message, ask, tell};
use super::budget::forecasts;
use super::fail;
use super::look::{on_a_line, print, word};
use crate::settings::{Explain, Times};

pub(crate) fn run(asked: &Explain) -> ExitCode {
    explain(asked).unwrap_or_else(|why| fail(&why))
}

fn explain(asked: &Explain) -> Result<ExitCode, String> {
    let Explain { look, times, consumer, team, at, request, kind, model, key, host, header } = asked;
    let text = if model.is_some() {
        let headers: Value = header.iter().cloned().collect();
        let body =
            json!({"model": model, "key": key, "consumer": consumer, "host": host, "headers": headers});
        tell(
            &look.ask,
            Method::POST,
            "/v1/explain",
            Some(Message { kind: "application/json", body: body.to_string().into() }),
        )?
    } else {
        let query = times.query(&[
            ("consumer", consumer),
            ("team", team),
            ("at", at),
            ("request_id", request),
            ("kind", kind),
        ]);
        ask(&look.ask, Method::GET, &format!("/v1/incidents?{query}"))?
    };
    let answer: Value =
        serde_json::from_str(&text).map_err(|error| format!("invalid admin API response: {error}"))?;
    if let Some(why) = answer["unmatched"][0].as_str() {
        return Err(why.to_owned());
    }
    let lines = if model.is_some() { call(&answer) } else { incidents(&answer, times) };
    let printed =
        print(&if look.json { text } else { lines.iter().map(|line| on_a_line(line) + "\n").collect() });
    Ok(if answer["refused"].is_null() { printed } else { ExitCode::FAILURE })
}

fn incidents(answer: &Value, times: &Times) -> Vec<String> {
    let mut lines = Vec::new();
    for one in list(&answer["incidents"]).rev() {
        let [kind, reason, status, id] =
            ["kind", "reason", "status", "request_id"].map(|field| word(&one[field]));
        let others = one["count"]
            .as_u64()
            .filter(|count| *count > 1)
            .map(|count| format!(" and {} similar", count - 1));
        lines.push(format!(
            "{}  {kind} ({reason}, {status})  {id}{}",
            times.shown(&one["time_ms"]),
            others.unwrap_or_default()
        ));
        lines.push(format!(
            "  {}",
            facts(one, &["consumer", "key", "model", "route", "backend", "budget", "node_name"]).join(", ")
        ));
        lines.push(format!("  {}", word(&one["message"])));
    }
    if lines.is_empty() {
        let bounds = [("from", &answer["since_ms"]), ("until", &answer["until_ms"])];
        let bounds = bounds.map(|(name, at)| {
            if at.as_u64() > Some(0) { format!(" {name} {}", times.shown(at)) } else { String::new() }
        });
        lines.push(format!(
            "No matching request was refused, truncated or failed over{}. Incidents are kept for 30 days.",
            bounds.concat()
        ));
    }
    if answer["more"] == true {
        lines.push("There may be more: specify a consumer or a shorter time range.".to_owned());
    }
    lines.extend(
        list(&answer["unanswered"])
            .map(|node| format!("Node {} may have more: {}", word(&node["name"]), word(&node["why"]))),
    );
    lines
}

fn call(answer: &Value) -> Vec<String> {
    let mut lines = facts(answer, &["consumer", "team", "key", "gateway", "route", "tags", "note"]);
    for one in list(&answer["backends"]) {
        let [backend, model, priority] =
            ["backend", "served_model", "priority"].map(|field| word(&one[field]));
        lines.extend([String::new(), format!("priority {priority}: {model} at {backend}")]);
        if one["budgets"][0].is_null() {
            lines.push("  no budget covers it".to_owned());
        } else {
            lines.extend(forecasts(&one["budgets"]).lines().map(|line| format!("  {line}")));
        }
        lines.extend(one["unpaid"].as_str().map(|why| format!("  not paid: {why}")));
    }
    lines.push(String::new());
    lines.push(match answer["refused"].as_str() {
        Some(why) => format!("Refused: {why}."),
        None => "Admitted, if the remaining budget covers the request.".to_owned(),
    });
    lines
}

/// Returns `name: value` for each of `fields` that is a non-empty string.
fn facts(of: &Value, fields: &[&str]) -> Vec<String> {
    let fact = |field: &&str| {
        Some(format!(
            "{}: {}",
            field.trim_end_matches("_name"),
            of[field].as_str().filter(|text| !text.is_empty())?
        ))
    };
    fields.iter().filter_map(fact).collect()
}

fn list(value: &Value) -> impl DoubleEndedIterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}
