//! Restores the secrets of an export. There, each is written as `${NAME:-REDACTED}`: the variable gives its value, and
//! without the variable, the stored value stays.

use serde_json::Value;

use super::ResourceSource;
use super::redact::counterpart;
use super::scalar::escape_variables;
use crate::schema::REDACTED;

/// Removes the default of each such variable that `source` has, so that it is not taken for a hidden value.
pub(super) fn drop_unused_defaults(value: &mut Value, source: &ResourceSource) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(|field| drop_unused_defaults(field, source)),
        Value::Array(items) => items.iter_mut().for_each(|item| drop_unused_defaults(item, source)),
        Value::String(text) => {
            if let Some(name) = variable_of(text)
                && source.variables().any(|(known, value)| known == name && !value.is_empty())
            {
                *text = format!("${{{name}}}");
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Replaces each remaining such secret with the value at the same place in `stored`. The error is the name of a
/// variable for which nothing is stored.
pub(super) fn restore(value: &mut Value, stored: &Value) -> Result<(), String> {
    match value {
        Value::Object(fields) => {
            fields.iter_mut().try_for_each(|(name, field)| restore(field, &stored[name]))
        }
        Value::Array(items) => items.iter_mut().enumerate().try_for_each(|(position, item)| {
            let stored =
                if item.is_object() { counterpart(item, position, stored) } else { &stored[position] };
            restore(item, stored)
        }),
        Value::String(text) => {
            let Some(name) = variable_of(text) else { return Ok(()) };
            if stored.is_null() {
                return Err(name.to_owned());
            }
            value.clone_from(stored);
            escape_variables(value);
            Ok(())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => Ok(()),
    }
}

fn variable_of(text: &str) -> Option<&str> {
    text.strip_prefix("${")?.strip_suffix('}')?.strip_suffix(REDACTED)?.strip_suffix(":-")
}
