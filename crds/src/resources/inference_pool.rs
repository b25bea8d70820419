//! InferencePool (Gateway API Inference Extension): pods that serve the same model, and their endpoint picker.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Definition, definition_of_spec};
use super::text::{Group, KindName, ObjectName};
use super::{POOL_GROUP, Resource};

/// A pool of model server pods.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct InferencePoolSpec {
    /// Selects the pods, in the pool's namespace.
    pub(crate) selector: PodSelector,
    /// The ports that the pods listen on. Each port of a pod is a separate endpoint. From 1 to 8 entries.
    #[schemars(length(min = 1, max = 8), extend("x-kubernetes-validations" = [{
        "rule": "self.all(one, self.exists_one(other, other.number == one.number))",
        "message": "port numbers must be unique",
    }]))]
    pub(crate) target_ports: Vec<PortNumber>,
    /// The pods' protocol: `http` or `kubernetes.io/h2c`.
    pub(crate) app_protocol: Option<String>,
    /// The endpoint picker that selects a pod for each request. If not set, the gateway selects the pod.
    pub(crate) endpoint_picker_ref: Option<EndpointPickerRef>,
}

/// A label selector for pods.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PodSelector {
    /// Labels that a pod must all have. From 1 to 64.
    #[schemars(extend("minProperties" = 1, "maxProperties" = 64))]
    pub(crate) match_labels: BTreeMap<String, String>,
}

/// A port.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PortNumber {
    /// The port number.
    #[schemars(range(min = 1, max = 65535))]
    pub(crate) number: u16,
}

/// A reference to an endpoint picker.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "self.kind != 'Service' || has(self.port)",
    "message": "port is required when kind is Service",
}]))]
pub(crate) struct EndpointPickerRef {
    /// Group of the picker. Defaults to the core group.
    #[serde(default = "super::reference::core_group")]
    pub(crate) group: Group,
    /// Kind of the picker. Defaults to `Service`.
    #[serde(default = "super::reference::service_kind")]
    pub(crate) kind: KindName,
    /// Name of the picker, in the pool's namespace.
    pub(crate) name: ObjectName,
    /// The picker's port. Required for a Service.
    pub(crate) port: Option<PortNumber>,
    /// The behavior when the picker does not respond. Defaults to FailClose.
    #[serde(default)]
    pub(crate) failure_mode: FailureMode,
}

/// The behavior when an endpoint picker does not respond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum FailureMode {
    /// Requests are refused.
    #[default]
    FailClose,
    /// The gateway selects the endpoint itself.
    FailOpen,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("InferencePool", POOL_GROUP, &["v1"], Resource::InferencePool)
}
