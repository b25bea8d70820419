//! Adapts a canonical request to the target's restrictions before it is encoded. The client, or another model earlier
//! in the conversation, may have used names or an order that the target rejects.
//!
//! | Input | Rejected by |
//! | --- | --- |
//! | tool call IDs with characters other than letters, digits, `_` and `-`, or longer than 64 | Anthropic, Bedrock |
//! | tool call IDs longer than 40 characters | OpenAI |
//! | tool call IDs that are not exactly 9 letters and digits | Mistral |
//! | tool names with other characters, or longer than 64 | OpenAI, Bedrock, Gemini |
//! | anything between tool calls and their results | all except the Responses API |
//! | system messages after the first message | Gemini, Bedrock, older Claude models, chat templates such as Qwen's |
//! | a final assistant message | Claude 4.6 and later |
//! | some features of output schemas and strict tool schemas | Claude |
//! | strict tools whose schema is not closed (see `is_closed`) | OpenAI |
//! | JSON output that the prompt does not mention | none, but Cohere's models may never stop generating |
//! | two thinking blocks in a row, where a web search was between them | Claude |
//! | tool calls and results in a request without tools | Bedrock's Converse |
//!
//! The client's tool names are restored in the response.
//!
//! A `Wire` is the format of one API's requests and responses.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::Hasher as _;

use fnv::FnvHasher;

use super::{billing_line, image_history, turn_order};
use crate::canonical::{Content, Part, Request, Role, TextRule, ToolChoice, Turn};
use crate::dialects::anthropic_messages::{JSON_OBJECT_INSTRUCTION, adapt_schemas};
use crate::dialects::bedrock_converse::{accepts_result_images, accepts_tool_choice_none};
use crate::dialects::is_closed;
use crate::error::Untranslatable;
use crate::model_rules::{Family, ModelRules, SystemMessages, ToolCallIds};
use crate::wire::Wire;

/// The max length of a tool name: `FunctionObject` at OpenAI, `ToolName` at Bedrock.
const MAX_TOOL_NAME_BYTES: usize = 64;

/// The minimum of `max_output_tokens` in OpenAI's API description. Lower limits are raised to it, because some clients
/// probe a model with `max_tokens: 1`.
const MIN_RESPONSES_OUTPUT_TOKENS: u64 = 16;

/// The ID format that a target accepts. An invalid ID is replaced by a prefix of the ID followed by a hash of the ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IdFormat {
    /// Letters, digits, `_` and `-`.
    Plain { max_len: usize },
    /// Any characters. Only the length is limited.
    Short { max_len: usize },
    /// Exactly this many letters and digits.
    Exactly(usize),
    /// No restrictions.
    Unrestricted,
}

/// Adapts the request to a model and API. Renamed tools are recorded in `request.retained` for the response.
/// The module's table lists the restrictions behind most steps.
pub(super) fn adapt(
    request: &mut Request,
    wire: Wire,
    rules: &ModelRules,
    model: &str,
) -> Result<(), Untranslatable> {
    let is_chat = wire == Wire::ChatCompletions;

    rename_calls(&mut request.turns, IdFormat::of(wire, rules));
    // Anthropic allows names twice as long.
    let max_len = if wire == Wire::Messages { 2 * MAX_TOOL_NAME_BYTES } else { MAX_TOOL_NAME_BYTES };
    rename_tools(request, max_len);

    // Claude Code starts its system prompt with a billing line that changes with each request. That would invalidate
    // the prompt cache.
    billing_line::remove_from_turns(&mut request.turns);
    // Only Gemini accepts images in assistant turns.
    image_history::relocate_images(&mut request.turns, wire, rules);
    if wire == Wire::Responses {
        request.max_output = request.max_output.map(|max| max.max(MIN_RESPONSES_OUTPUT_TOKENS));
    } else {
        turn_order::group_tool_results(&mut request.turns);
    }
    if is_chat && rules.system_messages != Some(SystemMessages::Anywhere) {
        turn_order::keep_one_system_message(&mut request.turns);
    } else if matches!(wire, Wire::Messages | Wire::Converse | Wire::GenerateContent) {
        turn_order::demote_later_system(&mut request.turns);
    }

    // OpenAI rejects `strict` on a tool whose schema is not closed.
    if rules.is(Family::OpenAi) && (is_chat || wire == Wire::Responses) {
        for tool in &mut request.tools {
            if tool.schema.as_ref().is_some_and(|schema| !is_closed(schema)) {
                tool.strict = None;
            }
        }
    }
    // A text that must match a regex is generated as a JSON string, so its quotes are removed from the response.
    request.retained.is_text_quoted =
        request.constraint.as_ref().is_some_and(|constraint| matches!(constraint.rule, TextRule::Regex(_)));
    if wire == Wire::CohereChat && request.format.is_some() {
        add_json_instruction(&mut request.turns);
    }

    if wire == Wire::Converse {
        adapt_tools_to_converse(request, rules, model);
    }
    if wire == Wire::Messages && request.search.is_some() {
        separate_thinking(&mut request.turns);
    }
    // A prefill is a final assistant message, which the model is meant to continue.
    if matches!(wire, Wire::Messages | Wire::Converse) && rules.accepts_prefill == Some(false) {
        add_continue_turn(&mut request.turns);
    }
    if wire == Wire::Messages || (wire == Wire::Converse && rules.is(Family::Claude)) {
        adapt_schemas(request)?;
    }
    Ok(())
}

fn adapt_tools_to_converse(request: &mut Request, rules: &ModelRules, model: &str) {
    if !accepts_tool_choice_none(rules, model) && request.tool_choice == Some(ToolChoice::None) {
        request.tools.clear(); // Removing the tools prevents tool calls.
    }
    if !accepts_result_images(rules, model) {
        turn_order::lift_result_images(&mut request.turns);
    }
    if request.tools.is_empty() {
        tool_calls_to_text(&mut request.turns);
    }
}

/// Converts an ID to a form that Anthropic accepts.
pub(super) fn plain_id(id: &str) -> Cow<'_, str> {
    IdFormat::Plain { max_len: 64 }.normalize(id)
}

impl IdFormat {
    /// The format of tool call IDs for a model and API.
    fn of(wire: Wire, rules: &ModelRules) -> Self {
        let is_chat = wire == Wire::ChatCompletions;
        if matches!(wire, Wire::Messages | Wire::Converse) {
            Self::Plain { max_len: 64 }
        } else if is_chat && rules.tool_call_ids == Some(ToolCallIds::NineCharacters) {
            Self::Exactly(9)
        } else if is_chat || wire == Wire::Responses {
            Self::Short { max_len: 40 }
        } else {
            Self::Unrestricted
        }
    }

    /// Returns `id` if it has this format, and otherwise a replacement that depends only on `id`.
    fn normalize(self, id: &str) -> Cow<'_, str> {
        let (max_len, is_allowed): (usize, fn(char) -> bool) = match self {
            Self::Plain { max_len } => (max_len, is_plain),
            Self::Short { max_len } => (max_len, |_| true),
            Self::Exactly(length) => (length, |ch| ch.is_ascii_alphanumeric()),
            Self::Unrestricted => return Cow::Borrowed(id),
        };
        let min_len = if let Self::Exactly(length) = self { length } else { 1 };
        if (min_len..=max_len).contains(&id.len()) && id.chars().all(is_allowed) {
            return Cow::Borrowed(id);
        }

        let hash = stable_hash(id);
        Cow::Owned(match self {
            Self::Exactly(length) => hash.chars().take(length).collect(),
            Self::Plain { .. } | Self::Short { .. } | Self::Unrestricted => {
                // The 1 is for the underscore.
                let prefix_len = max_len - hash.len() - 1;
                let prefix: String = id.chars().filter(|ch| is_plain(*ch)).take(prefix_len).collect();
                format!("{prefix}_{hash}")
            }
        })
    }
}

fn is_plain(ch: char) -> bool {
    ch.is_ascii_alphanumeric() || matches!(ch, '_' | '-')
}

/// Hashes a string to 12 letters and digits with FNV-1a. The result must be the same on every node and in every
/// release, because providers' prompt caches depend on it.
fn stable_hash(text: &str) -> String {
    const LETTERS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let mut hasher = FnvHasher::default();
    hasher.write(text.as_bytes());
    let mut remaining = hasher.finish();
    // The hash is written in base 36, with the lowest digit first.
    let digits = (0..12).map(|_| {
        let digit = LETTERS[usize::try_from(remaining % 36).unwrap_or_default()];
        remaining /= 36;
        char::from(digit)
    });
    digits.collect()
}

fn rename_calls(turns: &mut [Turn], ids: IdFormat) {
    for part in turns.iter_mut().flat_map(|turn| &mut turn.parts) {
        let (Content::ToolCall { id, .. } | Content::ToolResult { call_id: id, .. }) = &mut part.content
        else {
            continue;
        };
        if let Cow::Owned(renamed) = ids.normalize(id) {
            *id = renamed;
        }
    }
}

fn rename_tools(request: &mut Request, max_len: usize) {
    // Tool names follow the same rule as plain IDs.
    let ids = IdFormat::Plain { max_len };
    let mut originals = BTreeMap::new();
    let mut rename = |name: &mut String| {
        if let Cow::Owned(renamed) = ids.normalize(name) {
            let original = std::mem::replace(name, renamed);
            originals.insert(name.clone(), original);
        }
    };
    for tool in &mut request.tools {
        rename(&mut tool.name);
    }
    if let Some(ToolChoice::Named(name)) = &mut request.tool_choice {
        rename(name);
    }
    for part in request.turns.iter_mut().flat_map(|turn| &mut turn.parts) {
        if let Content::ToolCall { name, .. } = &mut part.content {
            rename(name);
        }
    }
    request.retained.original_names = originals;
}

/// Adds an instruction to generate JSON, unless the prompt already mentions JSON. "Otherwise the model may end up
/// getting stuck", according to the `cohere` package's documentation of `response_format`.
fn add_json_instruction(turns: &mut Vec<Turn>) {
    let mentions_json = |part: &Part| {
        let Content::Text(text) = &part.content else { return false };
        text.contains("JSON") || text.contains("json")
    };
    // Only the turns before the first assistant turn are checked, so that later turns cannot change the cached prefix.
    let opening = turns.iter().take_while(|turn| turn.role != Role::Assistant);
    if !opening.flat_map(|turn| &turn.parts).any(mentions_json) {
        let first = turns.iter().take_while(|turn| turn.role == Role::System).count();
        turns.insert(first, Turn::from_text(Role::System, JSON_OBJECT_INSTRUCTION.to_owned()));
    }
}

/// Inserts a placeholder text between adjacent signed thinking blocks. Claude ran a web search between them, which the
/// client's API could not carry. If the blocks were sent back next to each other, Claude would treat them as modified.
fn separate_thinking(turns: &mut [Turn]) {
    let is_thinking = |part: &Part| matches!(part.content, Content::Thinking { signature: Some(_), .. });
    for turn in turns.iter_mut().filter(|turn| turn.role == Role::Assistant) {
        for part in std::mem::take(&mut turn.parts) {
            if is_thinking(&part) && turn.parts.last().is_some_and(is_thinking) {
                turn.parts.push(Part::new(Content::Text("[web search]".to_owned()), part.path.clone()));
            }
            turn.parts.push(part);
        }
    }
}

/// If the last turn is the assistant's, appends a user turn that asks the model to continue.
fn add_continue_turn(turns: &mut Vec<Turn>) {
    let last = turns.iter().rfind(|turn| turn.role != Role::System);
    if last.is_some_and(|last| last.role == Role::Assistant) {
        let text = "Go on exactly where you stopped, and repeat nothing.";
        turns.push(Turn::from_text(Role::User, text.to_owned()));
    }
}

/// Rewrites tool calls and results as text, for a request that defines no tools and so expects no calls.
fn tool_calls_to_text(turns: &mut [Turn]) {
    for turn in turns {
        let parts = std::mem::take(&mut turn.parts);
        for Part { content, cache, is_breakpoint, detail, path } in parts {
            let (text, result_parts) = match content {
                Content::ToolCall { name, arguments, .. } => {
                    (format!("[tool {name} was called with {arguments}]"), None)
                }
                Content::ToolResult { parts, is_error: false, .. } => {
                    ("[it answered]".to_owned(), Some(parts))
                }
                Content::ToolResult { parts, is_error: true, .. } => ("[it failed]".to_owned(), Some(parts)),
                other @ (Content::Text(_)
                | Content::Image(_)
                | Content::Document(_)
                | Content::Audio(_)
                | Content::Thinking { .. }
                | Content::RedactedThinking { .. }) => {
                    turn.parts.push(Part { content: other, cache, is_breakpoint, detail, path });
                    continue;
                }
            };
            turn.parts.push(Part::new(Content::Text(text), path));
            turn.parts.extend(result_parts.into_iter().flatten());
            // The part's cache marker moves to the last of the parts that replace it.
            if let Some(last) = turn.parts.last_mut() {
                last.cache = cache.or(last.cache.take());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::dialects::openai_chat;
    use crate::endpoint::Schema;

    fn adapt_body(body: &Value, wire: Wire, model: &str) -> Request {
        let mut request = (openai_chat::CODEC.decode_request)(body.to_string().as_bytes()).unwrap();
        adapt(&mut request, wire, &ModelRules::built_in(Schema::OpenAi, model), model).unwrap();
        request
    }

    /// Summarizes each turn as its role and parts. Calls and results are shown by ID.
    fn summarize(request: &Request) -> String {
        let part = |part: &Part| match &part.content {
            Content::Text(text) => text.replace("\n\n", "/"),
            Content::ToolCall { id, .. } => format!("call {id}"),
            Content::ToolResult { call_id, .. } => format!("result {call_id}"),
            Content::Image(_)
            | Content::Document(_)
            | Content::Audio(_)
            | Content::Thinking { .. }
            | Content::RedactedThinking { .. } => "something else".to_owned(),
        };
        let turn = |turn: &Turn| {
            let parts: Vec<String> = turn.parts.iter().map(part).collect();
            format!("{:?}: {}", turn.role, parts.join(", "))
        };
        request.turns.iter().map(turn).collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn call_ids_are_rewritten_to_fit_the_api() {
        let long = format!("call_{}", "x".repeat(60));
        #[rustfmt::skip]
        let rows = [
            // wire                  model              id                     stays   why
            (Wire::Messages,         "claude-opus-5",   "toolu_01-a",          true,   "Anthropic's own"),
            (Wire::Messages,         "claude-opus-5",   "functions.weather:0", false,  "Kimi's"),
            (Wire::Messages,         "claude-opus-5",   "é",                   false,  "no valid characters"),
            (Wire::Converse,         "anthropic.x",     "functions.weather:0", false,  "the same at Bedrock"),
            (Wire::ChatCompletions,  "kimi-k2",         "functions.weather:0", true,   "Kimi requires its own IDs"),
            (Wire::ChatCompletions,  "gpt-5",           &long,                 false,  "too long"),
            (Wire::Responses,        "gpt-5",           &long,                 false,  "too long"),
            (Wire::ChatCompletions,  "mistral-large",   "toolu_01",            false,  "9 letters and digits"),
            (Wire::ChatCompletions,  "mistral-large",   "aB3456789",           true,   "its own"),
            (Wire::GenerateContent,  "gemini-3",        &long,                 true,   "any"),
        ];
        for (wire, model, id, stays, why) in rows {
            let call = json!({"id": id, "type": "function", "function": {"name": "f", "arguments": "{}"}});
            let body = json!({"model": "m", "tools": [{"type": "function", "function": {"name": "f"}}], "messages": [
                {"role": "user", "content": "x"}, {"role": "assistant", "tool_calls": [call]},
                {"role": "tool", "tool_call_id": id, "content": "4"}]});
            let request = adapt_body(&body, wire, model);
            let [Content::ToolCall { id: call, .. }, Content::ToolResult { call_id, .. }] =
                [&request.turns[1].parts[0].content, &request.turns[2].parts[0].content]
            else {
                panic!("{request:?}")
            };
            assert_eq!((call == id, call), (stays, call_id), "{why}");
            let max_len = if wire == Wire::ChatCompletions || wire == Wire::Responses { 40 } else { 70 };
            assert!(!call.is_empty() && call.len() <= max_len, "{why}: {call}");
            assert!(stays || call.chars().all(is_plain), "{why}: {call}");
        }
    }

    #[test]
    fn shortened_tool_names_stay_unique() {
        let names = ["a", "b"].map(|end| format!("mcp__{}__{end}", "server".repeat(12)));
        let tools: Vec<Value> =
            names.iter().map(|name| json!({"type": "function", "function": {"name": name}})).collect();
        let request =
            adapt_body(&json!({"model": "m", "messages": [], "tools": tools}), Wire::Responses, "gpt-5");
        for (tool, originals) in request.tools.iter().zip(&names) {
            assert!(
                tool.name.len() <= MAX_TOOL_NAME_BYTES && tool.name.starts_with("mcp__server"),
                "{}",
                tool.name
            );
            assert_eq!(request.retained.original_names.get(&tool.name), Some(originals));
        }
        assert_ne!(request.tools[0].name, request.tools[1].name);
    }

    #[test]
    fn system_messages_come_first_for_strict_chat_templates() {
        let message = |role: &str, text: &str| json!({"role": role, "content": text});
        let messages = json!([
            message("system", "a"),
            message("developer", "b"),
            message("user", "c"),
            message("assistant", "d"),
            message("system", "e"),
            message("user", "f")
        ]);
        let body = json!({"model": "m", "messages": messages});
        let moved = "System: a/b; User: c; Assistant: d; User: e/f";
        assert_eq!(summarize(&adapt_body(&body, Wire::ChatCompletions, "qwen3")), moved);
        let as_it_was = "System: a; System: b; User: c; Assistant: d; System: e; User: f";
        assert_eq!(summarize(&adapt_body(&body, Wire::ChatCompletions, "gpt-5")), as_it_was);
    }

    #[test]
    fn openai_tools_are_strict_only_with_closed_schemas() {
        let tool = |closed: bool| {
            json!({"type": "function", "function": {"name": "f", "strict": true,
            "parameters": {"type": "object", "properties": {}, "additionalProperties": !closed}}})
        };
        let body = json!({"model": "m", "messages": [], "tools": [tool(true), tool(false)]});
        #[rustfmt::skip]
        let rows = [
            (Wire::ChatCompletions, "gpt-5",        [Some(true), None]),
            (Wire::Responses,       "gpt-5",        [Some(true), None]),
            (Wire::ChatCompletions, "llama",        [Some(true); 2]), // other vendors accept open schemas
            (Wire::CohereChat,      "command-a",    [Some(true); 2]),
        ];
        for (wire, model, strict) in rows {
            let tools = adapt_body(&body, wire, model).tools;
            assert_eq!(tools.iter().map(|tool| tool.strict).collect::<Vec<_>>(), strict, "{wire:?} {model}");
        }
    }

    #[test]
    fn cohere_json_mode_adds_an_instruction() {
        let message = |role: &str, text: &str| json!({"role": role, "content": text});
        let with_instruction = format!("System: a; System: {JSON_OBJECT_INSTRUCTION}; User: b");
        #[rustfmt::skip]
        let rows = [
            ("json_object", "b",         &*with_instruction),
            ("text",        "b",         "System: a; User: b"),
            ("json_object", "As JSON.",  "System: a; User: As JSON."), // the prompt already mentions JSON
        ];
        for (format, question, expected) in rows {
            let messages = [message("system", "a"), message("user", question)];
            let body = json!({"model": "m", "messages": messages, "response_format": {"type": format}});
            assert_eq!(summarize(&adapt_body(&body, Wire::CohereChat, "command-a")), expected);
        }
    }

    #[test]
    fn newer_claude_models_get_a_turn_after_a_prefill() {
        let body = json!({"model": "m", "messages": [
            {"role": "user", "content": "x"}, {"role": "assistant", "content": "y"}]});
        for (model, turns) in [("claude-sonnet-4-5", 2), ("claude-opus-4-6", 3), ("my-model", 2)] {
            assert_eq!(adapt_body(&body, Wire::Messages, model).turns.len(), turns, "{model}");
        }
    }

    #[test]
    fn tool_calls_become_text_without_tools() {
        let call = json!({"id": "c1", "type": "function", "function": {"name": "f", "arguments": "{}"}});
        let messages = json!([{"role": "user", "content": "x"}, {"role": "assistant", "tool_calls": [call]},
            {"role": "tool", "tool_call_id": "c1", "content": "4"}]);
        let mut body = json!({"model": "m", "messages": messages});
        let texts = "User: x; Assistant: [tool f was called with {}]; User: [it answered], 4";
        assert_eq!(summarize(&adapt_body(&body, Wire::Converse, "anthropic.claude")), texts);
        body["tools"] = json!([{"type": "function", "function": {"name": "f"}}]);
        body["tool_choice"] = json!("none");
        // Claude supports `tool_choice: none`; for other models the tools are removed.
        for (model, tools) in [("anthropic.claude", 1), ("meta.llama4", 0)] {
            let request = adapt_body(&body, Wire::Converse, model);
            assert_eq!((request.tools.len(), summarize(&request) == texts), (tools, tools == 0), "{model}");
        }
        body["tool_choice"] = json!("auto");
        assert_eq!(
            summarize(&adapt_body(&body, Wire::Converse, "anthropic.claude")),
            "User: x; Assistant: call c1; User: result c1"
        );
    }
}
