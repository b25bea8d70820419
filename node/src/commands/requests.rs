//! `tollgate requests`: lists requests of all nodes, or shows one in detail.

use std::process::ExitCode;

use http::Method;
use serde_json::{Value, json};
use tollgate_ratelimit::money::format_dollars;

use super::admin_client::call_admin;
use super::inspect::{
    align, escape_query, format_fields, format_value, items, parse_response, print_result, sanitize,
};
use super::terminal::report;
use crate::settings::{RequestsArgs, TimeRange};

pub(crate) fn run(args: &RequestsArgs) -> ExitCode {
    print_result(requests(args))
}

fn requests(
    args @ RequestsArgs { id, content, times, query_args, .. }: &RequestsArgs,
) -> Result<String, String> {
    let get = |path: &str| parse_response(&call_admin(&query_args.target, Method::GET, path)?);
    let mut list = get(&format!("/v1/requests?{}", times.query(&args.parameters())))?;
    for node in items(&list["unanswered"]).filter(|_| !query_args.json) {
        report(&format!(
            "node {} may have more: {}",
            format_value(&node["name"]),
            format_value(&node["why"])
        ));
    }
    // Content has a retention of its own, and may outlast the request's record.
    if let Some(id) = id.as_deref().filter(|_| *content) {
        let id = escape_query(list["requests"][0]["request_id"].as_str().unwrap_or(id.trim()));
        let mut entries = Vec::new();
        let mut query = Some(String::new());
        while let Some(page) =
            query.map(|query| get(&format!("/v1/requests/{id}/content{query}"))).transpose()?
        {
            entries.extend(items(&page["entries"]).cloned());
            query = page["next"].as_u64().map(|next| format!("?skip={next}"));
            if query.is_none() && page["is_incomplete"] == true {
                report("the request has more content, which only --content-export has");
            }
        }
        list["content"] = entries.into();
    }
    match id {
        _ if query_args.json => Ok(format!("{list:#}\n")),
        Some(id) if list["requests"][0].is_null() && !content => Err(format!(
            "no request with the ID {} is in the log within your role; a request appears when it has ended",
            sanitize(id)
        )),
        Some(_) => {
            let details = items(&list["requests"]).flat_map(|request| format_details(request, times));
            Ok(details
                .chain(items(&list["content"]).flat_map(format_entry))
                .map(|line| sanitize(&line) + "\n")
                .collect())
        }
        None => Ok(format_list(&list, times)),
    }
}

fn format_list(list: &Value, times: &TimeRange) -> String {
    let rows = items(&list["requests"]).map(|one| {
        let usage = &one["usage"];
        let tokens =
            usage["input"].as_u64().zip(usage["output"].as_u64()).map(|(input, output)| input + output);
        let subject = if one["model"] == "" { &one["path"] } else { &one["model"] };
        let reason = if one["kind"] == "failed_over" { &one["kind"] } else { &one["reason"] };
        let at = times.format_time(&one["time_ms"]);
        let time = duration(&one["duration_us"]);
        json!([
            at,
            one["request_id"],
            one["consumer"],
            subject,
            one["status"],
            reason,
            time,
            tokens,
            cost(one)
        ])
    });
    let next =
        list["next"].as_str().map(|next| format!("For older requests, add --before {}\n", sanitize(next)));
    align(&["AT", "ID", "CONSUMER", "MODEL", "STATUS", "REASON", "TIME", "TOKENS", "USD"], rows)
        + &next.unwrap_or_default()
}

fn format_details(request: &Value, times: &TimeRange) -> Vec<String> {
    let text = |field: &str| request[field].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    let [method, path, status, reason] = format_fields(request, ["method", "path", "status", "reason"]);
    let tokens = request["usage"].is_object().then(|| {
        let [input, cached, output, reasoning] =
            format_fields(&request["usage"], ["input", "cached_input", "output", "reasoning"]);
        let mark = if request["usage"]["is_reported"] == true { "" } else { ", estimated" };
        format!("{input} input ({cached} cached), {output} output ({reasoning} reasoning){mark}")
    });
    #[rustfmt::skip]
    let mut fields = vec![
        ("ID", text("request_id")),
        ("Ended", Some(times.format_time(&request["time_ms"]))),
        ("Request", Some(format!("{method} {path}"))),
        ("Status", Some(format!("{status} ({reason})"))),
        ("Why", text("message")),
        ("Budget", text("budget")),
        ("Consumer", text("consumer")), ("Key", text("key")), ("Team", text("team")), ("User", text("user")),
        ("End user", text("end_user")), ("Session", text("session")), ("Client", text("client")),
        ("Model", text("model")), ("Route", text("route")), ("Backend", text("backend")),
        ("Served model", text("served_model")), ("Provider's ID", text("upstream_request_id")), ("Node", text("node_name")),
        ("Budget wait", duration(&request["admission_us"])),
        ("Queue wait", duration(&request["queue_us"])),
        ("First token", duration(&request["first_token_us"])),
        ("Duration", duration(&request["duration_us"])),
        ("Tokens", tokens),
        ("Cost", cost(request).map(|dollars| dollars + " USD")),
        ("Attempts", Some(format_value(&request["attempts"]))),
    ];
    fields.extend(items(&request["failed_attempts"]).map(|attempt| {
        let [backend, message] = format_fields(attempt, ["backend", "message"]);
        ("Failed", duration(&attempt["after_us"]).map(|after| format!("{backend} after {after}: {message}")))
    }));
    fields.extend(
        items(&request["guardrails"])
            .map(|one| ("Guardrail", Some(format_fields(one, ["rule", "phase", "result"]).join(" ")))),
    );
    fields.push(("Content", (request["has_content"] == true).then(|| "stored (see --content)".to_owned())));
    fields.into_iter().filter_map(|(label, value)| Some(format!("{label:<14} {}", value?))).collect()
}

/// Texts are indented, so that none can pass for a heading.
fn format_entry(entry: &Value) -> Vec<String> {
    let [direction, extent] = format_fields(entry, ["direction", "extent"]);
    let mut lines = vec![String::new(), format!("{direction} ({extent})")];
    for message in items(&entry["messages"]) {
        for part in items(&message["parts"]) {
            let kind = [&message["role"], &part["type"], &part["name"]].into_iter().filter_map(Value::as_str);
            lines.push(format!("  {}:", kind.filter(|word| *word != "text").collect::<Vec<_>>().join(" ")));
            let text =
                ["content", "arguments", "response"].into_iter().find_map(|field| part[field].as_str());
            lines.extend(
                text.unwrap_or_default().lines().map(|line| format!("    {}", line.replace('\t', "    "))),
            );
        }
    }
    lines
}

fn duration(micros: &Value) -> Option<String> {
    let micros = micros.as_f64()?;
    Some(if micros < 1e6 { format!("{:.1} ms", micros / 1e3) } else { format!("{:.2} s", micros / 1e6) })
}

fn cost(request: &Value) -> Option<String> {
    request["cost_nano_usd"].as_u64().map(format_dollars)
}
