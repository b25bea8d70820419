//! Applies `--rate-limit` to a request, and writes the vendor's headers.

use std::fmt::Display;
use std::time::Duration;

use http::{HeaderName, HeaderValue, StatusCode};
use serde_json::Value;

use super::error::ApiError;
use super::generate::Usage;
use super::rate_limit::{Demand, REQUESTS, Refused, Standing, TOKENS, Vendor};
use super::server::Server;

/// Where each dialect has its cap on output tokens, as JSON pointers.
const CAP_FIELDS: [&str; 5] = [
    "/max_tokens",
    "/max_completion_tokens",
    "/max_output_tokens",
    "/inferenceConfig/maxTokens",
    "/generationConfig/maxOutputTokens",
];

type Headers = Vec<(HeaderName, HeaderValue)>;

/// Counts a request that will take `duration`. Returns the headers for its response, or the 429 that refuses it.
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

    let mut limiter = limiter.lock();
    let result = limiter.arrive(demand, millis(server.started.elapsed()));
    let vendor = limiter.vendor();

    let mut headers = Vec::new();
    for (index, standing) in limiter.standings().into_iter().enumerate() {
        if let Some(standing) = standing {
            headers.extend(limit_headers(vendor, index, standing));
        }
    }

    let too_many_requests = |message: String| ApiError::new(StatusCode::TOO_MANY_REQUESTS, message);
    let error = match result {
        Ok(_) => return Ok(headers),
        Err(Refused::Contention) => {
            too_many_requests("Resource exhausted, please try again later.".to_owned())
        }
        // The wording is OpenAI's.
        Err(Refused::TooLarge(tokens)) => {
            too_many_requests(format!("Request too large on tokens per min (TPM): Requested {tokens}."))
        }
        Err(Refused::Wait(wait_ms)) => {
            match vendor {
                Vendor::OpenAi | Vendor::Azure => headers.push(header("retry-after-ms", wait_ms)),
                Vendor::Anthropic => headers.push(header("retry-after", wait_ms.div_ceil(1_000))),
                Vendor::Bedrock | Vendor::Gemini => {}
            }
            let retry_delay_s = (vendor == Vendor::Gemini).then(|| wait_ms.div_ceil(1_000));
            let is_request_limit =
                limiter.standings()[REQUESTS].is_some_and(|standing| standing.remaining == 0);
            ApiError {
                retry_delay_s,
                ..too_many_requests(limit_message(vendor, is_request_limit).to_owned())
            }
        }
    };
    Err(ApiError { headers, ..error })
}

/// The message of a 429. A vendor without rate limit headers names the unit of the limit in it.
const fn limit_message(vendor: Vendor, is_request_limit: bool) -> &'static str {
    match vendor {
        Vendor::Bedrock if is_request_limit => "Too many requests, please wait before trying again.",
        Vendor::Bedrock => "Too many tokens, please wait before trying again.",
        Vendor::Gemini if is_request_limit => {
            "Quota exceeded for GenerateRequestsPerMinutePerProjectPerModel."
        }
        Vendor::Gemini => "Quota exceeded for GenerateContentInputTokensPerModelPerMinute.",
        Vendor::OpenAi | Vendor::Azure | Vendor::Anthropic => "rate limit exceeded",
    }
}

/// Returns the headers in which the vendor reports the limit at `index`.
fn limit_headers(vendor: Vendor, index: usize, standing: Standing) -> Headers {
    let Standing { limit, remaining, reset_ms } = standing;
    match vendor {
        Vendor::OpenAi | Vendor::Azure => {
            let unit = match index {
                REQUESTS => "requests",
                TOKENS => "tokens",
                _ => return Vec::new(),
            };
            let reset = if vendor == Vendor::Azure {
                reset_ms.div_ceil(1_000).to_string()
            } else {
                format!("{reset_ms}ms")
            };
            vec![
                header(&format!("x-ratelimit-limit-{unit}"), limit),
                header(&format!("x-ratelimit-remaining-{unit}"), remaining),
                header(&format!("x-ratelimit-reset-{unit}"), reset),
            ]
        }
        Vendor::Anthropic => {
            let unit = match index {
                REQUESTS => "requests",
                TOKENS => "input-tokens",
                _ => "output-tokens",
            };
            vec![
                header(&format!("anthropic-ratelimit-{unit}-limit"), limit),
                header(&format!("anthropic-ratelimit-{unit}-remaining"), remaining),
            ]
        }
        Vendor::Bedrock | Vendor::Gemini => Vec::new(),
    }
}

fn header(name: &str, value: impl Display) -> (HeaderName, HeaderValue) {
    let name = name.parse().expect("the names consist of letters and hyphens");
    let value = format!("{value}").parse().expect("the values are numbers with an optional unit");
    (name, value)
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
