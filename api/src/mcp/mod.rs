//! Model Context Protocol (MCP): presents several MCP servers to clients as one.
//!
//! Messages are forwarded unchanged, except for the names and IDs that must identify a server. The protocol's types are
//! not modelled here, so fields from later versions are forwarded too.
//!
//! ```text
//! client ─ Message ─ Naming::rewrite_for_server ─▶ server
//! client ◀ Relay ─── Naming::rewrite_for_client ── server     merge: combines the results of several servers
//! ```

mod error;
mod event_cursor;
mod fields;
mod merge;
mod message;
mod naming;
mod relay;

pub use error::{JsonRpcError, REFUSED, UNKNOWN_METHOD};
pub use event_cursor::EventCursor;
pub use fields::Fields;
pub use merge::{Page, discover_result, initialize_result, merge_pages};
pub use message::{Kind, Message, is_same_id};
pub use naming::{Naming, Subject};
pub use relay::{ACKNOWLEDGED, Block, LISTEN, Reader, Relay};

/// The `_meta` key for the protocol version of a stateless request.
pub const VERSION_META: &str = "io.modelcontextprotocol/protocolVersion";
/// The `_meta` key for the client's capabilities.
pub const CAPABILITIES_META: &str = "io.modelcontextprotocol/clientCapabilities";
/// The `_meta` key for the client's name and version.
pub const CLIENT_META: &str = "io.modelcontextprotocol/clientInfo";
/// The newest version, and the first without sessions.
pub const STATELESS: &str = "2026-07-28";
/// The supported versions that use sessions, newest first.
pub const SESSION_VERSIONS: [&str; 3] = ["2025-11-25", "2025-06-18", "2025-03-26"];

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
