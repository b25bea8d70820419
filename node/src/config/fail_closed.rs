//! Keeps authentication from being disabled by accident.
//!
//! Clients need an API key if any `Consumer` exists, even an invalid one (`ConsumerTable::allows_anonymous`). A
//! Consumer without keys therefore keeps authentication enabled, and serves as a placeholder:
//!
//! | Event | Allowed clients |
//! | --- | --- |
//! | The last Consumer was deleted | None. The placeholder `nobody` is added; deleting it allows all clients |
//! | A file that has never loaded is unreadable | Clients with a key, until the file is readable |
//! | A file that had Consumers is empty | The same as before. Delete the file to remove its Consumers |
//!
//! A file that loses its last Consumer must also stay unchanged for longer before it is loaded: see `debounce`.

use tollgate_cluster::state::resources::{Expected, ResourceKey};
use tollgate_crds::Loaded;

use super::entry::{Entry, ResourceMap, Source, key_of};
use super::plan::Change;

/// The kind that enables authentication.
pub(super) const CONSUMER: &str = "Consumer";
/// Name of the keyless Consumer that is added when the last Consumer is deleted.
pub(crate) const PLACEHOLDER_NAME: &str = "nobody";

pub(super) fn keyless_consumer(file: &str, name: &str) -> Loaded {
    let text = format!(
        "{{apiVersion: tollgate.dev/v1alpha1, kind: {CONSUMER}, metadata: {{name: {name}}}, spec: {{}}}}"
    );
    tollgate_crds::parse_as_is(file, &text).0.pop().expect("a Consumer requires only a name")
}

/// Returns a change that adds the placeholder Consumer, if `changes` would otherwise disable authentication.
pub(super) fn placeholder_change(before: &ResourceMap, changes: &[Change]) -> Option<Change> {
    let deletes_consumer = |change: &Change| change.key.kind == CONSUMER && change.entry.is_none();
    if !changes.iter().any(deletes_consumer)
        || changes.iter().any(|change| deletes_consumer(change) && change.key.name == PLACEHOLDER_NAME)
    {
        return None;
    }
    let is_consumer = |key: &ResourceKey| key.kind == CONSUMER;
    let is_deleted =
        |key: &ResourceKey| changes.iter().any(|change| change.key == *key && change.entry.is_none());
    let has_remaining = before.keys().any(|key| is_consumer(key) && !is_deleted(key));
    if has_remaining || changes.iter().any(|change| is_consumer(&change.key) && change.entry.is_some()) {
        return None;
    }
    let placeholder = keyless_consumer("tollgate", PLACEHOLDER_NAME);
    let entry =
        Entry { source: Source::Api, written_at_s: 0, written: placeholder.source().clone(), good: None };
    Some(Change { key: key_of(&placeholder), expects: Expected::Absent, entry: Some(entry) })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::entry::StoredResource;
    use super::*;

    fn resource_map(text: &str) -> ResourceMap {
        let held = |one: &Loaded| {
            let written = one.source().clone();
            let entry = Entry { source: Source::Files, written_at_s: 0, written, good: None };
            (key_of(one), Arc::new(StoredResource::parse(1, entry)))
        };
        tollgate_crds::parse_as_is("a.yaml", text).0.iter().map(held).collect()
    }

    fn manifest(kind: &str, name: &str, spec: &str) -> String {
        format!(
            "---\napiVersion: tollgate.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n"
        )
    }

    #[test]
    fn deleting_the_last_consumer_keeps_authentication_on() {
        let (alice, bob) = (manifest("Consumer", "alice", "{}"), manifest("Consumer", "bob", "{}"));
        let budget = manifest("Budget", "b", "{unit: cost, limit: 1 USD, window: {every: day}}");
        #[rustfmt::skip]
        let rows = [
            // what there is               taken away            closed
            (alice.clone(),                vec!["alice"],        true,  "nobody is left"),
            (alice.clone() + &bob,         vec!["alice"],        false, "bob is left, and keeps it closed"),
            (alice.clone() + &bob,         vec!["alice", "bob"], true,  "nobody is left"),
            (manifest("Consumer", PLACEHOLDER_NAME, "{}"), vec![PLACEHOLDER_NAME],        false, "that is how it is opened"),
            (alice + &budget,              vec!["b"],            false, "no Consumer was taken away"),
        ];
        for (text, taken, closed, why) in rows {
            let before = resource_map(&text);
            let gone = before.keys().filter(|key| taken.contains(&key.name.as_str()));
            let changes: Vec<_> = gone
                .map(|key| Change { key: key.clone(), expects: Expected::Revision(1), entry: None })
                .collect();
            let added = placeholder_change(&before, &changes);
            assert_eq!(
                added.map(|added| added.key.name),
                closed.then(|| PLACEHOLDER_NAME.to_owned()),
                "{why}"
            );
        }
    }
}
