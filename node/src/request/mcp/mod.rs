//! The MCP proxy: several MCP servers behind one path (Model Context Protocol, Streamable HTTP).
//!
//! ```text
//! route step    request    parses the message, decrypts the session, finds the server that owns the tool
//! admit step               applies to tool calls only
//! forward step  dispatch ┬ fan_out        sends initialize, lists and notifications to every server
//!                        └ single_server  sends a call to one server; `interactive` handles requests for input
//!
//! shared        context          selects servers and authorizes the client
//!               handshake        negotiates the protocol with each server
//!               server_request   builds and sends the HTTP request
//!               response_stream  relays the response to the client
//! ```
//!
//! A client's session is stored entirely in its session ID (see `state`), so any node can serve it. `stdio` runs local
//! servers. `tollgate_api::mcp` parses and serializes the messages.

mod context;
mod dispatch;
mod endpoint;
mod fan_out;
mod handshake;
mod interactive;
mod list_cache;
mod pending_calls;
mod request;
mod response;
mod response_stream;
mod server_request;
mod single_server;
mod state;
pub(crate) mod stdio;

pub(crate) use endpoint::{MetadataDocument, check_origin};
pub(crate) use request::McpRequest;
pub(crate) use response::ErrorFormat;
pub(crate) use response_stream::McpStream;
pub(crate) use state::McpState;
