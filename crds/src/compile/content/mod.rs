//! Compiles the policies that read the content of requests and responses: Guardrails, ContentLogs and ResponseCaches.

pub(super) mod content_logs;
mod coverage;
mod guardrail_services;
pub(super) mod guardrails;
mod max_size;
pub(super) mod response_caches;
