//! Decides which objects this controller owns. A GatewayClass names its controller, a Gateway its class, and a route
//! its Gateways. Other controllers' objects are ignored. Kinds without an owner, such as backends and policies, are
//! always included.
//!
//! The *mirror* is this node's copy of the API server's objects. It is *authoritative* for a kind if an object that it
//! lacks is known not to exist.

use std::collections::BTreeSet;

use serde_json::Value;
use tollgate_config::entry::ResourceMap;
use tollgate_config::resource_map;

use super::mirror::{Mirror, is_mirrored};
use super::object::Object;

/// Envoy Gateway's controller name. Envoy AI Gateway runs alongside it and handles the same kinds as Tollgate.
const ENVOY_CONTROLLER: &str = "gateway.envoyproxy.io/gatewayclass-controller";

/// The GatewayClasses and Gateways that this controller owns.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Ownership {
    classes: BTreeSet<String>,
    /// Namespace and name.
    gateways: BTreeSet<(String, String)>,
    /// Envoy Gateway is also installed in the cluster.
    pub(super) has_envoy_gateway: bool,
}

impl Ownership {
    /// Computes ownership from the mirror and the other resources in the store.
    pub(super) fn compute(mirror: &Mirror, resources: &ResourceMap) -> Self {
        // While the mirror is not authoritative for a kind, the previously mirrored objects still count.
        let stored = |kind: &'static str| {
            let is_authoritative = mirror.is_authoritative(kind, resources);
            let of_kind = resource_map::of_kind(resources, kind);
            of_kind.filter(move |(_, stored)| !(is_authoritative && is_mirrored(stored))).map(|(key, _)| key)
        };
        let classes_of = |controller: &str| -> BTreeSet<String> {
            let all = mirror.objects("GatewayClass");
            let owned = all.filter(|class| class.spec_str("controllerName") == Some(controller));
            owned.map(|class| class.key.name.clone()).collect()
        };
        let mut ownership = Self {
            classes: classes_of(mirror.controller()),
            gateways: BTreeSet::new(),
            has_envoy_gateway: !classes_of(ENVOY_CONTROLLER).is_empty(),
        };
        ownership.classes.extend(stored("GatewayClass").map(|key| key.name.clone()));
        let gateways = mirror.objects("Gateway").filter(|gateway| ownership.contains(gateway));
        ownership.gateways =
            gateways.map(|gateway| &gateway.key).chain(stored("Gateway")).map(namespaced_name).collect();
        ownership
    }

    /// Whether this controller owns the object, or its kind has no owner.
    pub(super) fn contains(&self, object: &Object) -> bool {
        match object.key.kind.as_str() {
            "GatewayClass" => self.classes.contains(&object.key.name),
            "Gateway" => {
                object.spec_str("gatewayClassName").is_some_and(|class| self.classes.contains(class))
            }
            "AIGatewayRoute" | "HTTPRoute" | "MCPRoute" => self.parents(object).next().is_some(),
            _ => true,
        }
    }

    /// The `parentRefs` entries that refer to owned Gateways, with their indexes.
    pub(super) fn parents<'a>(&self, object: &'a Object) -> impl Iterator<Item = (usize, &'a Value)> {
        let parents = object.spec().and_then(|spec| spec.get("parentRefs")).and_then(Value::as_array);
        let namespace = object.key.namespace.as_str();
        let is_owned = move |(_, parent): &(usize, &Value)| {
            let text = |field: &str| parent[field].as_str();
            text("kind").is_none_or(|kind| kind == "Gateway")
                && self.has_gateway(text("namespace").unwrap_or(namespace), text("name").unwrap_or_default())
        };
        parents.into_iter().flatten().enumerate().filter(is_owned)
    }

    pub(super) fn has_gateway(&self, namespace: &str, name: &str) -> bool {
        self.gateways.contains(&(namespace.to_owned(), name.to_owned()))
    }

    /// The namespace and name of each owned Gateway.
    pub(super) fn gateways(&self) -> impl Iterator<Item = &(String, String)> {
        self.gateways.iter()
    }
}

fn namespaced_name(key: &tollgate_cluster::state::resources::ResourceKey) -> (String, String) {
    (key.namespace.clone(), key.name.clone())
}
