//! Finds the credentials that restoring an older backup makes valid again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;
use tollgate_cluster::backup::Backup;
use tollgate_cluster::state::resources::ResourceKey;

use super::entry::{EntryCodec, ResourceMap, StoredResource};
use super::fail_closed::CONSUMER;
use super::records::Record;
use super::resource_map::of_kind;
use super::rollback::credentials::{active, api_keys, key_identity};
use super::{people, revoked_keys};

const ADMIN_TOKEN: &str = "AdminToken";

/// A resource in a backup that this version cannot read.
#[derive(Debug, thiserror::Error)]
#[error("{key}: expected {expected}")]
pub struct Unreadable {
    key: ResourceKey,
    expected: String,
}

/// A key or an admin token.
struct Credential {
    /// Such as `key default/ann/main`.
    name: String,
    not_after: Value,
}

/// Names the keys and tokens of `restored` that `newer` has revoked, suspended or given another expiry, and the users
/// whom it has offboarded.
pub fn credentials(restored: &Backup, newer: &Backup) -> Result<Vec<String>, Unreadable> {
    let restored = read(restored)?;
    let newer = read(newer)?;

    let still_valid = valid_credentials(&newer);
    let mut revived = Vec::new();
    for (identity, Credential { name, not_after }) in valid_credentials(&restored) {
        match still_valid.get(&identity).map(|later| &later.not_after) {
            None => revived.push(name),
            Some(Value::String(end)) if not_after != *end => {
                revived.push(format!("{name}, set to end at {end}"));
            }
            Some(_) => {}
        }
    }
    revived.extend(offboarded_users(&newer).difference(&offboarded_users(&restored)).cloned());
    revived.sort();
    Ok(revived)
}

/// The resources of a backup that hold or revoke credentials.
fn read(backup: &Backup) -> Result<ResourceMap, Unreadable> {
    let codec = EntryCodec { keyring: backup.keyring() };
    let mut resources = ResourceMap::new();
    for (key, resource) in backup.resources().all() {
        if [CONSUMER, ADMIN_TOKEN, "Secret"].contains(&&*key.kind) {
            let decoded = codec.decode(key, &resource.manifest);
            let (entry, _identity) =
                decoded.map_err(|error| Unreadable { key: key.clone(), expected: error.to_string() })?;
            resources.insert(key.clone(), Arc::new(StoredResource::parse(resource.revision, entry)));
        }
    }
    Ok(resources)
}

/// The keys and tokens that are neither revoked nor suspended, by their hash or the Secret that holds them.
fn valid_credentials(resources: &ResourceMap) -> BTreeMap<String, Credential> {
    let spec_of = |key: &ResourceKey| active(resources, key).map(|loaded| loaded.to_json()["spec"].clone());
    let mut all = BTreeMap::new();
    for (key, _) in of_kind(resources, CONSUMER) {
        for api_key in api_keys(&spec_of(key).unwrap_or_default()).filter(|one| one["suspended"] != true) {
            let short_name = api_key["name"].as_str().unwrap_or_default();
            let name = format!("key {}/{}/{short_name}", key.namespace, key.name);
            all.insert(
                key_identity(key, api_key),
                Credential { name, not_after: api_key["notAfter"].clone() },
            );
        }
    }
    for hash in revoked_keys::hashes(resources) {
        all.remove(&hash.to_ascii_lowercase());
    }
    for (key, _) in of_kind(resources, ADMIN_TOKEN) {
        let Some(spec) = spec_of(key) else { continue };
        let name = format!("admin token {}/{}", key.namespace, key.name);
        all.insert(key_identity(key, &spec), Credential { name, not_after: spec["notAfter"].clone() });
    }
    all
}

fn offboarded_users(resources: &ResourceMap) -> BTreeSet<String> {
    let records = of_kind(resources, "Secret").filter(|(key, _)| Record::of(key) == Some(Record::Offboarded));
    let events = records.filter_map(|(_, stored)| people::describe(&stored.entry.written));
    events.filter(|(action, _)| *action == people::OFFBOARDED).map(|(_, user)| user).collect()
}
