//! Keeps authentication from being disabled by accident.
//!
//! Clients need an API key if any `Consumer` exists, even an invalid one (`ConsumerTable::allows_anonymous`). A
//! Consumer without keys therefore keeps authentication enabled, and serves as a placeholder:
//!
//! | Event | Allowed clients |
//! | --- | --- |
//! | The last Consumer was deleted | None. The placeholder `nobody` is added; deleting it allows all clients |
//! | A tenant's last Consumer was deleted | The same, but only where that tenant's Consumers are valid |
//! | A file that has never loaded is unreadable | Clients with a key, until the file is readable |
//! | That file is given in place of one that has loaded | The same as before |
//! | Kubernetes refuses to list Consumers | Clients with a key, until it lists them |
//! | A file that had Consumers is empty | The same as before. Delete the file to remove its Consumers |
//!
//! A `SignIn` counts as a Consumer in all of this.
//!
//! A file that loses its last Consumer must also stay unchanged for longer before it is loaded: see `debounce`.
//!
//! A *tenant* is a Kubernetes namespace that does not belong to the platform, which is the gateway's operator.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_cluster::state::resources::{Expected, ResourceKey};
use tollgate_crds::{API_SERVER, CompileSettings, Loaded};

use super::entry::{Entry, ResourceMap, Source, key_of};
use super::plan::Change;
use super::resource_map::of_kind;

/// The kind that enables authentication.
pub(super) const CONSUMER: &str = "Consumer";
/// All kinds that enable authentication.
pub(super) const AUTH_KINDS: [&str; 2] = [CONSUMER, "SignIn"];
/// Name of the keyless Consumer that is added when the last Consumer is deleted.
pub(crate) const PLACEHOLDER_NAME: &str = "nobody";
/// Name of the keyless Consumer that stands in for those that Kubernetes refuses to list.
pub const UNLISTED_NAME: &str = "unlisted";

/// A Consumer without keys, attributed to `file`. `name` is inserted into YAML, and may be followed by more metadata.
pub fn keyless_consumer(file: &str, name: &str) -> Loaded {
    let text = format!(
        "{{apiVersion: tollgate.dev/v1alpha1, kind: {CONSUMER}, metadata: {{name: {name}}}, spec: {{}}}}"
    );
    let (mut loaded, _problems) = tollgate_crds::parse_as_is(file, &text);
    loaded.pop().expect("a Consumer requires only a name")
}

/// Returns the changes that add a placeholder Consumer wherever `changes` would otherwise disable authentication.
pub(super) fn placeholder_changes(
    before: &ResourceMap,
    settings: &CompileSettings,
    changes: &[Change],
) -> Vec<Change> {
    // The changes to Consumers and SignIns, by key. An entry of `None` is a deletion.
    let auth_changes: BTreeMap<_, _> = changes
        .iter()
        .filter(|change| AUTH_KINDS.contains(&&*change.key.kind))
        .map(|change| (&change.key, &change.entry))
        .collect();
    // Deleting a placeholder never adds another. An operator deletes `nobody` to disable authentication, and `unlisted`
    // is deleted once Kubernetes lists the real Consumers.
    let is_lost = |key: &ResourceKey| {
        let is_deleted = auth_changes.get(key).is_some_and(|entry| entry.is_none());
        is_deleted && ![PLACEHOLDER_NAME, UNLISTED_NAME].contains(&&*key.name)
    };

    // Start with each owner that loses a Consumer.
    let mut emptied = BTreeSet::new();
    for key in auth_changes.keys().copied() {
        if is_lost(key)
            && let Some(stored) = before.get(key)
        {
            emptied.insert(Owner::of(key, &stored.entry, settings));
        }
    }

    // Strike out the owners that gain or keep one.
    let written = auth_changes.iter().filter_map(|(key, entry)| Some((*key, entry.as_ref()?)));
    let surviving = AUTH_KINDS.iter().flat_map(|kind| of_kind(before, kind)).filter(|(key, _)| !is_lost(key));
    for (key, entry) in written.chain(surviving.map(|(key, stored)| (key, &stored.entry))) {
        if emptied.is_empty() {
            break;
        }
        emptied.remove(&Owner::of(key, entry, settings));
    }
    emptied.iter().map(Owner::placeholder_change).collect()
}

/// Whom a Consumer or a SignIn belongs to. Each owner gets its own placeholder.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    Platform,
    Tenant { namespace: String },
}

impl Owner {
    fn of(key: &ResourceKey, entry: &Entry, settings: &CompileSettings) -> Self {
        let is_from_kubernetes = entry.written.file == API_SERVER;
        if is_from_kubernetes && settings.is_tenant_namespace(&key.namespace) {
            Self::Tenant { namespace: key.namespace.clone() }
        } else {
            Self::Platform
        }
    }

    /// The change that adds this owner's placeholder Consumer.
    fn placeholder_change(&self) -> Change {
        let placeholder = match self {
            Self::Tenant { namespace } => {
                // The file name `API_SERVER` marks it as coming from Kubernetes, so that it belongs to the tenant.
                keyless_consumer(API_SERVER, &format!("{PLACEHOLDER_NAME}, namespace: '{namespace}'"))
            }
            Self::Platform => keyless_consumer("tollgate", PLACEHOLDER_NAME),
        };
        let entry = Entry {
            source: Source::Api,
            written_at_s: 0,
            written: placeholder.source().clone(),
            good: None,
            hold: None,
        };
        Change { key: key_of(&placeholder), expects: Expected::Any, entry: Some(entry) }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::entry::StoredResource;
    use super::*;

    fn resource_map(text: &str) -> ResourceMap {
        let held = |one: &Loaded| {
            let written = one.source().clone();
            let entry = Entry { source: Source::Files, written_at_s: 0, written, good: None, hold: None };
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
    fn each_tenant_gets_its_own_placeholder() {
        let settings =
            CompileSettings { platform_namespaces: ["default".to_owned()].into(), ..CompileSettings::NONE };
        let consumer = |namespace: &str| {
            let loaded = keyless_consumer(API_SERVER, &format!("a, namespace: {namespace}"));
            (key_of(&loaded), Arc::new(StoredResource::new(loaded, Vec::new(), Source::Api, 0)))
        };
        let before: ResourceMap = ["default", "apps"].into_iter().map(consumer).collect();
        for (namespace, is_tenant) in [("default", false), ("apps", true)] {
            let deletion = Change { key: consumer(namespace).0, expects: Expected::Any, entry: None };
            let [Change { key, entry, .. }] = &placeholder_changes(&before, &settings, &[deletion])[..]
            else {
                panic!("{namespace} needs one placeholder");
            };
            let placeholder = entry.as_ref().unwrap().written.load().0.unwrap();
            assert_eq!((&*key.namespace, settings.is_tenant(&placeholder)), (namespace, is_tenant));
        }
    }

    #[test]
    fn deleting_the_last_consumer_keeps_authentication_on() {
        let alice = manifest("Consumer", "alice", "{}");
        let bob = manifest("Consumer", "bob", "{}");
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
            let added = placeholder_changes(&before, &CompileSettings::NONE, &changes).pop();
            assert_eq!(
                added.map(|added| added.key.name.clone()),
                closed.then(|| PLACEHOLDER_NAME.to_owned()),
                "{why}"
            );
        }
    }
}
