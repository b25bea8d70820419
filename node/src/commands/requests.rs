//! `tollgate requests`: lists requests of all nodes, or shows one in detail.

use std::process::ExitCode;

use http::Method;
use serde_json::{Map, Value, json};
use tollgate_admin_types::content::{Content, Entry};
use tollgate_admin_types::requests::{NodeRequest, RequestList};
use tollgate_logs::requests::{FailedAttempt, GuardrailResult, Request, Tokens};
use tollgate_ratelimit::money::format_dollars;

use super::admin_client::call_admin;
use super::output::{
    align, cell, escape_query, join_lines, parse_response, print_result, received_list, sanitize,
};
use super::terminal::report;
use crate::settings::{AdminArgs, RequestsArgs, TimeRange};

pub(crate) fn run(args: &RequestsArgs) -> ExitCode {
    print_result(requests(args))
}

fn requests(args: &RequestsArgs) -> Result<String, String> {
    let RequestsArgs { id, content, times, query_args, .. } = args;
    let path = format!("/v1/requests?{}", times.query(&args.parameters()));
    let text = call_admin(&query_args.target, Method::GET, &path)?;
    let list: RequestList = parse_response(&text)?;
    if !query_args.json {
        for node in &list.unanswered {
            report(&format!("node {} may have more: {}", cell(&node.name), cell(&node.why)));
        }
    }

    // Content has a retention of its own, and may outlast the request's record.
    let mut entries = None;
    if *content && let Some(id) = id {
        // The argument may be the provider's ID, and content is stored under the gateway's.
        let gateway_id = list.requests.first().map_or(id.trim(), |found| &found.request.request_id);
        entries = Some(fetch_content(&query_args.target, gateway_id)?);
    }

    if query_args.json {
        let mut received: Map<String, Value> = parse_response(&text)?;
        if let Some(entries) = entries {
            received.insert("content".to_owned(), entries.received.into());
        }
        return Ok(format!("{:#}\n", Value::Object(received)));
    }

    let Some(id) = id else { return Ok(format_list(&list, times)) };
    if list.requests.is_empty() && !content {
        return Err(format!(
            "no request with the ID {} is in the log within your role; a request appears when it has ended",
            sanitize(id)
        ));
    }
    let mut lines: Vec<String> =
        list.requests.iter().flat_map(|found| format_details(found, times)).collect();
    lines.extend(entries.iter().flat_map(|entries| &entries.parsed).flat_map(format_entry));
    Ok(join_lines(&lines))
}

/// The stored prompts and responses of one request.
#[derive(Default)]
struct Entries {
    parsed: Vec<Entry>,
    /// The same entries as the node sent them, for `--json`.
    received: Vec<Value>,
}

/// Fetches all pages of a request's content.
fn fetch_content(target: &AdminArgs, id: &str) -> Result<Entries, String> {
    let id = escape_query(id);
    let mut entries = Entries::default();
    let mut query = String::new();
    loop {
        let text = call_admin(target, Method::GET, &format!("/v1/requests/{id}/content{query}"))?;
        let page: Content = parse_response(&text)?;
        entries.parsed.extend(page.entries);
        entries.received.extend(received_list(&text, "entries")?);

        let Some(next) = page.next else {
            if page.is_incomplete {
                report("the request has more content, which only --content-export has");
            }
            return Ok(entries);
        };
        query = format!("?skip={next}");
    }
}

fn format_list(list: &RequestList, times: &TimeRange) -> String {
    let rows = list.requests.iter().map(|NodeRequest { request, .. }| {
        let Request { request_id, consumer, status, .. } = request;
        let at = times.format_time(request.time_ms);
        let subject = if request.model.is_empty() { &request.path } else { &request.model };
        // A request that failed over usually ends normally, so its reason alone would hide the failover.
        let reason = if request.kind == "failed_over" { &request.kind } else { &request.reason };
        let time = format_duration(request.duration_us);
        let tokens = request.usage.map(|usage| usage.input + usage.output);
        let cost = request.cost_nano_usd.map(format_dollars);
        json!([at, request_id, consumer, subject, status, reason, time, tokens, cost])
    });
    let table = align(&["AT", "ID", "CONSUMER", "MODEL", "STATUS", "REASON", "TIME", "TOKENS", "USD"], rows);
    match &list.next {
        Some(next) => format!("{table}For older requests, add --before {}\n", sanitize(next)),
        None => table,
    }
}

/// Formats a request with one field on each line. Fields without a value are left out.
fn format_details(NodeRequest { request, node_name }: &NodeRequest, times: &TimeRange) -> Vec<String> {
    let text = |text: &str| if text.is_empty() { None } else { Some(text.to_owned()) };
    let mut fields = vec![
        ("ID", text(&request.request_id)),
        ("Ended", Some(times.format_time(request.time_ms))),
        ("Request", Some(format!("{} {}", cell(&request.method), cell(&request.path)))),
        ("Status", Some(format!("{} ({})", request.status, cell(&request.reason)))),
        ("Why", text(&request.message)),
        ("Budget", text(&request.budget)),
        ("Consumer", text(&request.consumer)),
        ("Key", text(&request.key)),
        ("Team", text(&request.team)),
        ("User", text(&request.user)),
        ("End user", text(&request.end_user)),
        ("Session", text(&request.session)),
        ("Client", request.client.map(|address| address.to_string())),
        ("Model", text(&request.model)),
        ("Route", text(&request.route)),
        ("Backend", text(&request.backend)),
        ("Served model", text(&request.served_model)),
        ("Provider's ID", text(&request.upstream_request_id)),
        ("Node", text(node_name)),
        ("Budget wait", request.admission_us.map(format_duration)),
        ("Queue wait", request.queue_us.map(format_duration)),
        ("First token", request.first_token_us.map(format_duration)),
        ("Duration", Some(format_duration(request.duration_us))),
        ("Tokens", request.usage.map(format_tokens)),
        ("Cost", request.cost_nano_usd.map(|cost| format_dollars(cost) + " USD")),
        ("Attempts", Some(request.attempts.to_string())),
    ];

    for FailedAttempt { backend, after_us, message, .. } in &request.failed_attempts {
        let after = format_duration(*after_us);
        fields.push(("Failed", Some(format!("{} after {after}: {}", cell(backend), cell(message)))));
    }
    for GuardrailResult { rule, phase, result } in &request.guardrails {
        fields.push(("Guardrail", Some(format!("{rule} {phase} {result}"))));
    }
    if request.has_content {
        fields.push(("Content", text("stored (see --content)")));
    }
    fields.into_iter().filter_map(|(label, value)| Some(format!("{label:<14} {}", value?))).collect()
}

fn format_tokens(Tokens { input, cached_input, output, reasoning, is_reported, .. }: Tokens) -> String {
    let mark = if is_reported { "" } else { ", estimated" };
    format!("{input} input ({cached_input} cached), {output} output ({reasoning} reasoning){mark}")
}

/// Formats a prompt or a response. Its texts are indented, so that none can pass for a heading.
fn format_entry(Entry { header, messages, .. }: &Entry) -> Vec<String> {
    let mut lines = vec![String::new(), format!("{} ({})", cell(&header.direction), cell(&header.extent))];
    for message in messages {
        for part in &message.parts {
            let mut heading = vec![message.role.as_str(), part.kind.as_str()];
            heading.extend(part.name.as_deref());
            heading.retain(|word| *word != "text");
            lines.push(format!("  {}:", heading.join(" ")));

            let text = part.content.as_deref().or(part.arguments.as_deref()).or(part.response.as_deref());
            for line in text.unwrap_or_default().lines() {
                lines.push(format!("    {}", line.replace('\t', "    ")));
            }
        }
    }
    lines
}

#[expect(clippy::cast_precision_loss, reason = "durations are far below 2^52 microseconds")]
fn format_duration(micros: u64) -> String {
    let micros = micros as f64;
    if micros < 1e6 { format!("{:.1} ms", micros / 1e3) } else { format!("{:.2} s", micros / 1e6) }
}
