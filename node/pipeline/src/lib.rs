//! The request pipeline. A protocol turns its wire format into [`call::Call`]s, and the [`driver`] runs the steps:
//!
//! ```text
//! accept → authenticate → inspect → authorize → route → admit → translate → send ⇄ relay → settle
//!  body     key or JWT     extAuth   limitedTo   rule    reserve  dialect     backend bytes   ledger
//! ```
//!
//! The steps are private. They import the shared types, such as `call` and `billing`, and not each other. Only `relay`
//! imports `settle`, because the response body owns the reservation and every permit until its last byte.

#![warn(warnings)]
#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

pub mod accept;
pub mod admit;
mod authenticate;
mod authorize;
mod billing;
pub mod call;
mod detach;
pub mod dispatch;
pub mod driver;
pub mod gateway;
mod headers;
pub mod history;
mod inspect;
pub mod jobs;
pub mod mcp;
pub mod objects;
pub mod peer;
mod pools;
pub mod protocols;
pub mod quota;
pub mod refusal;
mod relay;
mod retry;
pub mod route;
mod send;
mod settle;
pub mod shared_health;
mod timeouts;
mod translate;

/// Calls an identity provider, and carries no content.
pub use tollgate_upstream::exchange_token;
