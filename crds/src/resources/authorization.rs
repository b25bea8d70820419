//! The `authorization` of a SecurityPolicy (Envoy Gateway). An unknown condition makes the policy invalid.

use schemars::JsonSchema;
use serde::Deserialize;

use super::mcp_route::{ActionSpec, McpClaim};
use super::text::HeaderName;

/// Allows or denies requests. The first rule that matches applies.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct AuthorizationSpec {
    /// The action if no rule matches. Defaults to Deny.
    pub(crate) default_action: Option<ActionSpec>,
    /// The rules, in order.
    #[serde(default)]
    pub(crate) rules: Vec<AuthorizationRule>,
}

/// An action, and the requests that it applies to.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct AuthorizationRule {
    /// A name for people to read.
    #[expect(dead_code, reason = "clients are not told which rule has refused them")]
    pub(crate) name: Option<String>,
    /// The action.
    pub(crate) action: ActionSpec,
    /// Conditions on the operation.
    pub(crate) operation: Option<OperationSpec>,
    /// Conditions on the client, which must all match.
    pub(crate) principal: PrincipalSpec,
}

/// Conditions on the operation.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct OperationSpec {
    /// The request must have one of these methods.
    #[schemars(length(min = 1, max = 16), inner(regex(pattern = "^[A-Z]+$")))]
    pub(crate) methods: Vec<String>,
}

/// Conditions on the client.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("minProperties" = 1))]
pub(crate) struct PrincipalSpec {
    /// The client's address must be in one of these ranges.
    #[serde(rename = "clientCIDRs")]
    #[schemars(length(min = 1))]
    pub(crate) client_cidrs: Option<Vec<String>>,
    /// Headers that must all match.
    #[schemars(length(min = 1, max = 256))]
    pub(crate) headers: Option<Vec<HeaderPrincipal>>,
    /// Conditions on the client's token.
    pub(crate) jwt: Option<JwtPrincipal>,
}

/// A condition on a header.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HeaderPrincipal {
    /// Name of the header.
    pub(crate) name: HeaderName,
    /// The header must have one of these values.
    #[schemars(length(min = 1, max = 256))]
    #[schemars(extend("x-tollgate-secret" = "value"))]
    pub(crate) values: Vec<String>,
}

/// Conditions on a verified token.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.scopes) || has(self.claims)", "message": "must have at least one of scopes, claims"},
]))]
pub(crate) struct JwtPrincipal {
    /// Name of the policy's JWT provider that must have verified the token.
    pub(crate) provider: String,
    /// Claims that must all match.
    #[schemars(length(min = 1, max = 16))]
    pub(crate) claims: Option<Vec<McpClaim>>,
    /// Scopes that the token must all have.
    #[schemars(length(min = 1, max = 16))]
    pub(crate) scopes: Option<Vec<String>>,
}
