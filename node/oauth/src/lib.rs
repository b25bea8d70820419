//! Tollgate as an OAuth client of MCP servers (MCP 2026-07-28, Authorization). Each user signs in once to each server.
//! The result is a *grant*: that user's tokens, encrypted in the replicated state.
//!
//! ```text
//! link ─▶ consent ─▶ discovery ─▶ registration ─▶ the provider's page ─▶ consent ─▶ store
//! tool call ─▶ refresh ─▶ store: claim ─▶ provider ─▶ store: finish
//! ```
//!
//! The *provider* is the MCP server's authorization server. Whatever it or the MCP server says is untrusted, and every
//! request to them goes through `fetch`.

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

mod challenge;
mod connections;
mod consent;
mod discovery;
mod error;
mod fetch;
mod grant;
mod link;
mod provider;
mod refresh;
mod registration;
mod store;
mod user;

pub use challenge::Challenge;
pub use connections::{Connection, Disconnected};
pub use consent::Callback;
pub use error::Error;
pub use link::{CALLBACK_PATH, CLIENT_METADATA_PATH, CONNECT_PATH, Link, server_id};
pub use registration::client_metadata;
pub use store::Grants;
pub use user::User;
