//! EnvoyExtensionPolicy, as defined by Envoy Gateway (`ext_proc_types.go` in its `api/v1alpha1`). Of its extensions,
//! Tollgate runs external processors. Unknown fields are kept, so that the compiler can report them and fail closed.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Definition, definition_of_spec};
use super::reference::{PolicyTarget, TargetSelector};
use super::text::{GatewayDuration, Untyped};
use super::{ENVOY_GROUP, HttpBackendRef, Resource};

/// The name prefix of the policies that Envoy AI Gateway generates per Gateway (see its `internal/controller`). They
/// are ignored, because their function is built in.
pub(crate) const GENERATED_POLICY_PREFIX: &str = "ai-eg-eep-";

/// The external processors of some routes.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct ExtensionPolicySpec {
    /// A single target, as used in older manifests.
    pub(crate) target_ref: Option<PolicyTarget>,
    /// The resources that the policy applies to. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) target_refs: Vec<PolicyTarget>,
    /// Selects the targets by label. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) target_selectors: Vec<TargetSelector>,
    /// The external processors, in the order in which a request passes them. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) ext_proc: Vec<ProcessorSpec>,
}

/// A gRPC service that implements Envoy's `envoy.service.ext_proc.v3.ExternalProcessor`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct ProcessorSpec {
    /// A Service or Backend, as used in older manifests.
    pub(crate) backend_ref: Option<HttpBackendRef>,
    /// The Services or Backends, which are tried in order. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) backend_refs: Vec<HttpBackendRef>,
    /// Connection settings. Not supported.
    pub(crate) backend_settings: Option<Untyped>,
    /// How long the processor may take to reply to one message. Defaults to 200ms.
    pub(crate) message_timeout: Option<GatewayDuration>,
    /// If true, a request continues without a processor that fails.
    #[serde(default)]
    pub(crate) fail_open: bool,
    /// The response status when the processor fails. Defaults to 500. A timeout has 504.
    #[schemars(range(min = 400, max = 599))]
    pub(crate) status_on_error: Option<u16>,
    /// What the processor is sent. By default, nothing.
    pub(crate) processing_mode: Option<ProcessingModeSpec>,
}

/// The parts of a request and its response that a processor is sent.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct ProcessingModeSpec {
    /// If set, the request's headers are sent.
    pub(crate) request: Option<DirectionSpec>,
    /// If set, the response's headers are sent.
    pub(crate) response: Option<DirectionSpec>,
    /// If true, the processor may change what it is sent of one request and its response.
    #[serde(default)]
    pub(crate) allow_mode_override: bool,
}

/// What a processor is sent besides the headers.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct DirectionSpec {
    /// `Buffered` sends the whole body in one message.
    pub(crate) body: Option<String>,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("EnvoyExtensionPolicy", ENVOY_GROUP, &["v1alpha1"], Resource::ExtensionPolicy)
}
