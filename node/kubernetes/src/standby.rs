//! Compares the global resources of a standby cluster with those that are served, which come from the config cluster.
//!
//! A *global* resource applies in all clusters, while a *local* one describes only its own. A cluster's *watcher* is
//! the node that is appointed to watch its API server, and the *mirror* is its copy of the objects there.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tollgate_config::clusters::is_local_kind;
use tollgate_config::entry::{ResourceMap, StoredResource, name_of};
use tollgate_config::plan::Change;
use tollgate_crds::{Problem, Severity};

use super::client::ClusterIdError;
use super::object::Object;

/// Prefixes of the labels that deployment tools set differently in each cluster.
const TOOL_LABELS: [&str; 5] = [
    "app.kubernetes.io/",
    "helm.sh/",
    "argocd.argoproj.io/",
    "kustomize.toolkit.fluxcd.io/",
    "helm.toolkit.fluxcd.io/",
];
/// More changes are only counted, so that the response fits in one call between nodes.
const MAX_LISTED_CHANGES: usize = 1_500;
/// How long a watcher may take to compute a difference.
const DIFFERENCE_TIMEOUT: Duration = Duration::from_secs(25);

/// What would change if a cluster became the config cluster.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Difference {
    /// Deletions first. At most 1,500 are listed.
    pub changes: Vec<ResourceDifference>,
    /// The number of resources that would change.
    pub total: usize,
    /// The platform namespaces that would apply.
    pub platform_namespaces: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct ResourceDifference {
    action: Action,
    /// The kind, namespace and name.
    resource: String,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Action {
    Delete,
    Change,
    Create,
}

/// Why a watcher cannot compute a [`Difference`].
#[derive(Debug, thiserror::Error)]
pub enum DifferenceError {
    #[error("its watcher did not respond within {} s; try again", DIFFERENCE_TIMEOUT.as_secs())]
    TimedOut,
    #[error("the cluster's watcher has not listed all kinds yet")]
    NotListed,
    #[error(transparent)]
    ClusterId(#[from] ClusterIdError),
    #[error("the API server is no longer that of cluster {name}")]
    OtherCluster { name: String },
}

type Reply = mpsc::SyncSender<Result<Difference, DifferenceError>>;

/// Passes requests for a difference to this node's watcher.
#[derive(Clone, Default)]
pub struct DifferenceRequests(Arc<Mutex<Vec<Reply>>>);

impl DifferenceRequests {
    /// Blocks until the watcher has responded.
    pub fn request(&self) -> Result<Difference, DifferenceError> {
        let (reply, response) = mpsc::sync_channel(1);
        self.0.lock().push(reply);
        response.recv_timeout(DIFFERENCE_TIMEOUT).unwrap_or_else(|_| {
            // Discard the pending requests, so that they do not pile up while no watcher takes them.
            self.take();
            Err(DifferenceError::TimedOut)
        })
    }

    pub(super) fn take(&self) -> Vec<Reply> {
        std::mem::take(&mut *self.0.lock())
    }
}

impl Difference {
    /// Summarizes the changes that a promotion would write.
    pub(super) fn new(changes: Vec<Change>, stored: &ResourceMap, platform_namespaces: Vec<String>) -> Self {
        let describe = |Change { key, entry, .. }: Change| {
            if is_local_kind(&key.kind) {
                return None;
            }
            let action = match (stored.get(&key), entry) {
                (_, None) => Action::Delete,
                (None, Some(_)) => Action::Create,
                (Some(served), Some(entry)) => {
                    // Only the content is compared, so the revision (0) does not matter.
                    if is_same(served, &StoredResource::parse(0, entry)) {
                        return None;
                    }
                    Action::Change
                }
            };
            Some(ResourceDifference { action, resource: name_of(&key) })
        };
        let mut changes: Vec<_> = changes.into_iter().filter_map(describe).collect();
        let total = changes.len();
        changes.sort_unstable();
        changes.truncate(MAX_LISTED_CHANGES);
        Self { changes, total, platform_namespaces }
    }
}

/// Returns a problem if a global resource in the mirror is not the same as the served one.
pub(super) fn mismatch(object: &Object, served: &ResourceMap, config_cluster: &str) -> Option<Problem> {
    if is_local_kind(&object.key.kind) {
        return None;
    }
    let copy = object.resource.as_ref()?;
    let expected = match served.get(&object.key) {
        Some(served) if is_same(served, copy) => return None,
        Some(_) => "the same content as",
        None => "an object that also exists",
    };
    let expected =
        format!("{expected} in the config cluster {config_cluster} (this standby copy is not served)");
    // The problem is about the whole object, so it has no field path and no value.
    let problem = copy.written.as_ref()?.problem("", "", expected);
    // The Gateway's address keeps serving, with the config cluster's version.
    let is_serving = object.key.kind == "Gateway" && served.contains_key(&object.key);
    Some(if is_serving { Problem { severity: Severity::Ignored, ..problem } } else { problem })
}

/// Whether two versions of an object are equal, apart from what their API servers and deployment tools add.
pub(super) fn is_same(one: &StoredResource, other: &StoredResource) -> bool {
    one.written.as_ref().zip(other.written.as_ref()).is_some_and(|(one, other)| {
        let one = one.to_json();
        let other = other.to_json();
        content(&one).eq(content(&other))
    })
}

/// The fields, labels and annotations that count when two objects are compared, in a fixed order.
fn content(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    fn sorted(object: &Value, is_kept: impl Fn(&str) -> bool) -> Vec<(&String, &Value)> {
        let mut fields: Vec<_> =
            object.as_object().into_iter().flatten().filter(|(name, _)| is_kept(name)).collect();
        fields.sort_unstable_by_key(|(name, _)| *name);
        fields
    }
    let labels =
        sorted(&object["metadata"]["labels"], |name| !TOOL_LABELS.iter().any(|tool| name.starts_with(tool)));
    let fields = sorted(object, |name| !matches!(name, "apiVersion" | "metadata"));
    [fields, labels, sorted(&object["metadata"]["annotations"], |_| true)].into_iter().flatten()
}
