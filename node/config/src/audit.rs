//! Builds audit log entries for resource changes. Each entry lists the changed fields as the admin API shows them.
//!
//! A `Change` without an `entry` is a deletion. A stored resource has its latest version, `written`, and while that is
//! invalid also its last valid one, `good`. A `Record` is a fact that the admin API stores as a Secret, such as an
//! offboarding.

use std::collections::BTreeSet;

use serde_json::Value;
use tollgate_cluster::state::history::AuditEntry;
use tollgate_cluster::wallet::clock;
use tollgate_crds::{Audience, ResourceSource};

use super::entry::{ResourceMap, name_of};
use super::fail_closed::CONSUMER;
use super::plan::Change;
use super::records::Record;

/// Max entries for one write. Further changes are only counted, so that one large import cannot fill the log.
const MAX_ENTRIES_PER_WRITE: usize = 1_000;
/// Kinds that are not audited, because controllers change them constantly.
const UNAUDITED_KINDS: [&str; 3] = ["EndpointSlice", "Endpoints", "Pod"];
/// kubectl's copy of the whole manifest, which would repeat every change.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Returns one entry for each resource whose content changed. `resources` is the store before the changes, and `by` is
/// the operator.
pub(super) fn entries(resources: &ResourceMap, changes: &[Change], by: &str) -> Vec<AuditEntry> {
    let at = clock::stamp();
    let entry = |action: &str, resource, detail| {
        AuditEntry { at, by: by.to_owned(), action: action.to_owned(), resource, detail }.truncated()
    };

    let mut changes: Vec<&Change> = changes.iter().filter(|change| is_audited(change)).collect();
    changes.sort_by_key(|change| change.key.kind != "Budget"); // Budgets first, so that they are listed.
    let mut changes = changes.into_iter();
    let described = changes.by_ref().filter_map(|change| {
        // An offboarding is logged as an action on the user, not as a change to its Secret.
        if Record::of(&change.key) == Some(Record::Offboarded)
            && let Some(record) = &change.entry
            && let Some((action, user)) = super::people::describe(&record.written)
        {
            return Some(entry(action, user, String::new()));
        }
        let before = resources.get(&change.key).map(|stored| &stored.entry.written);
        let (action, detail) = match &change.entry {
            Some(entry) => difference(before, &entry.written)?,
            None => ("deleted", describe_identity(resources, change).unwrap_or_default()),
        };
        Some(entry(action, name_of(&change.key), detail))
    });

    let mut all: Vec<AuditEntry> = described.take(MAX_ENTRIES_PER_WRITE).collect();
    // The iterator still has the changes that were not reached before the limit.
    if changes.len() > 0 {
        all.push(entry("changed", format!("up to {} more resources", changes.len()), String::new()));
    }
    all
}

/// Whether a change gets an entry. The records that the admin API writes by itself do not.
fn is_audited(Change { key, entry, .. }: &Change) -> bool {
    let is_automatic =
        entry.is_some() && matches!(Record::of(key), Some(Record::DeletedKey | Record::Confirmed));
    !is_automatic && !UNAUDITED_KINDS.contains(&&*key.kind)
}

/// The identity of a deleted Consumer: the number to which its objects at providers, such as files, are bound. A new
/// Consumer needs it in order to own them.
fn describe_identity(resources: &ResourceMap, Change { key, .. }: &Change) -> Option<String> {
    if key.kind != CONSUMER {
        return None;
    }
    let stored = resources.get(key)?;
    let active = stored.good.as_ref().or(stored.written.as_ref())?;
    Some(format!("identity: id-{:016x}", active.identity()))
}

/// The action and the detail of the entry for a written resource. `None` if its content is the same.
fn difference(before: Option<&ResourceSource>, after: &ResourceSource) -> Option<(&'static str, String)> {
    // A resource that has only moved to another line of its file has not changed.
    let is_only_moved = |before: &ResourceSource| {
        let mut moved = before.clone();
        moved.line = after.line;
        moved == *after
    };
    if before.is_some_and(is_only_moved) {
        return None;
    }

    let mut fields = Vec::new();
    // `Audience::Others` is the redaction for logs and for those who cannot change the resource.
    let old = before.map_or(Value::Null, |before| content(before.redacted(Audience::Others)));
    compare("", &old, &content(after.redacted(Audience::Others)), &mut fields);

    let loaded = |written: &ResourceSource| {
        let (loaded, _problems) = written.load();
        loaded.map(|loaded| content(loaded.to_json().into_owned()))
    };
    match before {
        None => Some(("created", fields.join("; "))),
        Some(_) if !fields.is_empty() => Some(("changed", fields.join("; "))),
        // The redacted versions are equal and the loaded ones are not, so the difference is in a hidden value.
        Some(before) if loaded(before) != loaded(after) => {
            Some(("changed", "a secret or the value of a variable".to_owned()))
        }
        Some(_) => None,
    }
}

/// Removes the fields that identify the resource and those that the Kubernetes API server adds.
fn content(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|name, _| !["apiVersion", "kind", "status"].contains(&name.as_str()));
    }
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.retain(|name, _| name == "labels" || name == "annotations");
    }
    object
}

/// Appends a description of each scalar below `path` that differs between `old` and `new`.
fn compare(path: &str, old: &Value, new: &Value, fields: &mut Vec<String>) {
    if old == new || path.ends_with(LAST_APPLIED) {
        return;
    }

    let names: BTreeSet<&String> =
        [old, new].into_iter().filter_map(Value::as_object).flat_map(|object| object.keys()).collect();
    for name in names {
        compare(format!("{path}.{name}").trim_start_matches('.'), &old[name], &new[name], fields);
    }
    let length = |value: &Value| value.as_array().map_or(0, Vec::len);
    for index in 0..length(old).max(length(new)) {
        compare(&format!("{path}[{index}]"), &old[index], &new[index], fields);
    }

    let text = |value: &Value| match value {
        Value::Null | Value::Array(_) | Value::Object(_) => None,
        Value::String(text) if text == tollgate_crds::REDACTED => Some("(hidden)".to_owned()),
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
    };
    match (text(old), text(new)) {
        (Some(old), new) => fields.push(format!("{path}: {old} -> {}", new.as_deref().unwrap_or("(none)"))),
        (None, Some(new)) => fields.push(format!("{path}: {new}")),
        (None, None) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_named_and_secrets_are_not_shown() {
        let budget = "kind: Budget\nmetadata: {name: b}\nspec: {limit: X USD, window: {every: day}}";
        let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {apiKey: sk-X}";
        let comment = "kind: Consumer\nmetadata: {name: c}\nspec: {} # X";
        for (text, want) in [
            (budget, Some("spec.limit: 1 USD -> 2 USD")),
            (secret, Some("a secret or the value of a variable")),
            (comment, None),
        ] {
            let [before, after] =
                ["1", "2"].map(|value| ResourceSource::plain("f", &text.replace('X', value)));
            assert_eq!(difference(Some(&before), &after).map(|(_, detail)| detail).as_deref(), want);
            assert!(!difference(None, &after).unwrap().1.contains("sk-"));
        }
    }
}
