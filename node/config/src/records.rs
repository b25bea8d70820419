//! Facts that the admin API keeps in the store: which keys were deleted, which people have left, and which backends
//! are disabled.
//!
//! Each is a Secret without data, because nodes of every version can store one. Only the admin API can write them: a
//! Secret with such a name from a file or from Kubernetes has no effect.

use serde_json::{Value, json};
use tollgate_cluster::state::resources::{Expected, KeyParts, ResourceKey};
use tollgate_crds::{Loaded, ResourceSource};

use super::created_keys::ConsumerManifest;
use super::entry::{Entry, ResourceMap, Source, StoredResource};
use super::fail_closed::CONSUMER;
use super::plan::Change;

/// The annotation that holds a record's content, as JSON.
const ANNOTATION: &str = "tollgate.dev/record";

/// A kind of fact. There is at most one of each kind per subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record {
    /// Only an admin may add a key with this hash again.
    DeletedKey,
    /// A user was offboarded.
    Offboarded,
    /// When the identity provider last confirmed a user.
    Confirmed,
    /// Whether an operator has disabled a backend.
    DisabledBackend,
}

impl Record {
    const fn prefix(self) -> &'static str {
        match self {
            Self::DeletedKey => "deleted-key-",
            Self::Offboarded => "offboarded-user-",
            Self::Confirmed => "confirmed-user-",
            Self::DisabledBackend => "disabled-backend-",
        }
    }

    /// The kind of fact that is stored under this key, if any.
    pub fn of(key: &ResourceKey) -> Option<Self> {
        let all = [Self::DeletedKey, Self::Offboarded, Self::Confirmed, Self::DisabledBackend];
        all.into_iter().find(|kind| {
            key.kind == "Secret" && key.namespace == "default" && key.name.starts_with(kind.prefix())
        })
    }

    /// The key of a subject's record. A subject, such as a user or an API key's hash, is hashed to get a valid name.
    pub fn key(self, subject: &str) -> ResourceKey {
        let digest = ring::digest::digest(&ring::digest::SHA256, subject.as_bytes());
        let name = format!("{}{}", self.prefix(), hex::encode(&digest.as_ref()[..16]));
        ResourceKey::new("", "Secret", "default", &name)
    }

    /// The manifest that records `content` for a subject.
    pub fn manifest(self, subject: &str, content: &Value) -> ResourceSource {
        let KeyParts { namespace, name, .. } = &*self.key(subject);
        let metadata =
            json!({"namespace": namespace, "name": name, "annotations": {ANNOTATION: content.to_string()}});
        ResourceSource::plain(
            "api",
            &json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata}).to_string(),
        )
    }

    /// The change that writes a record, whatever the store has.
    pub fn change(self, subject: &str, content: &Value, at_s: u64) -> Change {
        let entry = Entry {
            source: Source::Api,
            written_at_s: at_s,
            written: self.manifest(subject, content),
            good: None,
            hold: None,
        };
        Change { key: self.key(subject), expects: Expected::Any, entry: Some(entry) }
    }
}

/// The content of a record. `None` if it is malformed or was not written by the admin API.
pub(crate) fn content(stored: &StoredResource) -> Option<Value> {
    if stored.entry.source != Source::Api {
        return None;
    }
    content_of(stored.written.as_ref()?)
}

pub(crate) fn content_of(loaded: &Loaded) -> Option<Value> {
    serde_json::from_str(loaded.json()["metadata"]["annotations"][ANNOTATION].as_str()?).ok()
}

/// Returns the changes that write a `DeletedKey` record for each key from `tollgate key create` that `changes` remove.
/// `resources` is the store before the changes.
pub fn deleted_keys(resources: &ResourceMap, changes: &[Change], at_s: u64) -> Vec<Change> {
    let read = |loaded: Option<&Loaded>| loaded.and_then(ConsumerManifest::read);
    let mut records = Vec::new();
    for Change { key, entry, .. } in changes.iter().filter(|change| change.key.kind == CONSUMER) {
        let Some(before) = read(resources.get(key).and_then(|stored| stored.written.as_deref())) else {
            continue;
        };
        let after = entry.as_ref().and_then(|entry| {
            let (loaded, _problems) = entry.written.load();
            read(loaded.as_ref())
        });
        let is_kept = |hash: &str| after.iter().flat_map(|after| &after.keys).any(|key| key["hash"] == hash);
        for name in &before.created {
            let Some(hash) = before.key(name).and_then(|key| key["hash"].as_str()) else { continue };
            if !is_kept(hash) {
                let full_name = format!("{}/{}/{name}", key.namespace, key.name);
                records.push(Record::DeletedKey.change(
                    &hash.to_ascii_lowercase(),
                    &json!({"key": full_name}),
                    at_s,
                ));
            }
        }
    }
    records
}
