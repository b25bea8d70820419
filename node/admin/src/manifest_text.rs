//! Writes resources as the YAML of a configuration file, with variables in place of their secrets.

use std::collections::BTreeSet;

use serde_json::Value;
use tollgate_crds::{Audience, ResourceSource};

/// The resources as the YAML of a configuration file. Secrets appear as variables, such as `${OPENAI_API_KEY}`.
pub(super) fn manifest_of(sources: &[ResourceSource]) -> String {
    let mut variables = BTreeSet::new();
    let mut documents = Vec::new();
    for source in sources {
        let real = source.to_raw_json().unwrap_or_default();
        let mut shown = source.redacted(Audience::Admins);
        let resource = real["metadata"]["name"].as_str().unwrap_or_default();
        name_secrets("", &mut shown, &real, &mut |field| {
            format!("${{{}}}", new_variable(resource, field, &mut variables))
        });
        documents.push(tollgate_crds::yaml_of(&shown));
    }
    documents.join("---\n")
}

/// Replaces each value that redaction has changed with the text that `variable` returns for its field.
pub(super) fn name_secrets(
    field: &str,
    shown: &mut Value,
    real: &Value,
    variable: &mut dyn FnMut(&str) -> String,
) {
    match shown {
        Value::Object(fields) => {
            for (name, child) in fields {
                name_secrets(name, child, &real[name], variable);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                name_secrets(field, item, &real[index], variable);
            }
        }
        Value::String(text) if real != text.as_str() => *text = variable(field),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Returns a name that is not in `taken`, such as `OPENAI_API_KEY` for the field `apiKey` of `openai`.
pub(super) fn new_variable(resource: &str, field: &str, taken: &mut BTreeSet<String>) -> String {
    let mut base = String::new();
    for character in format!("{resource}_{field}").chars() {
        let starts_word = character.is_ascii_uppercase();
        let is_leading_digit = base.is_empty() && character.is_ascii_digit();
        if starts_word || is_leading_digit {
            base.push('_');
        }
        base.push(if character.is_ascii_alphanumeric() { character.to_ascii_uppercase() } else { '_' });
    }
    let mut name = base.clone();
    let mut number = 1;
    while !taken.insert(name.clone()) {
        number += 1;
        name = format!("{base}_{number}");
    }
    name
}
