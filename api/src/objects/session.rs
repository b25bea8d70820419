//! Identifies the conversation that a request belongs to, so that its turns can use one provider's prompt cache.

use crc32fast::Hasher;
use http::HeaderMap;

use crate::endpoint::Endpoint;
use crate::scan::{self, Member};

/// The headers in which Codex names its session. Claude Code and other agents send one that ends in `-session-id`.
const CODEX_HEADERS: [&str; 4] = ["session-id", "thread-id", "session_id", "conversation_id"];
/// Providers cache prompts from 1,024 tokens on, which is about this many bytes. Shorter requests are load-balanced one
/// by one.
const MIN_CACHED_BYTES: usize = 4 * 1024;
const SYSTEM_FIELDS: [&str; 4] = ["system", "instructions", "systemInstruction", "system_instruction"];
const MESSAGE_FIELDS: [&str; 3] = ["messages", "input", "contents"];
/// The max nesting of the text in a message.
const MAX_DEPTH: u8 = 6;

/// Returns a hash of the consumer and the conversation, which is the same on every node. A conversation is identified
/// by a session header, by `prompt_cache_key`, or by its text up to the first user message. Returns `None` for a
/// request that is not a chat, or that is short and names no conversation.
pub fn hash(consumer: &str, endpoint: Endpoint, headers: &HeaderMap, body: &[u8]) -> Option<u32> {
    if !endpoint.takes_conversation() {
        return None;
    }
    let mut hasher = Hasher::new();
    hasher.update(consumer.as_bytes());

    let is_session = |name: &str| CODEX_HEADERS.contains(&name) || name.ends_with("-session-id");
    let named = headers.iter().filter(|(name, value)| is_session(name.as_str()) && !value.is_empty());
    // Choosing by name makes the result independent of the order of the headers.
    if let Some((_, value)) = named.min_by_key(|(name, _)| name.as_str()) {
        hasher.update(value.as_bytes());
        return Some(hasher.finalize());
    }

    let [cache_key, system, messages] =
        first_values(body, [&["prompt_cache_key"], &SYSTEM_FIELDS, &MESSAGE_FIELDS]);
    if let Some(key) = cache_key {
        hasher.update(key);
        return Some(hasher.finalize());
    }

    // A short request gains nothing from the cache. A Responses request is hashed anyway, because a later one may refer
    // to its output items, which only the same provider account has. Signed reasoning is valid only there too.
    if body.len() < MIN_CACHED_BYTES && endpoint != Endpoint::Responses && !has_signed_reasoning(body) {
        return None;
    }
    if let Some(system) = system {
        add_text(system, MAX_DEPTH, &mut hasher);
    }
    let messages = messages?;
    // A value that is not a list is a single message.
    let single_message = if messages.starts_with(b"[") { None } else { Some(messages) };
    for message in scan::elements(messages).chain(single_message) {
        add_text(message, MAX_DEPTH, &mut hasher);
        // Stop after the first message that is not a system message. Later ones are left out, because each turn adds
        // some.
        if !scan::members(message).any(is_system_role) {
            break;
        }
    }
    Some(hasher.finalize())
}

/// Whether a short request seems to have signed reasoning.
fn has_signed_reasoning(body: &[u8]) -> bool {
    let signs = [r#"ignature":"#, r#""reasoning_details":"#, r#""redacted_thinking""#];
    signs.iter().any(|sign| memchr::memmem::find(body, sign.as_bytes()).is_some())
}

/// For each group of names, the first value that is neither null nor empty.
fn first_values<'a, const N: usize>(object: &'a [u8], groups: [&[&str]; N]) -> [Option<&'a [u8]>; N] {
    let mut values = [None; N];
    for member in scan::members(object).filter(|member| !matches!(member.value, b"null" | b"\"\"")) {
        if let Some(group) = groups.iter().position(|names| names.iter().any(|name| member.is(name))) {
            values[group].get_or_insert(member.value);
        }
    }
    values
}

fn is_system_role(member: Member<'_>) -> bool {
    member.is("role") && matches!(member.value, b"\"system\"" | b"\"developer\"")
}

/// Adds only the text, because clients move cache markers and turn strings into blocks between turns.
fn add_text(value: &[u8], depth: u8, hasher: &mut Hasher) {
    match (value.first(), depth.checked_sub(1)) {
        (Some(b'"'), _) => hasher.update(value),
        (Some(b'['), Some(depth)) => {
            for element in scan::elements(value) {
                add_text(element, depth, hasher);
            }
        }
        (Some(b'{'), Some(depth)) => {
            for member in scan::members(value) {
                if ["text", "content", "parts"].iter().any(|name| member.is(name)) {
                    add_text(member.value, depth, hasher);
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn session(consumer: &str, header: Option<(&'static str, &str)>, body: &Value) -> Option<u32> {
        let headers = header.into_iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        hash(consumer, Endpoint::Messages, &headers.collect(), body.to_string().as_bytes())
    }

    #[test]
    fn the_turns_of_a_conversation_have_one_hash() {
        let system = json!({"role": "system", "content": "Mind the rules. ".repeat(300)});
        let block = json!([{"type": "text", "text": "Hi", "cache_control": {"type": "ephemeral"}}]);
        let first = json!({"messages": [system, {"role": "user", "content": block}]});
        let second = json!({"messages": [system, {"role": "user", "content": "Hi"}, {"role": "assistant", "content": "Yes"}]});
        let other = json!({"messages": [system, {"role": "user", "content": "Hello"}]});
        assert_eq!(session("a", None, &first), session("a", None, &second));
        assert_ne!(session("a", None, &first), session("a", None, &other));
        assert_ne!(session("a", None, &first), session("b", None, &first));

        let header = |id| Some(("x-claude-code-session-id", id));
        assert_eq!(session("a", header("1"), &first), session("a", header("1"), &other));
        assert_ne!(session("a", header("1"), &first), session("a", header("2"), &first));
    }

    #[test]
    fn a_short_request_has_a_session_only_if_it_names_one() {
        let short =
            |key: Value| json!({"prompt_cache_key": key, "messages": [{"role": "user", "content": "Hi"}]});
        assert_eq!(session("a", None, &short(Value::Null)), None);
        assert_ne!(session("a", None, &short(json!("x"))), session("a", None, &short(json!("y"))));
    }
}
