//! Admin tokens and roles: `/v1/tokens` and `/v1/me`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_crds::Role;

use crate::Extensible;

/// A token to create.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenSpec {
    /// A DNS label. Unless the caller is an admin, the name of their Consumer is put in front.
    pub name: String,
    pub role: Role,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub organization: Option<String>,
    pub team: Option<String>,
    pub user: Option<String>,
    /// Whether it may read logged content. Only admins can give this.
    // Older nodes reject this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schemars(!skip_serializing_if)]
    pub read_content: bool,
    /// When the token expires (RFC 3339).
    pub not_after: Option<String>,
}

/// A token that was just created.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct NewToken {
    pub name: String,
    /// The token. The cluster stores only its hash.
    pub token: String,
    pub not_after: Option<String>,
    /// Names the organization, team or user that is unknown, or that was read in another spelling.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// The tokens that the caller can see.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TokenList {
    pub tokens: Vec<TokenStatus>,
}

/// An admin token, without its value.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TokenStatus {
    pub name: String,
    #[serde(flatten)]
    pub grant: Grant,
    pub not_after_ms: Option<u64>,
}

/// The caller's role and scope.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Me {
    /// The name in the audit log, if it is verified.
    pub name: Option<String>,
    #[serde(flatten)]
    pub grant: Grant,
    /// The teams that a person can choose from when signing in.
    pub teams: Vec<String>,
    /// When a person's session ends, in Unix milliseconds.
    pub expires_ms: Option<u64>,
}

/// A role and its scope. A team admin always has a team, and a member always has a user.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Grant {
    /// The role.
    pub role: Extensible<Role>,
    /// The organization.
    pub organization: Option<String>,
    /// The team. Never contains `*`.
    pub team: Option<String>,
    /// The user. Never contains `*`.
    pub user: Option<String>,
    /// Whether it may read the logged content of the requests that its role sees.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub read_content: bool,
}

impl From<tollgate_crds::Grant> for Grant {
    fn from(grant: tollgate_crds::Grant) -> Self {
        let tollgate_crds::Grant { role, organization, team, user, read_content } = grant;
        Self { role: role.into(), organization, team, user, read_content }
    }
}
