//! Service (core API group). Only the ports and the external name are used.

use schemars::JsonSchema;
use serde::Deserialize;

use super::Resource;
use super::definition::{Definition, definition_of_spec};

/// The spec of a Service. Other fields are ignored.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct ServiceSpec {
    /// The type of the Service. `ExternalName` makes it an alias for another host.
    #[serde(rename = "type")]
    pub(crate) service_type: Option<String>,
    /// The host of an `ExternalName` Service.
    pub(crate) external_name: Option<String>,
    /// The ports of the Service.
    #[serde(default)]
    pub(crate) ports: Vec<ServicePort>,
}

/// A port of a Service.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct ServicePort {
    /// The name of the port, which EndpointSlices also use. Optional if the Service has only one port.
    #[serde(default)]
    pub(crate) name: String,
    /// The port number that backend references use.
    #[schemars(range(min = 1, max = 65535))]
    pub(crate) port: u16,
    /// The application protocol of the port.
    pub(crate) app_protocol: Option<String>,
}

impl ServiceSpec {
    /// Returns the target host if this is an `ExternalName` Service.
    pub(crate) fn external_host(&self) -> Option<&str> {
        if self.service_type.as_deref() == Some("ExternalName") {
            self.external_name.as_deref()
        } else {
            None
        }
    }
}

pub(super) fn definition() -> Definition {
    definition_of_spec("Service", "", &["v1"], Resource::Service)
}
