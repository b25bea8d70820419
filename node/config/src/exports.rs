//! Keeps an earlier export of this cluster from reviving the keys that commands have created and then ended.
//!
//! Nothing records such a revocation, because there may be 100,000 a day. So an export names its cluster, and there it
//! gets back only the created keys that are still valid.

use serde_json::Value;
use tollgate_crds::Loaded;

use super::created_keys::{self, ConsumerManifest};
use super::edit::ApplyRequest;
use super::entry::{ResourceMap, key_of};
use super::fail_closed::CONSUMER;

/// The annotation with the ID of the exporting cluster. It is never stored.
const ANNOTATION: &str = "tollgate.dev/exported-from";

/// Marks an exported Consumer that has created keys.
pub fn mark(consumer: &mut Value, cluster: &[u8]) {
    if !consumer["metadata"]["annotations"][created_keys::ANNOTATION].is_null() {
        consumer["metadata"]["annotations"][ANNOTATION] = hex::encode(cluster).into();
    }
}

/// Removes the marks from a request, and the keys that `cluster` has ended since its export. Returns warnings.
pub fn keep_ended_keys(request: &mut ApplyRequest, resources: &ResourceMap, cluster: &[u8]) -> Vec<String> {
    let mut warnings = Vec::new();
    let is_marked =
        |loaded: &&mut Loaded| loaded.kind == CONSUMER && loaded.source().text().contains(ANNOTATION);
    for loaded in request.loaded.iter_mut().filter(is_marked) {
        let Some(mut manifest) = ConsumerManifest::read(loaded) else { continue };
        if manifest.object["metadata"]["annotations"][ANNOTATION] == hex::encode(cluster) {
            let stored = resources.get(&key_of(loaded)).and_then(|stored| stored.written.as_deref());
            let kept = restrict(&mut manifest, stored.and_then(ConsumerManifest::read).as_ref());
            warnings.extend(kept.iter().map(|text| format!("the key {}/{text}", loaded.name)));
        }
        manifest.annotate(ANNOTATION, String::new());
        let (unmarked, problems) = manifest.into_source().load();
        request.problems.extend(problems);
        if let Some(unmarked) = unmarked {
            *loaded = unmarked;
        }
    }
    warnings
}

/// Gives each created key the state that it has in `stored`. Returns the name of each key that this changes, followed by
/// its state.
fn restrict(manifest: &mut ConsumerManifest, stored: Option<&ConsumerManifest>) -> Vec<String> {
    let mut kept = Vec::new();
    for name in manifest.created.clone() {
        let Some(at) = manifest.keys.iter().position(|key| key["name"] == name) else { continue };
        let key = &mut manifest.keys[at];
        let Some(live) =
            stored.and_then(|stored| stored.key(&name)).filter(|live| live["hash"] == key["hash"])
        else {
            // A newer key with this name is then kept like any created key that the manifest lacks.
            manifest.keys.remove(at);
            manifest.created.remove(&name);
            kept.push(format!("{name} was revoked after the export, and stays revoked"));
            continue;
        };
        for (field, state) in [("suspended", "stays suspended"), ("notAfter", "keeps its expiry")] {
            if !live[field].is_null() && live[field] != key[field] {
                key[field] = live[field].clone();
                kept.push(format!("{name} {state}; change that with `tollgate key`"));
            }
        }
        if let Some(origin) = stored.and_then(|stored| stored.origins.get(&name)) {
            manifest.origins.insert(name, origin.clone());
        }
    }
    kept
}
