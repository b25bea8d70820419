//! Kubernetes clusters: `/v1/kubernetes`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Extensible;

/// One Kubernetes cluster.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClusterSummary {
    pub name: String,
    /// `config` or `standby`.
    pub role: String,
    pub region: String,
    /// The number of nodes that use its API server.
    pub nodes: usize,
    /// The name of the node that watches it.
    pub watcher: Option<String>,
    /// Why changes in this cluster are not being applied.
    pub problem: Option<String>,
}

/// The effect of promoting a cluster.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Promotion {
    /// The config cluster before the promotion.
    pub config_cluster: String,
    /// The platform namespaces before the promotion.
    pub platform_namespaces: Vec<String>,
    pub difference: Difference,
    pub promoted: bool,
}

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

/// A resource that a promotion would change.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ResourceDifference {
    pub action: Extensible<Action>,
    /// The kind, namespace and name.
    pub resource: String,
}

/// What a promotion would do to a resource.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Delete,
    Change,
    Create,
}
