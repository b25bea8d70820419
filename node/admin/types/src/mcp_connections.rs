//! A person's own connections to MCP servers: `/v1/mcp-connections`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub const PATH: &str = "/v1/mcp-connections";
pub const DISCONNECT_PATH: &str = "/v1/mcp-connections/disconnect";

/// The MCP servers at which the caller can sign in. It is empty unless the caller has signed in as a person.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpConnectionList {
    pub connections: Vec<McpConnection>,
}

/// A server, and whether the caller is connected to it.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpConnection {
    pub id: String,
    pub name: String,
    pub url: String,
    /// The page at which the caller connects. Null if the server is no longer configured.
    pub connect_url: Option<String>,
    /// When the caller connected, in Unix milliseconds. Null if they have not.
    pub connected_ms: Option<u64>,
    /// Whether the caller must connect again.
    pub expired: bool,
    /// The scopes that were requested.
    pub scopes: Vec<String>,
}

/// The connection to end.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct McpDisconnectRequest {
    /// The connection's `id`.
    pub id: String,
}

/// The connections whose tokens were deleted.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpDisconnection {
    /// The names of their servers.
    pub servers: Vec<String>,
    /// A sentence for each server that has not revoked the tokens.
    pub warnings: Vec<String>,
}
