//! Finds the edits that are valid, but that probably lift a restriction by mistake.
//!
//! In a new resource, a name that matches nothing and a blank field are only warnings. Where they replace a value that
//! is in force, they are errors, so that the last valid version stays. This module does no I/O.

use serde_json::Value;
use tollgate_crds::{Loaded, Problem, Severity};

/// Returns an error for each of the `warnings` about `edited` that lifts a restriction of `earlier`.
pub(super) fn errors<'p>(
    earlier: &Loaded,
    edited: &Loaded,
    warnings: impl Iterator<Item = &'p Problem>,
) -> Vec<Problem> {
    let lifts = |warning: &&Problem| {
        if warning.is_blank_field() {
            return !value_at(earlier, &warning.field).is_null();
        }
        let Some(condition) = warning.field.strip_prefix("spec.match.") else { return false };
        let field = format!("spec.match.{}", condition.split(['.', '[']).next().unwrap_or_default());
        warning.is_unmatched_name() && !includes(&value_at(edited, &field), &value_at(earlier, &field))
    };
    warnings
        .filter(lifts)
        .map(|warning| Problem { severity: Severity::Rejected, ..warning.clone() })
        .collect()
}

/// Whether the condition `new` matches all that `old` did. A name that is added to a list takes nothing away.
fn includes(new: &Value, old: &Value) -> bool {
    match (new.as_array(), old.as_array()) {
        (Some(new), Some(old)) if !old.is_empty() => old.iter().all(|name| new.contains(name)),
        _ => new == old,
    }
}

/// The value of a field such as `spec.apiKeys[0].limitedTo`, or null.
fn value_at(resource: &Loaded, field: &str) -> Value {
    let pointer = format!("/{}", field.replace(['.', '['], "/").replace(']', ""));
    resource.to_json().pointer(&pointer).cloned().unwrap_or_default()
}
