//! A fast path that meters a long chat, completions or embeddings response without parsing all of it.
//!
//! The model is read from the head of the body and the usage from its tail. The middle is mostly one string or array
//! of numbers, and parsing it would cost more than all other work on the response.
//!
//! The tail is found by a text search for the last `"usage"`, which cannot occur unescaped inside a string. A `{` is
//! put before it: `...,"usage":{...},"id":"a"}` becomes `{"usage":{...},"id":"a"}`. That is valid JSON only if `usage`
//! is a top-level member. Other layouts fall back to a full parse.

use std::borrow::Cow;
use std::sync::LazyLock;

use memchr::memmem::{self, Finder, FinderRev};

use super::choices::Chunk;
use crate::dialects::openai_chat::stop_reason;
use crate::modalities;
use crate::scan::{self, after, skip_space, value_end};
use crate::stats::ResponseStats;
use crate::usage_reader;
use crate::wire::Wire;

/// Shorter bodies are parsed in full, because there is little to skip.
const MIN_BODY_BYTES: usize = 256;
/// How many bytes at the end of a body are searched for the usage. A detailed usage object is a few hundred bytes, and
/// the members after it are short too.
pub(crate) const MAX_TAIL_BYTES: usize = 8 * 1024;

/// Records the model and usage of `body`. Returns false, without recording anything, if a full parse is needed.
pub(super) fn record(body: &[u8], stats: &mut ResponseStats) -> bool {
    if body.len() < MIN_BODY_BYTES {
        return false;
    }
    let Some(tail) = usage_object(body) else { return false };
    // `tail` is an object with the usage and the members after it. It is validated as UTF-8 at once, which is faster
    // than letting the parser validate each name.
    let Ok(tail_text) = simdutf8::basic::from_utf8(&tail) else { return false };
    let Ok(chunk) = serde_json::from_str::<Chunk<'_>>(tail_text) else { return false };
    if !chunk.has_usage() {
        return false;
    }
    let Some(model) = model(body) else { return false };
    if may_have_failed(body) {
        return false;
    }
    chunk.record(&tail, stats);
    // Audio and image counts are in objects nested in the usage. The first `{` opens `tail`, and the second the usage.
    let may_have_nested_counts = memchr::memchr_iter(b'{', &tail).nth(2).is_some();
    if may_have_nested_counts {
        // Completions and embeddings report their usage in the format of chat completions.
        modalities::record(Wire::ChatCompletions, &tail, &mut stats.modalities);
    }
    usage_reader::record(Wire::ChatCompletions, &tail, stats);
    stats.record_model(&model);
    true
}

/// Whether a choice may have failed, which only a full parse can record. A failed choice has a finish reason that
/// reports the failure, or has an `error` and possibly no finish reason.
fn may_have_failed(body: &[u8]) -> bool {
    static NAME: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("\"finish_reason\""));
    NAME.find_iter(body).any(|name_start| match member_text(body, name_start + NAME.needle().len()) {
        Some(reason) => reason.is_empty() || stop_reason(&reason).is_err(),
        None => true,
    })
}

/// The value of the member whose quoted name ends at `name_end`, if that value is a string.
fn member_text(body: &[u8], name_end: usize) -> Option<Cow<'_, str>> {
    let colon = skip_space(body, name_end);
    let start = skip_space(body, after(body, colon, b':')?);
    scan::text(&body[start..value_end(body, start)?])
}

/// Records the usage of a response that was too large to buffer, given its last bytes.
pub(crate) fn record_tail(wire: Wire, tail: &[u8], stats: &mut ResponseStats) {
    if let Some(object) = usage_object(tail) {
        // An error is ignored. `stats` then has no usage, so it is estimated.
        let _estimated_on_error = super::unstreamed::record(wire, &object, stats);
    }
    stats.complete = true;
}

/// Builds an object from the last `usage` or `usageMetadata` member and the members that follow it. The result is valid
/// JSON only if these are top-level members.
fn usage_object(body: &[u8]) -> Option<Vec<u8>> {
    static USAGE: LazyLock<FinderRev<'_>> = LazyLock::new(|| FinderRev::new("\"usage\""));
    let tail = &body[body.len().saturating_sub(MAX_TAIL_BYTES)..];
    let at = USAGE.rfind(tail).or_else(|| memmem::rfind(tail, b"\"usageMetadata\""))?;
    Some([b"{", &tail[at..]].concat())
}

/// Returns the model if it precedes `choices`, `data` and `error`. Looking further would scan the long middle, or
/// overlook an error.
fn model(body: &[u8]) -> Option<Cow<'_, str>> {
    for member in scan::members(body) {
        match member.key {
            br#""model""# => return scan::text(member.value),
            br#""choices""# | br#""data""# | br#""error""# => break,
            // A name with escapes could be any of the above.
            key if key.contains(&b'\\') => break,
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audio_tokens_are_read_from_the_tail() {
        let usage = r#"{"prompt_tokens":9,"prompt_tokens_details":{"audio_tokens":7}}"#;
        let body = format!(r#"{{"model":"m","choices":["{}"],"usage":{usage}}}"#, "x".repeat(MIN_BODY_BYTES));
        let mut stats = ResponseStats::default();
        assert!(record(body.as_bytes(), &mut stats));
        assert_eq!(stats.modalities.audio.input, 7);
    }

    #[test]
    fn only_a_top_level_usage_counts() {
        let long = "x".repeat(MIN_BODY_BYTES);
        let usage = r#""usage":{"prompt_tokens":3,"completion_tokens":4,"total_tokens":7}"#;
        #[rustfmt::skip]
        let cases = [
            // body                                                                              input     why
            (format!(r#"{{"model":"m","choices":["{long}"],{usage}}}"#),                         Some(3)), // the usual order
            (format!(r#"{{"model":"m","data":["{long}"],{usage},"system_fingerprint":"f"}} "#),  Some(3)), // another field follows
            (format!(r#"{{"choices":["{long}"],"model":"m",{usage}}}"#),                         None),    // the model comes after the long part
            (format!(r#"{{"model":"m","choices":["{long}",{{{usage}}}]}}"#),                     None),    // not the top level's
            (format!(r#"{{"model":"m","choices":["{long}\"usage\":{{}}"]}}"#),                   None),    // inside a string
            (format!(r#"{{"model":"m",{usage},"choices":["{long}{long}{long}"]}}"#),             None),    // not at the end
            (format!(r#"{{"model":"m","choices":["{long}"],"usage":null}}"#),                    None),    // none at all
            (format!(r#"{{"model":"m","choices":["{long}"],{usage}"#),                           None),    // cut short
            (format!(r#"{{"model":"m",{usage}}}"#),                                              None),    // short: read whole
        ];
        for (body, input) in cases {
            let mut stats = ResponseStats::default();
            let noted = record(body.as_bytes(), &mut stats);
            let shown = format!("{}…{}", &body[..30], &body[body.len() - 30..]);
            assert_eq!(noted, input.is_some(), "{shown}");
            assert_eq!(stats.usage.map(|usage| usage.input), input, "{shown}");
            assert_eq!(stats.response_model.as_deref(), input.map(|_| "m"), "{shown}");
        }
    }
}
