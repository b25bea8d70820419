//! Compiles a ClientTrafficPolicy's `headers.earlyRequestHeaders`: the headers that a listener adds to a request or
//! removes from it before routing.
//!
//! The field is read from the raw JSON and is not in the schema, because released versions accept any value for it. An
//! entry that cannot be applied is skipped with a warning.

use http::{HeaderName, HeaderValue};
use regex::Regex;
use serde_json::Value;

use super::edits::marked_as_secret;
use crate::load::Loaded;
use crate::problem::Problem;
use crate::snapshot::EarlyHeaders;

/// Compiles the header changes of a policy. Returns `None` if the policy does not have the field.
pub(super) fn compile(loaded: &Loaded, problems: &mut Vec<Problem>) -> Option<EarlyHeaders> {
    let operations = loaded.json()["spec"]["headers"]["earlyRequestHeaders"].as_object()?;
    let mut changes = EarlyHeaders::default();
    for (operation, entries) in operations {
        let entries = entries.as_array().map_or(std::slice::from_ref(entries), Vec::as_slice);
        for (i, entry) in entries.iter().enumerate() {
            if add_entry(&mut changes, operation, entry).is_none() {
                let field = format!("spec.headers.earlyRequestHeaders.{operation}[{i}]");
                let expected = "a valid remove or removeOnMatch, or set or add with a value that has no %";
                problems.push(loaded.ignored(&field, expected));
            }
        }
    }
    Some(changes)
}

/// Adds one entry of an operation, such as `set`, to `changes`. Returns `None` if the entry cannot be applied.
fn add_entry(changes: &mut EarlyHeaders, operation: &str, entry: &Value) -> Option<()> {
    match operation {
        "remove" => changes.removed.push(name_pattern("Exact", entry)?),
        "removeOnMatch" => {
            let kind = entry["type"].as_str().unwrap_or("Exact");
            changes.removed.push(name_pattern(kind, &entry["value"])?);
        }
        "set" => {
            // The client's value is removed even if the new one cannot be computed.
            changes.removed.push(name_pattern("Exact", &entry["name"])?);
            changes.added.push(literal_header(entry)?);
        }
        "add" => changes.added.push(literal_header(entry)?),
        _ => return None,
    }
    Some(())
}

/// Builds a case-insensitive pattern for header names. `kind` is the type of Envoy Gateway's string match.
fn name_pattern(kind: &str, value: &Value) -> Option<Regex> {
    let text = value.as_str().filter(|text| !text.is_empty())?;
    let literal = regex::escape(text);
    let pattern = match kind {
        "Exact" => literal,
        "Prefix" => format!("{literal}.*"),
        "Suffix" => format!(".*{literal}"),
        "RegularExpression" => text.to_owned(),
        _ => return None,
    };
    Regex::new(&format!("^(?i:{pattern})$")).ok()
}

/// Returns `None` for a value that Envoy would compute, such as `%DOWNSTREAM_REMOTE_ADDRESS%`.
fn literal_header(entry: &Value) -> Option<(HeaderName, HeaderValue)> {
    let name = entry["name"].as_str()?.parse().ok()?;
    let value = entry["value"].as_str().filter(|value| !value.contains('%'))?.parse().ok()?;
    Some(marked_as_secret(name, value))
}
