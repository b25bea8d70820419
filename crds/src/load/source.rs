//! The source of a resource: its text and the values of its variables. With these, the resource can be stored and
//! loaded again on another node.
//!
//! Loading a source again gives the same resource and problems, with the same line numbers. Secrets are redacted for
//! display.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Loaded, Variables, inline_backend, read_document};
use crate::problem::Problem;

/// Replaces a secret value.
pub(super) const REDACTED: &str = "REDACTED";
/// The fields of a Secret that are safe to display.
const PUBLIC_FIELDS: [&str; 4] = ["apiVersion", "kind", "type", "immutable"];
const PUBLIC_METADATA: [&str; 5] = ["name", "namespace", "labels", "creationTimestamp", "uid"];

/// The source text of one resource and the values of its variables.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceSource {
    /// The file name that the caller passed in.
    pub file: String,
    /// The line on which the text begins, starting at 1.
    pub line: usize,
    /// Identifies the document in problems if the resource's name is unknown.
    pub(super) label: String,
    pub(super) text: Arc<str>,
    /// The variable values at the time of loading. `None` disables substitution.
    pub(super) variables: Option<BTreeMap<String, String>>,
    /// Set for a list item, whose text was generated from the parsed list.
    pub(super) item: Option<ListItem>,
}

/// Facts about the enclosing list that an item's generated text no longer shows.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ListItem {
    /// Variables were substituted in the list, so any value may be secret.
    pub(super) hidden: bool,
    /// True if every variable in the list could be substituted.
    pub(super) sound: bool,
}

impl ResourceSource {
    /// Loads the resource again.
    pub fn load(&self) -> (Option<Loaded>, Vec<Problem>) {
        let (mut loaded, problems) = self.read(read_document);
        (loaded.pop(), problems)
    }

    /// Calls `reader` with the recorded values of the variables.
    pub(super) fn read<T>(&self, reader: fn(Self, Variables<'_>) -> T) -> T {
        let variable = |name: &str| self.variables.as_ref().and_then(|all| all.get(name).cloned());
        reader(self.clone(), self.variables.is_some().then_some(&variable))
    }

    /// The text, if it is a whole document of a file that uses no variables, and so always loads the same resource.
    pub fn constant_document(&self) -> Option<&str> {
        (self.item.is_none() && self.variables.as_ref().is_some_and(BTreeMap::is_empty)).then_some(&self.text)
    }

    /// Creates a source without variable substitution.
    pub fn plain(file: &str, text: &str) -> Self {
        let (file, label, text) = (file.to_owned(), "document 1".to_owned(), text.into());
        Self { file, line: 1, label, text, variables: None, item: None }
    }

    /// Returns a copy with another text and the same variable values.
    #[must_use]
    pub fn with_text(&self, text: &str) -> Self {
        Self { text: text.into(), ..self.clone() }
    }

    /// Parses the text without substituting variables, or returns `None` if it is invalid. The result may contain
    /// secrets.
    pub fn to_raw_json(&self) -> Option<Value> {
        super::yaml::read(&self.text, self.line, None).ok().and_then(|(tree, _)| tree).map(|(value, _)| value)
    }

    /// Whether the source text equals `text`.
    pub fn has_text(&self, text: &str) -> bool {
        *self.text == *text
    }

    /// Whether variables were substituted, in which case any value may be secret.
    pub fn has_variables(&self) -> bool {
        let substituted = self.variables.as_ref().is_some_and(|all| !all.is_empty());
        substituted || self.item.is_some_and(|item| item.hidden)
    }

    /// The resource for display: variables are not substituted, and Secret values and API keys are redacted.
    pub fn redacted(&self) -> Value {
        let Some(mut value) = self.to_raw_json() else { return Value::Null };
        if value["kind"] == "Secret" || self.item.is_some_and(|item| item.hidden) {
            redact_object(&mut value);
        }
        if value["kind"] == inline_backend::KIND {
            redact_backend(&mut value);
        }
        // Redact API keys for every kind, because the kind may be mistyped.
        let keys = value.pointer_mut("/spec/apiKeys").and_then(Value::as_array_mut).into_iter().flatten();
        for (name, field) in keys.filter_map(Value::as_object_mut).flatten() {
            if !is_public_key_field(name, field) {
                redact(field);
            }
        }
        value
    }
}

impl std::fmt::Debug for ResourceSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ResourceSource({}:{}, {} bytes)", self.file, self.line, self.text.len())
    }
}

/// Whether a field of a Consumer's API key is safe to display. A plaintext key may be in `hash` or in a misspelled
/// field.
fn is_public_key_field(name: &str, value: &Value) -> bool {
    let text = value.as_str().unwrap_or_default();
    match name {
        "name" | "notAfter" | "secretRef" | "limitedTo" => true,
        "hash" => text.strip_prefix("sha256:").is_some_and(|hash| hash.len() == 64),
        _ => text.starts_with("${") && text.ends_with('}'),
    }
}

/// Redacts all but the known safe fields, because an unknown field may be a misspelled secret one.
fn redact_object(value: &mut Value) {
    let Some(fields) = value.as_object_mut() else { return redact(value) };
    for (name, field) in fields.iter_mut() {
        if let (Some(metadata), "metadata") = (field.as_object_mut(), name.as_str()) {
            let private = metadata.iter_mut().filter(|(name, _)| !PUBLIC_METADATA.contains(&name.as_str()));
            private.for_each(|(_, value)| redact(value));
        } else if !PUBLIC_FIELDS.contains(&name.as_str()) {
            redact(field);
        }
    }
}

/// Redacts the key of an AIServiceBackend, even if its field is misspelled or indented too little.
fn redact_backend(value: &mut Value) {
    for (name, field) in value.as_object_mut().into_iter().flatten() {
        match (name.as_str(), field) {
            ("apiVersion" | "kind" | "metadata" | "status", _) => {}
            ("spec", Value::Object(spec)) => {
                let private =
                    spec.iter_mut().filter(|(name, field)| !inline_backend::is_displayable(name, field));
                private.for_each(|(_, field)| redact(field));
            }
            (_, field) => redact(field),
        }
    }
}

/// Redacts every value and keeps the mapping keys.
fn redact(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(redact),
        Value::Array(items) => items.iter_mut().for_each(redact),
        Value::Null => {}
        Value::Bool(_) | Value::Number(_) | Value::String(_) => *value = Value::from(REDACTED),
    }
}

#[cfg(test)]
#[path = "source_test.rs"]
mod tests;
