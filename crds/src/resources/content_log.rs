//! ContentLog: which prompts and responses are stored, for how long, and where else they go.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Crd, Definition, definition_of_spec};
use super::text::QuantityText;
use super::{BudgetMatch, Resource, TOLLGATE_GROUP};

/// Stores the prompts and responses of requests, after masking and encrypted, on the node that served them.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ContentLogSpec {
    /// Selects the requests, as in a Budget. Defaults to all.
    #[serde(default, rename = "match")]
    pub(crate) covers: BudgetMatch,
    /// The share of those requests that is stored. Defaults to 100.
    #[schemars(range(min = 0, max = 100))]
    pub(crate) sample_percent: Option<u8>,
    /// How long content is kept, such as `12h` or `30d`. Defaults to 7d. A shorter time also applies to what is stored.
    #[schemars(regex(pattern = "^[1-9][0-9]{0,4}[dhms]$"))]
    pub(crate) retention: Option<String>,
    /// A longer prompt or response is truncated. Up to 32Mi. Defaults to 4Mi.
    pub(crate) max_size: Option<QuantityText>,
    /// What happens when content cannot be stored. Defaults to Drop.
    #[serde(default)]
    pub(crate) on_full: ContentOnFull,
    /// Also copies the content to the nodes' --content-export.
    #[serde(default)]
    pub(crate) export: bool,
    /// Also adds the content to a traced request's span, by these conventions.
    #[serde(default)]
    #[schemars(length(max = 2), extend("x-kubernetes-list-type" = "set"))]
    pub(crate) spans: Vec<SpanConvention>,
}

/// What happens when content cannot be stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum ContentOnFull {
    /// The request is served, and the oldest or the newest content is lost.
    #[default]
    Drop,
    /// The request is refused with 503, and no content is deleted before its time.
    Refuse,
}

/// The names of a span's attributes for content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum SpanConvention {
    /// The GenAI conventions, such as `gen_ai.input.messages`.
    OpenTelemetry,
    /// Such as `input.value` and `llm.input_messages.0.message.content`.
    OpenInference,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("ContentLog", TOLLGATE_GROUP, &["v1alpha1"], |spec| {
        Resource::ContentLog(Box::new(spec))
    })
    .with_crd(Crd { plural: "contentlogs", short_names: &[] })
}
