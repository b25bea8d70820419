//! Derives schemas from the resource types. One schema serves both manifest files and API servers.
//!
//! ```text
//! Rust type ─ schemars ─▶ JSON Schema ─ structural ─▶ structural schema ─▶ CRD YAML (resources/crd.rs)
//!                                                            └─▶ Shape (shape.rs) ─▶ check (check.rs)
//! ```

mod check;
mod date_time;
mod secrecy;
mod shape;
mod structural;
mod yaml;

pub use secrecy::{Audience, REDACTED, may_be_key, redact_url};
pub use yaml::write as yaml_of;

pub(crate) use check::{SchemaError, Spelling, check, push_index, push_key, summarize};
pub(crate) use date_time::{parse_unix_day, parse_unix_seconds};
pub(crate) use secrecy::{Secrecy, remove_marks};
pub(crate) use shape::{Shape, ShapeKind};
pub(crate) use structural::schema_of;
