//! JSON-RPC errors.
//!
//! The stateless protocol is MCP 2026-07-28, which has no sessions. It ties some error codes to an HTTP status.

use http::StatusCode;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::fields::Fields;
use super::message::Message;

/// The gateway refused the request. JSON-RPC reserves -32000 to -32099 for server errors.
pub const REFUSED: i64 = -32_000;
/// The method is not known.
pub const UNKNOWN_METHOD: i64 = -32_601;
const PARSE_ERROR: i64 = -32_700;
const INVALID_REQUEST: i64 = -32_600;
const INVALID_PARAMS: i64 = -32_602;
/// A header does not match the body (MCP 2026-07-28).
pub const HEADER_MISMATCH: i64 = -32_020;
/// The client has not declared a capability that the request needs (MCP 2026-07-28).
const MISSING_CAPABILITY: i64 = -32_021;
/// The protocol version is not supported (MCP 2026-07-28).
const UNSUPPORTED_VERSION: i64 = -32_022;

/// Whether a response means that the server rejected the request without running it.
/// That is so for errors about the request's syntax, method, parameters, headers or protocol version.
pub(super) fn is_rejection(response: &Message) -> bool {
    if let Some(code) = response.error_code() {
        // The codes with a status of their own include those about headers, capabilities and the protocol version.
        return [PARSE_ERROR, INVALID_REQUEST, UNKNOWN_METHOD, INVALID_PARAMS].contains(&code)
            || stateless_status(code) != StatusCode::OK;
    }
    // The official SDKs report these as tool results: `McpServer` in `@modelcontextprotocol/sdk`, and `ToolManager` and
    // `Server.call_tool` in the Python package `mcp`.
    let Some(text) = tool_error_text(response) else { return false };
    let text = text.strip_prefix("MCP error -32602: ").unwrap_or(&text);
    text.starts_with("Unknown tool: ")
        || text.starts_with("MCP error -32601: Tool ")
        || text.starts_with("Input validation error: ")
        || (text.starts_with("Tool ") && (text.ends_with(" not found") || text.ends_with(" disabled")))
}

/// The text of the first content block of a result that has `isError` set.
fn tool_error_text(response: &Message) -> Option<String> {
    let result = response.result_fields()?;
    if result.get("isError")?.get() != "true" {
        return None;
    }
    let content = result.list("content")?;
    Fields::read(content.first()?)?.text("text")
}

/// The HTTP status that the stateless protocol requires for an error code.
pub fn stateless_status(code: i64) -> StatusCode {
    match code {
        UNKNOWN_METHOD => StatusCode::NOT_FOUND,
        HEADER_MISMATCH | MISSING_CAPABILITY | UNSUPPORTED_VERSION => StatusCode::BAD_REQUEST,
        _ => StatusCode::OK,
    }
}

/// A JSON-RPC error with its HTTP status.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonRpcError {
    /// The HTTP status, for clients that do not read the body.
    pub status: StatusCode,
    /// The JSON-RPC error code.
    pub code: i64,
    /// A description of the error, which a person or a language model may read.
    pub message: String,
    /// Machine-readable details.
    pub data: Option<Value>,
}

impl JsonRpcError {
    /// An error with any status and code.
    pub fn new(status: StatusCode, code: i64, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into(), data: None }
    }

    /// The body is not valid JSON.
    pub(super) fn parse_error(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, PARSE_ERROR, message)
    }

    /// The body is not a valid JSON-RPC message.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, INVALID_REQUEST, message)
    }

    /// A parameter is missing or names something that does not exist. The protocol requires HTTP status 200 for this.
    pub fn invalid_params(message: impl Into<String>) -> Self {
        Self::new(StatusCode::OK, INVALID_PARAMS, message)
    }

    /// A header does not match the body.
    pub fn header_mismatch(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, HEADER_MISMATCH, message)
    }

    /// The method does not exist. The stateless protocol requires HTTP status 404 for this.
    pub fn unknown_method(method: &str, is_stateless: bool) -> Self {
        let status = if is_stateless { StatusCode::NOT_FOUND } else { StatusCode::OK };
        Self::new(status, UNKNOWN_METHOD, format!("Method not found: {method}"))
    }

    /// The requested protocol version is not supported.
    pub fn unsupported_version(requested: &str, supported: &[String]) -> Self {
        let data = json!({"requested": requested, "supported": supported});
        let message = "Unsupported protocol version";
        Self { data: Some(data), ..Self::new(StatusCode::BAD_REQUEST, UNSUPPORTED_VERSION, message) }
    }

    /// Encodes the error response to request `id`.
    pub fn to_json(&self, id: Option<&RawValue>) -> Vec<u8> {
        let mut error = json!({"code": self.code, "message": self.message});
        if let Some(data) = &self.data {
            error["data"] = data.clone();
        }
        let id = id.map_or("null", RawValue::get);
        format!(r#"{{"jsonrpc":"2.0","id":{id},"error":{error}}}"#).into_bytes()
    }
}
