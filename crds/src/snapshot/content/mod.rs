//! The policies that read the content of requests and responses: Guardrails and ContentLogs.

mod content_log;
mod coverage;
mod guardrail;

pub use content_log::ContentLog;
pub use coverage::Coverage;
pub use guardrail::{Guardrail, GuardrailRule, GuardrailService};
