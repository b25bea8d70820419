//! The registry of Kubernetes clusters, and the rules for the objects that each cluster has its own copy of.
//!
//! Global resources come only from the *config cluster*. Every cluster supplies its own *local* objects (see
//! [`is_local_kind`]), and has one *watcher*: the node that mirrors it.
//!
//! The registry is one entry of the resource store, since data format 5. A watcher's writes are conditional on that
//! entry's revision, so a replaced watcher cannot write. This module does no I/O.
//!
//! Clusters other than the config cluster are *standby* clusters.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::GatewayPorts;

/// Separates the API group from the cluster's number in the key of a local object.
const CLUSTER_SEPARATOR: char = '@';
const DEFAULT_NAME: &str = "default";

/// Identifies a cluster within the registry. Numbers are not reused. Cluster 0 also stands for the only cluster of a
/// store that has no registry.
pub type ClusterNumber = u32;

/// All known Kubernetes clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registry {
    pub clusters: BTreeMap<ClusterNumber, KubernetesCluster>,
    /// The config cluster: the first one seen, until an operator promotes another.
    pub config: ClusterNumber,
    /// The `--platform-namespaces` of the config cluster's watcher.
    pub platform_namespaces: BTreeSet<String>,
    /// The node ports assigned to Gateways. Set if the config cluster's watcher has `--service-per-gateway`. Since data
    /// format 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway_ports: Option<GatewayPorts>,
    next_number: ClusterNumber,
}

/// One Kubernetes cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KubernetesCluster {
    /// Differs between clusters, and changes if the API server's storage is rebuilt.
    pub id: String,
    /// A unique name for operators.
    pub name: String,
    pub region: String,
    /// The nodes that use this API server, each with its StatefulSet pod if it runs in one.
    pub nodes: BTreeMap<u64, Option<String>>,
    pub watcher: Option<u64>,
    /// Increases with each new watcher, so that a node that becomes the watcher again can tell the two periods apart.
    pub epoch: u64,
    /// The watcher cannot reach the API server, so another node may replace it.
    pub is_unreachable: bool,
    /// The node ID and the incarnation of the last watcher that has mirrored the cluster's keys. Since data format 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub synced_by: Option<(u64, u64)>,
}

/// A node that has reached an API server.
#[derive(Clone, Debug)]
pub struct Applicant<'a> {
    pub node: u64,
    pub cluster_id: &'a str,
    /// The value of `--kubernetes-cluster`.
    pub cluster_name: Option<&'a str>,
    pub region: &'a str,
    pub pod: Option<&'a str>,
    pub platform_namespaces: &'a BTreeSet<String>,
    /// Whether the node replaces the current watcher.
    pub takes_over: bool,
}

impl Registry {
    /// The registry's key in the resource store.
    pub fn key() -> ResourceKey {
        let group = "internal.tollgate.dev".to_owned();
        let kind = "KubernetesClusters".to_owned();
        ResourceKey::new(&group, &kind, "", "all")
    }

    /// The cluster that a node is registered in.
    pub fn cluster_of(&self, node: u64) -> Option<(ClusterNumber, &KubernetesCluster)> {
        self.all().find(|(_, cluster)| cluster.nodes.contains_key(&node))
    }

    pub fn find(&self, name: &str) -> Option<(ClusterNumber, &KubernetesCluster)> {
        self.all().find(|(_, cluster)| cluster.name == name)
    }

    pub fn config_name(&self) -> &str {
        self.clusters.get(&self.config).map_or(DEFAULT_NAME, |cluster| &cluster.name)
    }

    /// The clusters whose local objects a node uses, best first: its own, those in its region, then the config cluster.
    pub(crate) fn preference(&self, node: u64, region: &str) -> Vec<ClusterNumber> {
        let mut all: Vec<_> = self.all().collect();
        // `false` sorts first, so each part of the key names what makes a cluster worse.
        all.sort_by_key(|(number, cluster)| {
            (!cluster.nodes.contains_key(&node), cluster.region != region, *number != self.config)
        });
        all.into_iter().map(|(number, _)| number).collect()
    }

    /// Registers a node in its cluster, which is added if it is new. Makes the node the watcher if there is none or it
    /// takes over. A watcher also updates the cluster's name and, in the config cluster, the platform namespaces.
    pub fn register(&mut self, applicant: &Applicant<'_>) {
        let Applicant { node, cluster_id, cluster_name, region, pod, platform_namespaces, takes_over } =
            *applicant;
        let known = self.all().find(|(_, cluster)| cluster.id == cluster_id).map(|(number, _)| number);
        // A node that has moved to another cluster leaves its former one.
        if self.cluster_of(node).map(|(number, _)| number) != known {
            self.clusters.values_mut().for_each(|cluster| cluster.remove_node(node));
        }

        let number = known.unwrap_or(self.next_number);
        self.next_number = self.next_number.max(number + 1);
        let default_name = if region.is_empty() { DEFAULT_NAME } else { region };
        let name = self.unique_name(number, cluster_name.unwrap_or(default_name));
        let cluster = self.clusters.entry(number).or_insert_with(|| KubernetesCluster {
            id: cluster_id.to_owned(),
            name: name.clone(),
            region: region.to_owned(),
            ..KubernetesCluster::default()
        });
        cluster.nodes.insert(node, pod.map(str::to_owned));

        let replaces_watcher = takes_over && cluster.watcher != Some(node);
        if cluster.watcher.is_none() || replaces_watcher {
            cluster.watcher = Some(node);
            cluster.epoch += 1;
        }
        // Only the watcher may change the cluster's name and settings.
        if cluster.watcher != Some(node) {
            return;
        }

        cluster.is_unreachable = false;
        if cluster_name.is_some() {
            cluster.name = name;
        }
        if number == self.config {
            self.platform_namespaces.clone_from(platform_namespaces);
        }
    }

    /// Removes the nodes that match `is_gone`, and the standby clusters that lose their last node this way.
    pub fn remove_nodes(&mut self, is_gone: impl Fn(u64) -> bool) {
        let config = self.config;
        self.clusters.retain(|number, cluster| {
            let gone: Vec<u64> = cluster.nodes.keys().copied().filter(|node| is_gone(*node)).collect();
            for node in &gone {
                cluster.remove_node(*node);
            }
            // Keep the config cluster, a cluster that has lost no node just now, and one that still has nodes.
            *number == config || gone.is_empty() || !cluster.nodes.is_empty()
        });
    }

    /// Makes a cluster the config cluster. The former one is removed if it has no nodes.
    pub fn promote(&mut self, number: ClusterNumber) {
        let former = std::mem::replace(&mut self.config, number);
        let is_former_empty = self.clusters.get(&former).is_some_and(|cluster| cluster.nodes.is_empty());
        if former != number && is_former_empty {
            self.clusters.remove(&former);
        }
    }

    fn all(&self) -> impl Iterator<Item = (ClusterNumber, &KubernetesCluster)> {
        self.clusters.iter().map(|(number, cluster)| (*number, cluster))
    }

    /// Returns `wanted` as the name of the cluster `number`. While another cluster has that name, appends a suffix:
    /// `-1` for cluster 0, `-2` for cluster 1, and so on.
    fn unique_name(&self, number: ClusterNumber, wanted: &str) -> String {
        let is_taken = self.find(wanted).is_some_and(|(other, _)| other != number);
        if is_taken {
            self.unique_name(number, &format!("{wanted}-{}", number + 1))
        } else {
            wanted.to_owned()
        }
    }
}

impl KubernetesCluster {
    /// The older nodes that ran in the same StatefulSet pod as `node`. A pod gets a new node ID only if it has lost its
    /// volume, so these nodes will not return.
    pub fn predecessors(&self, node: u64) -> impl Iterator<Item = u64> {
        let pod = self.nodes.get(&node).filter(|pod| pod.is_some());
        self.nodes.range(..node).filter(move |(_, other)| Some(*other) == pod).map(|(other, _)| *other)
    }

    fn remove_node(&mut self, node: u64) {
        self.nodes.remove(&node);
        if self.watcher == Some(node) {
            self.watcher = None;
        }
    }
}

/// Whether each Kubernetes cluster supplies its own objects of this kind.
pub fn is_local_kind(kind: &str) -> bool {
    matches!(kind, "Service" | "EndpointSlice" | "Pod" | "InferencePool")
}

/// The key under which an object of a cluster is stored. A local object of cluster 2 has `@2` after its API group.
/// Cluster 0 has no suffix.
pub(super) fn stored_key(key: &ResourceKey, cluster: ClusterNumber) -> ResourceKey {
    if cluster == 0 || !is_local_kind(&key.kind) {
        return key.clone();
    }
    let group = format!("{}{CLUSTER_SEPARATOR}{cluster}", key.group);
    ResourceKey::new(&group, &key.kind, &key.namespace, &key.name)
}

/// The inverse of [`stored_key`].
pub(super) fn split_key(key: &ResourceKey) -> (ResourceKey, ClusterNumber) {
    let Some((group, cluster)) = key.group.split_once(CLUSTER_SEPARATOR) else { return (key.clone(), 0) };
    (ResourceKey::new(group, &key.kind, &key.namespace, &key.name), cluster.parse().unwrap_or(0))
}

#[cfg(test)]
#[path = "clusters_test.rs"]
mod tests;
