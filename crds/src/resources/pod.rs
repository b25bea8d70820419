//! Pod (core API group). Only the IP address and readiness are used.

use schemars::JsonSchema;
use serde::Deserialize;

use super::Resource;
use super::definition::{Definition, definition_of_content};

/// The content of a Pod. Only the status is used.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct PodContent {
    /// The observed state of the pod.
    #[serde(default)]
    pub(crate) status: PodStatus,
}

/// The observed state of a pod.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct PodStatus {
    /// The pod's IP address, assigned when the pod starts.
    #[serde(rename = "podIP")]
    pub(crate) pod_ip: Option<String>,
    /// The pod's conditions.
    #[serde(default)]
    pub(crate) conditions: Vec<PodCondition>,
}

/// A condition of a pod.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct PodCondition {
    /// The type of the condition, such as `Ready`.
    #[serde(rename = "type")]
    pub(crate) condition_type: String,
    /// `True` if the condition is met.
    pub(crate) status: String,
}

impl PodContent {
    /// Returns the pod's IP address if the pod is ready.
    pub(crate) fn ready_address(&self) -> Option<&str> {
        let is_ready =
            |condition: &PodCondition| condition.condition_type == "Ready" && condition.status == "True";
        if self.status.conditions.iter().any(is_ready) { self.status.pod_ip.as_deref() } else { None }
    }
}

pub(super) fn definition() -> Definition {
    definition_of_content("Pod", Resource::Pod)
}
