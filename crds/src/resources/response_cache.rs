//! ResponseCache: which repeated requests are answered from memory, for how long, and for whom.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Crd, Definition, definition_of_spec};
use super::text::{GatewayDuration, QuantityText};
use super::{BudgetMatch, Resource, TOLLGATE_GROUP};

/// Answers a request that is exactly like an earlier one with that one's response, at no cost.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ResponseCacheSpec {
    /// Selects the requests, as in a Budget. Defaults to all.
    #[serde(default, rename = "match")]
    pub(crate) covers: BudgetMatch,
    /// How long a response is served, such as `10m` or `7d`. Defaults to 1h.
    #[schemars(regex(pattern = "^[1-9][0-9]{0,4}[dhms]$"))]
    pub(crate) ttl: Option<String>,
    /// Who gets a stored response. Defaults to Consumer.
    #[serde(default)]
    pub(crate) sharing: CacheSharing,
    /// The kinds of request that are cached. Defaults to all.
    #[schemars(length(min = 1, max = 4), extend("x-kubernetes-list-type" = "set"))]
    pub(crate) operations: Option<Vec<CachedOperation>>,
    /// Also caches conversations that offer tools or contain tool calls. Tools that the provider runs stay excluded.
    #[serde(default)]
    pub(crate) tools: bool,
    /// A conversation with more messages is not cached. Defaults to no limit.
    #[schemars(range(min = 1))]
    pub(crate) max_messages: Option<u32>,
    /// A larger response is not stored. Up to 32Mi. Defaults to 4Mi.
    pub(crate) max_size: Option<QuantityText>,
    /// Further request headers that do not affect the response, such as a proxy's request ID. A name may end in `*`.
    #[serde(default)]
    #[schemars(length(max = 64), inner(regex(pattern = r"^[A-Za-z0-9_.-]{1,128}\*?$")))]
    pub(crate) ignored_headers: Vec<String>,
    /// How long a request waits for the node that stores its entry, before it counts as a miss. Defaults to 250ms.
    pub(crate) timeout: Option<GatewayDuration>,
    /// How long a request waits for the response to an identical one. Defaults to 25s for a stream, and otherwise 5m.
    pub(crate) max_wait: Option<GatewayDuration>,
    /// Any text. Change it to stop serving the responses that are stored.
    #[schemars(length(max = 256))]
    #[expect(dead_code, reason = "it takes effect through the hash of the spec")]
    pub(crate) generation: Option<String>,
}

/// Who gets a stored response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum CacheSharing {
    /// Only the consumer that caused it, for the same user and end user.
    #[default]
    Consumer,
    /// All consumers of that consumer's team.
    Team,
}

/// A kind of request that can be cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum CachedOperation {
    /// Chat Completions, Responses, Messages, `generateContent` and Cohere's chat.
    Chat,
    /// Legacy completions.
    Completions,
    /// Embeddings.
    Embeddings,
    /// Rerank.
    Rerank,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("ResponseCache", TOLLGATE_GROUP, &["v1alpha1"], |spec| {
        Resource::ResponseCache(Box::new(spec))
    })
    .with_crd(Crd { plural: "responsecaches", short_names: &[] })
}
