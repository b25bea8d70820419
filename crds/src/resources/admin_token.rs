//! AdminToken: a token for the admin API that has a role.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Crd, Definition, definition_of_spec};
use super::text::NameText;
use super::{KeyReference, Resource, TOLLGATE_GROUP};
use crate::snapshot::Role;

/// A bearer token that gives Prometheus or a script a role in the admin API.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.secretRef) != has(self.hash)", "message": "must have exactly one of secretRef, hash"},
]))]
pub struct AdminTokenSpec {
    /// The role: admin, read-only, team-admin or member.
    pub(crate) role: Role,
    /// The organization of the Consumers that the token creates.
    pub(crate) organization: Option<NameText>,
    /// The team. Required for the role team-admin.
    pub(crate) team: Option<NameText>,
    /// The user that the token acts for. Required for the role member.
    pub(crate) user: Option<NameText>,
    /// Lets the token read the prompts and responses that ContentLogs have stored, within its role.
    #[serde(default)]
    pub(crate) read_content: bool,
    /// The Secret that holds the token. Exactly one of `secretRef` and `hash` must be set.
    pub(crate) secret_ref: Option<KeyReference>,
    /// The SHA-256 hash of the token, as `sha256:` followed by 64 lowercase hex digits.
    #[schemars(regex(pattern = r"^sha256:[0-9a-f]{64}$"))]
    #[schemars(extend("x-tollgate-secret" = "adminOnly"))]
    pub(crate) hash: Option<String>,
    /// The time (RFC 3339) at which the token expires. By default, it never expires.
    #[schemars(extend("format" = "date-time"))]
    pub(crate) not_after: Option<String>,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("AdminToken", TOLLGATE_GROUP, &["v1alpha1"], Resource::AdminToken)
        .with_crd(Crd { plural: "admintokens", short_names: &[] })
}
