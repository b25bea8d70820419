//! Decodes errors inside an Anthropic Messages stream.
//!
//! The error types match `crate::error`, which renders non-streaming errors.

use serde::Deserialize;

use crate::borrowed::Text;
use crate::canonical::Event;
use crate::error::ErrorKind;

#[derive(Deserialize)]
struct ErrorRead<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    #[serde(default)]
    message: Text<'a>,
}

/// Decodes the `error` field. If it cannot be parsed, its raw text becomes the message.
pub(super) fn read(error: &str) -> Event {
    let read: Option<ErrorRead<'_>> = serde_json::from_str(error).ok();
    let kind = read.as_ref().map_or(ErrorKind::Upstream, |read| kind(&read.r#type));
    let message = read.map(|read| read.message.0.into_owned()).filter(|text| !text.is_empty());
    Event::Failed { message: message.unwrap_or_else(|| error.to_owned()), kind }
}

fn kind(error_type: &str) -> ErrorKind {
    match error_type {
        "invalid_request_error" => ErrorKind::InvalidRequest,
        "authentication_error" => ErrorKind::Authentication,
        "permission_error" => ErrorKind::Permission,
        "not_found_error" => ErrorKind::NotFound,
        "request_too_large" => ErrorKind::TooLarge,
        "rate_limit_error" => ErrorKind::RateLimited,
        "billing_error" => ErrorKind::QuotaExhausted,
        "overloaded_error" => ErrorKind::Overloaded,
        "timeout_error" => ErrorKind::Timeout,
        _ => ErrorKind::Upstream,
    }
}
