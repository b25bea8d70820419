//! The result of comparing the *mirror*, the copy of the API server's objects, with the *store*, Tollgate's replicated
//! configuration. `Mirror::plan` builds a [`Plan`], and this module decides the store entry of each object.

use std::sync::Arc;

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::{Entry, MAX_ENTRY_BYTES, Origin, ResourceMap, Source, StoredResource, key_of};
use tollgate_config::fail_closed::{UNLISTED_NAME, keyless_consumer};
use tollgate_config::plan::{Change, last_good, name_conflict};
use tollgate_crds::Problem;

use super::object::Object;

/// The changes that bring the store in line with the API server.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub changes: Vec<Change>,
    /// The resources after the changes.
    pub(crate) after: ResourceMap,
    /// Problems of objects that cannot be stored.
    pub problems: Vec<Problem>,
    /// Objects whose resource version decreased, which means that the API server was restored from a backup.
    pub(crate) rolled_back: Vec<ResourceKey>,
}

impl Plan {
    /// Returns the object's new store entry, or `None` to keep the old. `is_bad` says whether the old one is invalid.
    pub(super) fn next_entry(
        &mut self,
        object: &Object,
        stored: Option<&Arc<StoredResource>>,
        is_bad: impl FnOnce() -> bool,
    ) -> Option<Arc<StoredResource>> {
        let Some(incoming) = &object.resource else {
            self.problems.extend(object.problems.iter().cloned());
            return None;
        };
        let Some(stored) = stored else { return self.check_size(incoming) };
        // A resource from a file or the admin API is never replaced.
        let Source::Kubernetes(origin) = &stored.entry.source else {
            self.problems.extend(incoming.written.as_ref().map(|written| name_conflict(written, stored)));
            return None;
        };
        // `written` is the latest manifest, valid or not.
        let is_same_uid = origin.uid == object.origin.uid;
        if is_same_uid && stored.entry.written == incoming.entry.written {
            return None;
        }
        if is_same_uid && object.origin.resource_version < origin.resource_version {
            self.rolled_back.push(object.key.clone());
        }
        // The last valid version is kept as a fallback. The revision 0 marks an entry that is not stored yet.
        let good = last_good(stored, is_bad());
        self.check_size(&Arc::new(StoredResource::parse(0, Entry { good, ..incoming.entry.clone() })))
    }

    /// Returns `next` if it fits into the store. Otherwise records a problem.
    fn check_size(&mut self, next: &Arc<StoredResource>) -> Option<Arc<StoredResource>> {
        if next.entry.encode().len() <= MAX_ENTRY_BYTES {
            return Some(Arc::clone(next));
        }
        let limit = format!("at most {MAX_ENTRY_BYTES} bytes including the previous version");
        self.problems.extend(next.written.as_ref().map(|written| written.problem("", "", limit)));
        None
    }
}

/// Adds a Consumer without keys, which keeps authentication on. It is deleted like any other once Consumers are listed.
pub(super) fn add_unlisted_consumer(resources: &mut ResourceMap) {
    // The placeholder gets a file name of its own. With that of the API server's objects, it could count as a tenant's
    // Consumer, which would leave the platform's routes open.
    let placeholder = keyless_consumer("tollgate", UNLISTED_NAME);
    let key = key_of(&placeholder);
    if !resources.contains_key(&key) {
        tracing::error!("Kubernetes refuses to list Consumers, so clients need an API key until it does");
        let source = Source::Kubernetes(Origin { uid: String::new(), resource_version: 0 });
        resources.insert(key, Arc::new(StoredResource::new(placeholder, Vec::new(), source, 0)));
    }
}
