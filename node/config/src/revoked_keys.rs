//! Revokes API keys that a manifest declares, so that applying or reloading the manifest does not enable them again.
//!
//! Each revocation is a Secret that holds the key's hash. Nodes of every version can store a Secret.

use serde_json::json;
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::ResourceSource;

use super::entry::{ResourceMap, Source};
use super::records::Record;
use super::resource_map::of_kind;

const PREFIX: &str = "revoked-key-";

/// The Secret that revokes the key with this hash. `key` is its name, for operators.
pub fn secret(hash: &str, key: &str) -> ResourceSource {
    let object = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"namespace": "default", "name": secret_name(hash), "labels": {"tollgate.dev/revoked-key": key}},
        "stringData": {"hash": hash},
    });
    ResourceSource::plain("api", &object.to_string())
}

/// The name of the Secret that revokes the key with this hash.
pub(crate) fn secret_name(hash: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, hash.as_bytes());
    format!("{PREFIX}{}", hex::encode(&digest.as_ref()[..8]))
}

/// Whether the resource may revoke a key.
pub fn is_revocation(key: &ResourceKey) -> bool {
    key.kind == "Secret" && key.name.starts_with(PREFIX)
}

/// Whether the key with this hash was revoked, or deleted by somebody other than its owner.
pub fn was_withdrawn(resources: &ResourceMap, hash: &str) -> bool {
    let hash = hash.to_ascii_lowercase();
    let deleted = Record::DeletedKey.key(&hash);
    [ResourceKey::new(&deleted.group, &deleted.kind, &deleted.namespace, &secret_name(&hash)), deleted]
        .iter()
        .any(|key| resources.contains_key(key))
}

/// The hashes of all revoked keys.
pub fn hashes(resources: &ResourceMap) -> impl Iterator<Item = &str> {
    let secrets = of_kind(resources, "Secret")
        .filter(|(key, stored)| is_revocation(key) && stored.entry.source == Source::Api);
    secrets.filter_map(|(_, stored)| stored.written.as_ref()?.json()["stringData"]["hash"].as_str())
}
