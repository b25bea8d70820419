//! The settings of a node and its cluster that affect compilation. They apply only to objects from Kubernetes.

use std::collections::BTreeSet;

use super::gateway_ports::GatewayPorts;
use crate::load::Loaded;

/// Inputs of [`compile_with`](super::compile_with) besides the resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompileSettings {
    /// If not empty, every other namespace is a tenant, whose resources affect only that namespace.
    pub platform_namespaces: BTreeSet<String>,
    /// The port of the node's listen address.
    pub client_port: Option<u16>,
    /// The ports that the node uses for other purposes.
    pub reserved_ports: Vec<u16>,
    /// Set if each Gateway has its own Service.
    pub gateway_ports: Option<GatewayPorts>,
}

impl CompileSettings {
    /// No tenants and no known ports.
    pub const NONE: Self = Self {
        platform_namespaces: BTreeSet::new(),
        client_port: None,
        reserved_ports: Vec::new(),
        gateway_ports: None,
    };

    /// Whether a resource belongs to a tenant. Resources from files and the admin API never do.
    pub fn is_tenant(&self, loaded: &Loaded) -> bool {
        loaded.is_from_api_server() && self.is_tenant_namespace(&loaded.name.namespace)
    }

    /// Whether the Kubernetes objects in a namespace belong to a tenant.
    pub fn is_tenant_namespace(&self, namespace: &str) -> bool {
        !self.platform_namespaces.is_empty()
            && !namespace.is_empty()
            && !self.platform_namespaces.contains(namespace)
    }
}
