//! The end of a person's access: `/v1/users/offboard`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::revocation::RevocationReport;

/// The person whose access is to end.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OffboardRequest {
    /// The user as in the ledger, usually an e-mail address. Case is ignored.
    pub user: String,
    /// Also revoke the service keys and tokens that the user has created.
    #[serde(default)]
    pub revoke_service_keys: bool,
    /// Let the user sign in again. Their old sessions, keys and tokens stay invalid.
    #[serde(default)]
    pub undo: bool,
}

/// The result of an offboarding, or of undoing one.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OffboardResult {
    pub user: String,
    /// False after `undo`.
    pub offboarded: bool,
    #[serde(flatten)]
    pub credentials: Credentials,
    pub warnings: Vec<String>,
    pub revocation: RevocationReport,
}

/// What has happened to the keys and tokens of an offboarded user.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Credentials {
    /// The keys that this request has revoked.
    pub revoked_keys: Vec<String>,
    /// The tokens that this request has deleted.
    pub deleted_tokens: Vec<String>,
    /// The keys that the user has created for others. They still work.
    pub service_keys: Vec<String>,
    /// The tokens that the user has created for others. They still work.
    pub service_tokens: Vec<String>,
    /// The MCP servers for which this request has deleted the user's tokens.
    pub mcp_connections: Vec<String>,
}

impl Credentials {
    /// Whether the user has no key and no token.
    pub fn is_empty(&self) -> bool {
        [
            &self.revoked_keys,
            &self.deleted_tokens,
            &self.service_keys,
            &self.service_tokens,
            &self.mcp_connections,
        ]
        .iter()
        .all(|names| names.is_empty())
    }
}
