//! Prepares upstream requests and processes upstream responses, without any I/O.
//!
//! ```text
//! client body ─ prepare ─▶ UpstreamRequest ─(node sends)─▶ upstream
//! client      ◀─ ResponseProcessor ◀────────(node reads)───┘      ResponseStats: usage, model, progress
//! ```
//!
//! If the client and the upstream use the same dialect (API format), only the fields that must change are edited.
//! Otherwise the request and the response are translated through a format-neutral data model, `canonical`.
//!
//! Start with `endpoint`, `peek` and `exchange`. `providers` describes each upstream API, `dialects` translates between
//! formats, and `passthrough` meters responses that need no translation. The plain values that the configuration
//! also needs are defined in `tollgate_api_types`, and re-exported here.

pub mod bound;
pub mod canonical;
pub mod dropped;
pub mod edit;
pub mod error;
pub mod exchange;
pub mod json;
pub mod limit_refusal;
pub mod mcp;
pub mod modalities;
pub mod models;
pub mod objects;
pub mod peek;
pub mod providers;
pub mod repeatable;
pub mod searches;
pub mod spans;
pub mod summary;
pub mod transcript;
pub mod usage_details;

pub use framing::sse;
pub use tollgate_api_types::{endpoint, model_rules, terms};

use tollgate_api_types::borrowed;

mod client_base64;
mod cursor;
mod dialects;
mod failure;
mod form;
mod framing;
mod gather;
mod passthrough;
mod provider_usage;
mod scan;
mod slice;
mod stats;
mod tokenizer;
mod usage_reader;
mod wire;

#[cfg(test)]
mod linear_test;
