//! Replacements in the texts of a body. Guardrails produce them, and `tollgate_api::spans` applies them to the body.

pub mod deltas;
mod role;

use std::ops::Range;

pub use role::Role;

/// Replaces a part of a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// The bytes of the text to replace.
    pub range: Range<usize>,
    /// The new text.
    pub text: String,
}

/// Applies replacements, which are in order and do not overlap.
pub fn splice(text: &str, replacements: &[Replacement]) -> String {
    let mut result = String::with_capacity(text.len());
    let mut copied = 0;
    for Replacement { range, text: new } in replacements {
        result.extend([&text[copied..range.start], new]);
        copied = range.end;
    }
    result + &text[copied..]
}

/// Escapes `text` as a JSON string, without the enclosing quotes.
pub fn escaped(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}
