//! This crate's slow tests, as one binary. `deploy/test` runs them, and `cargo test` does not.

#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod hostile;
