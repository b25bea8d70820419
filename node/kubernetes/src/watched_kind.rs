//! The mirror's copy of the Kubernetes objects of one kind, and whether that copy is complete.
//!
//! *Discovery* is the periodic request that asks the API server which kinds it serves.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_cluster::state::resources::ResourceKey;

use super::object::Object;

/// The sync state of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum SyncState {
    /// The first list has not arrived yet.
    #[default]
    Unknown,
    /// The kind was not listed in time.
    Stalled,
    /// The API server denies access to the kind.
    Forbidden,
    /// Discovery missed the kind this many times in a row.
    Missing(u32),
    /// The kind was listed completely.
    Synced,
}

#[derive(Debug, Default)]
pub(super) struct WatchedKind {
    pub(super) state: SyncState,
    pub(super) objects: BTreeMap<ResourceKey, Arc<Object>>,
    /// The objects of the list in progress.
    pub(super) staged: BTreeMap<ResourceKey, Arc<Object>>,
}

impl WatchedKind {
    /// Stores the object. Returns whether its content changed in a way that affects the store.
    pub(super) fn apply(&mut self, object: Object) -> bool {
        let existing =
            self.objects.get(&object.key).filter(|existing| existing.origin.uid == object.origin.uid);
        // Ignore duplicate and out-of-date events. Version 0 stands for one that is not a number.
        let version = object.origin.resource_version;
        if version != 0 && existing.is_some_and(|existing| version <= existing.origin.resource_version) {
            return false;
        }
        let written = |object: &Object| object.resource.as_ref().map(|stored| stored.entry.written.clone());
        let is_same = existing
            .is_some_and(|existing| written(existing).is_some() && written(existing) == written(&object));
        self.objects.insert(object.key.clone(), Arc::new(object));
        !is_same
    }

    /// Records that discovery did not find the kind. Its objects are dropped once it counts as absent.
    pub(super) fn record_miss(&mut self) {
        let misses = if let SyncState::Missing(misses) = self.state { misses } else { 0 };
        self.state = SyncState::Missing(misses.saturating_add(1));
        if misses + 1 >= MISSES_UNTIL_ABSENT {
            self.objects.clear();
        }
    }
}

/// Consecutive discovery misses before a kind counts as absent. A starting API server does not serve all kinds yet.
pub(super) const MISSES_UNTIL_ABSENT: u32 = 2;
