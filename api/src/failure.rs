//! Classifies the failures that an upstream reports: in an error response, in a stream event, or in the body of a 200
//! response. Passthrough and translation both use it, so a failure has the same status and retries on every path.

use std::borrow::Cow;

use http::StatusCode;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::endpoint::Dialect;
use crate::error::{ApiError, Details, ErrorKind, Malformed};

/// The code of a failure that only a finish reason reports.
const GENERATION_FAILED: &str = "generation_failed";

/// Azure's names for the details of an error, in its several API versions.
const KEPT_DETAILS: [&str; 3] = ["innererror", "inner_error", "content_filters"];

/// OpenAI's error code for an account that has no credit or has reached its spend limit.
const ACCOUNT_LIMIT: &str = "insufficient_quota";

/// OpenAI's error code and Anthropic's message for an exceeded context window.
pub(crate) const CONTEXT_OVERFLOW: &str = "context_length_exceeded";
pub(crate) const PROMPT_TOO_LONG: &str = "prompt is too long";

/// Message fragments that indicate an exceeded context window, for upstreams that have no error code for it.
pub(crate) const OVERFLOW_MESSAGES: [&str; 14] = [
    PROMPT_TOO_LONG,
    "exceed context limit",
    "exceeds the context window",             // OpenAI Responses
    "exceeds the maximum number of tokens",   // Gemini
    "Input is too long for requested model",  // Bedrock
    "maximum context length",                 // vLLM, DeepSeek, Mistral
    "longer than the maximum model length",   // vLLM
    "too long to fit into the model",         // vLLM
    "exceeds the maximum allowed length",     // SGLang
    "longer than the model's context length", // SGLang
    "exceeds the available context size",     // llama.cpp
    "reduce the length of the messages",      // Groq
    "maximum prompt length",                  // xAI
    "too many tokens: ",                      // Cohere
];

/// Whether a response's `error` member holds an error. Some servers send an empty one with every response.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HasError {
    pub(crate) is_set: bool,
}

impl<'de> Deserialize<'de> for HasError {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = <&RawValue>::deserialize(deserializer)?.get();
        Ok(Self { is_set: !matches!(json, "null" | "false" | "{}" | r#""""#) })
    }
}

/// Whether the name of a chat stream's event, or the `object` of its data, marks an error that has no `error` member.
/// Older versions of vLLM and SGLang send such objects.
pub(crate) fn is_error_type(name: &str) -> bool {
    name == "error"
}

impl ApiError {
    /// Parses an error that has no HTTP status: a stream event, or the body of a 200 response.
    pub fn from_event(data: &[u8]) -> Self {
        Self::classify(&serde_json::from_slice(data).unwrap_or_default(), None)
    }

    /// Parses the body of an error response.
    pub fn from_response(status: StatusCode, body: &[u8]) -> Self {
        Self::classify(&serde_json::from_slice(body).unwrap_or_default(), Some(status))
    }

    /// The error for a finish reason that means that generation failed.
    pub(crate) fn generation_failed(reason: &str) -> Self {
        let error = Self::from_kind(ErrorKind::Upstream, format!("the model failed: {reason}"));
        Self { code: Some(GENERATION_FAILED.to_owned()), ..error }
    }

    /// Whether only this generation failed. A prompt can cause that, so it does not mean that the service is down.
    pub fn is_generation_failure(&self) -> bool {
        self.code.as_deref() == Some(GENERATION_FAILED)
    }

    /// Whether the provider account has no credit or has reached a spend limit, which lasts for hours or days.
    pub fn is_account_limit(&self) -> bool {
        self.code.as_deref() == Some(ACCOUNT_LIMIT)
    }

    /// Whether the prompt exceeds the model's context window.
    pub fn is_context_overflow(&self) -> bool {
        self.code.as_deref() == Some(CONTEXT_OVERFLOW)
    }

    /// Words the error so that the dialect's clients recognize it. Anthropic's clients compact the conversation when
    /// they see a certain phrase.
    #[must_use]
    pub fn for_dialect(mut self, dialect: Dialect) -> Self {
        if dialect == Dialect::Anthropic
            && self.is_context_overflow()
            && !self.message.starts_with(PROMPT_TOO_LONG)
        {
            self.message = format!("{PROMPT_TOO_LONG}: {}", self.message);
        }
        self
    }

    /// Classifies the error in a parsed body or event. The kind follows the HTTP status if there is one, and otherwise
    /// the error's code or type.
    pub(crate) fn classify(json: &Value, status: Option<StatusCode>) -> Self {
        let holder = error_holder(json);
        // `error` is the object with the code and the type. Some servers put those at the top level.
        let error = if holder["error"].is_object() { &holder["error"] } else { holder };
        let message = match (message(holder), status) {
            (Some(message), _) => message.into_owned(),
            (None, Some(status)) => format!("the upstream returned {status}"),
            (None, None) => "the upstream failed".to_owned(),
        };
        let mut kind = match status {
            Some(status) => ErrorKind::from_status(status),
            None => stated_kind(error).unwrap_or(ErrorKind::Upstream),
        };

        let mut code = error["code"].as_str();
        if is_account_limit(error, &message) {
            kind = ErrorKind::QuotaExhausted;
            code = Some(ACCOUNT_LIMIT);
        } else if code == Some(CONTEXT_OVERFLOW) || is_overflow(&message) {
            code = Some(CONTEXT_OVERFLOW);
            // Without a status, `Upstream` is only the default. A prompt that is too long is the client's error.
            if status.is_none() && kind == ErrorKind::Upstream {
                kind = ErrorKind::InvalidRequest;
            }
        } else if kind == ErrorKind::NotFound && message.starts_with("model:") {
            code = Some("model_not_found"); // Anthropic's message for an unknown model.
        }

        let code = code.map(str::to_owned);
        let param = error["param"].as_str().map(str::to_owned);
        Self {
            status: status.unwrap_or(kind.status()),
            kind,
            message,
            code,
            param,
            details: kept_details(error),
        }
    }
}

/// The members of an error object that say which of Azure's content filters has matched.
fn kept_details(error: &Value) -> Option<Box<Details>> {
    let members = KEPT_DETAILS.iter().filter_map(|name| Some(((*name).to_owned(), error.get(name)?.clone())));
    let details: Details = members.collect();
    (!details.is_empty()).then(|| Box::new(details))
}

impl From<ApiError> for Malformed {
    fn from(error: ApiError) -> Self {
        Self::new(error.message)
    }
}

/// The object that has the `error` member, or the whole body if none has.
fn error_holder(json: &Value) -> &Value {
    // For streaming requests, Google wraps the error in an array.
    let json = json.get(0).unwrap_or(json);
    // OpenRouter puts the error of an unstreamed generation into the choice (its guide "Errors").
    let choices = json["choices"].as_array().into_iter().flatten();
    let mut holders = [json, &json["response"]].into_iter().chain(choices);
    holders.find(|holder| !holder["error"].is_null()).unwrap_or(json)
}

/// The kind that an error object's own fields state. `error_type` is that of Hugging Face's Text Generation Inference.
fn stated_kind(error: &Value) -> Option<ErrorKind> {
    ["code", "type", "status", "error_type"].into_iter().find_map(|field| kind_of(&error[field]))
}

/// Whether an error says that the provider account is out of credit or over a spend limit. Anthropic's monthly cap is a
/// 429 with an error code. A customer's own limit and an empty balance are a 400 without one (its guide "Rate limits").
fn is_account_limit(error: &Value, message: &str) -> bool {
    // This is a limit that the customer set at Anthropic.
    let is_own_limit =
        message.starts_with("You have reached your specified") && message.contains("usage limits");
    // An error about an unknown field starts with the field's name. The client chooses that name, and could otherwise
    // make its own error look like an account limit.
    let is_about_field = message.contains("Extra inputs are not permitted");
    error["details"]["error_code"] == "enforced_spend_limit_reached"
        || matches!(error["code"].as_str(), Some(ACCOUNT_LIMIT | "billing_hard_limit_reached"))
        || ((is_own_limit || message.starts_with("Your credit balance is too low")) && !is_about_field)
}

pub(crate) fn is_overflow(message: &str) -> bool {
    OVERFLOW_MESSAGES.iter().any(|phrase| message.contains(phrase))
}

/// Maps Anthropic's `type`, OpenAI's `code` or `type`, Google's `status` or a numeric status to a kind.
fn kind_of(code: &Value) -> Option<ErrorKind> {
    let code = code.as_str().map_or_else(|| Cow::Owned(code.to_string()), Cow::Borrowed);
    Some(match &*code {
        "authentication_error" | "invalid_api_key" | "UNAUTHENTICATED" => ErrorKind::Authentication,
        "permission_error" | "PERMISSION_DENIED" => ErrorKind::Permission,
        "not_found_error" | "model_not_found" | "NOT_FOUND" => ErrorKind::NotFound,
        "request_too_large" => ErrorKind::TooLarge,
        "rate_limit_error" | "rate_limit_exceeded" | "RESOURCE_EXHAUSTED" => ErrorKind::RateLimited,
        "insufficient_quota" | "billing_error" => ErrorKind::QuotaExhausted,
        "overloaded_error" | "overloaded" | "server_is_overloaded" | "UNAVAILABLE" => ErrorKind::Overloaded,
        "timeout_error" | "timeout" | "DEADLINE_EXCEEDED" => ErrorKind::Timeout,
        // The policy and image errors in OpenAI's `ResponseErrorCode` are client errors.
        CONTEXT_OVERFLOW
        | "INVALID_ARGUMENT"
        | "BadRequestError"
        | "validation"
        | "content_filter"
        | "content_policy_violation"
        | "unsupported_image_media_type"
        | "empty_image_file"
        | "failed_to_download_image" => ErrorKind::InvalidRequest,
        other
            if other.starts_with("invalid_") || other.starts_with("image_") || other.ends_with("_policy") =>
        {
            ErrorKind::InvalidRequest
        }
        number => ErrorKind::from_status(StatusCode::from_u16(number.parse().ok()?).ok()?),
    })
}

/// Extracts the error message from the locations that OpenAI- and Anthropic-compatible servers use.
fn message(json: &Value) -> Option<Cow<'_, str>> {
    let error = &json["error"];
    let candidates = [&error["message"], error, &json["message"], &json["Message"], &json["detail"]];
    if let Some(message) = candidates.into_iter().find_map(Value::as_str)
        && !message.is_empty()
    {
        return Some(Cow::Borrowed(message));
    }

    let lists = [&json["detail"], &json["message"]["detail"], &error["message"]["detail"], &error["detail"]];
    lists.into_iter().find_map(details).map(Cow::Owned)
}

/// Formats the validation errors of FastAPI servers (vLLM, Mistral): `[{loc: [body, store], msg: …}]`.
fn details(list: &Value) -> Option<String> {
    let messages = list.as_array()?.iter().filter_map(|item| {
        let path = item["loc"].as_array().into_iter().flatten().filter(|step| *step != "body");
        let path = path.map(|step| step.as_str().map_or_else(|| step.to_string(), str::to_owned));
        let path = path.collect::<Vec<_>>().join(".");
        let reason = item["msg"].as_str().or(item["type"].as_str())?;
        Some(if path.is_empty() { reason.to_owned() } else { format!("{path}: {reason}") })
    });
    let messages = messages.collect::<Vec<_>>().join("; ");
    (!messages.is_empty()).then_some(messages)
}

#[cfg(test)]
mod tests {
    use super::ErrorKind::*;
    use super::*;

    #[test]
    fn parses_stream_error_events() {
        #[rustfmt::skip]
        let cases = [
            // event                                                                                     kind           
            // message
            (r#"{"type":"error","error":{"type":"overloaded_error","message":"busy"}}"#,                 Overloaded,     "busy"),
            (r#"{"error":{"message":"too long","type":"invalid_request_error","code":"context_length_exceeded"}}"#, InvalidRequest, "too long"),
            (r#"{"error":{"message":"slow","type":"tokens","code":"rate_limit_exceeded"}}"#,             RateLimited,    "slow"),
            (r#"{"error":{"message":"down","code":503}}"#,                                               Overloaded,     "down"),
            (r#"{"type":"error","code":"server_error","message":"oops","sequence_number":3}"#,           Upstream,       "oops"),
            (r#"{"type":"response.failed","response":{"error":{"code":"insufficient_quota","message":"broke"}}}"#, QuotaExhausted, "broke"),
            (r#"{"type":"response.failed","response":{"error":{"code":"image_too_large","message":"big"}}}"#, InvalidRequest, "big"),
            (r#"{"choices":[{"finish_reason":"error","error":{"code":429,"message":"later"}}]}"#,        RateLimited,    "later"),
            (r#"[{"error":{"message":"bad","status":"INVALID_ARGUMENT"}}]"#,                             InvalidRequest, "bad"),
            (r#"{"error":{"message":"maximum context length is 8"}}"#,                                   InvalidRequest, "maximum context length is 8"),
            (r#"{"error":"top_p is out of range","error_type":"validation"}"#,                           InvalidRequest, "top_p is out of range"),
            (r#"{"error":"plain"}"#,                                                                     Upstream,       "plain"),
            ("no JSON",                                                                                  Upstream,       "the upstream failed"),
        ];
        for (event, kind, message) in cases {
            let error = ApiError::from_event(event.as_bytes());
            assert_eq!(
                (error.kind, error.message.as_str(), error.status),
                (kind, message, kind.status()),
                "{event}"
            );
        }
    }
}
