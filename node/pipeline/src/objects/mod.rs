//! Objects that providers store, such as responses and files. Each belongs to one consumer or team, and exists in one
//! provider account: a backend and one of its keys.
//!
//! ```text
//!  client ─ gateway's ID ─▶ Scope: check the owner, find the account ─ provider's ID ─▶ that account
//!  client ◀─ gateway's ID ─ Rewriter: encrypt owner, account and ID ◀─ provider's ID ──┘
//! ```
//!
//! An ID holds all that is needed, so any node serves any follow-up. The cluster stores only [`jobs`].

pub(super) mod access;
pub(super) mod affinity;
pub(super) mod background;
mod batch;
mod deletion;
pub(super) mod endpoint;
mod ids;
mod item_store;
pub mod items;
pub mod jobs;
mod lines;
mod list;
mod placement;
mod resumable;
pub(super) mod scope;
mod upload;

pub(crate) use ids::ObjectCipher;
pub use item_store::ItemStore;
