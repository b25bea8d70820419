//! This crate's integration tests, as one binary. Each file or directory next to this one is a module of it.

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
