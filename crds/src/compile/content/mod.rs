//! Compiles the policies that read the content of requests and responses: Guardrails and ContentLogs.

pub(super) mod content_logs;
mod coverage;
mod guardrail_services;
pub(super) mod guardrails;
