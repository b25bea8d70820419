//! Selects the Services, endpoints and pools that a node uses, when several Kubernetes clusters supply them. This
//! module does no I/O.
//!
//! These objects are *local*: each cluster has its own copy. All other resources are *global*.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;
use tollgate_cluster::state::resources::ResourceKey;

use super::clusters::{ClusterNumber, is_local_kind, split_key};
use super::entry::{ResourceMap, Source, StoredResource};
use super::resource_map::{Item, of_kind};

/// The label by which an EndpointSlice names its Service.
const SERVICE_LABEL: &str = "kubernetes.io/service-name";

/// The stored resources, divided by scope. All keys are without a cluster's number.
#[derive(Clone, Debug, Default)]
pub struct ScopedResources {
    /// The config cluster's global resources, and everything from files and the admin API.
    global: ResourceMap,
    local: BTreeMap<ClusterNumber, ResourceMap>,
}

impl ScopedResources {
    /// Replaces or deletes the resource with this key in the store.
    pub(super) fn set(&mut self, stored_key: &ResourceKey, stored: Option<Arc<StoredResource>>) {
        let (key, cluster) = split_key(stored_key);
        // Remove the old version from both scopes. Only a key without a cluster's number can be global.
        if cluster == 0 {
            self.global.remove(&key);
        }
        if let Some(local) = self.local.get_mut(&cluster)
            && local.remove(&key).is_some()
            && local.is_empty()
        {
            self.local.remove(&cluster);
        }

        let Some(stored) = stored else { return };
        let is_local = is_local_kind(&key.kind) && matches!(stored.entry.source, Source::Kubernetes(_));
        let scope = if is_local { self.local.entry(cluster).or_default() } else { &mut self.global };
        scope.insert(key, stored);
    }

    /// The global resources and the local objects of one cluster.
    pub fn of_cluster(&self, cluster: ClusterNumber) -> ResourceMap {
        let mut all = self.global.clone();
        add_missing(&mut all, self.local.get(&cluster).into_iter().flatten());
        all
    }

    pub(super) fn local_keys(&self, cluster: ClusterNumber) -> impl Iterator<Item = &ResourceKey> {
        self.local.get(&cluster).into_iter().flat_map(ResourceMap::keys)
    }

    /// The resources for a node. Each Service and pool has the endpoints of the first cluster in `preference` in which
    /// one of them is ready.
    pub(super) fn select(&self, preference: &[ClusterNumber]) -> ResourceMap {
        let clusters: Vec<&ResourceMap> =
            preference.iter().filter_map(|number| self.local.get(number)).collect();
        // With at most one cluster, there is nothing to choose.
        if self.local.len() <= 1 {
            return self.of_cluster(self.local.keys().next().copied().unwrap_or(0));
        }
        let mut all = self.global.clone();
        add_services(&mut all, &clusters);
        add_pools(&mut all, &clusters);
        all
    }
}

/// Adds each Service with its EndpointSlices, from the first of `clusters` in which the Service works. If it works
/// nowhere, it comes from the first cluster that has it.
fn add_services(all: &mut ResourceMap, clusters: &[&ResourceMap]) {
    let slices: Vec<_> = clusters.iter().map(|cluster| slices_by_service(cluster)).collect();
    for (key, _) in clusters.iter().flat_map(|cluster| of_kind(cluster, "Service")) {
        let candidates = clusters.iter().zip(&slices).filter_map(|(cluster, slices)| {
            let slices = slices.get(&(&*key.namespace, &*key.name)).map_or(&[][..], Vec::as_slice);
            Some((cluster.get_key_value(key)?, slices))
        });
        // `false` sorts first, and the first of equal candidates wins.
        let best = candidates.min_by_key(|(service, slices)| {
            let works = is_external(*service) || slices.iter().any(is_ready);
            !works
        });
        if let Some((service, slices)) = best {
            add_missing(all, slices.iter().copied().chain([service]));
        }
    }
}

/// Adds each InferencePool, and its Pods from the first of `clusters` in which one of them is ready.
fn add_pools(all: &mut ResourceMap, clusters: &[&ResourceMap]) {
    add_missing(all, clusters.iter().flat_map(|cluster| of_kind(cluster, "InferencePool")));
    // Iterate over a copy, because the loop modifies `all`.
    let with_pools = all.clone();
    for pool in of_kind(&with_pools, "InferencePool") {
        let mut pods_by_cluster = clusters.iter().map(|cluster| pods_of(pool, cluster));
        if let Some(pods) = pods_by_cluster.find(|pods| pods.iter().any(is_ready)) {
            add_missing(all, pods.into_iter());
        }
    }
}

/// Adds the items whose keys are not in `all` yet, so the first one with a key wins.
fn add_missing<'a>(all: &mut ResourceMap, items: impl Iterator<Item = Item<'a>>) {
    for (key, stored) in items {
        all.entry(key.clone()).or_insert_with(|| Arc::clone(stored));
    }
}

fn json((_, stored): Item<'_>) -> &Value {
    stored.written.as_ref().map_or(&Value::Null, |written| written.json())
}

/// A cluster's EndpointSlices, by the namespace and name of their Service.
fn slices_by_service(cluster: &ResourceMap) -> BTreeMap<(&str, &str), Vec<Item<'_>>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for slice @ (key, _) in of_kind(cluster, "EndpointSlice") {
        let service = json(slice)["metadata"]["labels"][SERVICE_LABEL].as_str().unwrap_or_default();
        all.entry((&*key.namespace, service)).or_default().push(slice);
    }
    all
}

/// The Pods of a cluster that a pool selects.
fn pods_of<'a>(pool @ (pool_key, _): Item<'_>, cluster: &'a ResourceMap) -> Vec<Item<'a>> {
    let selector = json(pool)["spec"]["selector"]["matchLabels"].as_object();
    let is_selected = |pod: &Item<'_>| {
        let (pod_key, _) = pod;
        let labels = &json(*pod)["metadata"]["labels"];
        pod_key.namespace == pool_key.namespace
            && selector.into_iter().flatten().all(|(name, value)| labels[name] == *value)
    };
    of_kind(cluster, "Pod").filter(is_selected).collect()
}

/// Whether a Service is an alias for a DNS name, and so needs no endpoints.
fn is_external(service: Item<'_>) -> bool {
    json(service)["spec"]["type"] == "ExternalName"
}

/// Whether a Pod, or any endpoint of an EndpointSlice, is ready.
fn is_ready(item: &Item<'_>) -> bool {
    let mut endpoints = json(*item)["endpoints"].as_array().into_iter().flatten();
    // A stored Pod has only its `Ready` condition. An endpoint is ready unless it says otherwise.
    json(*item)["status"]["conditions"][0]["status"] == "True"
        || endpoints.any(|endpoint| endpoint["conditions"]["ready"] != false)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::clusters::stored_key;
    use super::super::entry::{Origin, key_of};
    use super::*;

    fn stored(cluster: ClusterNumber, object: &Value) -> (ResourceKey, Arc<StoredResource>) {
        let (mut loaded, problems) =
            tollgate_crds::parse_as_is(tollgate_crds::API_SERVER, &object.to_string());
        assert_eq!(problems, []);
        let key = key_of(&loaded[0]);
        let source = Source::Kubernetes(Origin { uid: cluster.to_string(), resource_version: 1 });
        (stored_key(&key, cluster), Arc::new(StoredResource::new(loaded.remove(0), problems, source, 0)))
    }

    /// A Service and a pool with one endpoint each. All clusters use the same names.
    fn objects(
        cluster: ClusterNumber,
        is_ready: bool,
    ) -> impl Iterator<Item = (ResourceKey, Arc<StoredResource>)> {
        let metadata = json!({"name": "m", "labels": {SERVICE_LABEL: "m", "app": "m"}});
        let ready = json!([{"type": "Ready", "status": if is_ready { "True" } else { "False" }}]);
        let objects = [
            json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"port": 80}]}}),
            json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata,
                "endpoints": [{"addresses": ["10.0.0.1"], "conditions": {"ready": is_ready}}]}),
            json!({"apiVersion": "inference.networking.k8s.io/v1", "kind": "InferencePool", "metadata": metadata,
                "spec": {"selector": {"matchLabels": {"app": "m"}}, "targetPorts": [{"number": 80}]}}),
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": {"podIP": "10.0.0.1", "conditions": ready}}),
        ];
        objects.into_iter().map(move |object| stored(cluster, &object))
    }

    #[test]
    fn a_node_uses_the_nearest_cluster_with_a_ready_endpoint() {
        #[rustfmt::skip]
        let rows = [
            // ready in 0, 1   preference  cluster of the Pod, Service, EndpointSlice and InferencePool
            ([true, true],     [0, 1],     "0000"),
            ([true, true],     [1, 0],     "1111"),
            ([true, false],    [1, 0],     "0001"),
            ([false, false],   [1, 0],     "111"),
        ];
        for (ready, preference, expected) in rows {
            let all: crate::entry::ResourceMap = objects(0, ready[0]).chain(objects(1, ready[1])).collect();
            let mut scoped = ScopedResources::default();
            all.iter().for_each(|(key, stored)| scoped.set(key, Some(Arc::clone(stored))));
            let selected = scoped.select(&preference);
            let cluster = |stored: &Arc<StoredResource>| match &stored.entry.source {
                Source::Kubernetes(origin) => origin.uid.clone(),
                Source::Files | Source::Api | Source::Environment => unreachable!(),
            };
            assert_eq!(
                selected.values().map(cluster).collect::<String>(),
                expected,
                "{ready:?} {preference:?}"
            );
        }
    }
}
