//! The request pipeline. A protocol turns its wire format into [`call::Call`]s, and the [`driver`] runs the steps:
//!
//! ```text
//! accept → authenticate → ext_auth → ext_proc → authorize → route → guard → cache
//! body     key or JWT     extAuth    extProc    limitedTo   rule    content repeats
//!
//!        → admit → queue → translate → send ⇄ relay → settle
//!          budgets waiting dialect     backend        ledger
//! ```
//!
//! | Module | Contents |
//! | --- | --- |
//! | [`driver`] | Runs the steps, and is the only way to a backend. Start reading here. |
//! | `steps` | One module per step. It is private, so that a protocol cannot skip the driver. |
//! | `request` | Owns an admitted request's plan, admission and context until its last byte. |
//! | `billing` | What an admitted call has reserved, and what it is charged. |
//! | [`jobs`] | Batches and background responses, which are settled after their request has ended. |
//! | [`state`] | What a node keeps between requests. |
//! | [`call`], [`refusal`], [`quota`], [`pools`] | The types that the modules above share. |

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

mod billing;
pub mod call;
mod detach;
pub mod driver;
pub mod jobs;
pub mod pools;
pub mod quota;
pub mod refusal;
mod request;
pub mod state;
mod steps;

pub use billing::AttemptState;
pub use call::checked::{Checked, CheckedMessage};
pub use steps::authenticate::session_token;
pub use steps::queue::Preview as CapacityPreview;
pub use steps::relay::unmetered::{NextFrame, Source, ToolStream, Unmetered};
pub use steps::relay::{ResponseBody, disable_proxy_buffering, filter};
pub use steps::route::path;
pub use steps::route::placement::{RuleApi, in_rule};
pub use steps::send::account::{AccountClient, AccountRequest, Payload, TIMEOUT};
pub use steps::send::tool_server::{GrantBinding, ToolError, ToolRequest, ToolServer, ToolServers};
pub use steps::settle::Charge;
pub use steps::{guardrails, relay};
/// Calls an identity provider, and carries no content.
pub use tollgate_upstream::exchange_token;
