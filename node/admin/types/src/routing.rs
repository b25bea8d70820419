//! The backends that serve each model name: `/v1/routing`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub const PATH: &str = "/v1/routing";

/// One page of the model names, sorted.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RoutingList {
    pub models: Vec<ModelRouting>,
    /// The number of entries on all pages.
    pub total: usize,
    /// The value of `after` for the next page. Omitted on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A name that clients can request, in one rule of a route.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ModelRouting {
    /// A `*` matches any text.
    pub name: String,
    /// The AIGatewayRoute, as `NAMESPACE/NAME`.
    pub route: String,
    /// `api`, `files`, `kubernetes` or `environment`.
    pub source: String,
    pub is_editable: bool,
    /// In the order of their priority.
    pub targets: Vec<TargetStatus>,
}

/// A backend that serves a name.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TargetStatus {
    pub backend: String,
    pub namespace: String,
    /// The name that is sent to the backend. Null if it is the requested one.
    pub model: Option<String>,
    pub priority: u32,
    pub weight: u32,
    /// `unknown`, `healthy`, `degraded` or `down`.
    pub health: String,
    pub is_disabled: bool,
}

/// The backends that should serve a name.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoutingRequest {
    pub name: String,
    /// An empty list removes the name.
    pub targets: Vec<RoutingTarget>,
}

/// A backend that should serve a name.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RoutingTarget {
    pub backend: String,
    pub namespace: Option<String>,
    /// The name to send to the backend. The default is the requested one.
    pub model: Option<String>,
    /// Lower numbers are tried first. The default is 0.
    pub priority: u32,
    /// The share of requests among the targets of one priority. The default is 1.
    pub weight: Option<u32>,
}
