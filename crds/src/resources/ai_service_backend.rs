//! AIServiceBackend: an upstream service and its API.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Crd, Definition, definition_of_spec};
use super::mutation::{BodyMutation, HeaderMutation};
use super::text::{Group, KindName, Namespace};
use super::{AI_GROUP, Resource};

/// An upstream service and the API that it implements.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AiServiceBackendSpec {
    /// The API of the upstream.
    pub(crate) schema: VersionedSchema,
    /// The address of the upstream: a Backend of gateway.envoyproxy.io, a Service, or a Host of tollgate.dev.
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "(self.group == 'gateway.envoyproxy.io' && self.kind == 'Backend') || (self.group == '' && self.kind == 'Service') || (self.group == 'tollgate.dev' && self.kind == 'Host')",
        "message": "must be a Backend of gateway.envoyproxy.io, a Service of the core group, or a Host of tollgate.dev",
    }]))]
    pub(crate) backend_ref: BackendObjectReference,
    /// Changes to the request headers. A route's changes take precedence.
    pub(crate) header_mutation: Option<HeaderMutation>,
    /// Changes to the request body. A route's changes take precedence.
    pub(crate) body_mutation: Option<BodyMutation>,
    /// Filters for header values that must not reach the upstream. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16), extend("x-kubernetes-validations" = [{
        "rule": "self.all(filter, filter.name == 'anthropic-beta')",
        "message": "only the header anthropic-beta can be filtered",
    }]))]
    pub(crate) header_value_filters: Vec<HeaderValueFilter>,
}

/// An API and its version.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct VersionedSchema {
    /// Name of the API.
    pub(crate) name: SchemaName,
    /// The API version, if the API has one: `api-version` for Azure, `anthropic_version` for Anthropic models on other
    /// clouds.
    pub(crate) version: Option<String>,
    /// The path prefix, with or without a leading slash. Defaults to /v1 for OpenAI and Anthropic.
    #[schemars(extend("x-tollgate-secret" = "url"))]
    pub(crate) prefix: Option<String>,
}

/// The supported upstream APIs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum SchemaName {
    /// The OpenAI API and compatible APIs.
    OpenAI,
    /// Cohere's API.
    Cohere,
    /// Bedrock's Converse API.
    AWSBedrock,
    /// Azure's OpenAI service.
    AzureOpenAI,
    /// Gemini on Vertex AI.
    GCPVertexAI,
    /// Claude on Vertex AI.
    GCPAnthropic,
    /// Anthropic's own API.
    Anthropic,
    /// Claude on Bedrock.
    AWSAnthropic,
    /// Bedrock's OpenAI-compatible API.
    AWSOpenAI,
    /// TypeSafe's API.
    TypeSafe,
}

/// A reference to the object that holds the upstream's address.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct BackendObjectReference {
    /// Group of the object. Defaults to the core group (empty).
    #[serde(default = "super::reference::core_group")]
    pub(crate) group: Group,
    /// Kind of the object: Backend, Service or Host. Defaults to Service.
    #[serde(default = "super::reference::service_kind")]
    pub(crate) kind: KindName,
    /// Name of the object. For a Host, its address as host:port.
    #[schemars(length(min = 1, max = 253))]
    pub(crate) name: String,
    /// Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
    pub(crate) namespace: Option<Namespace>,
    /// The port, if the object is a Service.
    #[schemars(range(min = 1, max = 65535))]
    pub(crate) port: Option<u16>,
}

/// Removes header values that an upstream rejects.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HeaderValueFilter {
    /// Name of the header. Only `anthropic-beta` is supported.
    #[expect(dead_code, reason = "the schema allows only anthropic-beta")]
    pub(crate) name: String,
    /// Denylist removes the listed values, and Allowlist removes all others. Defaults to Denylist.
    #[serde(default)]
    pub(crate) mode: FilterMode,
    /// The header values to deny or allow. At most 64.
    #[serde(default)]
    #[schemars(length(max = 64))]
    pub(crate) values: Vec<String>,
}

/// How a filter applies its values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum FilterMode {
    /// Removes the listed values.
    #[default]
    Denylist,
    /// Keeps only the listed values.
    Allowlist,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("AIServiceBackend", AI_GROUP, &["v1beta1", "v1alpha1"], Resource::AiServiceBackend)
        .with_crd(Crd { plural: "aiservicebackends", short_names: &[] })
}
