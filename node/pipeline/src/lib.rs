//! The request pipeline. Each step has a folder, and each step's result is the next one's argument:
//!
//! ```text
//!  accept → identify → route → admit → translate → forward ⇄ stream → meter → settle
//!   http     key/JWT    rule    reserve   dialect    backend    bytes    usage   ledger
//! ```
//!
//! Model calls, HTTPRoute requests and MCP messages are the three kinds of request ([`accept::Kind`]). They share
//! authentication, routing, admission, the upstream call and settlement. Only model calls are translated and metered.
//! The response body owns every permit, and the reservation if it is still open, until its last byte.
//!
//! Requests about stored objects name no model and cost nothing. [`objects`] serves them after authentication, and also
//! replaces the objects' IDs in model calls.
//!
//! On a [`websocket`] connection, each turn is a model call of its own.
//!
//! A future is as large as its largest branch, and is copied when it is created. Rare branches are therefore boxed.

#![warn(warnings)]
#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

pub mod accept;
pub mod admit;
mod authenticate;
mod billing;
pub mod body_memory;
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
pub mod protocols;
pub mod quota;
pub mod refusal;
mod relay;
pub mod route;
mod send;
mod settle;
pub mod shared_health;
mod timeouts;
mod translate;
