//! Passes a provider key that was rotated in this node's environment on to the nodes that lack the variable.
//!
//! Those nodes use a stored copy of the provider's resources: see `defaults`. A node updates a copy only if its own
//! value has changed since its last run, so that a restart with the old key does not bring that key back.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tollgate_cluster::state::revisions::ChangeSource;

use super::defaults::outdated_copies;
use super::entry::Entry;
use super::local_file;
use super::plan::{Change, merge, precondition};
use super::store::{Author, Store, StoreWriteError};

/// The file in the data directory with the digests of the default resources of the last run.
const FILE: &str = "provider-keys";
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Updates the copies of the providers whose variables have changed. Retries until the cluster has stored them.
pub(crate) async fn share_rotated(store: Arc<Store>, data: PathBuf) {
    let key = store.digest_key();
    let digests = store.defaults.values().map(|stored| merge::digest(&key, &stored.entry.written).content);
    let current: BTreeSet<u64> = digests.collect();
    let earlier: BTreeSet<u64> = local_file::recall(&data, FILE).unwrap_or_default();
    if current == earlier {
        return;
    }
    while update_copies(&store, &earlier).await.is_err() {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    let _logs_its_failure =
        tokio::task::spawn_blocking(move || local_file::remember(&data, FILE, &current)).await;
}

async fn update_copies(store: &Arc<Store>, earlier: &BTreeSet<u64>) -> Result<(), StoreWriteError> {
    store.catch_up(TIMEOUT).await.map_err(|error| StoreWriteError::Unreachable(error.to_string()))?;
    // Decoding a large store must not delay consensus, which shares this runtime.
    let decoding = Arc::clone(store);
    let view = tokio::task::spawn_blocking(move || decoding.view()).await;
    let view = view.map_err(|error| StoreWriteError::Unreachable(error.to_string()))?;
    let digest_key = store.digest_key();
    let mut changes = Vec::new();
    for (key, own) in outdated_copies(&view.resources, &store.defaults) {
        let Some(copy) = view.resources.get(&key) else { continue };
        if !earlier.contains(&merge::digest(&digest_key, &own.entry.written).content) {
            let entry = Entry { written: own.entry.written.clone(), ..copy.entry.clone() };
            changes.push(Change { key, expects: precondition(Some(copy)), entry: Some(entry) });
        }
    }
    if changes.is_empty() {
        return Ok(());
    }
    let name = format!("environment of node {}", store.node_name());
    store.write(&changes, Author { name: &name, source: ChangeSource::Keys }, TIMEOUT).await.map(drop)
}
