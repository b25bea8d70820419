//! EndpointSlice: a subset of a Service's addresses and their readiness.

use schemars::JsonSchema;
use serde::Deserialize;

use super::Resource;
use super::definition::{Definition, definition_of_content};

/// The label that names the Service.
pub(crate) const SERVICE_LABEL: &str = "kubernetes.io/service-name";

/// A group of endpoints that share the same ports.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct EndpointSliceContent {
    /// The endpoints in this slice.
    #[serde(default)]
    pub(crate) endpoints: Vec<SliceEndpoint>,
    /// The ports that every endpoint exposes.
    #[serde(default)]
    pub(crate) ports: Vec<SlicePort>,
}

/// An endpoint of a Service.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct SliceEndpoint {
    /// The endpoint's addresses. They are interchangeable, so only the first is used.
    #[serde(default)]
    pub(crate) addresses: Vec<String>,
    /// The state of the endpoint.
    #[serde(default)]
    pub(crate) conditions: EndpointConditions,
}

/// The state of an endpoint.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct EndpointConditions {
    /// Whether the endpoint accepts requests. Defaults to true. A terminating endpoint is not ready.
    pub(crate) ready: Option<bool>,
}

/// A port of an EndpointSlice.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct SlicePort {
    /// The name of the port in the Service.
    #[serde(default)]
    pub(crate) name: String,
    /// The port that the endpoints listen on: the Service's target port.
    pub(crate) port: Option<u16>,
}

impl EndpointSliceContent {
    /// Returns the address of each ready endpoint, with the number of the named port.
    pub(crate) fn ready_addresses(&self, port: &str) -> impl Iterator<Item = (&str, u16)> {
        let port = self.ports.iter().find(|entry| entry.name == port).and_then(|entry| entry.port);
        let ready = self.endpoints.iter().filter(|entry| entry.conditions.ready != Some(false));
        ready.filter_map(move |entry| {
            let address = entry.addresses.first()?;
            Some((address.as_str(), port?))
        })
    }
}

pub(super) fn definition() -> Definition {
    definition_of_content("EndpointSlice", Resource::EndpointSlice).with_group("discovery.k8s.io")
}
