//! Writes JSON values as block YAML, preserving key order. Strings are quoted if a parser could read them as another
//! type.

use std::fmt::Write as _;

use serde_json::Value;

/// The words that a YAML 1.1 parser reads as a boolean or as null.
const KEYWORDS: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];

/// Returns `value` as one block YAML document, without a leading `---`.
pub fn write(value: &Value) -> String {
    let mut out = String::new();
    write_node(&mut out, value, 0);
    out
}

/// Writes a value and ends its last line. The caller has already positioned the first line, so only later ones are
/// indented.
fn write_node(out: &mut String, value: &Value, indent: usize) {
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (index, (key, value)) in fields.iter().enumerate() {
                if index > 0 {
                    pad(out, indent);
                }
                write_string(out, key);
                out.push(':');
                write_field_value(out, value, indent);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    pad(out, indent);
                }
                out.push_str("- ");
                write_node(out, item, indent + 2);
            }
        }
        Value::String(text) => {
            write_string(out, text);
            out.push('\n');
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            writeln!(out, "{value}").expect("writing to a String cannot fail");
        }
    }
}

/// Writes what follows `key:`. A nested mapping is indented, and a list stays at the indentation of its key.
fn write_field_value(out: &mut String, value: &Value, indent: usize) {
    let is_mapping = value.as_object().is_some_and(|fields| !fields.is_empty());
    let indent = if is_mapping { indent + 2 } else { indent };
    if is_mapping || value.as_array().is_some_and(|items| !items.is_empty()) {
        out.push('\n');
        pad(out, indent);
    } else {
        out.push(' ');
    }
    write_node(out, value, indent);
}

fn pad(out: &mut String, indent: usize) {
    out.extend(std::iter::repeat_n(' ', indent));
}

/// Writes a plain scalar if that is unambiguous, and otherwise a JSON string, which is valid YAML 1.2.
fn write_string(out: &mut String, text: &str) {
    let is_keyword = KEYWORDS.iter().any(|keyword| text.eq_ignore_ascii_case(keyword));
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_./ ".contains(c))
        && !text.ends_with(' ')
        && !is_keyword;
    if is_plain {
        out.push_str(text);
    } else {
        out.push_str(&Value::String(text.to_owned()).to_string());
    }
}
