//! Decides whether a node may store a caller's content. The node's labels are compared with the caller's
//! `limitedTo.backendLabels`, as a backend's would be.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tollgate_crds::{Allowlist, Snapshot};

const REGION_LABEL: &str = "region";

/// The labels of one node. Nodes send them to each other, so new fields must be optional.
#[derive(Clone, Serialize, Deserialize)]
pub struct NodeLabels {
    labels: BTreeMap<String, String>,
    /// Whether the node has `--content-labels`.
    is_labelled: bool,
}

impl NodeLabels {
    /// The labels of a node with these `--content-labels` and this `--region`.
    pub fn new(configured: &BTreeMap<String, String>, region: &str, snapshot: &Snapshot) -> Self {
        let mut labels = configured.clone();
        // Nodes and backends may name their regions differently. So the node's region counts as a label only if some
        // backend uses the same name.
        if !region.is_empty()
            && snapshot
                .backends
                .iter()
                .any(|backend| backend.labels.get(REGION_LABEL).is_some_and(|label| label == region))
        {
            labels.entry(REGION_LABEL.to_owned()).or_insert_with(|| region.to_owned());
        }
        Self { labels, is_labelled: !configured.is_empty() }
    }

    /// A node with configured labels must match the limits. A node without any only must not contradict them.
    pub fn satisfy(&self, allowed: &Allowlist) -> bool {
        if self.is_labelled { allowed.allows_place(&self.labels) } else { !allowed.contradicts(&self.labels) }
    }
}
