//! What the metrics and logs know about an MCP message.

use std::time::Duration;

use serde_json::value::RawValue;

/// The details of an MCP message that are used in metrics and logs.
#[derive(Debug, Default)]
pub struct McpMessageInfo {
    /// The method, such as `tools/call`, or `response` for a response to a server's request.
    pub method: String,
    /// The JSON-RPC ID, which an error response repeats.
    pub id: Option<Box<RawValue>>,
    /// The number of progress notifications that were relayed to the client.
    pub progress: u64,
    /// The server's error, for the request log.
    pub error: Option<String>,
    /// The client's message, unless it is large. It is kept to check whether the server's error quotes it.
    pub request: Option<Vec<u8>>,
    /// The capabilities declared in `initialize`, each with its server, or `None` for the client.
    pub capabilities: Vec<(Option<String>, &'static str)>,
    /// The servers that were initialized, and how long each took.
    pub initialized: Vec<(String, Duration)>,
}
