//! `tollgate refusals`: lists recently refused requests from all nodes, with their error messages.

use std::fmt::Write as _;
use std::process::ExitCode;

use serde_json::{Value, json};

use super::budget::when;
use super::look::{escaped, show, table, word};
use crate::settings::RefusalsLook;

pub(crate) fn run(asked: &RefusalsLook) -> ExitCode {
    let of = asked.consumer.as_ref().map(|name| format!("?consumer={}", escaped(name)));
    show(&asked.look, &format!("/v1/refusals{}", of.unwrap_or_default()), described)
}

fn described(answer: &Value) -> String {
    let rows = answer["refusals"].as_array().into_iter().flatten().map(|one| {
        let mut row = one.clone();
        row["at"] = json!(when(&one["time_ms"]));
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
    for silent in answer["unanswered"].as_array().into_iter().flatten() {
        let (node, name, why) = (word(&silent["node"]), word(&silent["name"]), word(&silent["why"]));
        let _to_a_string_always_succeeds = writeln!(text, "node {node} ({name}) did not answer: {why}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_listed_and_silent_nodes_named() {
        let text = described(&json!({
            "refusals": [{"time_ms": 0, "node_name": "a", "consumer": null, "model": "m", "status": 429, "reason": "budget", "message": "no more"}],
            "unanswered": [{"node": 2, "name": "b", "why": "away"}],
        }));
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[1].starts_with("1970-01-01 00:00:00Z  a ") && lines[1].ends_with("no more"), "{text}");
        assert_eq!(lines[2], "node 2 (b) did not answer: away");
    }
}
