//! Writes changed statuses to the API server, only while this node is the watcher.
//!
//! The *watcher* is the one node of a Kubernetes cluster that is appointed to watch its API server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream;
use kube::Error;
use kube::api::{Api, DynamicObject, Patch, PatchParams};
use kube::core::Status;
use serde_json::{Value, json};
use tokio::sync::watch;
use tollgate_cluster::state::resources::ResourceKey;

use super::Shared;
use super::appointment::Appointment;
use super::client::format_status;
use super::status::StatusUpdate;

/// The field manager name for status writes.
pub(super) const FIELD_MANAGER: &str = "tollgate";
const MAX_CONCURRENT_WRITES: usize = 8;
/// Minimum time before the same status is written again, in case another controller keeps overwriting it.
const REWRITE_DELAY: Duration = Duration::from_secs(30);
/// Minimum time before a failed write is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The pending status updates. Each new list replaces the previous one.
pub(super) type PendingUpdates = Arc<Vec<StatusUpdate>>;

/// Writes status updates during one appointment.
pub(super) struct StatusWriter {
    shared: Arc<Shared>,
    appointment: Appointment,
    /// The last write to each object, by its key and UID.
    recent_writes: BTreeMap<(ResourceKey, String), RecentWrite>,
    /// When the write to each object last failed.
    recent_failures: BTreeMap<ResourceKey, Instant>,
}

struct RecentWrite {
    /// The status without its timestamps.
    status: Value,
    at: Instant,
}

impl StatusWriter {
    pub(super) fn new(shared: Arc<Shared>, appointment: Appointment) -> Self {
        Self { shared, appointment, recent_writes: BTreeMap::new(), recent_failures: BTreeMap::new() }
    }

    /// Runs until the sender is dropped.
    pub(super) async fn run(mut self, mut pending: watch::Receiver<PendingUpdates>) {
        loop {
            let updates = Arc::clone(&pending.borrow_and_update());
            let incomplete = self.write_all(&updates, &pending).await;
            let has_sender = if incomplete {
                // Retry after a delay, or as soon as newer updates arrive.
                match tokio::time::timeout(RETRY_DELAY, pending.changed()).await {
                    Ok(changed) => changed.is_ok(),
                    // `has_changed` fails only if the sender is gone.
                    Err(_elapsed) => pending.has_changed().is_ok(),
                }
            } else {
                pending.changed().await.is_ok()
            };
            if !has_sender {
                return;
            }
        }
    }

    /// Writes the updates. Returns true if some were skipped or failed.
    async fn write_all(
        &mut self,
        updates: &[StatusUpdate],
        pending: &watch::Receiver<PendingUpdates>,
    ) -> bool {
        self.recent_writes.retain(|_, write| write.at.elapsed() < REWRITE_DELAY);
        self.recent_failures.retain(|_, at| at.elapsed() < RETRY_DELAY);
        let to_write: Vec<StatusUpdate> =
            updates.iter().filter(|update| self.should_write(update)).cloned().collect();
        let mut incomplete = to_write.len() < updates.len();

        let shared = &self.shared;
        let appointment = self.appointment;
        let mut writes = stream::iter(to_write)
            .map(|update| {
                let shared = Arc::clone(shared);
                async move {
                    let outcome = write(&shared, appointment, &update).await;
                    (update, outcome)
                }
            })
            .buffer_unordered(MAX_CONCURRENT_WRITES);
        let mut outcomes = Vec::new();
        while let Some(outcome) = writes.next().await {
            outcomes.push(outcome);
            if pending.has_changed().unwrap_or(true) {
                break; // The newer list includes the remaining updates.
            }
        }
        drop(writes);

        for (update, outcome) in outcomes {
            match outcome {
                Ok(()) => {
                    self.shared.metrics.status_written.increment(1);
                    let last_write =
                        RecentWrite { status: without_timestamps(&update.status), at: Instant::now() };
                    self.recent_writes.insert((update.key, update.uid), last_write);
                }
                Err(error) => {
                    incomplete = true;
                    self.shared.metrics.status_failed.increment(1);
                    tracing::info!(key = %update.key, "cannot write the resource's status: {error}");
                    self.recent_failures.insert(update.key, Instant::now());
                }
            }
        }
        incomplete
    }

    fn should_write(&self, update: &StatusUpdate) -> bool {
        let last_write = self.recent_writes.get(&(update.key.clone(), update.uid.clone()));
        let is_written = last_write.is_some_and(|write| write.status == without_timestamps(&update.status));
        !is_written && !self.recent_failures.contains_key(&update.key)
    }
}

/// Why a status was not written.
#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error("this node is no longer the watcher")]
    NotWatcher,
    #[error("its kind is not installed")]
    UnknownKind,
    #[error("{}", format_status(.0))]
    Rejected(Box<Status>),
    #[error(transparent)]
    Request(Box<Error>),
}

async fn write(shared: &Shared, appointment: Appointment, update: &StatusUpdate) -> Result<(), WriteError> {
    if !appointment.is_current(shared) {
        return Err(WriteError::NotWatcher);
    }
    let StatusUpdate { key, api_version, uid, status, resource_version } = update;
    let resource = shared.resource(&key.kind).ok_or(WriteError::UnknownKind)?;
    let api: Api<DynamicObject> = if key.namespace.is_empty() {
        Api::all_with(shared.connection.client.clone(), &resource)
    } else {
        Api::namespaced_with(shared.connection.client.clone(), &key.namespace, &resource)
    };
    // The UID prevents updating a different object with the same name.
    let mut body = json!({
        "apiVersion": api_version, "kind": key.kind, "metadata": {"name": key.name, "uid": uid}, "status": status,
    });
    // Without a version, the status is written with server-side apply. With one, it is a merge patch that fails if the
    // object has changed since.
    let written = match resource_version {
        None => {
            api.patch_status(&key.name, &PatchParams::apply(FIELD_MANAGER).force(), &Patch::Apply(&body))
                .await
        }
        Some(version) => {
            body["metadata"]["resourceVersion"] = version.to_string().into();
            let params =
                PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
            api.patch_status(&key.name, &params, &Patch::Merge(&body)).await
        }
    };
    match written {
        Ok(_) => Ok(()),
        // The object was deleted or replaced. The watcher will report that.
        Err(Error::Api(status)) if status.code == 404 => Ok(()),
        Err(Error::Api(status)) => Err(WriteError::Rejected(status)),
        Err(error) => Err(WriteError::Request(error.into())),
    }
}

fn without_timestamps(status: &Value) -> Value {
    let mut status = status.clone();
    strip_timestamps(&mut status);
    status
}

fn strip_timestamps(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.remove("lastTransitionTime");
            fields.values_mut().for_each(strip_timestamps);
        }
        Value::Array(items) => items.iter_mut().for_each(strip_timestamps),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
