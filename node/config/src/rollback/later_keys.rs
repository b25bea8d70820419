//! Keeps a rollback from destroying keys and tokens.
//!
//! A rollback removes only the credentials that the undone revisions have added themselves. Any other that the old
//! version lacks was created later, by `tollgate key` or `tollgate token`, and stays.

use std::collections::BTreeSet;

use serde_json::Value;
use tollgate_cluster::state::resources::{Resource, ResourceKey};
use tollgate_crds::{Loaded, ResourceSource};

use super::credentials::{SUBJECT_FIELDS, api_keys, key_identity};
use crate::created_keys::ConsumerManifest;
use crate::entry::name_of;
use crate::fail_closed::CONSUMER;
use crate::fields::is_equivalent;
use crate::store::{History, PastChange};

/// A resource that a rollback changes.
pub(super) struct Undone<'a> {
    pub(super) history: &'a History,
    pub(super) key: &'a ResourceKey,
    /// The version that serves now.
    pub(super) current: &'a Loaded,
    /// The changes to the resource that are undone.
    pub(super) changes: &'a [PastChange<'a>],
}

impl Undone<'_> {
    /// Adds the later credentials to `old`, the manifest to restore. In both, `None` deletes the resource.
    pub(super) fn keep_later_credentials(
        &self,
        old: Option<ResourceSource>,
        warnings: &mut Vec<String>,
    ) -> Option<ResourceSource> {
        match (&*self.key.kind, old) {
            (CONSUMER, Some(old)) => Some(self.restore_consumer(old, warnings)),
            (CONSUMER, None) => self.delete_consumer(warnings),
            ("AdminToken", None) if !self.is_written_by_undone_change() => {
                warnings.push(format!("{} stays, because it was created again later", name_of(self.key)));
                Some(self.current.source().clone())
            }
            (_, old) => old,
        }
    }

    fn restore_consumer(&self, old: ResourceSource, warnings: &mut Vec<String>) -> ResourceSource {
        let (Some(loaded), _problems) = old.load() else { return old };
        let later = self.later_keys(&self.identities(&loaded));
        let (Some(mut manifest), Some(current)) =
            (ConsumerManifest::read(&loaded), ConsumerManifest::read(self.current))
        else {
            if later.is_empty() {
                return old;
            }
            warnings.push(format!("{} is not restored, because it would lose a key", name_of(self.key)));
            return self.current.source().clone();
        };

        let has_gained_successors = manifest.inherit_successors(&current);
        if later.is_empty() && !has_gained_successors {
            return old;
        }
        for expanded in later {
            let name = name_in(&expanded).to_owned();
            manifest.keys.retain(|key| name_in(key) != name);
            // A declared key may refer to variables, which the old manifest lacks.
            if !manifest.adopt_created_key(&current, &name) {
                manifest.keys.push(expanded);
            }
        }
        manifest.into_source()
    }

    /// Returns what is left of a Consumer that would be deleted: nothing, or its later keys as its only credentials.
    fn delete_consumer(&self, warnings: &mut Vec<String>) -> Option<ResourceSource> {
        let later = self.later_keys(&BTreeSet::new());
        if later.is_empty() {
            return None;
        }
        let names: Vec<&str> = later.iter().map(name_in).collect();
        warnings.push(format!(
            "{} stays, because it has keys that were created later: {}",
            name_of(self.key),
            names.join(", ")
        ));

        let unchanged = self.current.source().clone();
        let Some(mut manifest) = ConsumerManifest::read(self.current) else { return Some(unchanged) };
        let mut is_changed = manifest.keys.len() > names.len();
        manifest.keys.retain(|key| names.contains(&name_in(key)));
        if let Some(spec) = manifest.object["spec"].as_object_mut() {
            for field in SUBJECT_FIELDS {
                is_changed |= spec.remove(field).is_some();
            }
        }
        Some(if is_changed { manifest.into_source() } else { unchanged })
    }

    /// The current keys that are not among `restored`, and that no undone change has added.
    fn later_keys(&self, restored: &BTreeSet<String>) -> Vec<Value> {
        let mut later: Vec<Value> = api_keys(&self.current.to_json()["spec"]).cloned().collect();
        later.retain(|key| !restored.contains(&key_identity(self.key, key)));
        for change in self.changes {
            if later.is_empty() {
                break;
            }
            let before = self.identities_in(change.before);
            let after = self.identities_in(change.after);
            let added: BTreeSet<&String> = after.difference(&before).collect();
            later.retain(|key| !added.contains(&key_identity(self.key, key)));
        }
        later
    }

    fn identities_in(&self, version: Option<&Resource>) -> BTreeSet<String> {
        let entry = version.and_then(|version| self.history.open(self.key, version));
        let loaded = entry.and_then(|entry| entry.active().load().0);
        loaded.map_or_default(|loaded| self.identities(&loaded))
    }

    fn identities(&self, consumer: &Loaded) -> BTreeSet<String> {
        api_keys(&consumer.to_json()["spec"]).map(|key| key_identity(self.key, key)).collect()
    }

    fn is_written_by_undone_change(&self) -> bool {
        let mut written = self.changes.iter().filter_map(|change| self.history.open(self.key, change.after?));
        written.any(|entry| is_equivalent(entry.active(), self.current.source()))
    }
}

fn name_in(key: &Value) -> &str {
    key["name"].as_str().unwrap_or_default()
}
