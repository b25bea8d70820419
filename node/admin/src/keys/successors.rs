//! Makes a new key continue the buckets of the key that it replaces.

use std::collections::BTreeSet;

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::keys::KeyChange;
use tollgate_config::created_keys::ConsumerManifest;
use tollgate_config::entry::ResourceMap;
use tollgate_config::resource_map::of_kind;
use tollgate_crds::{ResourceName, Successor};

/// The key that the request replaces: the new key is `like` it, and it expires or is removed in the same change.
pub(super) fn replaced_key(request: &KeyChange) -> Option<&str> {
    let like = request.add.as_ref()?.get("like")?.as_str()?;
    let is_ended = request.end.as_ref().is_some_and(|end| end.name == like);
    let is_removed = request.remove.as_deref() == Some(like);
    (is_ended || is_removed).then_some(like)
}

/// Records that the key `new` replaces `old`.
pub(super) fn record(manifest: &mut ConsumerManifest, old: &str, new: &str) -> Result<(), ApiError> {
    let successors = &mut manifest.successors;
    let bucket = successors.bucket_name(old).to_owned();
    // Taking a name from another chain would take that chain's overrides away.
    if successors.mentions(new) && successors.bucket_name(new) != bucket {
        return Err(ApiError::unprocessable(format!(
            "name: budgets still use the name {new} for another key; choose a different one"
        )));
    }
    successors.0.retain(|successor| successor.key != new);
    if new != bucket {
        successors.0.push(Successor { key: new.to_owned(), bucket });
    }
    Ok(())
}

/// Forgets the deleted successors that no override names, so that the list does not grow with each rotation.
pub(super) fn prune(manifest: &mut ConsumerManifest, consumer: &ResourceName, resources: &ResourceMap) {
    let names = manifest.successors.0.iter().map(|successor| &successor.key);
    let mut unused: BTreeSet<String> = names.filter(|name| manifest.key(name).is_none()).cloned().collect();
    if unused.is_empty() {
        return;
    }
    for overridden in overridden_keys(resources) {
        // The namespace is ignored, because keeping a name too long does no harm.
        let mut parts = overridden.rsplit('/');
        if let Some(key) = parts.next()
            && parts.next() == Some(&consumer.name)
        {
            unused.remove(key);
        }
    }
    manifest.successors.0.retain(|successor| !unused.contains(&successor.key));
}

/// The API keys that the overrides of Budgets name, as they are written.
fn overridden_keys(resources: &ResourceMap) -> Vec<String> {
    let mut keys = Vec::new();
    for (_, stored) in of_kind(resources, "Budget") {
        let versions = stored.good.iter().chain(&stored.written);
        for budget in versions.filter(|budget| budget.source().contains("overrides")) {
            let object = budget.to_json();
            let overrides = object["spec"]["overrides"].as_array().into_iter().flatten();
            keys.extend(overrides.filter_map(|one| one["for"]["apiKey"].as_str()).map(str::to_owned));
        }
    }
    keys
}
