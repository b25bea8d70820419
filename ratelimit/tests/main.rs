//! The integration tests that `cargo test` runs. They need only Rust. All others belong in `slow`.

#![cfg_attr(not(loom), expect(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

#[cfg(not(loom))]
mod garbage;
#[cfg(not(loom))]
mod golden;
mod loom;
#[cfg(not(loom))]
mod scenarios;
