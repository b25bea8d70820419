//! The request pipeline. A protocol turns its wire format into [`call::Call`]s, and the [`driver`] runs the steps:
//!
//! ```text
//! accept → authenticate → ext_auth → authorize → route → guard → admit → queue → translate → send ⇄ relay → settle
//! body     key or JWT     extAuth    limitedTo   rule    content budgets waiting dialect     backend        ledger
//! ```
//!
//! The steps are private. They import the shared types, such as `call` and `billing`, and not each other. Only `relay`
//! imports `settle`, because the response body owns the reservation and every permit until its last byte.

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

mod accept;
mod admit;
pub mod authenticate;
mod authorize;
mod billing;
pub mod call;
pub mod capacity;
mod content;
mod detach;
pub mod driver;
mod ext_auth;
pub mod gateway;
pub mod guardrails;
pub mod headers;
pub mod history;
pub mod jobs;
pub mod objects;
pub mod peer;
pub mod pools;
mod queue;
pub mod quota;
pub mod readiness;
pub mod refusal;
pub mod relay;
mod retry;
mod route;
mod send;
pub mod sessions;
mod settle;
pub mod shared_health;
mod timeouts;
mod translate;
mod verdict_cache;

pub use billing::AttemptState;
pub use queue::Preview as CapacityPreview;
pub use relay::unmetered::{NextFrame, Source, ToolStream, Unmetered};
pub use relay::{ResponseBody, disable_proxy_buffering, filter};
pub use route::placement::{RuleApi, in_rule};
pub use route::{items, path};
pub use send::account::{AccountClient, AccountRequest, Payload, TIMEOUT};
pub use send::tool_server::{ToolError, ToolRequest, ToolServer, ToolServers};
pub use settle::Charge;
/// Calls an identity provider, and carries no content.
pub use tollgate_upstream::exchange_token;
