//! This crate's integration tests, as one binary. Each file or folder next to this one is a module of it.

#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod garbage;
mod golden;
mod journal;
mod loom;
mod regions;
mod scenarios;
