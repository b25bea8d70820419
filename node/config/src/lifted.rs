//! Finds the edits that are valid, but that probably lift a restriction by mistake. This module does no I/O.
//!
//! There are two cases: a restriction is left blank, or a policy's `match` gets a name that matches nothing, as after a
//! typo in a Budget's team. In a new resource, both are only warnings. If they replace a value that is in force, they
//! become errors, so that the last valid version stays active.

use serde_json::Value;
use tollgate_crds::{Loaded, Problem, ProblemKind, Severity};

/// Returns an error for each of the `warnings` about `edited` that lifts a restriction of `earlier`.
pub(super) fn errors<'p>(
    earlier: &Loaded,
    edited: &Loaded,
    warnings: impl Iterator<Item = &'p Problem>,
) -> Vec<Problem> {
    warnings
        .filter(|warning| lifts_restriction(earlier, edited, warning))
        .map(|warning| Problem { severity: Severity::Rejected, ..warning.clone() })
        .collect()
}

fn lifts_restriction(earlier: &Loaded, edited: &Loaded, warning: &Problem) -> bool {
    if warning.kind == ProblemKind::BlankField {
        return !value_at(earlier, &warning.field).is_null();
    }
    // Compare the whole condition: for a warning about `spec.match.team[1]`, that is `spec.match.team`.
    let Some(condition) = warning.field.strip_prefix("spec.match.") else { return false };
    let field = format!("spec.match.{}", condition.split(['.', '[']).next().unwrap_or_default());
    warning.kind == ProblemKind::MatchesNothing
        && !includes(&value_at(edited, &field), &value_at(earlier, &field))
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
