//! Keeps the keys that `tollgate key create` has added to a Consumer when its manifest is applied again.
//!
//! An annotation on the Consumer lists these keys. A manifest that was exported with the annotation can remove the keys
//! that it lists.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tollgate_crds::{Loaded, Problem, ResourceSource};

use super::edit::ApplyRequest;
use super::entry::{ResourceMap, key_of};
use super::fail_closed::CONSUMER;
use super::revoked_keys;

const ANNOTATION: &str = "tollgate.dev/created-keys";

/// A Consumer's manifest, for editing its keys.
pub struct ConsumerManifest {
    /// The Consumer without its keys. Variables are not substituted.
    pub object: Value,
    /// Every key has a name.
    pub keys: Vec<Value>,
    /// The names of the keys that no manifest declares.
    pub created: BTreeSet<String>,
    source: ResourceSource,
}

impl ConsumerManifest {
    /// A Consumer without keys.
    pub fn new(namespace: &str, name: &str) -> Self {
        let object = json!({
            "apiVersion": "tollgate.dev/v1alpha1", "kind": CONSUMER,
            "metadata": {"namespace": namespace, "name": name}, "spec": {},
        });
        Self { object, keys: Vec::new(), created: BTreeSet::new(), source: ResourceSource::plain("api", "") }
    }

    /// Returns `None` if the Consumer is invalid.
    pub fn read(loaded: &Loaded) -> Option<Self> {
        let mut object = loaded.source().to_raw_json().filter(|_| !loaded.is_rejected())?;
        let keys = object.get_mut("spec")?.as_object_mut()?.remove("apiKeys");
        let mut keys = keys.and_then(|keys| keys.as_array().cloned()).unwrap_or_default();
        for (key, expanded) in
            keys.iter_mut().zip(loaded.to_json()["spec"]["apiKeys"].as_array().into_iter().flatten())
        {
            // A default name depends on the key's position.
            key["name"] = expanded["name"].clone();
        }
        let created = object["metadata"]["annotations"][ANNOTATION].as_str().unwrap_or_default().split(',');
        let created = created.filter(|name| !name.is_empty()).map(str::to_owned).collect();
        Some(Self { object, keys, created, source: loaded.source().clone() })
    }

    pub fn key(&self, name: &str) -> Option<&Value> {
        self.keys.iter().find(|key| key["name"] == name)
    }

    pub fn into_source(mut self) -> ResourceSource {
        let created: Vec<&str> =
            self.created.iter().map(String::as_str).filter(|name| self.key(name).is_some()).collect();
        let created = created.join(",");
        if !created.is_empty() {
            self.object["metadata"]["annotations"][ANNOTATION] = created.into();
        } else if let Some(annotations) =
            self.object.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut)
        {
            annotations.remove(ANNOTATION);
        }
        self.object["spec"]["apiKeys"] = self.keys.into();
        self.source.with_text(&self.object.to_string())
    }
}

/// Adds the created keys of the stored Consumers to the Consumers in a request. Returns warnings.
pub fn keep(request: &mut ApplyRequest, resources: &ResourceMap) -> Vec<String> {
    let revoked: BTreeSet<&str> = revoked_keys::hashes(resources).collect();
    let mut warnings = Vec::new();
    for loaded in request.loaded.iter_mut().filter(|loaded| loaded.kind == CONSUMER) {
        let json = if revoked.is_empty() { Value::Null } else { loaded.to_json().into_owned() };
        for key in json["spec"]["apiKeys"].as_array().into_iter().flatten() {
            if let Some(hash) = key["hash"].as_str().filter(|hash| revoked.contains(hash)) {
                let (name, secret) =
                    (key["name"].as_str().unwrap_or_default(), revoked_keys::secret_name(hash));
                warnings.push(format!(
                    "the key {}/{name} was deleted and stays revoked; `tollgate delete secret {secret}` enables it again",
                    loaded.name
                ));
            }
        }
        let stored = resources.get(&key_of(loaded)).and_then(|stored| stored.written.as_deref());
        let stored = stored.filter(|stored| {
            stored.source() != loaded.source()
                && !stored.to_json()["metadata"]["annotations"][ANNOTATION].is_null()
        });
        match stored.map_or(Ok(None), |stored| merge(loaded, stored)) {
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

/// Returns `None` if there is nothing to add.
fn merge(applied: &Loaded, stored: &Loaded) -> Result<Option<ResourceSource>, Box<Problem>> {
    let (Some(mut manifest), Some(stored)) =
        (ConsumerManifest::read(applied), ConsumerManifest::read(stored))
    else {
        return Ok(None);
    };
    let count = manifest.keys.len();
    for name in stored.created.difference(&manifest.created.clone()) {
        let Some(key) = stored.key(name) else { continue };
        match manifest.key(name) {
            Some(declared) if declared["hash"] == key["hash"] => {}
            Some(_) => {
                let expected = "another name: `tollgate key create` has made a key with this name";
                return Err(Box::new(applied.problem("spec.apiKeys", name.clone(), expected)));
            }
            None => {
                manifest.keys.push(key.clone());
                manifest.created.insert(name.clone());
            }
        }
    }
    Ok((manifest.keys.len() > count).then(|| manifest.into_source()))
}
