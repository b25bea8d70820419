//! This crate's integration tests, as one binary. Each file or directory next to this one is a module of it.

#![cfg_attr(not(loom), expect(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

#[cfg(not(loom))]
mod garbage;
#[cfg(not(loom))]
mod golden;
#[cfg(not(loom))]
mod journal;
mod loom;
#[cfg(not(loom))]
mod regions;
#[cfg(not(loom))]
mod scenarios;
