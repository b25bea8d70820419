//! The MCP proxy: several MCP servers behind one path (Model Context Protocol, Streamable HTTP).
//!
//! ```text
//! route step    request    parse the message, open the session, find the server that owns the tool
//! admit step               tool calls only
//! forward step  dispatch ┬ all: initialize, lists and notifications go to every server
//!                        └ one: calls go to one server, and `flow` relays its response
//! ```
//!
//! A client's session is stored entirely in its id (`state`), so every node can serve it. `stdio` runs local servers.
//! `tollgate_api::mcp` parses and writes the messages.

mod all;
mod call;
mod dispatch;
mod endpoint;
mod flow;
mod greet;
mod lists;
mod one;
mod questions;
mod request;
mod response;
mod state;
pub(crate) mod stdio;
mod talk;
mod visit;

pub(crate) use endpoint::{MetadataDocument, check_origin};
pub(crate) use flow::Flow;
pub(crate) use request::McpRequest;
pub(crate) use response::ErrorFormat;
pub(crate) use state::McpState;
