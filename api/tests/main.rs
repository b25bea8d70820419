//! This crate's integration tests, as one binary. Each file or directory next to this one is a module of it.

#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod hostile;
mod public_api;
