//! `tollgate refusals`: lists recently refused requests from all nodes, with their error messages.

use std::fmt::Write as _;
use std::process::ExitCode;

use serde_json::json;
use tollgate_admin_types::incidents::UnansweredNode;
use tollgate_admin_types::refusals::{NodeRefusal, Refusal, RefusalList};

use super::output::{align, cell, escape_query, show};
use super::times::format_time;
use crate::settings::RefusalsArgs;

pub(crate) fn run(args: &RefusalsArgs) -> ExitCode {
    let query = args.consumer.as_ref().map(|name| format!("?consumer={}", escape_query(name)));
    show(&args.query_args, &format!("/v1/refusals{}", query.unwrap_or_default()), format_refusals)
}

fn format_refusals(list: &RefusalList) -> String {
    let rows = list.refusals.iter().map(|NodeRefusal { refusal, node_name, .. }| {
        let Refusal { time_ms, consumer, model, status, reason, count, .. } = refusal;
        let times = if *count > 1 { format!(" ({count} times)") } else { String::new() };
        let message = cell(&refusal.message) + &times;
        json!([format_time(Some(*time_ms)), node_name, consumer, model, status, reason, message])
    });
    let mut text = align(&["AT", "NODE", "CONSUMER", "MODEL", "STATUS", "REASON", "MESSAGE"], rows);
    for UnansweredNode { node, name, why } in &list.unanswered {
        let _infallible = writeln!(text, "node {node} ({}) did not respond: {}", cell(name), cell(why));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_listed_and_silent_nodes_named() {
        let response = json!({
            "refusals": [{"time_ms": 0, "node_name": "a", "consumer": null, "model": "m", "status": 429, "reason": "budget", "message": "no more", "count": 40}],
            "unanswered": [{"node": 2, "name": "b", "why": "away"}],
        });
        let text = format_refusals(&serde_json::from_value(response).unwrap());
        let lines: Vec<&str> = text.lines().collect();
        assert!(
            lines[1].starts_with("1970-01-01 00:00:00Z  a ") && lines[1].ends_with("no more (40 times)"),
            "{text}"
        );
        assert_eq!(lines[2], "node 2 (b) did not respond: away");
    }
}
