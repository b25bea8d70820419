//! The plain values that the configuration, the guardrails and `tollgate_api` share. No I/O.
//!
//! They are in a crate of their own so that an edit in a dialect does not rebuild the configuration. `tollgate_api`
//! re-exports them at the same paths, so a crate that depends on it does not need this one.

pub mod borrowed;
pub mod bound;
pub mod canonical;
pub mod edit;
pub mod endpoint;
pub mod model_rules;
pub mod models;
pub mod spans;
pub mod terms;
