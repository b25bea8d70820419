//! Writes changed statuses to the API server, only while this node is the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream;
use kube::Error;
use kube::api::{Api, DynamicObject, Patch, PatchParams};
use serde_json::{Value, json};
use tokio::sync::watch;
use tollgate_cluster::state::resources::ResourceKey;

use super::Shared;
use super::client::said;
use super::status::Report;

/// The field manager name for status writes.
const MANAGER: &str = "tollgate";
const AT_ONCE: usize = 8;
/// Minimum time before the same status is written again, in case another controller keeps overwriting it.
const TOLD_AGAIN: Duration = Duration::from_secs(30);
/// Minimum time before a failed write is retried.
const TRIED_AGAIN: Duration = Duration::from_secs(2);

/// The pending status updates. Each new list replaces the previous one.
pub(super) type Due = Arc<Vec<Report>>;

/// Writes status updates during one leader term.
pub(super) struct Reporter {
    shared: Arc<Shared>,
    term: u64,
    told: BTreeMap<(ResourceKey, String), (Value, Instant)>,
    tried: BTreeMap<ResourceKey, Instant>,
}

impl Reporter {
    pub(super) fn new(shared: Arc<Shared>, term: u64) -> Self {
        Self { shared, term, told: BTreeMap::new(), tried: BTreeMap::new() }
    }

    /// Runs until the sender is dropped.
    pub(super) async fn run(mut self, mut due: watch::Receiver<Due>) {
        let mut more = true;
        while more {
            let reports = Arc::clone(&due.borrow_and_update());
            let left = self.tell(&reports, &due).await;
            let news = due.changed();
            more = if left {
                // Retry after a delay, unless newer updates arrive first.
                tokio::time::timeout(TRIED_AGAIN, news).await.is_ok_and(|news| news.is_ok()) || is_open(&due)
            } else {
                news.await.is_ok()
            };
        }
    }

    /// Writes the updates. Returns true if some were skipped or failed.
    async fn tell(&mut self, reports: &[Report], due: &watch::Receiver<Due>) -> bool {
        self.told.retain(|_, (_, at)| at.elapsed() < TOLD_AGAIN);
        self.tried.retain(|_, at| at.elapsed() < TRIED_AGAIN);
        let fresh: Vec<Report> = reports.iter().filter(|report| self.is_fresh(report)).cloned().collect();
        let mut left = fresh.len() < reports.len();
        let (shared, term) = (&self.shared, self.term);
        let mut writes = stream::iter(fresh)
            .map(|report| {
                let shared = Arc::clone(shared);
                async move {
                    let outcome = write(&shared, term, &report).await;
                    (report, outcome)
                }
            })
            .buffer_unordered(AT_ONCE);
        let mut outcomes = Vec::new();
        while let Some(outcome) = writes.next().await {
            outcomes.push(outcome);
            if due.has_changed().unwrap_or(true) {
                break; // The newer list includes the remaining updates.
            }
        }
        drop(writes);
        for (report, outcome) in outcomes {
            match outcome {
                Ok(()) => {
                    self.shared.metrics.status_written.increment(1);
                    let told = (without_times(&report.status), Instant::now());
                    self.told.insert((report.key, report.uid), told);
                }
                Err(why) => {
                    left = true;
                    self.shared.metrics.status_not_written.increment(1);
                    tracing::info!(key = %report.key, "cannot write the resource's status: {why}");
                    self.tried.insert(report.key, Instant::now());
                }
            }
        }
        left
    }

    fn is_fresh(&self, report: &Report) -> bool {
        let told = self.told.get(&(report.key.clone(), report.uid.clone()));
        let is_told = told.is_some_and(|(status, _)| *status == without_times(&report.status));
        !is_told && !self.tried.contains_key(&report.key)
    }
}

fn is_open(due: &watch::Receiver<Due>) -> bool {
    due.has_changed().is_ok()
}

async fn write(shared: &Shared, term: u64, report: &Report) -> Result<(), String> {
    if shared.member.node.leads_in() != Some(term) {
        return Err("this node is no longer the leader".to_owned());
    }
    let Report { key, api_version, uid, status, read_at } = report;
    let Some(resource) = shared.resource(&key.kind) else {
        return Err("its kind is not installed".to_owned());
    };
    let api: Api<DynamicObject> = if key.namespace.is_empty() {
        Api::all_with(shared.client.clone(), &resource)
    } else {
        Api::namespaced_with(shared.client.clone(), &key.namespace, &resource)
    };
    // The UID prevents updating a different object with the same name.
    let mut body = json!({
        "apiVersion": api_version, "kind": key.kind, "metadata": {"name": key.name, "uid": uid}, "status": status,
    });
    let written = match read_at {
        None => api.patch_status(&key.name, &PatchParams::apply(MANAGER).force(), &Patch::Apply(&body)).await,
        Some(version) => {
            body["metadata"]["resourceVersion"] = version.to_string().into();
            let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
            api.patch_status(&key.name, &params, &Patch::Merge(&body)).await
        }
    };
    match written {
        Ok(_) => Ok(()),
        // The object was deleted or replaced. The watcher will report that.
        Err(Error::Api(status)) if status.code == 404 => Ok(()),
        Err(Error::Api(status)) => Err(said(&status)),
        Err(error) => Err(error.to_string()),
    }
}

fn without_times(status: &Value) -> Value {
    let mut status = status.clone();
    strip(&mut status);
    status
}

fn strip(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.remove("lastTransitionTime");
            fields.values_mut().for_each(strip);
        }
        Value::Array(items) => items.iter_mut().for_each(strip),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
