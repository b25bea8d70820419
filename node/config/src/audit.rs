//! Builds audit log entries for resource changes. Each entry lists the changed fields as the admin API shows them.
//!
//! A `Change` without an `entry` is a deletion. A stored resource has its latest version, `written`, and while that is
//! invalid also its last valid one, `good`. A `Record` is a fact that the admin API stores as a Secret, such as an
//! offboarding.

use tollgate_cluster::state::history::AuditEntry;
use tollgate_cluster::wallet::clock;
use tollgate_crds::ResourceSource;

use super::entry::{ResourceMap, name_of};
use super::fail_closed::CONSUMER;
use super::fields::{self, FieldChange};
use super::plan::Change;
use super::records::Record;

/// Max entries for one write. Further changes are only counted, so that one large import cannot fill the log.
const MAX_ENTRIES_PER_WRITE: usize = 1_000;
/// Kinds that are not audited, because controllers change them constantly.
const UNAUDITED_KINDS: [&str; 3] = ["EndpointSlice", "Endpoints", "Pod"];

/// Returns one entry for each resource whose content changed. `resources` is the store before the changes, and `by` is
/// the operator.
pub(super) fn entries(resources: &ResourceMap, changes: &[Change], by: &str) -> Vec<AuditEntry> {
    let at = clock::stamp();
    let entry = |action: &str, resource, detail| {
        AuditEntry { at, by: by.to_owned(), action: action.to_owned(), resource, detail }.truncated()
    };

    let mut changes: Vec<&Change> = changes.iter().filter(|change| is_audited(change)).collect();
    // Budgets go first, so that the limit on entries does not cut them off.
    changes.sort_by_key(|change| change.key.kind != "Budget");

    let mut all = Vec::new();
    let mut remaining = changes.into_iter();
    while all.len() < MAX_ENTRIES_PER_WRITE {
        let Some(change) = remaining.next() else { break };
        if let Some(Description { action, subject, detail }) = describe_change(resources, change) {
            all.push(entry(action, subject, detail));
        }
    }
    if remaining.len() > 0 {
        all.push(entry("changed", format!("up to {} more resources", remaining.len()), String::new()));
    }
    all
}

/// What an audit entry says about one change.
struct Description {
    action: &'static str,
    /// The resource, user or backend that the action concerns.
    subject: String,
    detail: String,
}

/// Returns `None` if the change leaves the resource's content the same.
fn describe_change(resources: &ResourceMap, change: &Change) -> Option<Description> {
    let Some(entry) = &change.entry else {
        let detail = describe_identity(resources, change).unwrap_or_default();
        return Some(Description { action: "deleted", subject: name_of(&change.key), detail });
    };

    // Offboarding a user or disabling a backend is logged as that action, not as a change to the record's Secret.
    let record_action = match Record::of(&change.key) {
        Some(Record::Offboarded) => super::people::describe(&entry.written),
        Some(Record::DisabledBackend) => super::disabled::describe(&entry.written),
        Some(Record::DeletedKey | Record::Confirmed) | None => None,
    };
    if let Some((action, subject)) = record_action {
        return Some(Description { action, subject, detail: String::new() });
    }

    let before = resources.get(&change.key).map(|stored| &stored.entry.written);
    let (action, detail) = difference(before, &entry.written)?;
    Some(Description { action, subject: name_of(&change.key), detail })
}

/// Whether a change gets an entry. The records that the admin API writes by itself do not.
fn is_audited(Change { key, entry, .. }: &Change) -> bool {
    let is_automatic =
        entry.is_some() && matches!(Record::of(key), Some(Record::DeletedKey | Record::Confirmed));
    !is_automatic && !UNAUDITED_KINDS.contains(&&*key.kind)
}

/// Formats the identity of a deleted Consumer. Its objects at providers, such as files, are bound to that number, so
/// an operator needs it to hand them to a new Consumer.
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
    if before.is_some_and(|before| fields::is_equivalent(before, after)) {
        return None;
    }
    let describe = |FieldChange { path, before, after }: FieldChange| match (before, after) {
        (Some(old), new) => format!("{path}: {old} -> {}", new.as_deref().unwrap_or("(none)")),
        (None, new) => format!("{path}: {}", new.unwrap_or_default()),
    };
    let (hidden, shown): (Vec<_>, Vec<_>) =
        fields::differences(before, Some(after)).into_iter().partition(FieldChange::is_hidden);
    let detail = shown.into_iter().map(describe).collect::<Vec<_>>().join("; ");
    match before {
        None => Some(("created", detail)),
        Some(_) if detail.is_empty() && !hidden.is_empty() => {
            Some(("changed", "a secret or the value of a variable".to_owned()))
        }
        Some(_) => Some(("changed", detail)),
    }
}

/// The indexes of the changes that `tollgate history` lists. `resources` is the store before the changes.
pub(super) fn listed_changes(resources: &ResourceMap, changes: &[Change]) -> Vec<usize> {
    // Parsing both versions of very many resources would be slow. A large write therefore compares only their text, and
    // an edited YAML comment counts as a change.
    let is_same = if changes.len() > MAX_ENTRIES_PER_WRITE {
        ResourceSource::has_same_content
    } else {
        fields::is_equivalent
    };
    let is_listed = |change: &Change| match (resources.get(&change.key), &change.entry) {
        (Some(old), Some(new)) => {
            // A resource that another source takes over has a new owner, even if its content stays.
            std::mem::discriminant(&old.entry.source) != std::mem::discriminant(&new.source)
                || !is_same(&old.entry.written, &new.written)
        }
        (Some(_) | None, _) => true,
    };
    (0..changes.len()).filter(|at| is_audited(&changes[*at]) && is_listed(&changes[*at])).collect()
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
