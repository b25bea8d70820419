//! A provider's error message, prepared for the request log.
//!
//! An error may quote the prompt, and reading prompts needs the content permission. So each error is compared with its
//! prompt. If they share an uncommon word, or that cannot be ruled out, the text is enclosed by [`quotes::mark`], so
//! that it can be hidden from those without the permission.

use std::collections::HashSet;

use http::StatusCode;
use serde_json::Value;
use tollgate_api::error::{ApiError, ErrorKind};
use tollgate_api::spans::{self, Format, Role};
use tollgate_logs::quotes;

/// A longer text is truncated, so that a log message has room for the error's details too.
const MAX_TEXT_BYTES: usize = 320;
/// The max length of an error's type, code or parameter name.
const MAX_DETAIL_BYTES: usize = 64;
/// A larger prompt is not searched for an error's words.
pub const MAX_PROMPT_BYTES: usize = 256 << 10;
/// Errors have these words anyway, so they tell nothing about a prompt that has them too.
#[rustfmt::skip]
const COMMON_WORDS: [&str; 90] = [
    "is", "in", "of", "to", "or", "be", "an", "at", "it", "on", "no", "if", "by", "as", "we", "so", "up", "do",
    "the", "and", "for", "not", "you", "your", "this", "that", "with", "has", "have", "was", "are", "but", "can", "cannot", "must",
    "does", "from", "more", "than", "too", "many", "long", "only", "per", "use", "used", "try", "again", "later", "please", "error",
    "invalid", "failed", "found", "exist", "request", "requests", "requested", "response", "model", "message", "messages", "prompt",
    "input", "value", "type", "parameter", "required", "supported", "unsupported", "unknown", "token", "tokens", "limit", "rate",
    "quota", "maximum", "length", "context", "exceeded", "reached", "server", "service", "internal", "unavailable", "overloaded",
    "api", "key", "https", "com",
];

/// One error of a provider or an MCP server.
#[derive(Clone, Debug)]
pub struct ProviderError {
    /// The message, in one line.
    text: String,
    /// The fields that cannot quote the prompt, such as `type invalid_request_error, parameter messages`.
    details: String,
    may_quote: bool,
}

impl ProviderError {
    /// Reads an error response. `prompt` is the body of its request, if that is still known.
    pub fn of_response(status: StatusCode, body: &[u8], prompt: Option<&[u8]>) -> Self {
        let json: Value = serde_json::from_slice(body).unwrap_or_default();
        // Google calls the type `status`.
        let kind = json["error"]["type"].as_str().or(json["error"]["status"].as_str());
        Self::with_type(&ApiError::from_response(status, body), kind, prompt)
    }

    /// Converts an error that arrived inside a response, such as an error event of a stream.
    pub fn of(error: &ApiError, prompt: Option<&[u8]>) -> Self {
        Self::with_type(error, None, prompt)
    }

    /// Converts the error of an MCP server, which has the form `message (code)` or `message`.
    pub(crate) fn of_tool(error: &str, request: Option<&[u8]>) -> Self {
        let coded = error.strip_suffix(')').and_then(|rest| rest.rsplit_once(" ("));
        let (message, code) = coded.unwrap_or((error, ""));
        let text = one_line(message);
        // An error without a code is in the gateway's own words.
        let may_quote = coded.is_some() && quotes_prompt(&text, request).unwrap_or(true);
        Self { text, details: code.to_owned(), may_quote }
    }

    fn with_type(error: &ApiError, kind: Option<&str>, prompt: Option<&[u8]>) -> Self {
        let details = describe_details(error, kind);
        let text = one_line(&error.message);
        // Without the prompt, only an error about the service itself is taken to quote nothing.
        let is_about_service = error.is_context_overflow()
            || matches!(
                error.kind,
                ErrorKind::RateLimited
                    | ErrorKind::QuotaExhausted
                    | ErrorKind::Overloaded
                    | ErrorKind::Authentication
                    | ErrorKind::Timeout
            );
        let may_quote = quotes_prompt(&text, prompt).unwrap_or(!is_about_service);
        Self { text, details, may_quote }
    }

    /// Whether the text may have a part of the prompt or the output.
    pub(crate) const fn may_quote(&self) -> bool {
        self.may_quote
    }

    /// Returns `summary` followed by the error. A `reason_to_omit` replaces the error's text.
    pub(crate) fn describe(&self, summary: &str, reason_to_omit: Option<&str>) -> String {
        let text = match reason_to_omit {
            Some(reason) => format!(" (its error is not kept, because {reason})"),
            None if self.may_quote => format!(", saying: {}", quotes::mark(&self.text)),
            None => format!(", saying: {}", self.text),
        };
        if self.details.is_empty() {
            format!("{summary}{text}")
        } else {
            format!("{summary}{text} ({})", self.details)
        }
    }
}

/// Lists the error's type, code and parameter. A value that does not look like an identifier is left out.
fn describe_details(error: &ApiError, kind: Option<&str>) -> String {
    let fields = [("type", kind), ("code", error.code.as_deref()), ("parameter", error.param.as_deref())];
    let mut details = Vec::new();
    for (name, value) in fields {
        if let Some(value) = value
            && is_identifier(value)
        {
            details.push(format!("{name} {value}"));
        }
    }
    details.join(", ")
}

fn is_identifier(text: &str) -> bool {
    text.len() <= MAX_DETAIL_BYTES
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-./[]".contains(&byte))
}

fn one_line(message: &str) -> String {
    message[..message.floor_char_boundary(MAX_TEXT_BYTES)].split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Whether an error may quote the prompt. `None` if the prompt is needed to decide, but is missing or too large.
fn quotes_prompt(error: &str, prompt: Option<&[u8]>) -> Option<bool> {
    // Comparing words cannot clear these errors, so they count as quotes: dumped JSON may come from an earlier turn of
    // the conversation, and some non-ASCII scripts have no spaces between words.
    if error.contains(['{', '\\']) || error.chars().any(|c| c.is_alphabetic() && !c.is_ascii()) {
        return Some(true);
    }
    let is_common = |word: &str| COMMON_WORDS.iter().any(|common| common.eq_ignore_ascii_case(word));
    let uncommon: HashSet<&str> = words(error).filter(|word| !is_common(word)).collect();
    if uncommon.is_empty() {
        return Some(false);
    }

    let prompt = prompt.filter(|body| body.len() <= MAX_PROMPT_BYTES)?;
    // A very long word may be a quote that truncation has cut, so that it no longer matches.
    let has_long_word = || words(error).any(|word| word.len() > MAX_DETAIL_BYTES);
    Some(contains_any_word(prompt, &uncommon) || has_long_word())
}

/// Whether the content of a request body has one of the `wanted` words. Parameters, such as the model, are skipped.
fn contains_any_word(prompt: &[u8], wanted: &HashSet<&str>) -> bool {
    let mut is_found = false;
    spans::visit(prompt, Format::API, &mut |span| {
        if !is_found && span.origin.role != Role::Parameter {
            is_found = words(span.text).any(|word| wanted.contains(word));
        }
        Vec::new() // The visitor replaces nothing.
    });
    is_found
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| word.len() >= 2)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_error_that_may_have_words_of_the_prompt_is_marked() {
        let prompt = json!({"model": "gpt", "max_tokens": 1, "messages": [{"content": "Please dismiss Bob Li, the clerk"}]}).to_string();
        #[rustfmt::skip]
        let rows = [
            // status, message, whether the prompt is known, whether the error is marked
            (400, "Unsupported parameter: 'max_tokens'. Please use another with gpt.", true,  false),
            (400, "Invalid name 'Bob'",                                                true,  true),
            (400, "Invalid name 'Li'",                                                 true,  true),
            (429, "No capacity for: dismiss",                                          true,  true),
            (400, "Invalid input: {'content': 'an earlier turn'}",                     true,  true),
            (400, "Invalid name 'Ann'",                                                false, true),
            (429, "Slow down",                                                         false, false),
        ];
        for (status, message, is_known, is_marked) in rows {
            let body =
                json!({"error": {"message": message, "type": "t", "code": "c", "param": "messages[0]"}})
                    .to_string();
            let status = StatusCode::from_u16(status).unwrap();
            let error =
                ProviderError::of_response(status, body.as_bytes(), is_known.then_some(prompt.as_bytes()));
            let text = if is_marked { quotes::mark(message) } else { message.to_owned() };
            assert_eq!(
                error.describe("no", None),
                format!("no, saying: {text} (type t, code c, parameter messages[0])")
            );
        }
    }
}
