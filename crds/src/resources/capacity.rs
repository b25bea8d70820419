//! Capacity: the rate and concurrency limits of a provider account or a pool of model servers, and the order in which
//! waiting requests are served.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Crd, Definition, definition_of_spec};
use super::text::{AmountText, GatewayDuration, NameText, ObjectName, Pattern, QuantityText};
use super::{BudgetMatch, DimensionSpec, Resource, TOLLGATE_GROUP};

/// Shares the rate limits of a provider account, or the slots of model servers, among all nodes. When they are short,
/// requests wait and are served by priority and weight.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CapacitySpec {
    /// The backends and models that share the limits.
    #[serde(rename = "match")]
    pub(crate) covers: CapacityMatch,
    /// Gives each backend, each model or each pair of them limits of its own. Learned limits are always per pair.
    #[serde(default)]
    #[schemars(length(max = 2), extend("x-kubernetes-list-type" = "set"))]
    pub(crate) per: Vec<CapacityDimension>,
    /// The limits. If there are none, they are learned from the provider's headers and 429 responses, or from the
    /// metrics of a pool.
    #[serde(default)]
    pub(crate) limits: CapacityLimits,
    /// How the provider counts tokens. Defaults to the rule of the backend's schema, or to Usage for a pool and for a
    /// Capacity that limits only concurrency.
    pub(crate) token_counting: Option<TokenCounting>,
    /// The tokens of this much time may be sent at once, from 1s to 1m. Defaults to 30s, or to 2s if a backend counts
    /// like Azure or Gemini.
    pub(crate) burst: Option<GatewayDuration>,
    /// Who gets equal shares within a class: any dimension of a Budget's `per`. Defaults to consumer, which also applies
    /// to requests that lack the value.
    pub(crate) shared_by: Option<DimensionSpec>,
    /// How long a request may wait, up to 10m. Defaults to 30s.
    pub(crate) max_wait: Option<GatewayDuration>,
    /// The max size of the requests that wait on one node, each counted with at least 16Ki. Defaults to 64Mi.
    pub(crate) max_queue_size: Option<QuantityText>,
    /// What a request does if it cannot be sent now. The annotation tollgate.dev/on-capacity-full of a route overrides
    /// it. Defaults to Wait.
    #[serde(default)]
    pub(crate) on_full: OnFull,
    /// A request belongs to the first class that matches. Other requests have priority 0 and weight 1. At most 32.
    #[serde(default)]
    #[schemars(length(max = 32))]
    pub(crate) classes: Vec<CapacityClass>,
}

/// The backends and models of a Capacity. In every value, `*` matches any sequence of characters.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct CapacityMatch {
    /// AIServiceBackends or InferencePools, as `namespace/name` or as a name in the Capacity's namespace. From 1 to 256.
    #[schemars(length(min = 1, max = 256))]
    pub(crate) backends: Vec<Pattern>,
    /// The model names that are sent to the backend. Defaults to all. At most 256.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub(crate) models: Vec<Pattern>,
}

/// What a Capacity's limits are divided by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) enum CapacityDimension {
    /// Each backend.
    Backend,
    /// Each model name that is sent to a backend.
    Model,
}

/// The limits of a Capacity: integers with an optional suffix k, M or G.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct CapacityLimits {
    /// Requests per minute.
    pub(crate) requests_per_minute: Option<AmountText>,
    /// Tokens per minute, as the provider counts them.
    pub(crate) tokens_per_minute: Option<AmountText>,
    /// Input tokens per minute, for a provider that limits them separately.
    pub(crate) input_tokens_per_minute: Option<AmountText>,
    /// Output tokens per minute, for a provider that limits them separately.
    pub(crate) output_tokens_per_minute: Option<AmountText>,
    /// Requests in flight.
    pub(crate) concurrency: Option<AmountText>,
}

/// A provider's rule for counting tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum TokenCounting {
    /// The larger of the estimated prompt and the output cap.
    #[serde(rename = "OpenAI")]
    OpenAi,
    /// The estimated prompt plus the output cap.
    Azure,
    /// Uncached input plus output, for provisioned throughput.
    AzureProvisioned,
    /// Input without cache reads, plus output.
    Anthropic,
    /// Input without cache reads, plus the output times the model's burndown rate.
    Bedrock,
    /// Input only.
    Gemini,
    /// All input and output.
    Usage,
}

/// What a request does if there is no capacity for it now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub enum OnFull {
    /// It waits.
    #[default]
    Wait,
    /// It goes to the rule's next backend, and waits only at the last one.
    Spill,
}

/// A class of requests.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct CapacityClass {
    /// The name in logs and metrics. Defaults to its position, such as `classes[0]`.
    pub(crate) name: Option<NameText>,
    /// Selects the requests, as in a Budget. Defaults to all.
    #[serde(default, rename = "match")]
    pub(crate) covers: BudgetMatch,
    /// Higher priorities go first. Defaults to 0.
    #[schemars(range(min = -2_147_483_648, max = 2_147_483_647))]
    pub(crate) priority: Option<i32>,
    /// An InferenceObjective in the Capacity's namespace, whose priority applies instead of `priority`.
    pub(crate) objective: Option<ObjectName>,
    /// The share of each team, or whatever `sharedBy` names, relative to others of the same priority. Defaults to 1.
    #[schemars(range(min = 1, max = 1_000_000))]
    pub(crate) weight: Option<u32>,
    /// The part of the capacity that the class gets whatever its priority, if it has requests. The sum of all classes
    /// must not exceed 100.
    #[schemars(range(min = 0, max = 100))]
    pub(crate) min_share_percent: Option<u8>,
}

pub(super) fn definition() -> Definition {
    definition_of_spec::<CapacitySpec>("Capacity", TOLLGATE_GROUP, &["v1alpha1"], |spec| {
        Resource::Capacity(Box::new(spec))
    })
    .with_crd(Crd { plural: "capacities", short_names: &[] })
}
