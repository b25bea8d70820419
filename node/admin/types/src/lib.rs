//! The requests and responses of the admin API. The server, its OpenAPI document and the CLI all use these types.
//!
//! A doc comment on a type or field becomes its description in the OpenAPI document, and a type's name becomes the name
//! of its schema.
//!
//! The CLI may be older or newer than the node that it calls, so these rules apply:
//!
//! - A response has `#[serde(default)]`, because an older node lacks the fields that were added later. Only a response
//!   that is useless without its fields, such as a new token, has no defaults.
//! - A response ignores unknown fields, and wraps its enums in [`Extensible`].
//! - A node rejects unknown fields in a request, so a field that was added later is sent only if it is set.

#![allow(missing_docs, reason = "a field whose name says enough has no description")]

pub mod adjustments;
pub mod audit;
pub mod backends;
pub mod backup;
pub mod budgets;
pub mod capacities;
pub mod content;
pub mod doctor;
pub mod effects;
pub mod error;
pub mod explain;
mod extensible;
pub mod forecast;
pub mod forms;
pub mod guardrails;
pub mod history;
pub mod incidents;
pub mod inventory;
pub mod key_lifecycle;
pub mod keys;
pub mod kubernetes;
pub mod ledger;
pub mod limits;
pub mod mcp_connections;
pub mod models;
pub mod nodes;
pub mod offboard;
mod patch;
pub mod prices;
pub mod providers;
pub mod pseudonymize;
pub mod reconciliation;
pub mod refusals;
pub mod regions;
pub mod requests;
pub mod resources;
pub mod revocation;
pub mod routing;
pub mod schemas;
pub mod secrets;
pub mod segments;
pub mod sign_in;
pub mod status;
pub mod teams;
pub mod tokens;

pub use self::extensible::Extensible;
pub use self::patch::Patch;

#[cfg(test)]
mod compatibility_test;
