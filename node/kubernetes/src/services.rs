//! Decides which Services the Gateways have, with `--service-per-gateway`. This module does no I/O.
//!
//! The watcher of the config cluster assigns node ports, and the watcher of each cluster creates Services for them. A
//! Service selects only pods of its own namespace, so they are created in the namespace of the `--gateway-service`,
//! which owns them.
//!
//! A *node port* is a port that Tollgate's nodes listen on for one Gateway, not a Kubernetes `NodePort`.
//!
//! The *watcher* is the node that is appointed to watch a Kubernetes cluster. The *config cluster* is the one whose
//! resources are served. A resource's `written` version is its latest, and its `good` version the last valid one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use ring::digest::{SHA256, digest};
use serde_json::{Map, Value, json};
use tollgate_cluster::state::resources::{KeyParts, ResourceKey};
use tollgate_config::clusters::Registry;
use tollgate_config::entry::StoredResource;
use tollgate_config::resource_map::of_kind;
use tollgate_config::store::StoreView;
use tollgate_crds::GatewayPorts;

use super::mirror::{Mirror, is_mirrored};
use super::object::Object;

/// The label that marks a Service as generated. Its value is the name of the `--gateway-service`.
const OWNER_LABEL: &str = "tollgate.dev/gateway-service";
/// The annotation with a hash of what was applied.
const HASH_ANNOTATION: &str = "tollgate.dev/applied";
/// The max length of a Service's name and of a label's value.
const MAX_NAME_BYTES: usize = 63;
const HASH_BYTES: usize = 5;

/// The operator's settings.
pub struct ServiceOptions {
    /// The node ports that the Services forward to.
    pub ports: RangeInclusive<u16>,
    pub service_type: String,
    pub annotations: BTreeMap<String, String>,
}

/// A write to the API server.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ServiceChange {
    pub(super) namespace: String,
    pub(super) name: String,
    /// `None` deletes the Service.
    pub(super) manifest: Option<Value>,
}

/// Gives every listener port of the Gateways from Kubernetes a node port.
pub(super) fn assign_ports(registry: &mut Registry, options: Option<&ServiceOptions>, view: &StoreView) {
    let Some(options) = options else {
        registry.gateway_ports = None;
        return;
    };
    let ports = registry.gateway_ports.get_or_insert_with(|| GatewayPorts::new(options.ports.clone()));
    ports.range = options.ports.clone();
    let gateways = of_kind(&view.resources, "Gateway").filter(|(_, stored)| is_mirrored(stored));
    let wanted =
        gateways.map(|(key, stored)| (format!("{}/{}", key.namespace, key.name), listener_ports(stored)));
    ports.assign(&wanted.collect(), |namespace| view.settings.is_tenant_namespace(namespace));
}

/// The ports of the latest version, and of the one that serves if that is invalid.
fn listener_ports(gateway: &StoredResource) -> BTreeSet<u16> {
    let versions = gateway.written.iter().chain(&gateway.good);
    let listeners = versions.filter_map(|loaded| loaded.json()["spec"]["listeners"].as_array()).flatten();
    let served =
        listeners.filter(|listener| listener["protocol"] == "HTTP" || listener["protocol"] == "HTTPS");
    served.filter_map(|listener| u16::try_from(listener["port"].as_u64()?).ok()).collect()
}

/// The `namespace/name` of the Service of `gateway`. With the `--gateway-service` `infra/tollgate` as `shared`, the
/// Gateway `apps/web` gets `infra/tollgate-apps-web-HASH`.
pub(super) fn name_of(shared: &str, gateway: &str) -> String {
    let (namespace, name) = shared.split_once('/').unwrap_or_default();
    let mut readable = format!("{name}-{}", gateway.replace(['/', '.'], "-"));
    // Leave room for a hyphen and the hash in hexadecimal.
    readable.truncate(MAX_NAME_BYTES - 2 * HASH_BYTES - 1);
    format!("{namespace}/{readable}-{}", hash(&format!("{name}/{gateway}")))
}

/// The writes that bring this cluster's Services in line with the assigned ports.
pub(super) fn changes(
    options: &ServiceOptions,
    shared: &Object,
    mirror: &Mirror,
    view: &StoreView,
) -> Vec<ServiceChange> {
    let namespace = &shared.key.namespace;
    let shared_name = format!("{}/{}", shared.key.namespace, shared.key.name);
    let is_generated = |service: &Object| {
        service.key.namespace == *namespace && metadata(service)["labels"][OWNER_LABEL] == *shared.key.name
    };
    let generated = mirror.objects("Service").filter(|service| is_generated(service));
    let mut existing: BTreeMap<&str, &Object> =
        generated.map(|service| (&*service.key.name, &**service)).collect();

    let mut changes = Vec::new();
    for (key, stored) in of_kind(&view.resources, "Gateway") {
        let gateway = format!("{}/{}", key.namespace, key.name);
        let ports = view.registry.gateway_ports.as_ref().and_then(|all| all.assigned.get(&gateway));
        let (Some(ports), Some(loaded)) = (ports, stored.good.as_ref().or(stored.written.as_ref())) else {
            continue;
        };
        // Remove the `namespace/` prefix.
        let name = name_of(&shared_name, &gateway).split_off(namespace.len() + 1);
        let infrastructure = &loaded.json()["spec"]["infrastructure"];
        let is_tenant = view.settings.is_tenant_namespace(&key.namespace);
        let manifest = GatewayService { name: &name, gateway: key, infrastructure, ports, is_tenant }
            .manifest(options, shared);
        let current = existing.remove(&*name);
        let is_up_to_date = current.is_some_and(|service| is_applied(service, &manifest, ports));
        if !is_up_to_date {
            changes.push(ServiceChange { namespace: namespace.clone(), name, manifest: Some(manifest) });
        }
    }

    // What is left in `existing` belongs to no Gateway any more.
    let delete =
        |name: &str| ServiceChange { namespace: namespace.clone(), name: name.to_owned(), manifest: None };
    existing.into_keys().map(delete).chain(changes).collect()
}

/// The Service of one Gateway.
struct GatewayService<'a> {
    name: &'a str,
    gateway: &'a ResourceKey,
    /// The Gateway's `spec.infrastructure`.
    infrastructure: &'a Value,
    /// The node port of each listener port.
    ports: &'a BTreeMap<u16, u16>,
    /// Whether the Gateway is in a tenant's namespace.
    is_tenant: bool,
}

impl GatewayService<'_> {
    /// `shared` is the `--gateway-service`, which owns this Service and selects the same pods.
    fn manifest(&self, options: &ServiceOptions, shared: &Object) -> Value {
        let mut ports = Vec::new();
        for (port, target) in self.ports {
            let name = format!("port-{port}");
            ports.push(json!({"name": name, "port": port, "targetPort": target, "protocol": "TCP"}));
        }
        let owner =
            json!({"apiVersion": "v1", "kind": "Service", "name": shared.key.name, "uid": shared.origin.uid});
        let mut manifest = json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {
                "name": self.name,
                "labels": self.labels(shared),
                "annotations": self.annotations(options),
                "ownerReferences": [owner],
            },
            "spec": {"type": options.service_type, "selector": shared.addresses.selector, "ports": ports},
        });
        manifest["metadata"]["annotations"][HASH_ANNOTATION] = hash(&manifest.to_string()).into();
        manifest
    }

    fn labels(&self, shared: &Object) -> Map<String, Value> {
        let KeyParts { namespace, name, .. } = &**self.gateway;
        let short_name = name[..name.len().min(MAX_NAME_BYTES)].trim_end_matches(['.', '-']);
        let mut labels = self.infrastructure["labels"].as_object().cloned().unwrap_or_default();
        labels.insert(OWNER_LABEL.to_owned(), json!(shared.key.name));
        labels.insert("gateway.networking.k8s.io/gateway-name".to_owned(), json!(short_name));
        labels.insert("tollgate.dev/gateway-namespace".to_owned(), json!(namespace));
        labels
    }

    /// A Gateway's annotations override the operator's, unless the Gateway is a tenant's.
    fn annotations(&self, options: &ServiceOptions) -> Map<String, Value> {
        let own = self.infrastructure["annotations"].as_object().cloned().unwrap_or_default();
        let operators = options.annotations.iter().map(|(name, text)| (name.clone(), json!(text)));
        if self.is_tenant {
            own.into_iter().chain(operators).collect()
        } else {
            operators.chain(own).collect()
        }
    }
}

/// Whether `manifest` was applied, and the Service still has its type, selector and ports. `ports` maps each listener
/// port to its node port.
fn is_applied(service: &Object, manifest: &Value, ports: &BTreeMap<u16, u16>) -> bool {
    metadata(service)["annotations"][HASH_ANNOTATION] == manifest["metadata"]["annotations"][HASH_ANNOTATION]
        && service.spec_str("type") == manifest["spec"]["type"].as_str()
        && service.addresses.selector == manifest["spec"]["selector"]
        && ports.iter().all(|(port, target)| {
            service.addresses.ports.iter().flatten().any(|own| own == (port, &Some(*target)))
        })
}

fn metadata(object: &Object) -> &Value {
    let loaded = object.resource.as_ref().and_then(|resource| resource.written.as_ref());
    loaded.map_or(&Value::Null, |loaded| &loaded.json()["metadata"])
}

fn hash(text: &str) -> String {
    hex::encode(&digest(&SHA256, text.as_bytes()).as_ref()[..HASH_BYTES])
}
