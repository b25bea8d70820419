//! Detects the values of Kubernetes Secrets, in YAML and in indented JSON.
//!
//! A written manifest has its `kind` before its `data`, but `kubectl get` sorts the members, which puts `kind` after
//! `data`. So the values of every object are collected line by line, and are reported at the object's end if it turned
//! out to be a Secret. The text may also be a diff, or output of `grep` or `cat -n`.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::values::{is_password, is_stand_in};
use super::{Candidate, KeywordPattern};
use crate::line_numbers;

/// The start of a Secret in either order, and all lines up to an empty one or a code fence.
pub(super) const SECRET: KeywordPattern = KeywordPattern {
    keywords: &["kind", "apiVersion"],
    expression: concat!(
        r#"(?:kind"?: *["']?Secret["']?,?|apiVersion"?: *"?v1"?,?\r?\n(?u:[^\n])*[dD]ata"?:(?: \{)?)\r?"#,
        r"(?:\n(?u:[^\n`\r][^\n]*))+"
    ),
    check: values,
};

/// The endings of the names of entries that are no credentials.
#[rustfmt::skip]
const PUBLIC_NAMES: [&str; 12] =
    [".crt", ".pub", "user", "username", "namespace", "host", "port", "region", "name", "database", "id", "endpoint"];
/// The length of six bytes in base64.
const MIN_BASE64_BYTES: usize = 8;

/// What has been read of one object.
#[derive(Default)]
struct Object {
    is_secret: bool,
    /// The indentation of `data` or `stringData`, while their entries are being read.
    data_indent: Option<usize>,
    /// Whether the entries are in base64, as in `data` and unlike in `stringData`.
    is_encoded: bool,
    /// The positions of the entries' values that look like credentials.
    values: Vec<Range<usize>>,
}

/// A line of the form `name: value`.
struct Line<'t> {
    indent: usize,
    name: &'t str,
    value: &'t str,
    /// The offset of `value` in the line.
    value_start: usize,
}

/// Returns the positions of the credentials in a candidate, which may span several objects.
fn values(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut object = Object::default();
    let mut line_end = 0;
    for whole_line in text.split_inclusive('\n') {
        line_end += whole_line.len();
        let content = without_prefix(whole_line);
        let line = Line::read(content);
        let is_separator = content.starts_with("---") || matches!(content.trim_end(), "+---" | " ---");
        // The entries of `data` end at a line that is not indented below it.
        if object.data_indent.is_some_and(|indent| line.indent <= indent || is_separator) {
            object.data_indent = None;
        }

        if object.data_indent.is_some() {
            if is_credential(&line, object.is_encoded) {
                let start = line_end - content.len() + line.value_start;
                object.values.push(start..start + line.value.len());
            }
        } else if is_separator || (line.name == "apiVersion" && object.has_data()) {
            // The next object starts here.
            found.extend(std::mem::take(&mut object).into_credentials());
        } else if line.name == "kind" {
            if line.value == "Secret" {
                object.is_secret = true;
            } else if line.indent == 0 && !object.has_data() {
                // Another kind counts only at the top level and before the data. Elsewhere it may belong to a nested
                // member or to the next object.
                object.is_secret = false;
            }
        } else if line.name == "data" || line.name == "stringData" {
            object.data_indent = Some(line.indent);
            object.is_encoded = line.name == "data";
        }
    }
    found.extend(object.into_credentials());
    found
}

/// The line without its number, and without the file's name that `grep` puts before that.
fn without_prefix(line: &str) -> &str {
    let first_word = line.split(' ').next().unwrap_or_default();
    let name_end =
        [".yaml", ".yml", ".json"].iter().find_map(|ending| Some(first_word.find(ending)? + ending.len()));
    let line = name_end.and_then(|end| line[end..].strip_prefix([':', '-'])).unwrap_or(line);
    // `grep` prints the context lines around a match with a hyphen after their number.
    let after_number = line.trim_start_matches(|c: char| c.is_ascii_digit());
    match after_number.strip_prefix('-') {
        Some(content) if after_number.len() < line.len() => content,
        Some(_) | None => line_numbers::strip(line),
    }
}

fn is_credential(line: &Line<'_>, is_encoded: bool) -> bool {
    let name = line.name.to_ascii_lowercase();
    if PUBLIC_NAMES.iter().any(|ending| name.ends_with(ending)) {
        return false;
    }
    if !is_encoded {
        return !line.value.contains(' ') && !line.value.contains("://") && is_password(line.value);
    }
    let Ok(decoded) = BASE64.decode(line.value) else { return false };
    let decoded = String::from_utf8_lossy(&decoded);
    // A long value, such as a whole file, counts even if it contains a placeholder word.
    line.value.len() >= MIN_BASE64_BYTES && (decoded.len() > 40 || !is_stand_in(decoded.trim()))
}

impl Object {
    /// Whether any possible credential has been collected.
    const fn has_data(&self) -> bool {
        !self.values.is_empty()
    }

    fn into_credentials(self) -> Vec<Range<usize>> {
        if self.is_secret { self.values } else { Vec::new() }
    }
}

impl<'t> Line<'t> {
    /// A line without a colon has an empty value. The signs of a list and of a diff count as indentation.
    fn read(line: &'t str) -> Self {
        let content = line.trim_start_matches([' ', '-', '+']);
        let (name, rest) = content.split_once(':').unwrap_or((content, ""));
        let from_value = rest.trim_start_matches([' ', '"', '\'']);
        let value = from_value.split(" #").next().unwrap_or_default();
        Self {
            indent: line.len() - content.len(),
            name: name.trim_matches('"'),
            value: value.trim_end().trim_end_matches([',', '"', '\'']),
            value_start: line.len() - from_value.len(),
        }
    }
}
