//! Finds the hints that an encoder left out because the upstream's API or model does not take them. A *hint* is a
//! setting that only tunes a request, such as `temperature`, so it is dropped and reported instead of refused.
//!
//! This module reads the encoded body, so that no encoder can forget to report one.

use std::collections::BTreeSet;

use memchr::memmem;

use crate::canonical::{Content, Effort, Part, Request};
use crate::dropped::{self, Dropped};
use crate::scan;

/// A setting that a request may have.
pub(super) struct Hint {
    /// The name in Chat Completions.
    name: &'static str,
    /// Whether the client's request has the setting.
    is_set: fn(&Request) -> bool,
    /// How to recognize the setting in the encoded body.
    sign: Sign,
}

/// What shows that an encoded body has a setting.
enum Sign {
    /// One of these members, at the top level or in one of [`SETTINGS`]. Names are in lower case and without
    /// underscores, as [`dropped::normalize`] writes them.
    Member(&'static [&'static str]),
    /// One of these texts. Quotes inside a JSON string are escaped, so a prompt cannot match.
    Text(&'static [&'static str]),
}

/// The objects in which APIs group their settings.
#[rustfmt::skip]
const SETTINGS: [&str; 6] =
    ["additionalmodelrequestfields", "generationconfig", "inferenceconfig", "metadata", "outputconfig", "toolchoice"];

#[rustfmt::skip]
static HINTS: [Hint; 17] = {
    use Sign::{Member, Text};
    [
        Hint { name: "temperature",         is_set: |request| request.sampling.temperature.is_some(),       sign: Member(&["temperature"]) },
        Hint { name: "top_p",               is_set: |request| request.sampling.top_p.is_some(),             sign: Member(&["topp", "p"]) },
        Hint { name: "top_k",               is_set: |request| request.sampling.top_k.is_some(),             sign: Member(&["topk", "k"]) },
        Hint { name: "frequency_penalty",   is_set: |request| request.sampling.frequency_penalty.is_some(), sign: Member(&["frequencypenalty"]) },
        Hint { name: "presence_penalty",    is_set: |request| request.sampling.presence_penalty.is_some(),  sign: Member(&["presencepenalty"]) },
        Hint { name: "seed",                is_set: |request| request.sampling.seed.is_some(),              sign: Member(&["seed"]) },
        Hint { name: "user",                is_set: |request| request.user.is_some(),                       sign: Member(&["user", "userid"]) },
        Hint { name: "service_tier",        is_set: |request| request.tier.is_some(),                       sign: Member(&["servicetier"]) },
        Hint { name: "parallel_tool_calls", is_set: |request| request.parallel_tool_calls == Some(false),   sign: Member(&["paralleltoolcalls", "disableparalleltooluse"]) },
        Hint { name: "reasoning_effort",    is_set: asks_for_reasoning,                                     sign: Member(&["effort", "reasoning", "reasoningconfig", "reasoningeffort", "thinking", "thinkingconfig"]) },
        Hint { name: "web_search.user_location", is_set: |request| request.search.as_ref().is_some_and(|search| search.location.is_some()), sign: Text(&[r#""user_location":"#]) },
        Hint { name: "web_search.max_uses", is_set: |request| request.search.as_ref().is_some_and(|search| search.max_uses.is_some()), sign: Text(&[r#""max_uses":"#, r#""max_tool_calls":"#]) },
        Hint { name: "tool_choice",         is_set: |request| request.search.as_ref().is_some_and(|search| search.is_forced), sign: Member(&["toolchoice"]) },
        Hint { name: "tools[].strict",      is_set: has_strict_tool,                                        sign: Text(&[r#""strict":true"#, r#""strict_tools":true"#]) },
        Hint { name: "cache_control",       is_set: has_cache_marker,                                       sign: Text(&[r#""cache_control":"#, r#""cachePoint":"#]) },
        Hint { name: "tools[].function.eager_input_streaming", is_set: streams_tool_input,                  sign: Text(&[r#""eager_input_streaming":"#]) },
        Hint { name: "messages[].content[].image_url.detail",  is_set: has_image_detail,                    sign: Text(&[r#""mediaResolution":{"#]) },
    ]
};

fn asks_for_reasoning(request: &Request) -> bool {
    request.reasoning.effort_level().is_some_and(|effort| effort != Effort::None)
}

fn has_strict_tool(request: &Request) -> bool {
    request.tools.iter().any(|tool| tool.strict == Some(true))
}

fn streams_tool_input(request: &Request) -> bool {
    request.tools.iter().any(|tool| tool.streams_input.is_some())
}

fn has_image_detail(request: &Request) -> bool {
    let has_detail = |part: &Part| part.detail.is_some();
    request.turns.iter().flat_map(|turn| &turn.parts).any(|part| {
        has_detail(part)
            || matches!(&part.content, Content::ToolResult { parts, .. } if parts.iter().any(has_detail))
    })
}

fn has_cache_marker(request: &Request) -> bool {
    let mut parts = request.turns.iter().flat_map(|turn| &turn.parts);
    request.tools.iter().any(|tool| tool.cache.is_some()) || parts.any(|part| part.cache_marker().is_some())
}

/// The hints that a request has.
pub(super) fn requested(request: &Request) -> Vec<&'static Hint> {
    HINTS.iter().filter(|hint| (hint.is_set)(request)).collect()
}

/// Records those of `hints` that `body` lacks.
pub(super) fn record_missing(hints: &[&Hint], body: &[u8], dropped: &mut Dropped) {
    // Settings nest up to two levels deep, as in `additionalModelRequestFields.output_config.effort`.
    let members = std::cell::LazyCell::new(|| member_names(body, 2));
    for hint in hints {
        let is_sent = match hint.sign {
            Sign::Member(names) => names.iter().any(|name| members.contains(*name)),
            Sign::Text(texts) => texts.iter().any(|text| memmem::find(body, text.as_bytes()).is_some()),
        };
        if !is_sent {
            dropped.hint(hint.name);
        }
    }
}

/// The normalized names of an object's members, and of those in up to `depth` levels of [`SETTINGS`] objects.
fn member_names(object: &[u8], depth: usize) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for member in scan::members(object) {
        let name = dropped::normalize(String::from_utf8_lossy(member.key).trim_matches('"'));
        if depth > 0 && SETTINGS.contains(&&*name) {
            names.extend(member_names(member.value, depth - 1));
        }
        names.insert(name);
    }
    names
}
