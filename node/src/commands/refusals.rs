//! `tollgate refusals`: lists recently refused requests from all nodes, with their error messages.

use std::fmt::Write as _;
use std::process::ExitCode;

use serde_json::{Value, json};

use super::budget::format_time;
use super::inspect::{align, escape_query, format_fields, format_value, items, show};
use crate::settings::RefusalsArgs;

pub(crate) fn run(args: &RefusalsArgs) -> ExitCode {
    let query = args.consumer.as_ref().map(|name| format!("?consumer={}", escape_query(name)));
    show(&args.query_args, &format!("/v1/refusals{}", query.unwrap_or_default()), format_refusals)
}

fn format_refusals(response: &Value) -> String {
    let rows = items(&response["refusals"]).map(|row| {
        let message = match row["count"].as_u64() {
            Some(count @ 2..) => format!("{} ({count} times)", format_value(&row["message"])),
            Some(_) | None => format_value(&row["message"]),
        };
        let at = format_time(&row["time_ms"]);
        json!([at, row["node_name"], row["consumer"], row["model"], row["status"], row["reason"], message])
    });
    let mut text = align(&["AT", "NODE", "CONSUMER", "MODEL", "STATUS", "REASON", "MESSAGE"], rows);
    for peer in items(&response["unanswered"]) {
        let [node, name, reason] = format_fields(peer, ["node", "name", "why"]);
        let _infallible = writeln!(text, "node {node} ({name}) did not respond: {reason}");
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
