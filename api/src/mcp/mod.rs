//! Model Context Protocol (MCP): presents several MCP servers to clients as one.
//!
//! Messages are forwarded unchanged, except for the names and IDs that must identify a server. The protocol's types are
//! not modelled here, so fields from later versions are forwarded too.
//!
//! ```text
//! client ─ Message ─ Subject::write_to ──────────▶ server
//! client ◀ Relay ─── Naming::rewrite_for_client ── server     merge: combines the results of several servers
//! ```

mod error;
mod event_cursor;
mod fields;
mod merge;
mod message;
mod naming;
mod param_headers;
mod relay;
mod revisions;
mod tasks;

pub use error::{HEADER_MISMATCH, JsonRpcError, REFUSED, UNKNOWN_METHOD, stateless_status};
pub use event_cursor::EventCursor;
pub use fields::Fields;
pub use merge::{Page, discover_result, initialize_result, merge_pages, remove_task_list};
pub use message::{Kind, Message, is_same_id};
pub use naming::{Naming, Subject};
pub use param_headers::ParamHeaders;
pub use relay::{ACKNOWLEDGED, Block, LISTEN, Outcome, Reader, Relay, SUBSCRIPTION_META, TaskIdMapper};
pub use revisions::{add_stateless_fields, add_stateless_meta, downgrade_content, remove_stateless_meta};
pub use tasks::rewrite_related_task;

/// The `_meta` key for the protocol version of a stateless request.
pub const VERSION_META: &str = "io.modelcontextprotocol/protocolVersion";
/// The `_meta` key for the client's capabilities.
pub const CAPABILITIES_META: &str = "io.modelcontextprotocol/clientCapabilities";
/// The `_meta` key for the client's name and version.
pub const CLIENT_META: &str = "io.modelcontextprotocol/clientInfo";
/// The `_meta` key for the lowest log level that a stateless client wants to receive.
pub const LOG_LEVEL_META: &str = "io.modelcontextprotocol/logLevel";
/// The newest version, and the first without sessions.
pub const STATELESS: &str = "2026-07-28";
/// The supported versions that use sessions, newest first.
pub const SESSION_VERSIONS: [&str; 4] = ["2025-11-25", "2025-06-18", BATCHING, "2024-11-05"];
/// The only version with JSON-RPC batches. It is also the version of a request that names none.
pub const BATCHING: &str = "2025-03-26";

/// Whether a protocol version is stateless. Versions are dates, so they compare as strings.
pub fn is_stateless(version: &str) -> bool {
    version >= STATELESS
}

/// The result member that contains the entries of a list method, or `None` for other methods.
pub fn list_member(method: &str) -> Option<&'static str> {
    match method {
        "tools/list" => Some("tools"),
        "prompts/list" => Some("prompts"),
        "resources/list" => Some("resources"),
        "resources/templates/list" => Some("resourceTemplates"),
        _ => None,
    }
}
