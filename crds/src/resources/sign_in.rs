//! SignIn: the OpenID Connect provider that people sign in with, and their roles.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Crd, Definition, definition_of_spec};
use super::text::{GatewayDuration, NameText, Pattern};
use super::{KeyReference, Resource, TOLLGATE_GROUP};
use crate::snapshot::Role;

/// Lets people sign in to the console, the admin API and the CLI with OpenID Connect. A cluster has at most one.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SignInSpec {
    /// The provider's issuer URL, exactly as in its tokens. Must use https, unless the host is a loopback address.
    #[schemars(length(min = 1, max = 253))]
    pub(crate) issuer: String,
    /// The ID of the client that is registered at the provider.
    #[serde(rename = "clientID")]
    #[schemars(length(min = 1, max = 253))]
    pub(crate) client_id: String,
    /// The Secret that holds the client secret. Omit it for a public client.
    pub(crate) client_secret_ref: Option<KeyReference>,
    /// The URL at which browsers reach the admin port, with any path prefix. The redirect URI is this URL followed by
    /// `/auth/callback`.
    #[schemars(length(min = 1, max = 253))]
    pub(crate) url: String,
    /// The scopes to request in addition to `openid`. Defaults to `email` and `profile`, and `groups` if the provider
    /// offers it. At most 16.
    #[schemars(length(max = 16))]
    pub(crate) scopes: Option<Vec<NameText>>,
    /// Whether the CLI requests the scope `offline_access` if the provider offers it. Defaults to true.
    pub(crate) offline_access: Option<bool>,
    /// The claims that describe a person.
    #[serde(default)]
    pub(crate) claims: ClaimNames,
    /// Assigns roles. A person who matches no rule cannot sign in. From 1 to 256.
    #[schemars(length(min = 1, max = 256))]
    pub(crate) roles: Vec<RoleRuleSpec>,
    /// How long a token is valid before the provider is asked again, from 10s to 24h. Defaults to 1h.
    pub(crate) token_lifetime: Option<GatewayDuration>,
    /// The max lifetime of the personal API keys and admin tokens that team admins and members create, from 1 to 3650
    /// days. Defaults to 90.
    #[schemars(range(min = 1, max = 3_650))]
    pub(crate) max_key_days: Option<u32>,
    /// Personal keys and tokens lapse unless the provider has confirmed their owner within this time, such as `7d`.
    /// They work again once the owner signs in. At least `tokenLifetime`. By default, they do not lapse.
    #[schemars(regex(pattern = "^[0-9]{1,5}[dhms]$"))]
    pub(crate) confirm_within: Option<String>,
    /// The time (RFC 3339) before which nothing lapses, so that people can first sign in once.
    #[schemars(extend("format" = "date-time"))]
    pub(crate) confirm_from: Option<String>,
}

/// Claim names. A dot selects a nested claim, unless a claim has the whole name.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ClaimNames {
    /// The user in budgets, the ledger and the audit log. People must not be able to change it. Defaults to `email`.
    pub(crate) user: Option<NameText>,
    /// The person's team, or a list of teams. Used for rules that name no team.
    pub(crate) team: Option<NameText>,
    /// The person's organization.
    pub(crate) organization: Option<NameText>,
    /// The person's groups or application roles. Defaults to `groups`.
    pub(crate) groups: Option<NameText>,
}

/// Gives a role to the people who match. A rule without `group` and `user` matches everybody.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RoleRuleSpec {
    /// One of the person's groups must match. `*` matches any sequence of characters.
    pub(crate) group: Option<Pattern>,
    /// The user must match. `*` matches any sequence of characters.
    pub(crate) user: Option<Pattern>,
    /// The role: admin, read-only, team-admin or member.
    pub(crate) role: Role,
    /// The team. `*` stands for the text that the only `*` in `group` matched. Defaults to the team claim.
    pub(crate) team: Option<NameText>,
    /// Lets these people read the prompts and responses that ContentLogs have stored, within this rule's role.
    #[serde(default)]
    pub(crate) read_content: bool,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("SignIn", TOLLGATE_GROUP, &["v1alpha1"], Resource::SignIn)
        .with_crd(Crd { plural: "signins", short_names: &[] })
}
