//! Stored prompts and responses: `/v1/requests/{id}/content`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_logs::content::Header;

/// One page of a request's stored prompts and responses.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Content {
    /// Oldest first. A batch or a Realtime session has many.
    pub entries: Vec<Entry>,
    /// The value of `skip` for the next page. Null on the last.
    pub next: Option<usize>,
    /// Whether the request has more content than can be read here.
    pub is_incomplete: bool,
}

/// One stored prompt or response.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Entry {
    #[serde(flatten)]
    pub header: Header,
    /// As it was sent, after masking.
    pub body: String,
    /// The same as OpenTelemetry's GenAI messages.
    #[schemars(with = "Vec<serde_json::Map<String, serde_json::Value>>")]
    pub messages: Vec<Message>,
}

/// One message of a conversation, as `tollgate_api::transcript` reads it from a body.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Message {
    /// `system`, `user`, `assistant` or `tool`.
    pub role: String,
    pub parts: Vec<Part>,
    /// Set for a response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finish_reason: Option<String>,
}

/// A part of a message. Its type decides which of the other fields it has.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Part {
    /// `text`, `reasoning`, `tool_call` or `tool_call_response`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The text or the reasoning.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content: Option<String>,
    /// The ID of a tool call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The name of the called tool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The arguments of a tool call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub arguments: Option<String>,
    /// The result of a tool call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response: Option<String>,
}
