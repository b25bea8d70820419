//! Applies `--rate-limit` to a request, and writes the vendor's headers.

use std::sync::PoisonError;
use std::time::Duration;

use http::{HeaderName, HeaderValue, StatusCode};
use serde_json::Value;

use super::error::ApiError;
use super::generate::Usage;
use super::rate_limit::{Demand, Standing, Vendor};
use super::server::Server;

const CAP_FIELDS: [&str; 5] = [
    "/max_tokens",
    "/max_completion_tokens",
    "/max_output_tokens",
    "/inferenceConfig/maxTokens",
    "/generationConfig/maxOutputTokens",
];

type Headers = Vec<(HeaderName, HeaderValue)>;

/// Returns the headers for the response, or the 429.
pub(crate) fn apply(
    server: &Server,
    body: &Value,
    usage: &Usage,
    duration: Duration,
) -> Result<Headers, ApiError> {
    let Some(limiter) = &server.rate_limiter else { return Ok(Vec::new()) };
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let demand = Demand {
        characters: characters(body),
        input: usage.input,
        cached: usage.cached,
        max_tokens: CAP_FIELDS.iter().find_map(|field| body.pointer(field)?.as_u64()),
        output: usage.output,
        duration_ms: millis(duration),
    };
    let mut limiter = limiter.lock().unwrap_or_else(PoisonError::into_inner);
    let result = limiter.arrive(demand, millis(server.started.elapsed()));
    let vendor = limiter.vendor();
    let mut headers = Vec::new();
    for (index, standing) in limiter.standings().into_iter().enumerate() {
        headers.extend(standing.into_iter().flat_map(|standing| limit_headers(vendor, index, standing)));
    }
    match (result, vendor) {
        (Ok(_), _) | (Err(_), Vendor::Bedrock | Vendor::Gemini) => {}
        (Err(wait_ms), Vendor::OpenAi | Vendor::Azure) => {
            headers.push(("retry-after-ms".to_owned(), wait_ms.to_string()));
        }
        (Err(wait_ms), Vendor::Anthropic) => {
            headers.push(("retry-after".to_owned(), wait_ms.div_ceil(1_000).to_string()));
        }
    }
    let headers =
        headers.into_iter().filter_map(|(name, value)| name.parse().ok().zip(value.parse().ok())).collect();
    match result {
        Ok(_) => Ok(headers),
        Err(_) => {
            Err(ApiError { headers, ..ApiError::new(StatusCode::TOO_MANY_REQUESTS, "rate limit exceeded") })
        }
    }
}

fn limit_headers(
    vendor: Vendor,
    index: usize,
    Standing { limit, remaining, reset_ms }: Standing,
) -> Vec<(String, String)> {
    let reset =
        if vendor == Vendor::Azure { reset_ms.div_ceil(1_000).to_string() } else { format!("{reset_ms}ms") };
    let values = [("limit", limit.to_string()), ("remaining", remaining.to_string()), ("reset", reset)];
    match (vendor, ["requests", "tokens"].get(index)) {
        (Vendor::OpenAi | Vendor::Azure, Some(unit)) => {
            values.map(|(name, value)| (format!("x-ratelimit-{name}-{unit}"), value)).into()
        }
        (Vendor::Anthropic, _) => {
            let unit = ["requests", "input-tokens", "output-tokens"][index];
            values
                .into_iter()
                .take(2)
                .map(|(name, value)| (format!("anthropic-ratelimit-{unit}-{name}"), value))
                .collect()
        }
        (Vendor::OpenAi | Vendor::Azure | Vendor::Bedrock | Vendor::Gemini, _) => Vec::new(),
    }
}

/// The characters of all strings in a request.
fn characters(value: &Value) -> u64 {
    match value {
        Value::String(text) => text.chars().count() as u64,
        Value::Array(items) => items.iter().map(characters).sum(),
        Value::Object(fields) => fields.values().map(characters).sum(),
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    }
}
