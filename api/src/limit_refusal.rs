//! Builds the response body for a request that one of the gateway's own limits refuses.
//!
//! Clients decide from an error's body whether to retry or to give up, and each provider's clients look at different
//! fields. This module sets those fields as the client's provider would.

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use serde_json::{Value, json};

use crate::endpoint::Dialect;
use crate::error::{ApiError, ErrorKind};

/// The retry delay for a Gemini client if waiting does not help. Google's `RetryInfo` cannot say "never", and Gemini
/// CLI retries a 429 that has none. The CLI gives up if the delay is above five minutes (`classifyGoogleError` in
/// `@google/gemini-cli-core`).
const DELAY_WITHOUT_RESET: Duration = Duration::from_hours(24);

/// The limit that refused a request.
#[derive(Clone, Copy, Debug)]
pub struct LimitRefusal<'a> {
    /// The limit's name.
    pub name: &'a str,
    /// The time after which the same request can succeed. `None` if waiting does not help.
    pub wait: Option<Duration>,
    /// Whether the limit is used up, and not just too small for this request.
    pub is_spent: bool,
}

impl LimitRefusal<'_> {
    /// Encodes `error` like [`ApiError::render`], and sets the field that tells the client whether to retry.
    pub fn render(&self, error: &ApiError, dialect: Dialect, request_id: &str) -> Bytes {
        let plain = error.render(dialect, request_id);
        let Some((field, value)) = self.retry_field(error, dialect) else { return plain };
        let mut body: Value = serde_json::from_slice(&plain).unwrap_or_default();
        body["error"][field] = value;
        body.to_string().into()
    }

    /// The name and value of the field to set in the error object, or `None` if the plain error is enough.
    fn retry_field(&self, error: &ApiError, dialect: Dialect) -> Option<(&'static str, Value)> {
        // Even with status 402, the client opencode retries a body that contains `rate_limit` or `RESOURCE_EXHAUSTED`,
        // or a number such as 500. A 402 therefore gets another error type, and no details.
        let is_payment_required = error.status == StatusCode::PAYMENT_REQUIRED;
        let is_budget_spent = self.is_spent && error.kind == ErrorKind::QuotaExhausted;
        match dialect {
            // `BillingErrorObject` in Anthropic's SDK.
            Dialect::Anthropic if is_payment_required => Some(("type", json!("billing_error"))),
            // `EnforcedSpendLimitReachedErrorDetails` in Anthropic's SDK.
            Dialect::Anthropic if is_budget_spent => {
                Some(("details", json!({"error_code": "enforced_spend_limit_reached"})))
            }
            Dialect::Gemini if is_payment_required => Some(("status", json!("FAILED_PRECONDITION"))),
            Dialect::Gemini => Some(("details", self.google_details(error))),
            // OpenAI's clients read the code `insufficient_quota`, and Cohere's only the status.
            Dialect::Anthropic | Dialect::OpenAi | Dialect::Cohere => None,
        }
    }

    /// `QuotaFailure` and `RetryInfo` of `google/rpc/error_details.proto`.
    fn google_details(&self, error: &ApiError) -> Value {
        let delay_s = self.wait.unwrap_or(DELAY_WITHOUT_RESET).as_millis().div_ceil(1_000).max(1);
        let violation = json!({"subject": self.name, "quotaId": self.name, "description": error.message});
        json!([
            {"@type": "type.googleapis.com/google.rpc.QuotaFailure", "violations": [violation]},
            {"@type": "type.googleapis.com/google.rpc.RetryInfo", "retryDelay": format!("{delay_s}s")},
        ])
    }
}
