//! The MCP proxy: several MCP servers behind one path (Model Context Protocol, Streamable HTTP).
//!
//! ```text
//! request                   parses the message or the batch, decrypts the session
//! message                   finds the server that owns the tool, authorizes
//! the driver                admits tool calls
//!               dispatch ┬  handshake, lists, listen, notify    go to every server; `gather` skips slow ones
//!                        └  call                                goes to one server
//!
//! link ┬ transport    directly, if the client has its own session with the server, or both are stateless
//!      └ broker       otherwise, through a connection that the gateway owns
//! ```
//!
//! Whatever the gateway keeps or issues for a client belongs to one *principal* (see `link`). A client's session is
//! stored in its session ID (see `session`), so any node can serve it. `tollgate_api::mcp` parses and rewrites
//! messages.

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

mod authorization;
mod batch;
mod broker;
mod cache;
mod call;
pub mod connection;
mod context;
mod credentials;
mod dispatch;
mod endpoint;
mod gather;
mod handshake;
mod health;
mod link;
mod list_cache;
mod listen;
mod lists;
mod message;
mod naming;
mod notify;
mod relayed;
mod request;
mod response;
pub(crate) mod response_stream;
mod session;
mod sign_in;
mod state;
mod transport;
mod watchdog;

pub use endpoint::{EXPOSED_HEADERS, MetadataDocument};
pub use request::serve;
pub use response::ErrorFormat;
pub use state::{McpGateway, McpState};
