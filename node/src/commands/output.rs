//! Parses the admin API's responses, and formats them as the tables that all commands share.

use std::process::ExitCode;

use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use tollgate_admin_types::ledger::LedgerRow;
use tollgate_admin_types::regions::MissingRegion;

use super::admin_client::call_admin;
use super::{fail, print};
use crate::settings::{AdminArgs, QueryArgs};

pub(super) fn print_result(result: Result<String, String>) -> ExitCode {
    result.map_or_else(|message| fail(&message), |text| print(&text))
}

/// Fetches `path` and prints the response: see [`render`].
pub(super) fn show<T: DeserializeOwned>(
    query_args: &QueryArgs,
    path: &str,
    format: impl FnOnce(&T) -> String,
) -> ExitCode {
    let response = call_admin(&query_args.target, Method::GET, path);
    print_result(response.and_then(|text| render(query_args, text, format)))
}

/// Returns a response unchanged with `--json`, and otherwise formatted by `format`.
pub(super) fn render<T: DeserializeOwned>(
    query_args: &QueryArgs,
    text: String,
    format: impl FnOnce(&T) -> String,
) -> Result<String, String> {
    if query_args.json { Ok(text) } else { Ok(format(&parse_response_of(&query_args.target, &text)?)) }
}

/// Fetches `path` and parses the response.
pub(super) fn fetch<T: DeserializeOwned>(target: &AdminArgs, path: &str) -> Result<T, String> {
    parse_response(&call_admin(target, Method::GET, path)?)
}

pub(super) fn parse_response<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| format!("expected JSON from the admin API: {error}"))
}

/// The elements of a response's list as the node sent them. `--json` prints these, so that the fields of a newer node
/// survive.
pub(super) fn received_list(text: &str, field: &str) -> Result<Vec<Value>, String> {
    let mut response: Map<String, Value> = parse_response(text)?;
    let Some(Value::Array(elements)) = response.remove(field) else { return Ok(Vec::new()) };
    Ok(elements)
}

/// Like [`parse_response`], but the error names the node.
pub(super) fn parse_response_of<T: DeserializeOwned>(target: &AdminArgs, text: &str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| format!("expected JSON from {}: {error}", target.admin))
}

/// Warns about each region whose usage is missing from a response.
pub(super) fn warn_of_missing_regions(regions: &[MissingRegion]) {
    for region in regions {
        print_warning(&region.message);
    }
}

pub(super) fn print_warning(message: &str) {
    eprintln!("tollgate: warning: {}", sanitize(message));
}

/// Formats rows as an aligned table. Each row is a JSON array with one cell per heading: see [`format_value`].
pub(super) fn align(headings: &[&str], rows: impl Iterator<Item = Value>) -> String {
    let cells: Vec<Vec<String>> = rows
        .map(|row| row.as_array().into_iter().flatten().map(|cell| sanitize(&format_value(cell))).collect())
        .collect();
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
pub(super) fn usd(row: &LedgerRow) -> String {
    let mark = if row.provisional_requests > 0 { " (provisional)" } else { "" };
    let cost = cell(&row.cost_usd) + mark;
    if row.unpriced_requests == 0 {
        cost
    } else if row.unpriced_requests >= row.requests {
        "unknown".to_owned()
    } else {
        format!("{cost} + unknown")
    }
}

/// Replaces control characters, so that names chosen by clients cannot inject terminal escape sequences.
pub(super) fn sanitize(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Sanitizes each line, and ends it with a line break.
pub(super) fn join_lines(lines: &[String]) -> String {
    lines.iter().map(|line| sanitize(line) + "\n").collect()
}

/// Formats a JSON value for a table cell.
fn format_value(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => String::new(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}

/// Formats a field of a response with [`format_value`].
pub(super) fn cell(field: &impl Serialize) -> String {
    format_value(&json!(field))
}

/// Percent-encodes a query value. Commas and slashes stay readable.
pub(super) fn escape_query(text: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b',').remove(b'/');
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [json!(["x", 1]), json!(["longer", null])];
        assert_eq!(align(&["A", "BEE"], rows.into_iter()), "A       BEE\nx       1\nlonger  -\n");
        assert_eq!(align(&["A"], [json!(["x\u{1b}[2J\ny"])].into_iter()), "A\nx [2J y\n");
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
            assert_eq!(usd(&serde_json::from_value(row).unwrap()), want, "{message}");
        }
    }

    #[test]
    fn query_delimiters_are_escaped() {
        assert_eq!(escape_query("a b&c=d/e,f"), "a%20b%26c%3Dd/e,f");
    }
}
