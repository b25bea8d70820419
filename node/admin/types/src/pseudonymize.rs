//! The replacement of a person's names: `/v1/ledger/pseudonymize`.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The person to pseudonymize.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PseudonymizeRequest {
    /// The person's exact names as a user, end user, consumer or API key.
    #[schemars(with = "Vec<String>")]
    pub names: BTreeSet<String>,
    /// Without this, nothing is changed, and the response tells which rows would be.
    #[serde(default)]
    pub confirm: bool,
}

/// What was changed, or what would be changed with `confirm`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PseudonymizeReport {
    pub confirmed: bool,
    /// The pseudonym that replaces each name where it is that of a user, an end user or a key.
    pub pseudonyms: BTreeMap<String, String>,
    /// The person's consumers under their real names, including those that were deleted but still have ledger rows.
    #[schemars(with = "Vec<String>")]
    pub consumers: BTreeSet<String>,
    /// The number of ledger rows that named the person.
    pub rows: u64,
    /// The number of segments, which are the ledger's files, that had such rows.
    #[serde(rename = "volumes")]
    pub segments: usize,
    /// The incidents that named the person. Null without `confirm`.
    pub incidents: Option<u64>,
    /// The records of the request log that named the person. Null without `confirm`.
    pub requests: Option<u64>,
    /// The person's prompts and responses that were erased. Null without `confirm`.
    pub content: Option<u64>,
    /// The MCP servers for which the person's tokens were deleted. Empty without `confirm`.
    pub mcp_connections: Vec<String>,
    /// The nodes, regions and segments for which the operation must be repeated.
    pub unreached: Vec<String>,
    /// The nodes that have stopped cleanly. Each changes its logs when it starts, before it shows any of them.
    pub stopped: Vec<String>,
    /// Those of `consumers` that still exist as resources. Their next requests are recorded under the real names.
    pub configured: Vec<String>,
    /// A sentence for each name that matches nobody, and for each MCP server that has not revoked its tokens.
    pub warnings: Vec<String>,
    /// The places that the operation never changes.
    pub out_of_scope: Vec<String>,
}
