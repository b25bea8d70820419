//! This crate's slow tests, as one binary. `deploy/test` runs them, and `cargo test` does not.

#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod gossip;
mod log;
mod membership;
mod nodes;
mod run;
mod spending;
mod store_suite;
mod support;
mod three_nodes;
