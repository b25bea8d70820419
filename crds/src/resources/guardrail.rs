//! Guardrail: what requests and responses must not contain, and what happens if they do.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use schemars::JsonSchema;
use serde::Deserialize;
use tollgate_guardrails::Scanner;

use super::consumer::KeyReference;
use super::definition::{Crd, Definition, definition_of_spec};
use super::text::{GatewayDuration, NameText, ObjectName, Untyped};
use super::{BudgetMatch, Resource, TOLLGATE_GROUP};
use crate::problem::FieldError;

/// A Guardrail's compiled scanners: the first for requests, and the second for responses. [`GuardrailSpec`] caches
/// them, so that they are not built again when an unrelated resource changes.
pub(crate) type Scanners = [Option<Arc<Scanner>>; 2];

/// Blocks, masks or reports content of requests and responses. While it is invalid, the requests that it matches are refused.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GuardrailSpec {
    /// Selects the requests, as in a Budget. Defaults to all. A call that names no model, such as an upload, matches any
    /// `models`.
    #[serde(default, rename = "match")]
    pub(crate) covers: BudgetMatch,
    /// From 1 to 32 rules. All of them apply.
    #[schemars(length(min = 1, max = 32))]
    pub(crate) rules: Vec<GuardrailRuleSpec>,
    /// Kept, because a change of any route compiles all Guardrails again.
    #[serde(skip)]
    pub(crate) scanners: OnceLock<Result<Scanners, FieldError>>,
}

/// One rule. It has either `service`, or any of `detect`, `patterns` and `words`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct GuardrailRuleSpec {
    /// The name in logs, metrics and errors.
    pub(crate) name: NameText,
    /// Built-in detectors.
    #[serde(default)]
    #[schemars(length(max = 8), extend("x-kubernetes-list-type" = "set"))]
    pub(crate) detect: Vec<DetectorName>,
    /// Regular expressions. At most 256.
    #[serde(default)]
    #[schemars(length(max = 256), inner(length(min = 1, max = 4096)))]
    pub(crate) patterns: Vec<String>,
    /// Whole words or phrases, in any case. At most 10,000.
    #[serde(default)]
    #[schemars(length(max = 10_000), inner(length(min = 1, max = 256)))]
    pub(crate) words: Vec<String>,
    /// Regular expressions. A value that one of them matches in full is allowed. At most 256.
    #[serde(default)]
    #[schemars(length(max = 256), inner(length(min = 1, max = 4096)))]
    pub(crate) except: Vec<String>,
    /// An external check.
    pub(crate) service: Option<GuardrailServiceSpec>,
    /// What happens to a finding. Defaults to Block.
    #[serde(default)]
    pub(crate) action: GuardrailAction,
    /// What the rule reads. Defaults to Requests.
    #[serde(default)]
    pub(crate) apply_to: ApplyTo,
    /// The texts that the rule reads. Defaults to all except Parameter.
    #[serde(default)]
    #[schemars(length(max = 9), extend("x-kubernetes-list-type" = "set"))]
    pub(crate) roles: Vec<RoleName>,
    /// Puts masked values back in responses, and gives them to MCP tools.
    #[serde(default)]
    pub(crate) restore: bool,
    /// What happens to content that cannot be read or masked, such as images, signed thinking, and a value in a PDF. Defaults to Allow.
    #[serde(default)]
    pub(crate) unreadable: Unreadable,
}

/// A built-in detector.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) enum DetectorName {
    /// Credentials of common vendors, and private keys.
    Secrets,
    /// Passwords and keys that only their name shows to be one.
    Passwords,
    /// E-mail addresses.
    Email,
    /// Phone numbers.
    Phone,
    /// Payment card numbers.
    CreditCard,
    /// International bank account numbers.
    Iban,
    /// US social security numbers.
    UsSsn,
    /// IPv4 and IPv6 addresses.
    IpAddress,
}

/// What a text is for.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
pub(crate) enum RoleName {
    /// The instructions of the application.
    System,
    /// A user's message, or the input of a model that does not chat.
    User,
    /// What a model has written.
    Assistant,
    /// The name, description or schema of a tool.
    ToolDefinition,
    /// The name or the arguments of a tool that is called.
    ToolCall,
    /// What a tool has returned, including files.
    ToolResult,
    /// An attached or uploaded file.
    File,
    /// Metadata, and all text on HTTPRoutes.
    Other,
    /// What the provider needs unchanged, such as a setting or the URL of an image.
    Parameter,
}

/// What a rule does with a finding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum GuardrailAction {
    /// Refuses the request, or ends the response.
    #[default]
    Block,
    /// Replaces the value with a placeholder.
    Mask,
    /// Replaces a whole tool result with a notice, and masks a value anywhere else.
    Withhold,
    /// Only logs it.
    Monitor,
}

/// What a rule reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum ApplyTo {
    /// What clients send.
    #[default]
    Requests,
    /// What clients receive.
    Responses,
    /// Both.
    Both,
}

/// What happens to content that a rule cannot read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum Unreadable {
    /// It passes, and the log says so.
    #[default]
    Allow,
    /// Images pass, and all other such content is blocked.
    AllowImages,
    /// It is blocked.
    Block,
}

/// An external check. It has either `url` or `backend`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct GuardrailServiceSpec {
    /// Its API.
    #[serde(rename = "type")]
    pub(crate) api: ServiceApi,
    /// Its base URL.
    #[schemars(length(min = 1, max = 2048))]
    #[schemars(extend("x-tollgate-secret" = "url"))]
    pub(crate) url: Option<String>,
    /// The Secret with the key for `url`. It is sent as `x-api-key` to a Generic service, and otherwise as a bearer token.
    pub(crate) api_key_ref: Option<KeyReference>,
    /// An AIServiceBackend in this namespace, whose address, TLS settings and credentials are used.
    pub(crate) backend: Option<ObjectName>,
    /// The labels of the service at `url`, for the `limitedTo.backendLabels` of callers. At most 32.
    #[serde(default)]
    #[schemars(extend("maxProperties" = 32))]
    pub(crate) labels: BTreeMap<String, NameText>,
    /// The time for all calls about one body or window, up to 60s. Defaults to 10s.
    pub(crate) timeout: Option<GatewayDuration>,
    /// Lets content pass if the service fails.
    #[serde(default)]
    pub(crate) fail_open: bool,
    /// Generic: sent as `additional_provider_specific_params`.
    #[serde(default)]
    #[schemars(extend("x-tollgate-secret" = "value"))]
    pub(crate) parameters: BTreeMap<String, Untyped>,
    /// Presidio: the language. Defaults to `en`.
    pub(crate) language: Option<NameText>,
    /// Presidio: the entity types. Defaults to all. At most 256.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub(crate) entities: Vec<NameText>,
    /// Presidio: the min score. Defaults to 40.
    #[schemars(range(min = 0, max = 100))]
    pub(crate) score_threshold_percent: Option<u8>,
    /// Bedrock: the guardrail's ID or ARN.
    #[schemars(length(min = 1, max = 2048), pattern(r"^[A-Za-z0-9:/.-]+$"))]
    pub(crate) guardrail_identifier: Option<String>,
    /// Bedrock: a number in quotes, or `DRAFT`.
    #[schemars(length(min = 1, max = 8), pattern(r"^([1-9][0-9]*|DRAFT)$"))]
    pub(crate) guardrail_version: Option<String>,
    /// OpenAIModeration: the model. Defaults to `omni-moderation-latest`.
    pub(crate) model: Option<NameText>,
    /// OpenAIModeration: the categories that count. Defaults to all. At most 64.
    #[serde(default)]
    #[schemars(length(max = 64))]
    pub(crate) categories: Vec<NameText>,
}

/// The API of an external check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum ServiceApi {
    /// LiteLLM's generic guardrail API.
    Generic,
    /// Presidio's analyzer.
    Presidio,
    /// Amazon Bedrock's ApplyGuardrail.
    Bedrock,
    /// OpenAI's moderation API.
    #[serde(rename = "OpenAIModeration")]
    Moderation,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("Guardrail", TOLLGATE_GROUP, &["v1alpha1"], |spec| Resource::Guardrail(Box::new(spec)))
        .with_crd(Crd { plural: "guardrails", short_names: &[] })
}
