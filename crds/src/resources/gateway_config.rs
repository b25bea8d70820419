//! GatewayConfig: settings for all routes of a Gateway. A Gateway references it with an annotation.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Crd, Definition, definition_of_spec};
use super::llm_request_cost::LlmRequestCost;
use super::text::Untyped;
use super::{AI_GROUP, Resource};

/// Settings that apply to all routes of a Gateway.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GatewayConfigSpec {
    /// Settings for Envoy AI Gateway's external processor sidecar. Not supported: Tollgate has no sidecar.
    pub(crate) ext_proc: Option<ExtProc>,
    /// The costs to calculate for each completed request, on all routes. A route can override an entry by using the
    /// same key.
    #[serde(default, rename = "globalLLMRequestCosts")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["metadataKey"]))]
    pub(crate) global_llm_request_costs: Vec<LlmRequestCost>,
    /// An HTTP CONNECT proxy for all upstream traffic.
    pub(crate) forward_proxy: Option<ForwardProxy>,
}

/// Settings for the external processor sidecar. Not supported.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ExtProc {
    /// The sidecar's container settings. Not supported.
    pub(crate) kubernetes: Option<ExtProcContainer>,
    /// The metadata namespaces to forward to the sidecar. Not supported.
    #[serde(default)]
    #[schemars(length(max = 32))]
    pub(crate) metadata_forwarding_namespaces: Vec<String>,
}

/// The container settings of the sidecar.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(dead_code, reason = "typed to reject unknown fields; the parent field is reported as unsupported")]
pub(crate) struct ExtProcContainer {
    /// Environment variables.
    #[serde(default)]
    pub(crate) env: Vec<Untyped>,
    /// CPU and memory requests and limits.
    pub(crate) resources: Option<Untyped>,
    /// The container's security context.
    pub(crate) security_context: Option<Untyped>,
    /// The container image.
    pub(crate) image: Option<String>,
    /// The container image, without a tag.
    pub(crate) image_repository: Option<String>,
    /// Volumes to mount.
    #[serde(default)]
    pub(crate) volume_mounts: Vec<Untyped>,
}

/// An HTTP CONNECT proxy.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ForwardProxy {
    /// The proxy's address, as host:port.
    #[schemars(
        length(min = 3, max = 261),
        regex(pattern = r"^(\[[0-9a-fA-F:.]+\]|[A-Za-z0-9._-]+):[0-9]{1,5}$")
    )]
    pub(crate) address: String,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("GatewayConfig", AI_GROUP, &["v1beta1", "v1alpha1"], Resource::GatewayConfig)
        .with_crd(Crd { plural: "gatewayconfigs", short_names: &["gwconfig"] })
}
