//! Converts an upstream's error response to the client's dialect.

use bytes::Bytes;
use http::StatusCode;
use memchr::memmem;
use serde_json::Value;

use crate::endpoint::Dialect;
use crate::error::{ApiError, ErrorKind};
use crate::failure::{CONTEXT_OVERFLOW, OVERFLOW_MESSAGES, PROMPT_TOO_LONG, is_overflow};

/// The max number of characters of a non-JSON error body that are passed to the client.
const EXCERPT_CHARS: usize = 400;

/// How a message about a rejected key starts, in lower case. A caller's text can appear later in a message, and must
/// not pause the key for everybody.
const BAD_KEY: [&str; 6] = [
    "incorrect api key", // xAI
    "api key not valid", // Google
    "api key expired",   // Google
    "api key not found", // Google
    "invalid api key",
    "authentication failed: please make sure your api key is valid", // Bedrock
];
/// The words for a model that the provider does not have, where the status is not 404.
const NO_SUCH_MODEL: [&str; 10] = [
    "model identifier is invalid", // Bedrock
    "reached the end of its life", // Bedrock
    "is not a valid model id",     // OpenRouter
    "has been decommissioned",     // Groq
    "model not exist",             // DeepSeek
    "invalid model",               // Mistral, Perplexity
    "model not found",             // xAI
    "has been retired",
    "unknown model",
    "model_not_found",
];

/// The status that an error means, where providers differ: 402 for a spend limit, 401 for a rejected key, and 404 for a
/// model that does not exist.
pub fn effective_status(status: StatusCode, body: &[u8]) -> StatusCode {
    if !status.is_client_error() {
        return status;
    }
    let error = ApiError::from_response(status, body);
    let message = error.message.to_ascii_lowercase();
    let has_code = |code: &str| error.code.as_deref() == Some(code);
    if error.is_account_limit() {
        StatusCode::PAYMENT_REQUIRED
    } else if BAD_KEY.iter().any(|start| message.starts_with(start))
        || has_code("invalid_api_key")
        || has_bad_key_reason(body)
    {
        StatusCode::UNAUTHORIZED
    } else if matches!(status.as_u16(), 400 | 410 | 422)
        && NO_SUCH_MODEL.iter().any(|words| message.contains(words) || has_code(words))
    {
        StatusCode::NOT_FOUND
    } else {
        status
    }
}

/// Whether one of Google's errors has the reason `API_KEY_INVALID`. In a message, the quotes would be escaped.
fn has_bad_key_reason(body: &[u8]) -> bool {
    memmem::find(body, b"\"API_KEY_INVALID\"").is_some()
}

/// Whether an error body, message or code says that the prompt exceeds the model's context window.
pub fn exceeds_context(error: &[u8]) -> bool {
    OVERFLOW_MESSAGES
        .iter()
        .chain([&CONTEXT_OVERFLOW])
        .any(|phrase| memmem::find(error, phrase.as_bytes()).is_some())
}

/// Whether an error says that the request's output cap is above what the model allows. The phrases are those of OpenAI,
/// Anthropic, Google, Bedrock, DeepSeek, Groq and vLLM.
pub fn is_cap_too_large(status: StatusCode, error: &[u8]) -> bool {
    // Only the start of the body is searched. It must both name the cap and say that a limit was passed.
    let error = error[..error.len().min(4_096)].to_ascii_lowercase();
    let mentions =
        |phrases: &[&str]| phrases.iter().any(|phrase| memmem::find(&error, phrase.as_bytes()).is_some());
    matches!(status.as_u16(), 400 | 422)
        && mentions(&[
            "max_tokens",
            "max_completion_tokens",
            "output_tokens",
            "outputtokens",
            "output tokens",
            "maximum tokens",
            "in the completion",
        ])
        && mentions(&[
            "too large",
            "less than or equal",
            "valid range",
            "supported range",
            "maximum context length",
            "maximum allowed",
            "exceed",
        ])
}

/// The dialects of the upstream and the client.
#[derive(Clone, Copy, Debug)]
pub(super) struct DialectPair {
    /// `None` if the upstream's format is not a client dialect.
    pub(super) upstream: Option<Dialect>,
    pub(super) client: Dialect,
}

/// Builds the error body for the client. The upstream's body is kept if it is already in the client's format, unless it
/// reports an exceeded context window in words that the client would not recognize.
pub(super) fn render(dialects: DialectPair, status: StatusCode, body: Bytes, request_id: &str) -> Bytes {
    let Ok(json) = serde_json::from_slice::<Value>(&body) else {
        return from_non_json(status, &body).render(dialects.client, request_id);
    };
    let is_in_client_format =
        dialects.upstream == Some(dialects.client) && matches_dialect(dialects.client, &json);
    if is_in_client_format && !is_unrecognized_overflow(dialects.client, &json) {
        return body;
    }
    ApiError::classify(&json, Some(status)).for_dialect(dialects.client).render(dialects.client, request_id)
}

/// Whether `json` has the shape of an error in `dialect`.
fn matches_dialect(dialect: Dialect, json: &Value) -> bool {
    let has_message = json["error"]["message"].is_string();
    match dialect {
        Dialect::OpenAi => has_message,
        Dialect::Anthropic => has_message && json["type"] == "error" && json["error"]["type"].is_string(),
        Dialect::Gemini => has_message && json["error"]["status"].is_string(),
        Dialect::Cohere => json["message"].is_string(),
    }
}

/// Whether the error reports an exceeded context window in a form that this dialect's clients do not recognize.
fn is_unrecognized_overflow(dialect: Dialect, json: &Value) -> bool {
    let message = json["error"]["message"].as_str().unwrap_or_default();
    let is_recognized = match dialect {
        Dialect::OpenAi => json["error"]["code"] == CONTEXT_OVERFLOW,
        Dialect::Anthropic => message.contains(PROMPT_TOO_LONG),
        Dialect::Gemini | Dialect::Cohere => true,
    };
    !is_recognized && is_overflow(message)
}

fn from_non_json(status: StatusCode, body: &[u8]) -> ApiError {
    let text = String::from_utf8_lossy(body);
    let text = text.trim();
    let message = match text.char_indices().nth(EXCERPT_CHARS) {
        _ if text.is_empty() => format!("the upstream returned {status} without a body"),
        Some((end, _)) => format!("the upstream returned {status}: {}…", &text[..end]),
        None => format!("the upstream returned {status}: {text}"),
    };
    ApiError { status, kind: ErrorKind::from_status(status), message, code: None, param: None, details: None }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http::StatusCode;

    use super::{DialectPair, render};
    use crate::endpoint::Dialect::{self, Anthropic, Cohere, OpenAi};

    #[test]
    fn renders_errors_in_the_client_dialect() {
        #[rustfmt::skip]
        let cases: [(Option<Dialect>, Dialect, u16, &str, &str); 26] = [
            // upstream  client     status  body                                                        expected
            (Some(OpenAi),    OpenAi,    429, r#"{"error":{"message":"slow","x":1}}"#,                        r#"{"error":{"message":"slow","x":1}}"#), // untouched
            (Some(Anthropic), Anthropic, 529, r#"{"type":"error","error":{"type":"overloaded_error","message":"o"}}"#, r#"{"type":"error","error":{"type":"overloaded_error","message":"o"}}"#),
            (Some(OpenAi),    OpenAi,    401, r#"{"statusCode":401,"message":"no"}"#,                         r#"{"error":{"message":"no","type":"authentication_error","param":null,"code":"invalid_api_key"}}"#), // not the shape
            (Some(OpenAi),    OpenAi,    422, r#"{"detail":"bad"}"#,                                          r#"{"error":{"message":"bad","type":"invalid_request_error","param":null,"code":null}}"#),
            (Some(OpenAi),    OpenAi,    400, r#"{"error":"bad"}"#,                                           r#"{"error":{"message":"bad","type":"invalid_request_error","param":null,"code":null}}"#),
            (Some(OpenAi),    OpenAi,    500, "[]",                                                           r#"{"error":{"message":"the upstream returned 500 Internal Server Error","type":"server_error","param":null,"code":"upstream_error"}}"#),
            (Some(OpenAi),    OpenAi,    502, "<h1>Bad \"Gateway\"</h1>",                                     r#"{"error":{"message":"the upstream returned 502 Bad Gateway: <h1>Bad \"Gateway\"</h1>","type":"server_error","param":null,"code":"upstream_error"}}"#),
            (Some(OpenAi),    OpenAi,    502, "",                                                             r#"{"error":{"message":"the upstream returned 502 Bad Gateway without a body","type":"server_error","param":null,"code":"upstream_error"}}"#),
            (Some(OpenAi),    Anthropic, 429, r#"{"error":{"message":"broke","code":"insufficient_quota"}}"#, r#"{"type":"error","error":{"type":"rate_limit_error","message":"broke"},"request_id":"r"}"#),
            (Some(OpenAi),    Anthropic, 413, r#"{"error":{"message":"big"}}"#,                               r#"{"type":"error","error":{"type":"request_too_large","message":"big"},"request_id":"r"}"#),
            (Some(Anthropic), OpenAi,    529, r#"{"type":"error","error":{"type":"overloaded_error","message":"o"}}"#, r#"{"error":{"message":"o","type":"server_error","param":null,"code":"overloaded"}}"#),
            (Some(OpenAi),    Anthropic, 400, r#"{"error":{"message":"max is 8192","param":"messages","code":"context_length_exceeded"}}"#, r#"{"type":"error","error":{"type":"invalid_request_error","message":"prompt is too long: max is 8192"},"request_id":"r"}"#),
            (Some(Anthropic), OpenAi,    400, r#"{"type":"error","error":{"type":"invalid_request_error","message":"prompt is too long: 9 tokens > 8 maximum"}}"#, r#"{"error":{"message":"prompt is too long: 9 tokens > 8 maximum","type":"invalid_request_error","param":null,"code":"context_length_exceeded"}}"#),
            (Some(OpenAi),    Anthropic, 429, "Too Many Requests",                                            r#"{"type":"error","error":{"type":"rate_limit_error","message":"the upstream returned 429 Too Many Requests: Too Many Requests"},"request_id":"r"}"#),
            (Some(Anthropic), OpenAi,    404, r#"{"type":"error","error":{"type":"not_found_error","message":"model: x"}}"#, r#"{"error":{"message":"model: x","type":"invalid_request_error","param":null,"code":"model_not_found"}}"#),
            (None,            OpenAi,    400, r#"{"message":"Input is too long for requested model."}"#,     r#"{"error":{"message":"Input is too long for requested model.","type":"invalid_request_error","param":null,"code":"context_length_exceeded"}}"#),
            (None,            Anthropic, 400, r#"{"message":"Input is too long for requested model."}"#,     r#"{"type":"error","error":{"type":"invalid_request_error","message":"prompt is too long: Input is too long for requested model."},"request_id":"r"}"#),
            (Some(Anthropic), Anthropic, 429, r#"{"message":"Too many requests"}"#,                          r#"{"type":"error","error":{"type":"rate_limit_error","message":"Too many requests"},"request_id":"r"}"#), // Bedrock's shape
            (None,            OpenAi,    424, r#"{"message":"the model failed"}"#,                           r#"{"error":{"message":"the model failed","type":"server_error","param":null,"code":"upstream_error"}}"#),
            (Some(OpenAi),    OpenAi,    422, r#"{"detail":[{"type":"extra_forbidden","loc":["body","store",0],"msg":"Extra inputs are not permitted"},{"msg":"no"}]}"#, r#"{"error":{"message":"store.0: Extra inputs are not permitted; no","type":"invalid_request_error","param":null,"code":null}}"#),
            (Some(OpenAi),    Anthropic, 422, r#"{"object":"error","message":{"detail":[{"type":"extra_forbidden","loc":["body","store"]}]}}"#, r#"{"type":"error","error":{"type":"invalid_request_error","message":"store: extra_forbidden"},"request_id":"r"}"#), // Mistral's
            (Some(OpenAi),    OpenAi,    400, r#"{"error":{"code":400,"message":"request (9 tokens) exceeds the available context size (8 tokens), try increasing it","type":"exceed_context_size_error"}}"#, r#"{"error":{"message":"request (9 tokens) exceeds the available context size (8 tokens), try increasing it","type":"invalid_request_error","param":null,"code":"context_length_exceeded"}}"#), // llama.cpp's
            (Some(OpenAi),    Anthropic, 400, r#"{"error":{"message":"This model's maximum context length is 8 tokens. However, you requested 9 tokens.","code":"invalid_request_error"}}"#, r#"{"type":"error","error":{"type":"invalid_request_error","message":"prompt is too long: This model's maximum context length is 8 tokens. However, you requested 9 tokens."},"request_id":"r"}"#), // DeepSeek's
            (Some(OpenAi),    OpenAi,    400, r#"{"error":{"message":"maximum context length is 8","code":"context_length_exceeded","x":1}}"#, r#"{"error":{"message":"maximum context length is 8","code":"context_length_exceeded","x":1}}"#), // as its clients know it
            (Some(Cohere),    OpenAi,    400, r#"{"id":"i","message":"too many tokens: total number of tokens cannot exceed 8 - received 9."}"#, r#"{"error":{"message":"too many tokens: total number of tokens cannot exceed 8 - received 9.","type":"invalid_request_error","param":null,"code":"context_length_exceeded"}}"#),
            (None,            OpenAi,    403, r#"{"Message":"no"}"#,                                         r#"{"error":{"message":"no","type":"permission_error","param":null,"code":null}}"#),
        ];
        for (upstream, client, status, body, expected) in cases {
            let status = StatusCode::from_u16(status).unwrap();
            let rendered = render(DialectPair { upstream, client }, status, Bytes::from(body), "r");
            assert_eq!(std::str::from_utf8(&rendered).unwrap(), expected, "{body}");
        }
    }

    #[test]
    fn distinguishes_credential_errors_from_request_errors() {
        let key =
            br#"{"error":{"code":400,"status":"INVALID_ARGUMENT","details":[{"reason":"API_KEY_INVALID"}]}}"#;
        #[rustfmt::skip]
        let rows: [(u16, &[u8], u16); 7] = [
            (400, key,                                                                   401),
            (400, br#"{"error":{"message":"Your credit balance is too low to access the Anthropic API."}}"#, 402),
            (400, br#"{"error":{"message":"You have reached your specified workspace API usage limits."}}"#, 402),
            (400, br#"{"error":{"message":"Your credit balance is too low: Extra inputs are not permitted"}}"#, 400),
            (429, br#"{"error":{"details":{"error_code":"enforced_spend_limit_reached"}}}"#, 402),
            (400, b"messages: roles must alternate",                                     400),
            (500, key,                                                                   500),
        ];
        for (status, body, expected) in rows {
            let status = StatusCode::from_u16(status).unwrap();
            assert_eq!(super::effective_status(status, body).as_u16(), expected, "{status}");
        }
    }

    #[test]
    fn non_json_error_bodies_are_truncated() {
        let dialects = DialectPair { upstream: Some(OpenAi), client: OpenAi };
        let rendered = render(dialects, StatusCode::BAD_GATEWAY, Bytes::from("é".repeat(100_000)), "r");
        assert!(rendered.len() < 1_000, "{}", rendered.len());
        serde_json::from_slice::<serde_json::Value>(&rendered).unwrap();
    }
}
