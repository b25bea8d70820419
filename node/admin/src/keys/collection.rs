//! Deletes expired keys while this node is the leader. Their usage stays in the ledger.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::runtime::Handle;
use tollgate_admin_types::error::ApiError;
use tollgate_config::created_keys::ConsumerManifest;
use tollgate_config::entry::ResourceMap;
use tollgate_config::records::Record;
use tollgate_crds::{KeyRecord, ResourceName, Snapshot};
use tollgate_runtime::clock;

use super::removal::{ENDS_WITH_KEYS, KeyRemoval, lowest_role};
use super::select::short_name;
use super::target::consumer_key;
use crate::change::{ChangeOptions, ChangeRequest, FormChange, change};
use crate::limit_budgets::Current;
use crate::{Admin, forms};

/// The longest time between two searches for expired keys. A search visits all keys.
const MAX_INTERVAL: Duration = Duration::from_mins(1);
/// The number of Consumers in one change, which keeps it far below the size limit of a change.
const CONSUMERS_PER_CHANGE: usize = 250;
/// The author of the changes in the history and the audit log.
const AUTHOR: &str = "collection of expired keys";

/// Deletes each key that has been expired for `delay`.
pub(crate) async fn run(admin: Arc<Admin>, delay: Duration) {
    let started = Instant::now();
    let started_s = clock::unix_ms() / 1_000;
    loop {
        tokio::time::sleep(delay.min(MAX_INTERVAL)).await;
        if !*admin.is_serving.borrow() || !admin.gateway.member.node.is_leader() {
            continue;
        }
        // A clock that jumps ahead must not delete valid keys.
        let now_s = (clock::unix_ms() / 1_000).min(started_s + started.elapsed().as_secs());
        let expired_before_s = now_s.saturating_sub(delay.as_secs());
        let admin = Arc::clone(&admin);
        let runtime = Handle::current();
        let task = tokio::task::spawn_blocking(move || runtime.block_on(collect(&admin, expired_before_s)));
        if let Ok(Err(error)) = task.await {
            tracing::warn!("cannot delete expired keys, will retry: {}", error.message.replace('\n', " "));
        }
    }
}

async fn collect(admin: &Admin, expired_before_s: u64) -> Result<(), ApiError> {
    let is_due = |key: &&KeyRecord| key.not_after_s.is_some_and(|end_s| end_s <= expired_before_s);
    let config = admin.gateway.config.latest();
    let mut owners = BTreeMap::new();
    for key in config.snapshot.consumers.keys().filter(is_due) {
        owners.insert(key.consumer.full_name.clone(), key.consumer.name.clone());
    }
    let is_editable = |name: &ResourceName| {
        config.view.resources.get(&consumer_key(name)).is_some_and(|stored| forms::is_editable(stored))
    };
    let owners: Vec<ResourceName> = owners.into_values().filter(is_editable).collect();
    drop(config);

    for chunk in owners.chunks(CONSUMERS_PER_CHANGE) {
        let plan = |resources: &ResourceMap, snapshot: &Snapshot| {
            let mut change = FormChange::default();
            for consumer in chunk.iter().filter_map(|name| snapshot.consumers.by_name(&name.to_string())) {
                let due: Vec<&KeyRecord> = snapshot.consumers.keys_of(consumer).filter(is_due).collect();
                remove(&consumer.name, &due, Current { resources, snapshot }, &mut change);
            }
            Ok(change)
        };
        change(admin, &ChangeRequest::Keys(&plan), ChangeOptions::DEFAULT, AUTHOR).await?;
    }
    Ok(())
}

/// Removes those of `keys` that no manifest declares.
fn remove(consumer: &ResourceName, keys: &[&KeyRecord], current: Current<'_>, change: &mut FormChange) {
    let stored = current.resources.get(&consumer_key(consumer)).filter(|stored| forms::is_editable(stored));
    let Some(mut manifest) = stored.and_then(|stored| ConsumerManifest::read(stored.written.as_deref()?))
    else {
        return;
    };
    let mut names = Vec::new();
    for key in keys.iter().filter(|key| manifest.created.contains(short_name(key))) {
        names.push(short_name(key).to_owned());
        // The holder of a key that somebody else has ended must not add it again.
        let is_ended = manifest.origins.get(short_name(key)).is_some_and(|origin| origin.is_ended);
        if let Some(hash) = current.snapshot.consumers.hash_of(&key.key).filter(|_| is_ended) {
            change.sources.push(Record::DeletedKey.manifest(&hash, &json!({"key": &*key.key})));
        }
    }
    if names.is_empty() {
        return;
    }

    let role = lowest_role(&manifest, current.snapshot);
    // `tollgate key create NAME` makes a Consumer that has nothing but its team.
    let has_only_team =
        manifest.object["spec"].as_object().is_some_and(|spec| spec.keys().all(|field| field == "team"));
    if has_only_team && manifest.keys.len() == names.len() {
        manifest.annotate(ENDS_WITH_KEYS, "true".to_owned());
    }
    KeyRemoval { consumer, role, current }.remove(manifest, &names, change);
}
