//! Keeps the keys that `tollgate key create` has added to a Consumer when its manifest is applied again.
//!
//! An annotation on the Consumer lists these keys. A manifest that was exported with the annotation can remove the keys
//! that it lists.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tollgate_crds::{KeySuccessors, Loaded, Problem, ResourceSource, Role, escape_variables};

use super::edit::ApplyRequest;
use super::entry::{ResourceMap, key_of};
use super::fail_closed::CONSUMER;
use super::revoked_keys;

/// The annotation that lists the names of the created keys, separated by commas.
pub(crate) const ANNOTATION: &str = "tollgate.dev/created-keys";

/// The annotation with the [`KeyOrigin`] of created keys, as JSON.
pub const ORIGINS: &str = "tollgate.dev/key-origins";

/// Where a created key comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct KeyOrigin {
    /// The user who created it, unless that is the Consumer's own user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// Whether the key is for the personal use of `by`. That is so if their own requests are booked to this Consumer,
    /// because its `jwt` field names them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_personal: bool,
    /// The key that it has replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// Whether somebody other than its owner has set its expiry or suspended it. The owner then cannot get around that
    /// by deleting the key and adding it again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_ended: bool,
    /// The role that has suspended it, unless that is an admin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended_by: Option<Role>,
    /// The period of its budget, as a caller of LiteLLM's API has written it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub budget_duration: Option<String>,
}

/// A Consumer's manifest, for editing its keys.
pub struct ConsumerManifest {
    /// The Consumer without its keys. Variables are not substituted.
    pub object: Value,
    /// The entries of `spec.apiKeys`. Each has a name.
    pub keys: Vec<Value>,
    /// The names of the keys that no manifest declares.
    pub created: BTreeSet<String>,
    /// The origin of each created key, by its name.
    pub origins: BTreeMap<String, KeyOrigin>,
    /// The keys that continue the buckets of those that they have replaced.
    pub successors: KeySuccessors,
    source: ResourceSource,
}

impl ConsumerManifest {
    /// A Consumer without keys.
    pub fn new(namespace: &str, name: &str) -> Self {
        let object = json!({
            "apiVersion": "tollgate.dev/v1alpha1", "kind": CONSUMER,
            "metadata": {"namespace": namespace, "name": name}, "spec": {},
        });
        Self {
            object,
            keys: Vec::new(),
            created: BTreeSet::new(),
            origins: BTreeMap::new(),
            successors: KeySuccessors::default(),
            source: ResourceSource::plain("api", ""),
        }
    }

    /// Returns `None` if the Consumer is invalid.
    pub fn read(loaded: &Loaded) -> Option<Self> {
        if loaded.is_rejected() {
            return None;
        }
        let mut object = loaded.source().to_raw_json()?;
        let keys = object.get_mut("spec")?.as_object_mut()?.remove("apiKeys");
        let mut keys = keys.and_then(|keys| keys.as_array().cloned()).unwrap_or_default();
        // `keys` are as written, with their variables. `expanded` is the same key after loading, when it has a name.
        for (key, expanded) in
            keys.iter_mut().zip(loaded.to_json()["spec"]["apiKeys"].as_array().into_iter().flatten())
        {
            // Write out the name. A default name depends on the key's position, which an edit may change.
            key["name"] = expanded["name"].clone();
        }

        let created = object["metadata"]["annotations"][ANNOTATION].as_str().unwrap_or_default().split(',');
        let created = created.filter(|name| !name.is_empty()).map(str::to_owned).collect();
        let origins = object["metadata"]["annotations"][ORIGINS].as_str();
        let origins = origins.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let successors = KeySuccessors::of(loaded);
        Some(Self { object, keys, created, origins, successors, source: loaded.source().clone() })
    }

    pub fn key(&self, name: &str) -> Option<&Value> {
        self.keys.iter().find(|key| key["name"] == name)
    }

    /// The value to write into this manifest, so that a `$` in it starts no variable.
    pub fn literal(&self, mut value: Value) -> Value {
        if self.source.substitutes() {
            escape_variables(&mut value);
        }
        value
    }

    /// Sets an annotation. An empty value removes it.
    pub fn annotate(&mut self, name: &str, value: String) {
        if !value.is_empty() {
            self.object["metadata"]["annotations"][name] = value.into();
        } else if let Some(annotations) =
            self.object.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut)
        {
            annotations.remove(name);
        }
    }

    /// Puts the keys and their annotations back into the manifest.
    pub fn into_source(mut self) -> ResourceSource {
        let created: Vec<&str> =
            self.created.iter().map(String::as_str).filter(|name| self.key(name).is_some()).collect();
        let created = created.join(",");
        self.annotate(ANNOTATION, created);

        let mut origins = std::mem::take(&mut self.origins);
        origins.retain(|name, origin| self.key(name).is_some() && *origin != KeyOrigin::default());
        // A `$` in a user's name must not become a variable.
        let text = json!(origins).to_string().replace('$', r"\u0024");
        self.annotate(ORIGINS, if origins.is_empty() { String::new() } else { text });

        self.forget_ended_chains();
        self.annotate(KeySuccessors::ANNOTATION, self.successors.to_string());
        self.object["spec"]["apiKeys"] = self.keys.into();
        self.source.with_text(&self.object.to_string())
    }

    /// Copies a created key of `other`, with its origin. Returns false if `other` has no such key.
    pub(crate) fn adopt_created_key(&mut self, other: &Self, name: &str) -> bool {
        let Some(key) = other.key(name).filter(|_| other.created.contains(name)) else { return false };
        self.keys.push(key.clone());
        self.created.insert(name.to_owned());
        if let Some(origin) = other.origins.get(name) {
            self.origins.insert(name.to_owned(), origin.clone());
        }
        true
    }

    /// Copies the successors that only `other` lists. Returns whether there were any.
    pub(crate) fn inherit_successors(&mut self, other: &Self) -> bool {
        let mut missing = other.successors.0.clone();
        missing.retain(|successor| self.successors.0.iter().all(|own| own.key != successor.key));
        let is_changed = !missing.is_empty();
        self.successors.0.extend(missing);
        is_changed
    }

    /// Forgets each chain of replacements whose successors are all deleted.
    fn forget_ended_chains(&mut self) {
        let existing = self.successors.0.iter().filter(|successor| self.key(&successor.key).is_some());
        let continued: BTreeSet<String> = existing.map(|successor| successor.bucket.clone()).collect();
        self.successors.0.retain(|successor| continued.contains(&successor.bucket));
    }
}

/// Adds the created keys of the stored Consumers to the Consumers in a request, and any resulting problems to
/// `request.problems`. Separately, returns a warning for each key in the request that was deleted earlier and stays
/// revoked.
pub fn keep(request: &mut ApplyRequest, resources: &ResourceMap) -> Vec<String> {
    let revoked: BTreeSet<&str> = revoked_keys::hashes(resources).collect();
    let mut warnings = Vec::new();
    for loaded in request.loaded.iter_mut().filter(|loaded| loaded.kind == CONSUMER) {
        warn_of_revoked_keys(loaded, &revoked, &mut warnings);

        let stored = resources.get(&key_of(loaded)).and_then(|stored| stored.written.as_deref());
        let Some(stored) = stored else { continue };
        if stored.source() == loaded.source() || !has_key_annotations(stored) {
            continue;
        }
        match merge(loaded, stored) {
            Ok(Some(source)) => {
                let (merged, problems) = source.load();
                request.problems.extend(problems);
                if let Some(merged) = merged {
                    *loaded = merged;
                }
            }
            Ok(None) => {}
            Err(problem) => request.problems.push(*problem),
        }
    }
    warnings
}

/// Whether a stored Consumer has created keys or successors, which a manifest may lack.
fn has_key_annotations(stored: &Loaded) -> bool {
    let annotations = &stored.to_json()["metadata"]["annotations"];
    !annotations[ANNOTATION].is_null() || !annotations[KeySuccessors::ANNOTATION].is_null()
}

/// Adds a warning for each key of the Consumer `loaded` whose hash is in `revoked`.
fn warn_of_revoked_keys(loaded: &Loaded, revoked: &BTreeSet<&str>, warnings: &mut Vec<String>) {
    if revoked.is_empty() {
        return;
    }
    let json = loaded.to_json();
    for key in json["spec"]["apiKeys"].as_array().into_iter().flatten() {
        if let Some(hash) = key["hash"].as_str()
            && revoked.contains(hash)
        {
            let name = key["name"].as_str().unwrap_or_default();
            let secret = revoked_keys::secret_name(hash);
            warnings.push(format!(
                "the key {}/{name} was deleted and stays revoked; `tollgate delete secret {secret}` \
                 enables it again",
                loaded.name
            ));
        }
    }
}

/// Adds the created keys and the successors of `stored` to `applied`. Returns `None` if there is nothing to add.
fn merge(applied: &Loaded, stored: &Loaded) -> Result<Option<ResourceSource>, Box<Problem>> {
    let (Some(mut manifest), Some(stored)) =
        (ConsumerManifest::read(applied), ConsumerManifest::read(stored))
    else {
        return Ok(None);
    };

    let count = manifest.keys.len();
    let written = manifest.successors.clone();
    manifest.inherit_successors(&stored);

    // A created key that the manifest's own annotation lists is left to the manifest, which may have removed it.
    for name in stored.created.difference(&manifest.created.clone()) {
        let Some(key) = stored.key(name) else { continue };
        match manifest.key(name) {
            // The manifest now declares this very key, so there is nothing to add.
            Some(declared) if declared["hash"] == key["hash"] => {}
            Some(_) => {
                let expected = "another name: `tollgate key create` has made a key with this name";
                return Err(Box::new(applied.problem("spec.apiKeys", name.clone(), expected)));
            }
            None => {
                manifest.adopt_created_key(&stored, name);
            }
        }
    }
    manifest.forget_ended_chains();
    let is_changed = manifest.keys.len() > count || manifest.successors != written;
    Ok(is_changed.then(|| manifest.into_source()))
}
