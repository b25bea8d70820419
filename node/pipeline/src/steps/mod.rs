//! The steps of a call. Only the [`driver`](crate::driver) composes them, in the order that the crate's documentation
//! shows.
//!
//! Steps import the shared types, such as `call` and `billing`, and not each other. Only `relay` imports `settle`,
//! because the response body owns the reservation and every permit until its last byte.
//!
//! Four modules serve several steps: `guardrails` checks requests and responses, `content` records them, `ext_proc`
//! shows them to external processors, and `retry` decides what follows a failed attempt.

pub(crate) mod accept;
pub(crate) mod admit;
pub(crate) mod authenticate;
pub(crate) mod authorize;
pub(crate) mod cache;
pub(crate) mod content;
pub(crate) mod ext_auth;
pub(crate) mod ext_proc;
pub mod guardrails;
pub(crate) mod queue;
pub mod relay;
pub(crate) mod retry;
pub(crate) mod route;
pub(crate) mod send;
pub(crate) mod settle;
pub(crate) mod translate;
