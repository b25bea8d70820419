//! `tollgate refusals`: lists recently refused requests from all nodes, with their error messages.

use std::fmt::Write as _;
use std::process::ExitCode;

use serde_json::{Value, json};

use super::budget::format_time;
use super::inspect::{escape_query, format_value, show, table};
use crate::settings::RefusalsArgs;

pub(crate) fn run(args: &RefusalsArgs) -> ExitCode {
    let query = args.consumer.as_ref().map(|name| format!("?consumer={}", escape_query(name)));
    show(&args.look, &format!("/v1/refusals{}", query.unwrap_or_default()), format_refusals)
}

fn format_refusals(response: &Value) -> String {
    let rows = response["refusals"].as_array().into_iter().flatten().map(|refusal| {
        let mut row = refusal.clone();
        row["at"] = json!(format_time(&refusal["time_ms"]));
        if let Some(count) = refusal["count"].as_u64().filter(|count| *count > 1) {
            row["message"] = json!(format!("{} ({count} times)", format_value(&refusal["message"])));
        }
        row
    });
    let columns = [
        ("AT", "at"),
        ("NODE", "node_name"),
        ("CONSUMER", "consumer"),
        ("MODEL", "model"),
        ("STATUS", "status"),
        ("REASON", "reason"),
        ("WHAT THE CLIENT WAS TOLD", "message"),
    ];
    let mut text = table(&rows.collect(), &columns);
    for peer in response["unanswered"].as_array().into_iter().flatten() {
        let (node, name, reason) =
            (format_value(&peer["node"]), format_value(&peer["name"]), format_value(&peer["why"]));
        let _to_a_string_always_succeeds = writeln!(text, "node {node} ({name}) did not respond: {reason}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_listed_and_silent_nodes_named() {
        let text = format_refusals(&json!({
            "refusals": [{"time_ms": 0, "node_name": "a", "consumer": null, "model": "m", "status": 429, "reason": "budget", "message": "no more", "count": 40}],
            "unanswered": [{"node": 2, "name": "b", "why": "away"}],
        }));
        let lines: Vec<&str> = text.lines().collect();
        assert!(
            lines[1].starts_with("1970-01-01 00:00:00Z  a ") && lines[1].ends_with("no more (40 times)"),
            "{text}"
        );
        assert_eq!(lines[2], "node 2 (b) did not respond: away");
    }
}
