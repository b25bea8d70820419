//! Keeps a rollback from reviving credentials.
//!
//! Nothing records whether a key has left a manifest by mistake or because it leaked. So an old version gets back only
//! the credentials that are still valid.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Loaded, ResourceSource};

use crate::created_keys::ConsumerManifest;
use crate::entry::{Entry, ResourceMap, name_of};
use crate::fail_closed::{CONSUMER, PLACEHOLDER_NAME};
use crate::people::People;
use crate::records::Record;
use crate::resource_map::of_kind;
use crate::revoked_keys::is_revocation;

/// The fields of a Consumer that name a credential other than an API key.
pub(super) const SUBJECT_FIELDS: [&str; 2] = ["jwt", "certificate"];
/// Each kind that can refer to Secrets with credentials of clients, and the field that does.
const SECRET_FIELDS: [(&str, &str); 4] = [
    (CONSUMER, "secretRef"),
    ("AdminToken", "secretRef"),
    ("SecurityPolicy", "credentialRefs"),
    ("MCPRoute", "credentialRefs"),
];

type Lazy<'a, T> = LazyCell<T, Box<dyn FnOnce() -> T + 'a>>;

/// The credentials that are valid now.
pub(super) struct LiveCredentials<'a> {
    resources: &'a ResourceMap,
    people: &'a People,
    /// The keys of the Consumers that the rollback changes, by [`key_identity`]. A key may have moved among them.
    keys: BTreeMap<String, Value>,
    /// The current values of [`SUBJECT_FIELDS`] in those Consumers, as JSON text.
    subjects: BTreeSet<String>,
    /// The names of the Secrets that hold credentials of clients. Finding them reads all Consumers.
    client_secrets: Lazy<'a, BTreeSet<String>>,
}

/// Whether a resource keeps access closed, so that a rollback must neither change nor delete it.
pub(super) fn is_protected(key: &ResourceKey) -> bool {
    Record::of(key).is_some() || is_revocation(key) || (key.kind == CONSUMER && key.name == PLACEHOLDER_NAME)
}

impl<'a> LiveCredentials<'a> {
    /// `wanted` has the old versions that the rollback would restore.
    pub(super) fn new(
        wanted: &'a BTreeMap<&ResourceKey, Option<Entry>>,
        resources: &'a ResourceMap,
        people: &'a People,
    ) -> Self {
        let mut keys = BTreeMap::new();
        let mut subjects = BTreeSet::new();
        for key in wanted.keys().filter(|key| key.kind == CONSUMER) {
            let Some(current) = active(resources, key) else { continue };
            let spec = &current.to_json()["spec"];
            keys.extend(api_keys(spec).map(|one| (key_identity(key, one), one.clone())));
            subjects.extend(SUBJECT_FIELDS.map(|field| spec[field].to_string()));
        }

        let find_secrets = move || {
            let mut names = BTreeSet::new();
            for (kind, field) in SECRET_FIELDS {
                let old =
                    wanted.iter().filter(|(key, _)| key.kind == kind).filter_map(|(_, old)| old.as_ref());
                for entry in of_kind(resources, kind).map(|(_, stored)| &stored.entry).chain(old) {
                    names.extend(secret_names(entry.active(), field));
                }
            }
            names
        };
        Self { resources, people, keys, subjects, client_secrets: LazyCell::new(Box::new(find_secrets)) }
    }

    /// Returns `old` without the credentials that are no longer valid, or `None` if it cannot be restored at all.
    pub(super) fn restrict(
        &self,
        key: &ResourceKey,
        old: &ResourceSource,
        warnings: &mut Vec<String>,
    ) -> Option<ResourceSource> {
        let revives_credentials = match &*key.kind {
            CONSUMER => return self.restrict_consumer(key, old, warnings),
            "AdminToken" => true,
            "Secret" => self.client_secrets.contains(&key.name),
            "SecurityPolicy" | "MCPRoute" => self.resources.get(key).is_some_and(|current| {
                let listed = |source| secret_names(source, "credentialRefs");
                !listed(old).is_subset(&listed(current.entry.active()))
            }),
            _ => false,
        };
        if revives_credentials {
            warnings
                .push(format!("{} is not restored, because that could revive a credential", name_of(key)));
            return None;
        }
        Some(old.clone())
    }

    /// Like `restrict`, for a Consumer. Leaves out the API keys and subjects that are not valid now, and keeps the
    /// current expiry or suspension of each key that has one.
    fn restrict_consumer(
        &self,
        key: &ResourceKey,
        old: &ResourceSource,
        warnings: &mut Vec<String>,
    ) -> Option<ResourceSource> {
        let name = name_of(key);
        let (loaded, _problems) = old.load();
        let Some(loaded) = loaded.filter(|loaded| !loaded.is_rejected()) else {
            warnings.push(format!("{name} is not restored, because its old version is invalid"));
            return None;
        };
        let spec = &loaded.to_json()["spec"];
        if spec["user"].as_str().is_some_and(|user| self.people.check_user(user).is_err()) {
            warnings.push(format!("{name} is not restored, because its user was offboarded"));
            return None;
        }
        let Some(mut manifest) = ConsumerManifest::read(&loaded) else { return Some(old.clone()) };

        // `manifest.keys` are as written, and `api_keys` has the same keys with their hashes.
        let written = std::mem::take(&mut manifest.keys);
        let mut withheld = Vec::new();
        for (written, expanded) in written.iter().zip(api_keys(spec)) {
            let key_name = expanded["name"].as_str().unwrap_or_default();
            let Some(live) = self.keys.get(&key_identity(key, expanded)) else {
                withheld.push(format!("the key {key_name}"));
                continue;
            };
            let mut restored = written.clone();
            if !live["notAfter"].is_null() && live["notAfter"] != expanded["notAfter"] {
                withheld.push(format!("the old expiry of the key {key_name}"));
                restored["notAfter"] = live["notAfter"].clone();
            }
            if live["suspended"] == true && expanded["suspended"] != true {
                withheld.push(format!("the use of the suspended key {key_name}"));
                restored["suspended"] = true.into();
            }
            manifest.keys.push(restored);
        }
        let has_dropped_key = manifest.keys.len() < written.len();
        if has_dropped_key {
            self.keep_successors(key, spec, &mut manifest);
        }
        for field in SUBJECT_FIELDS {
            if !spec[field].is_null() && !self.subjects.contains(&spec[field].to_string()) {
                withheld.push(format!("its {field}"));
                manifest.object["spec"].as_object_mut()?.remove(field);
            }
        }

        if withheld.is_empty() {
            return Some(old.clone());
        }
        warnings.push(format!(
            "{name} does not get back {}: a rollback revives no credential",
            withheld.join(", ")
        ));
        Some(manifest.into_source())
    }

    /// Adds the keys that the current manifest declares and the old one lacks. After a key rotation, the old key is not
    /// restored, so the Consumer would otherwise be left without any.
    fn keep_successors(&self, key: &ResourceKey, old_spec: &Value, manifest: &mut ConsumerManifest) {
        let Some(current) = active(self.resources, key) else { return };
        let created = ConsumerManifest::read(current).map_or_default(|current| current.created);
        let old_keys: BTreeSet<String> = api_keys(old_spec).map(|one| key_identity(key, one)).collect();
        for one in api_keys(&current.to_json()["spec"]) {
            let name = one["name"].as_str().unwrap_or_default();
            let is_new = !old_keys.contains(&key_identity(key, one)) && manifest.key(name).is_none();
            if is_new && !created.contains(name) {
                manifest.keys.push(one.clone());
            }
        }
    }
}

/// The valid version of a resource that serves now.
pub(crate) fn active<'r>(resources: &'r ResourceMap, key: &ResourceKey) -> Option<&'r Loaded> {
    let stored = resources.get(key)?;
    let loaded = stored.good.as_deref().or(stored.written.as_deref())?;
    if loaded.is_rejected() { None } else { Some(loaded) }
}

pub(crate) fn api_keys(spec: &Value) -> impl Iterator<Item = &Value> {
    spec["apiKeys"].as_array().into_iter().flatten()
}

/// What makes two entries of `apiKeys` the same key: its hash, or the Secret that holds it.
pub(crate) fn key_identity(consumer: &ResourceKey, key: &Value) -> String {
    match key["hash"].as_str() {
        Some(hash) => hash.to_ascii_lowercase(),
        None => format!("{} {}", consumer.namespace, key["secretRef"]),
    }
}

/// The names of the Secrets that a resource refers to in fields with this name.
fn secret_names(source: &ResourceSource, field: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    if source.contains(field)
        && let (Some(loaded), _problems) = source.load()
    {
        collect_names(&loaded.to_json(), field, &mut names);
    }
    names
}

fn collect_names(value: &Value, field: &str, names: &mut BTreeSet<String>) {
    if let Some(references) = value.get(field) {
        let all = references.as_array().into_iter().flatten().chain([references]);
        names.extend(all.filter_map(|reference| reference["name"].as_str()).map(str::to_owned));
    }
    let children = value.as_array().into_iter().flatten();
    for child in children.chain(value.as_object().into_iter().flat_map(|fields| fields.values())) {
        collect_names(child, field, names);
    }
}
