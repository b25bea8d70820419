//! Reduces a Kubernetes object to the fields that the store needs. Volatile fields are dropped, so that a status update
//! does not count as a change.

use std::sync::Arc;

use serde_json::{Map, Value, json};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::{Origin, Source, StoredResource};
use tollgate_crds::Problem;

use super::addresses::Addresses;

/// The metadata fields that are kept, besides annotations.
const KEPT_METADATA: [&str; 5] = ["name", "namespace", "labels", "creationTimestamp", "generation"];
/// Prefixes of the annotations that are kept. Others change for unrelated reasons or contain the whole manifest.
const KEPT_ANNOTATIONS: [&str; 3] =
    ["aigateway.envoyproxy.io/", "gateway.networking.k8s.io/", "tollgate.dev/"];

/// A Kubernetes object, reduced and parsed.
#[derive(Debug)]
pub(crate) struct Object {
    pub key: ResourceKey,
    /// The object's UID and resource version.
    pub origin: Origin,
    /// The object as the store would hold it. `None` if it cannot be parsed.
    pub resource: Option<Arc<StoredResource>>,
    /// The problems found while parsing.
    pub problems: Vec<Problem>,
    /// `metadata.generation`, which counts changes to the spec.
    pub(crate) generation: i64,
    /// The group and version under which the object was requested.
    pub(crate) api_version: String,
    /// The current status on the API server.
    pub status: Value,
    /// Empty unless the object is a Service.
    pub(super) addresses: Addresses,
}

/// Parses objects of one kind. It supplies `apiVersion` and `kind`, which list items omit.
pub(crate) struct ObjectParser<'a> {
    pub(crate) api_version: &'a str,
    pub kind: &'a str,
    /// The time of receipt, in Unix seconds.
    pub at_s: u64,
}

impl ObjectParser<'_> {
    /// Parses an object. Returns `None` if it has no name. `cached` looks up the previous result for a key.
    pub(crate) fn parse(
        &self,
        mut value: Value,
        cached: impl FnOnce(&ResourceKey) -> Option<Arc<StoredResource>>,
    ) -> Option<Object> {
        let fields = value.as_object_mut()?;
        let status = fields.remove("status").unwrap_or_default();
        let Value::Object(metadata) = fields.remove("metadata")? else { return None };
        let text = |field: &str| metadata.get(field).and_then(Value::as_str).unwrap_or_default().to_owned();
        let name = text("name");
        if name.is_empty() {
            return None;
        }

        let group = self.api_version.rsplit_once('/').map_or("", |(group, _)| group);
        let key = ResourceKey::new(group, self.kind, &text("namespace"), &name);
        let origin =
            Origin { uid: text("uid"), resource_version: text("resourceVersion").parse().unwrap_or(0) };
        let addresses = match fields.get("spec") {
            Some(spec) if self.kind == "Service" => Addresses::from_service(spec, &status),
            Some(_) | None => Addresses::default(),
        };

        drop_unused_fields(self.kind, fields);
        if self.kind == "Pod" {
            *fields = Map::from_iter([("status".to_owned(), pod_status(&metadata, &status))]);
        }
        let generation = metadata.get("generation").and_then(Value::as_i64).unwrap_or(0);
        fields.insert("apiVersion".to_owned(), self.api_version.into());
        fields.insert("kind".to_owned(), self.kind.into());
        fields.insert("metadata".to_owned(), Value::Object(reduce_metadata(metadata)));

        // `fields` points into `value`, which is now the reduced object.
        let source = Source::Kubernetes(origin.clone());
        let (resource, problems) = parse_manifest(&value.to_string(), cached(&key), source, self.at_s);
        let api_version = self.api_version.to_owned();
        Some(Object { key, origin, resource, problems, generation, api_version, status, addresses })
    }
}

/// Parses a manifest. Reuses `cached` if the text is unchanged, which is common because most updates only change the
/// status.
fn parse_manifest(
    text: &str,
    cached: Option<Arc<StoredResource>>,
    source: Source,
    written_at_s: u64,
) -> (Option<Arc<StoredResource>>, Vec<Problem>) {
    if let Some(cached) = cached.filter(|cached| cached.entry.written.has_text(text)) {
        return (Some(Arc::new(cached.with_source(source, written_at_s))), cached.problems.clone());
    }
    let (mut loaded, problems) = tollgate_crds::parse_as_is(tollgate_crds::API_SERVER, text);
    let resource = loaded
        .pop()
        .map(|loaded| Arc::new(StoredResource::new(loaded, problems.clone(), source, written_at_s)));
    (resource, problems)
}

impl Object {
    /// Returns a string field of the spec.
    pub(crate) fn spec_str(&self, field: &str) -> Option<&str> {
        self.spec()?.get(field)?.as_str()
    }

    /// Returns the spec, if the object could be parsed.
    pub(crate) fn spec(&self) -> Option<&Value> {
        self.resource.as_ref()?.written.as_ref()?.json().get("spec")
    }
}

/// Drops the unused fields of Services, Namespaces and EndpointSlices, which are large and change often.
fn drop_unused_fields(kind: &str, fields: &mut Map<String, Value>) {
    let keep = |value: Option<&mut Value>, names: &[&str]| {
        if let Some(Value::Object(fields)) = value {
            fields.retain(|name, _| names.contains(&name.as_str()));
        }
    };
    match kind {
        "Service" => keep(fields.get_mut("spec"), &["type", "externalName", "ports"]),
        "Namespace" => fields.clear(),
        "EndpointSlice" => {
            // The API server writes empty lists as null.
            fields.retain(|name, value| {
                ["apiVersion", "kind", "endpoints", "ports"].contains(&name.as_str()) && !value.is_null()
            });
            let endpoints = fields.get_mut("endpoints").and_then(Value::as_array_mut);
            for endpoint in endpoints.into_iter().flatten() {
                keep(Some(&mut *endpoint), &["addresses", "conditions"]);
                keep(endpoint.get_mut("conditions"), &["ready"]);
            }
        }
        _ => {}
    }
}

/// Reduces a pod's status to its IP address and readiness. A terminating pod is never ready.
fn pod_status(metadata: &Map<String, Value>, status: &Value) -> Value {
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    let is_ready = !metadata.contains_key("deletionTimestamp")
        && conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
    let ready_status = if is_ready { "True" } else { "False" };
    let mut pod = json!({"conditions": [{"type": "Ready", "status": ready_status}]});
    if let Some(address) = status["podIP"].as_str() {
        pod["podIP"] = address.into();
    }
    pod
}

fn reduce_metadata(mut metadata: Map<String, Value>) -> Map<String, Value> {
    let annotations = metadata.remove("annotations");
    metadata.retain(|field, _| KEPT_METADATA.contains(&field.as_str()));
    if let Some(Value::Object(mut annotations)) = annotations {
        annotations.retain(|name, _| KEPT_ANNOTATIONS.iter().any(|prefix| name.starts_with(prefix)));
        if !annotations.is_empty() {
            metadata.insert("annotations".to_owned(), annotations.into());
        }
    }
    metadata
}

#[cfg(test)]
mod tests {
    use super::*;
    use tollgate_config::entry::key_of;

    const KIND: ObjectParser<'static> = ObjectParser { api_version: "v1", kind: "ConfigMap", at_s: 7 };

    fn object(metadata: &Value) -> Value {
        json!({"metadata": metadata, "data": {"a": "$HOME"}, "status": {"x": 1}})
    }

    #[test]
    fn volatile_metadata_is_dropped() {
        let first = json!({"name": "m", "namespace": "n", "uid": "u-1", "resourceVersion": "7", "generation": 1,
            "managedFields": [], "annotations": {
                "kubectl.kubernetes.io/last-applied-configuration": "{}", "tollgate.dev/x": "y"}});
        let mut second = first.clone();
        second["resourceVersion"] = json!("8");
        second["managedFields"] = json!([{"manager": "x"}]);
        second["annotations"]["kubectl.kubernetes.io/last-applied-configuration"] = json!("{\"a\":1}");
        let read =
            |metadata, known: Option<Arc<StoredResource>>| KIND.parse(object(metadata), |_| known).unwrap();
        let first = read(&first, None);
        let uncached = read(&second, None);
        let second = read(&second, first.resource.clone());
        let one = first.resource.unwrap();
        let other = second.resource.unwrap();
        assert_eq!(one.entry.written, uncached.resource.as_ref().unwrap().entry.written);
        assert_eq!(other.entry, uncached.resource.unwrap().entry, "known from before or not");
        let texts = [&one, &other].map(|resource| resource.written.clone().unwrap());
        assert!(Arc::ptr_eq(&texts[0], &texts[1]), "it is not read twice");
        assert_eq!((first.origin.resource_version, second.origin.resource_version), (7, 8));
        let loaded = one.written.as_ref().unwrap();
        assert_eq!(key_of(loaded), first.key);
        assert_eq!(loaded.json()["data"]["a"], "$HOME", "no variables are put in");
        assert_eq!(loaded.json()["metadata"]["annotations"], json!({"tollgate.dev/x": "y"}));
        assert_eq!(first.status, json!({"x": 1}));
        assert!(one.problems.is_empty(), "{:?}", one.problems);
    }

    #[test]
    fn pods_services_and_slices_keep_only_endpoint_fields() {
        let read = |api_version: &str, kind: &str, metadata: Value, content: Value| {
            let mut value = json!({"metadata": {"name": "x", "namespace": "n"}});
            value["metadata"].as_object_mut().unwrap().extend(metadata.as_object().unwrap().clone());
            value.as_object_mut().unwrap().extend(content.as_object().unwrap().clone());
            let resource =
                ObjectParser { api_version, kind, at_s: 7 }.parse(value, |_| None).unwrap().resource.unwrap();
            assert!(resource.problems.is_empty(), "{:?}", resource.problems);
            let mut json = resource.written.as_ref().unwrap().json().clone();
            let fields = json.as_object_mut().unwrap();
            for name in ["apiVersion", "kind", "metadata"] {
                fields.remove(name);
            }
            json
        };
        let service = "Service";
        let slice = "EndpointSlice";
        let ready = json!({"status": {"podIP": "10.0.0.1", "phase": "Running", "conditions": [
            {"type": "PodScheduled", "status": "True"}, {"type": "Ready", "status": "True", "lastProbeTime": null}]}});
        let pod = |is: &str| json!({"status": {"podIP": "10.0.0.1", "conditions": [{"type": "Ready", "status": is}]}});
        let ports = json!([{"name": "a", "port": 80}]);
        let endpoints = json!([{"addresses": ["10.0.0.1"], "conditions": {"ready": true}}]);
        let with_more = json!([{"addresses": ["10.0.0.1"], "nodeName": "n",
            "conditions": {"ready": true, "serving": true, "terminating": false}}]);
        #[rustfmt::skip]
        let rows = [
            (read("v1", "Pod", json!({}), ready.clone()), pod("True")),
            (read("v1", "Pod", json!({"deletionTimestamp": "2026-01-01T00:00:00Z"}), ready), pod("False")),
            (read("v1", "Pod", json!({}), json!({"spec": {"containers": []}})), json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}})),
            (read("v1", service, json!({}), json!({"spec": {"clusterIP": "10.1.1.1", "ports": ports}})), json!({"spec": {"ports": ports}})),
            (read("discovery.k8s.io/v1", slice, json!({}), json!({"addressType": "IPv4", "ports": ports, "endpoints": with_more})),
                json!({"ports": ports, "endpoints": endpoints})),
            (read("discovery.k8s.io/v1", slice, json!({}), json!({"addressType": "IPv4", "ports": null, "endpoints": null})), json!({})),
        ];
        for (got, want) in rows {
            assert_eq!(got, want);
        }
    }

    #[test]
    fn an_object_without_a_name_is_skipped() {
        assert!(KIND.parse(json!({"metadata": {}}), |_| None).is_none());
        assert!(KIND.parse(json!("x"), |_| None).is_none());
    }
}
