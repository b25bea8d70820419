//! The policies that read the content of requests and responses: Guardrails, ContentLogs and ResponseCaches.

mod content_log;
mod coverage;
mod guardrail;
mod response_cache;
mod version;

pub use content_log::ContentLog;
pub use coverage::Coverage;
pub use guardrail::{Guardrail, GuardrailRule, GuardrailService};
pub use response_cache::ResponseCache;
pub use version::SpecVersion;
