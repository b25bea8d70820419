//! Decides from a request's body whether an earlier response to the same body may answer it.

use crate::bound::{self, ImageRule};
use crate::endpoint::Endpoint;
use crate::peek::Peek;
use crate::scan;

/// The members of a request that offer tools, in any dialect.
const TOOL_OFFERS: [&str; 2] = ["tools", "functions"];
/// The members of a message or a part that hold a tool's call or result. Gemini accepts two spellings.
const TOOL_MEMBERS: [&str; 6] =
    ["tool_calls", "function_call", "functionCall", "function_response", "functionResponse", "tool_call_id"];

/// Why a request always needs a response of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unrepeatable {
    /// The provider runs a tool or another model, whose results change.
    HostedTool,
    /// The request depends on content that it does not contain, such as a stored file or an image's URL.
    Reference,
    /// The client wants the provider to store the response, or to finish it in the background.
    Stored,
    /// The client wants the response stored nowhere, or has given instructions for LiteLLM's cache.
    Declined,
}

/// What a policy may ask about a request that can be repeated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conversation {
    /// The number of messages or input items. It is 0 if the request has no list of them.
    pub messages: usize,
    /// Whether the request offers tools, or contains a tool's call or result.
    pub has_tools: bool,
}

/// Examines a JSON body that [`peek`](crate::peek::peek) has validated.
pub fn examine(endpoint: Endpoint, peek: &Peek, body: &[u8]) -> Result<Conversation, Unrepeatable> {
    let request = bound::bound_peeked(endpoint, peek, body, ImageRule::UNKNOWN);
    if !request.hosted.is_empty() || peek.has_search_options {
        return Err(Unrepeatable::HostedTool);
    }
    if request.has_references || request.is_continuation {
        return Err(Unrepeatable::Reference);
    }
    if request.is_thread || peek.background {
        return Err(Unrepeatable::Stored);
    }

    let mut conversation = Conversation::default();
    for member in scan::members(body) {
        let has_messages = ["messages", "input", "contents"].iter().any(|name| member.is(name));
        if has_messages && endpoint.takes_conversation() {
            for message in scan::elements(member.value) {
                conversation.messages += 1;
                conversation.has_tools |= is_about_tools(message) || parts(message).any(is_about_tools);
                if parts(message).any(|part| has_url(part) && !is_about_tools(part)) {
                    return Err(Unrepeatable::Reference);
                }
            }
        } else if TOOL_OFFERS.iter().any(|name| member.is(name)) {
            conversation.has_tools |= !is_empty(member.value);
        } else if declines_caching(&member) {
            return Err(Unrepeatable::Declined);
        } else if member.is("store") && member.value == b"true" && endpoint != Endpoint::Responses {
            // The gateway stores a repeated response of the Responses API itself.
            return Err(Unrepeatable::Stored);
        }
    }
    Ok(conversation)
}

fn declines_caching(member: &scan::Member<'_>) -> bool {
    if member.is("store") {
        return member.value == b"false";
    }
    member.is("cache") && !is_empty(member.value)
}

fn parts(message: &[u8]) -> impl Iterator<Item = &[u8]> {
    let lists = scan::members(message).filter(|member| member.is("content") || member.is("parts"));
    lists.flat_map(|member| scan::elements(member.value))
}

/// Whether a message, an item or a part is a tool's call or result.
fn is_about_tools(object: &[u8]) -> bool {
    scan::members(object).any(|member| {
        if member.is("role") || member.is("type") {
            let name = scan::text(member.value).unwrap_or_default();
            return ["tool", "function", "_call"].iter().any(|word| name.contains(word));
        }
        TOOL_MEMBERS.iter().any(|name| member.is(name)) && !is_empty(member.value)
    })
}

/// Whether the provider fetches a part's media from a URL or a stored file, whose content may change.
fn has_url(part: &[u8]) -> bool {
    let is_address = |value: &[u8]| value.starts_with(b"\"") && !value.starts_with(b"\"data:");
    let names_media = |member: &scan::Member<'_>| {
        let names = ["url", "image_url", "file_url", "file_id", "fileUri", "file_uri"];
        names.iter().any(|name| member.is(name)) && is_address(member.value)
    };
    // The address is in the part itself, or in an object such as `image_url`, `source` or `fileData`.
    scan::members(part)
        .any(|member| names_media(&member) || scan::members(member.value).any(|inner| names_media(&inner)))
}

/// Whether a value is null, an empty array or an empty object.
fn is_empty(value: &[u8]) -> bool {
    value == b"null" || (scan::elements(value).next().is_none() && scan::members(value).next().is_none())
}

#[cfg(test)]
mod tests {
    use super::Unrepeatable::{Declined, HostedTool, Reference, Stored};
    use super::*;
    use crate::endpoint::Endpoint::{
        ChatCompletions as Chat, Embeddings, GenerateContent, Messages, Responses,
    };
    use crate::peek::{self, PathParams};

    #[test]
    fn only_a_self_contained_request_is_repeatable() {
        let plain = |messages| Ok(Conversation { messages, has_tools: false });
        let tools = |messages| Ok(Conversation { messages, has_tools: true });
        let user = r#"{"role":"user","content":"tool_calls"}"#;
        let with_part =
            |list: &str, part: &str| format!(r#""{list}":[{{"role":"user","content":[{part}]}}]"#);
        #[rustfmt::skip]
        let rows = [
            (Chat, format!(r#""messages":[{user},{user}],"tools":[],"store":null"#), plain(2)),
            (Chat, format!(r#""messages":[{user}],"tools":[{{"type":"function","function":{{"name":"f"}}}}]"#), tools(1)),
            (Chat, r#""messages":[{"role":"tool","content":"1"}]"#.to_owned(), tools(1)),
            (Chat, r#""messages":[{"role":"assistant","content":"a","tool_calls":null}]"#.to_owned(), plain(1)),
            (Chat, r#""messages":[{"role":"assistant","tool_calls":[{"id":"c"}]}]"#.to_owned(), tools(1)),
            (Chat, format!(r#""messages":[{user}],"web_search_options":{{}}"#), Err(HostedTool)),
            (Chat, format!(r#""messages":[{user}],"store":true"#), Err(Stored)),
            (Chat, format!(r#""messages":[{user}],"store" : false"#), Err(Declined)),
            (Chat, format!(r#""messages":[{user}],"cache":{{"no-cache":true}}"#), Err(Declined)),
            (Chat, with_part("messages", r#"{"type":"image_url","image_url":{"url":"https://example.com/a"}}"#), Err(Reference)),
            (Chat, with_part("messages", r#"{"type":"image_url","image_url":{"url":"data:image/png;base64,AAAA"}}"#), plain(1)),
            (Messages, with_part("messages", r#"{"type":"tool_result","tool_use_id":"t"}"#), tools(1)),
            (Messages, with_part("messages", r#"{"type":"image","source":{"type":"url","url":"https://example.com/a"}}"#), Err(Reference)),
            (Responses, r#""input":"a","store":true"#.to_owned(), plain(0)),
            (Responses, r#""input":[{"type":"function_call_output","call_id":"c","output":"1"}]"#.to_owned(), tools(1)),
            (Responses, with_part("input", r#"{"type":"input_image","file_id":"file-1"}"#), Err(Reference)),
            (Responses, r#""input":"a","tools":[{"type":"web_search"}]"#.to_owned(), Err(HostedTool)),
            (Responses, r#""input":"a","previous_response_id":"resp_1""#.to_owned(), Err(Reference)),
            (Responses, r#""input":"a","conversation":"conv_1""#.to_owned(), Err(Reference)),
            (Responses, r#""input":"a","prompt":{"id":"pmpt_1"}"#.to_owned(), Err(Reference)),
            (Responses, r#""input":"a","background":true"#.to_owned(), Err(Stored)),
            (GenerateContent, r#""contents":[{"parts":[{"functionResponse":{"name":"f"}}]}]"#.to_owned(), tools(1)),
            (GenerateContent, r#""contents":[],"cachedContent":"cachedContents/1""#.to_owned(), Err(Reference)),
            (Embeddings, r#""input":["a","b","c"]"#.to_owned(), plain(0)),
        ];
        for (endpoint, members, want) in rows {
            let body = format!(r#"{{"model":"m",{members}}}"#);
            let peek = if endpoint == GenerateContent {
                peek::peek_gemini(&PathParams { model: "m".to_owned(), stream: false }, body.as_bytes())
            } else {
                peek::peek(endpoint, body.as_bytes())
            };
            assert_eq!(examine(endpoint, &peek.unwrap(), body.as_bytes()), want, "{body}");
        }
    }
}
