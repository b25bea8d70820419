//! The `status`, `node`, `rotate` and `snapshot` commands, and the output formatting that all commands share.

use std::fmt::Write as _;
use std::process::ExitCode;

use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::admin_client::call_admin;
use super::print;
use super::{fail, regions};
use crate::settings::{AdminArgs, NodeCommand, QueryArgs, RotateCommand};

pub(crate) fn status(query_args: &QueryArgs) -> ExitCode {
    let mut is_healthy = true;
    let shown = show(query_args, "/v1/status", |status| {
        let cluster = &status["cluster"];
        let failure = cluster["failure"].as_str();
        is_healthy = failure.is_none();
        let [id, node, name, leader, term, applied, lag] =
            format_fields(cluster, ["id", "node", "name", "leader", "term", "applied", "lag"]);
        let [version, commit, format] = format_fields(status, ["version", "commit", "data_format"]);
        let mut text = format!(
            "cluster {id}\nnode {node} ({name}), leader {leader}, term {term}, entry {applied} applied, {lag} behind\n\
             version {version}, commit {commit}, data format {format}\n\n"
        );
        if let Some(failure) = failure {
            let _infallible = writeln!(text, "{failure}\n");
        }
        text += &table(&cluster["nodes"], NODE_COLUMNS);
        text += &regions::status_table(&query_args.target);
        text += &super::kubernetes::status_table(&query_args.target);
        let [leases, waiting] = format_fields(&cluster["wallet"], ["leases", "waiting"]);
        let running = format_value(&status["running_requests"]);
        let _infallible =
            writeln!(text, "\nleases {leases}, requests running {running}, waiting for leases {waiting}");
        for problem in items(&status["config"]["problems"]) {
            let [resource, field, expected] = format_fields(problem, ["resource", "field", "expected"]);
            let [file, line] = format_fields(&problem["at"], ["file", "line"]);
            let at = if problem["at"].is_object() { format!("{file}:{line}: ") } else { String::new() };
            let _infallible = writeln!(text, "problem: {at}{resource} {field}: expected {expected}");
        }
        text
    });
    if is_healthy { shown } else { ExitCode::FAILURE }
}

pub(crate) fn nodes(command: &NodeCommand) -> ExitCode {
    match command {
        NodeCommand::List(query_args) => show(query_args, "/v1/nodes", |nodes| table(nodes, NODE_COLUMNS)),
        NodeCommand::Leave(target) => print_result(call_admin(target, Method::POST, "/v1/nodes/leave")),
        NodeCommand::Promote { node, target } => print_result(node_action(target, node, "promote")),
        NodeCommand::Forget { node, target } => print_result(node_action(target, node, "forget")),
        NodeCommand::Recover { confirm, query_args } => {
            regions::recover(query_args, &format!("/v1/cluster/recover?confirm={confirm}"))
        }
    }
}

/// Posts an action for the node with this name or ID.
fn node_action(target: &AdminArgs, node: &str, action: &str) -> Result<String, String> {
    let ids = if node.parse::<u64>().is_ok() {
        vec![node.to_owned()]
    } else {
        let all = parse_response(&call_admin(target, Method::GET, "/v1/nodes")?)?;
        items(&all).filter(|one| one["name"] == node).map(|one| one["id"].to_string()).collect()
    };
    match &*ids {
        [id] => call_admin(target, Method::POST, &format!("/v1/nodes/{id}/{action}")),
        [] => Err(format!("no node is named `{node}`; see `tollgate node list`")),
        several => {
            Err(format!("several nodes are named `{node}`; use one of these IDs: {}", several.join(", ")))
        }
    }
}

pub(crate) fn rotate(command: &RotateCommand) -> ExitCode {
    match command {
        RotateCommand::JoinToken { valid_hours, target } => {
            let query = valid_hours.map(|hours| format!("?valid_hours={hours}")).unwrap_or_default();
            print_result(call_admin(target, Method::POST, &format!("/v1/cluster/join-token{query}")))
        }
        RotateCommand::GossipKey(target) => {
            print_result(call_admin(target, Method::POST, "/v1/cluster/gossip-key"))
        }
    }
}

pub(crate) fn snapshot(target: &AdminArgs) -> ExitCode {
    print_result(call_admin(target, Method::POST, "/v1/snapshot"))
}

pub(super) const NODE_COLUMNS: &[(&str, &str)] = &[
    ("ID", "id"),
    ("NAME", "name"),
    ("ADDRESS", "address"),
    ("REGION", "region"),
    ("ZONE", "zone"),
    ("ROLE", "role"),
    ("LEADER", "leader"),
    ("STATE", "duty"), // Serving, draining or leaving.
    ("APPLIED", "applied"),
    ("VERSION", "version"),
];

pub(super) fn print_result(result: Result<String, String>) -> ExitCode {
    result.map_or_else(|message| fail(&message), |text| print(&text))
}

/// Fetches `path` and prints the response: see [`render`].
pub(super) fn show(query_args: &QueryArgs, path: &str, format: impl FnOnce(&Value) -> String) -> ExitCode {
    let response = call_admin(&query_args.target, Method::GET, path);
    print_result(response.and_then(|text| render(query_args, text, format)))
}

/// Returns a response unchanged with `--json`, and otherwise formatted by `format`.
pub(super) fn render(
    query_args: &QueryArgs,
    text: String,
    format: impl FnOnce(&Value) -> String,
) -> Result<String, String> {
    if query_args.json { Ok(text) } else { Ok(format(&parse_response_of(&query_args.target, &text)?)) }
}

pub(super) fn parse_response(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("expected JSON from the admin API: {error}"))
}

/// Like [`parse_response`], but the error names the node.
pub(super) fn parse_response_of(target: &AdminArgs, text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("expected JSON from {}: {error}", target.admin))
}

/// Prints the `message` of each element to stderr.
pub(super) fn print_warnings(warnings: &Value) {
    for warning in items(warnings) {
        eprintln!("tollgate: warning: {}", sanitize(&format_value(&warning["message"])));
    }
}

/// Formats rows as an aligned table. Each column is a heading and a field name.
pub(super) fn table(rows: &Value, columns: &[(&str, &str)]) -> String {
    let headings: Vec<&str> = columns.iter().map(|(heading, _)| *heading).collect();
    let cells = |row: &Value| columns.iter().map(|(_, field)| row[*field].clone()).collect::<Value>();
    align(&headings, items(rows).map(cells))
}

/// Like [`table`], for rows that are arrays with one cell per heading.
pub(super) fn align(headings: &[&str], rows: impl Iterator<Item = Value>) -> String {
    let cells: Vec<Vec<String>> =
        rows.map(|row| items(&row).map(|cell| sanitize(&format_value(cell))).collect()).collect();
    let width = |column: usize| {
        let of_cells = cells.iter().map(|row| row[column].chars().count());
        of_cells.chain([headings[column].len()]).max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..headings.len()).map(width).collect();
    let line = |cells: &mut dyn Iterator<Item = &str>| {
        let padded: Vec<String> = cells.zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        format!("{}\n", padded.join("  ").trim_end())
    };
    let mut text = line(&mut headings.iter().copied());
    for row in &cells {
        text += &line(&mut row.iter().map(String::as_str));
    }
    text
}

/// Formats the cost of a ledger row. Unpriced requests are shown as `unknown`, not as zero. A cost that includes
/// fallback prices is marked.
pub(super) fn usd(row: &Value) -> Value {
    let count = |field: &str| row[field].as_u64().unwrap_or(0);
    let mark = if count("provisional_requests") > 0 { " (provisional)" } else { "" };
    let cost = format_value(&row["cost_usd"]) + mark;
    let unpriced = count("unpriced_requests");
    match (unpriced, row["requests"].as_u64()) {
        (0, _) => Value::from(cost),
        (all, Some(requests)) if all >= requests => Value::from("unknown"),
        (_, _) => Value::from(format!("{cost} + unknown")),
    }
}

/// Replaces control characters, so that names chosen by clients cannot inject terminal escape sequences.
pub(super) fn sanitize(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Formats a JSON value for a table cell.
pub(super) fn format_value(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => String::new(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}

/// Formats these fields of an object with [`format_value`].
pub(super) fn format_fields<const N: usize>(object: &Value, fields: [&str; N]) -> [String; N] {
    fields.map(|field| format_value(&object[field]))
}

/// The elements of an array. Any other value has none.
pub(super) fn items(value: &Value) -> impl DoubleEndedIterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

pub(super) fn escape_query(text: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b',').remove(b'/');
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = json!([{"a": "x", "b": 1}, {"a": "longer", "b": null}]);
        assert_eq!(table(&rows, &[("A", "a"), ("BEE", "b")]), "A       BEE\nx       1\nlonger  -\n");
        assert_eq!(table(&json!([{"a": "x\u{1b}[2J\ny"}]), &[("A", "a")]), "A\nx [2J y\n");
    }

    #[test]
    fn unknown_cost_is_not_shown_as_zero() {
        #[rustfmt::skip]
        let rows = [
            (json!({"requests": 2, "cost_usd": "0.00", "unpriced_requests": 0}), "0.00",           "free"),
            (json!({"requests": 2, "cost_usd": "0.00", "unpriced_requests": 2}), "unknown",        "no price"),
            (json!({"requests": 2, "cost_usd": "0.10", "unpriced_requests": 1}), "0.10 + unknown", "for some of them"),
            (json!({"requests": 2, "cost_usd": "0.10"}),                         "0.10",           "an older node does not say"),
            (json!({"cost_usd": "0.10", "provisional_requests": 1}),             "0.10 (provisional)", "a fallback price"),
        ];
        for (row, want, message) in rows {
            assert_eq!(usd(&row), want, "{message}");
        }
    }

    #[test]
    fn query_delimiters_are_escaped() {
        assert_eq!(escape_query("a b&c=d/e,f"), "a%20b%26c%3Dd/e,f");
    }
}
