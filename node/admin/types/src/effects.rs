//! What callers would notice of a change to the configuration.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The effects of a change, as a dry run predicts them.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Effects {
    /// The effects as sentences, including those on budgets.
    pub summary: Vec<String>,
    /// The model names and patterns that would be served, and are not now.
    pub models_added: Vec<String>,
    pub models_removed: Vec<String>,
    /// The first 1,000 losses of access.
    pub lost_access: Vec<LostAccess>,
    /// The number of all losses.
    pub lost_access_total: usize,
    /// The policies that would stop applying to some requests.
    pub lifted_policies: Vec<LiftedPolicy>,
    pub replay: Replay,
}

/// A policy that would not apply to requests that it covers now, or to a new model, alias or key that extends them.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LiftedPolicy {
    /// Such as `Budget default/monthly`.
    pub policy: String,
    /// Whether the change edits or deletes the policy itself.
    pub is_edited: bool,
    /// Up to five things that it would not apply to, such as `the key default/bob/laptop`.
    pub from: Vec<String>,
    /// The number of all such things.
    pub total: usize,
}

/// Something that a caller could no longer do.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LostAccess {
    /// A Consumer as `namespace/name`, or `anonymous`.
    pub caller: String,
    /// Such as `the key laptop` or `the model gpt-5`.
    pub loses: String,
}

/// The requests that were served in the last hour, judged under the new configuration.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Replay {
    pub judged: usize,
    /// The requests about which the request log says too little, such as those that were routed by a header.
    pub not_judged: usize,
    /// Why some requests of the last hour are missing.
    pub gaps: Vec<String>,
    /// The largest group first.
    pub refusals: Vec<PredictedRefusal>,
}

/// Requests of one team, or of a caller without a team, that would be refused for the same reason.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PredictedRefusal {
    pub team: Option<String>,
    /// Set if the caller has no team.
    pub consumer: Option<String>,
    pub requests: usize,
    pub status: u16,
    pub reason: String,
}
