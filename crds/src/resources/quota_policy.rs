//! QuotaPolicy: usage limits for a backend, by model and client.

use schemars::JsonSchema;
use serde::Deserialize;

use super::client_selector::ClientSelector;
use super::definition::{Crd, Definition, definition_of_spec};
use super::text::{Group, KindName, Namespace, ObjectName, Untyped};
use super::{AI_GROUP, Resource};
use crate::snapshot::MAX_EXPRESSION_BYTES;

/// Usage quotas for backends.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct QuotaPolicySpec {
    /// The AIServiceBackends that the policy applies to. Each has its own buckets. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16), extend("x-kubernetes-validations" = [{
        "rule": "self.all(ref, ref.group == 'aigateway.envoyproxy.io' && ref.kind == 'AIServiceBackend')",
        "message": "targetRefs must reference AIServiceBackend resources",
    }]))]
    pub(crate) target_refs: Vec<QuotaTargetReference>,
    /// A quota for all requests to the backend.
    pub(crate) service_quota: Option<ServiceQuota>,
    /// Quotas for individual models. At most 128.
    #[serde(default)]
    #[schemars(length(max = 128))]
    pub(crate) per_model_quotas: Vec<PerModelQuota>,
}

/// A reference to the AIServiceBackend that a policy applies to.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct QuotaTargetReference {
    /// Group of the target.
    pub(crate) group: Group,
    /// Kind of the target.
    pub(crate) kind: KindName,
    /// Name of the target.
    pub(crate) name: ObjectName,
    /// Namespace of the target. Defaults to that of the policy. Another namespace must have a ReferenceGrant.
    pub(crate) namespace: Option<Namespace>,
}

/// A quota for all requests to a backend.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ServiceQuota {
    /// A CEL expression for the amount that a request consumes, as in llmRequestCosts. Defaults to total_tokens.
    #[schemars(length(max = MAX_EXPRESSION_BYTES))]
    pub(crate) cost_expression: Option<String>,
    /// The allowed amount per window.
    pub(crate) quota: QuotaValue,
}

/// The quota of one model.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PerModelQuota {
    /// The model name, as sent to the backend.
    #[schemars(length(min = 1, max = 256))]
    pub(crate) model_name: String,
    /// The model's quota. A request is admitted if at least one matching bucket has capacity.
    pub(crate) quota: ModelQuota,
}

/// A model's quota. A request is admitted if at least one matching bucket has capacity.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ModelQuota {
    /// A CEL expression for the amount that a request consumes, as in llmRequestCosts. Defaults to total_tokens.
    #[schemars(length(max = MAX_EXPRESSION_BYTES))]
    pub(crate) cost_expression: Option<String>,
    /// How matching buckets are combined. Shared, the only mode, charges all of them and admits a request while one has
    /// capacity.
    #[serde(default)]
    pub(crate) mode: QuotaMode,
    /// The bucket that applies to every request.
    pub(crate) default_bucket: Option<QuotaValue>,
    /// Buckets for selected requests. At most 128.
    #[serde(default)]
    #[schemars(length(max = 128))]
    pub(crate) bucket_rules: Vec<BucketRule>,
}

/// How matching buckets are combined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum QuotaMode {
    /// All matching buckets are charged. A request is admitted while one of them has capacity.
    #[default]
    Shared,
}

/// A bucket for selected requests.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct BucketRule {
    /// Selects the requests that the bucket applies to. If empty, it applies to all requests. At most 8.
    #[serde(default)]
    #[schemars(length(max = 8))]
    pub(crate) client_selectors: Vec<ClientSelector>,
    /// The allowed amount per window.
    pub(crate) quota: QuotaValue,
    /// If true, requests are counted but never refused.
    #[serde(default)]
    pub(crate) shadow_mode: bool,
}

/// An allowed amount per window.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct QuotaValue {
    /// The amount allowed in each window.
    #[schemars(extend("minimum" = 0))]
    pub(crate) limit: u64,
    /// The length of the window.
    pub(crate) duration: QuotaDuration,
    /// Dynamic metadata that overrides the limit. Not supported: `limit` always applies.
    pub(crate) from_metadata: Option<Untyped>,
}

/// The length of a quota window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum QuotaDuration {
    /// A second.
    #[serde(rename = "1s")]
    Second,
    /// A minute.
    #[serde(rename = "1m")]
    Minute,
    /// An hour.
    #[serde(rename = "1h")]
    Hour,
    /// A day.
    #[serde(rename = "1d")]
    Day,
    /// A calendar week in UTC, from Monday.
    #[serde(rename = "1w")]
    Week,
    /// A calendar month in UTC.
    #[serde(rename = "1mo")]
    Month,
    /// A calendar year in UTC.
    #[serde(rename = "1y")]
    Year,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("QuotaPolicy", AI_GROUP, &["v1alpha1"], Resource::QuotaPolicy)
        .with_crd(Crd { plural: "quotapolicies", short_names: &[] })
}
