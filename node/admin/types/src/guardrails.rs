//! The test of a text against the Guardrails: `/v1/guardrails/test`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The path of the test.
pub const PATH: &str = "/v1/guardrails/test";

/// A text to test.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TestRequest {
    /// The text.
    pub text: String,
    /// The Guardrails, as `name` or `namespace/name`. `*` is a wildcard. Defaults to all.
    #[serde(default)]
    pub guardrail: Option<String>,
    /// Applies the rules for responses instead of those for requests.
    #[serde(default)]
    pub response: bool,
    /// Tests the text as a tool's result instead of a user's message or a model's output.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tool_result: bool,
}

/// What each Guardrail does with the text.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TestReport {
    pub guardrails: Vec<GuardrailReport>,
}

/// What one Guardrail does with the text.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GuardrailReport {
    pub name: String,
    pub findings: Vec<Found>,
    /// The rules whose service has objected to the whole text, has failed, or was not asked.
    pub notes: Vec<String>,
    /// The error that a client would get.
    pub refused: Option<String>,
    /// The text as it would be passed on, if it changes. A caller's placeholders have other digits.
    pub masked: Option<String>,
}

/// A part of the text that a rule has matched.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Found {
    pub rule: String,
    /// `Block`, `Mask`, `Withhold` or `Monitor`.
    pub action: String,
    /// The word in its placeholder.
    pub label: String,
    /// Counted from 1.
    pub line: usize,
    pub text: String,
}
