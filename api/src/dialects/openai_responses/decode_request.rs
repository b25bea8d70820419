//! Decodes a Responses request into the canonical model. `decode_message` handles the input.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `allow_only` refuses a
//! field unless it is absent or has one of the listed JSON values. `drop_hints` drops fields that only tune a request
//! and reports them to the client, while `ignore` drops silently.

use std::borrow::Cow;

use super::tools::{ToolSet, function_name};
use super::{compaction, decode_message, search, settings};
use crate::canonical::{
    Content, Effort, JsonPath, LogprobsRequest, OutputFormat, Part, Reasoning, ReasoningMode, Request,
    Retained, Role, Sampling, ToolChoice, Turn,
};
use crate::dialects::fields::{Fields, TextOrParts};
use crate::dialects::openai_chat::{json_schema, output_format, tier, tool_choice, user};
use crate::dialects::{extensions, thinking, web_search};
use crate::error::Untranslatable;
use crate::summary;

/// Provider hints, limits on server-side tools, and settings for state stored at OpenAI.
const HINTS: &[&str] = &[
    "cache_control",
    "client_metadata",
    "context_management",
    "max_tool_calls",
    "metadata",
    "prompt_cache_key",
    "prompt_cache_options",
    "prompt_cache_retention",
    "safety_identifier",
    "truncation",
];

/// The `include` value that requests logprobs.
pub(super) const LOGPROBS: &str = "message.output_text.logprobs";

pub(super) fn decode(body: &[u8]) -> Result<Request, Untranslatable> {
    let mut fields = Fields::of_body(body)?;
    // The response must repeat the request's settings, so they are copied before decoding consumes them.
    let members = settings::of_request(&fields)?;
    refuse_unsupported(&mut fields)?;
    let user = user(&mut fields)?;
    let mut tools = ToolSet::default();
    tools.add(fields.objects("tools")?)?;
    // Extensions are fields and tools of one vendor's API, which are passed on if the backend is that vendor.
    let mut extensions = extensions::take(&mut fields)?;
    extensions.append(&mut tools.server_tools);
    let reasoning = reasoning(&mut fields)?;
    let format = format(&mut fields)?;
    let logprobs = decode_logprobs(&mut fields)?;
    let mut request = Request {
        model: fields.required("model")?,
        stream: fields.optional("stream")?.unwrap_or(false),
        turns: turns(&mut fields, &mut tools)?,
        max_output: fields.optional("max_output_tokens")?,
        sampling: Sampling {
            temperature: fields.optional("temperature")?,
            top_p: fields.optional("top_p")?,
            frequency_penalty: fields.optional("frequency_penalty")?,
            presence_penalty: fields.optional("presence_penalty")?,
            ..Sampling::default()
        },
        stop: Vec::new(),
        tools: tools.tools,
        image_output: tools.image_output,
        search: tools.web_search,
        tool_choice: tool_choice(&mut fields, named_tool)?,
        parallel_tool_calls: fields.optional("parallel_tool_calls")?,
        reasoning,
        format,
        user,
        constraint: None,
        choices: None,
        tier: tier(&mut fields)?,
        logprobs,
        extensions,
        retained: Retained { members, tools: tools.client_tools, ..Retained::default() },
    };
    if let Some(search) = &mut request.search {
        search.max_uses = fields.optional("max_tool_calls")?;
    }
    if summary::is_requested(body) {
        compaction::ask_for_summary(&mut request);
    }
    web_search::settle_choice(&mut request);
    fields.ignore(&["store", "stream_options"]);
    fields.drop_hints(HINTS);
    request.retained.dropped = fields.finish_body()?;
    Ok(request)
}

/// Refuses fields that no other format supports, unless they have their default value.
fn refuse_unsupported(fields: &mut Fields<'_>) -> Result<(), Untranslatable> {
    const NOT_STORED: &str = "it is not stored for this backend; send the whole conversation as `input`.";
    fields.allow_only("previous_response_id", &[], NOT_STORED)?;
    fields.allow_only("conversation", &[], NOT_STORED)?;
    fields.allow_only("background", &["false"], "background mode is not supported.")?;
    fields.allow_only("prompt", &[], "prompts stored at OpenAI cannot be read.")
}

/// `top_logprobs` has no effect unless `include` requests logprobs. Other `include` values concern server-side tools or
/// data that is always returned.
fn decode_logprobs(fields: &mut Fields<'_>) -> Result<Option<LogprobsRequest>, Untranslatable> {
    let path = fields.path_of("include");
    let top_count = fields.optional("top_logprobs")?.unwrap_or(0);
    let include: Vec<String> = fields.optional("include")?.unwrap_or_default();
    Ok(include.iter().any(|value| value == LOGPROBS).then_some(LogprobsRequest { top_count, path }))
}

/// Decodes `instructions`, then the input.
fn turns(fields: &mut Fields<'_>, tools: &mut ToolSet) -> Result<Vec<Turn>, Untranslatable> {
    let mut turns = Vec::new();
    if let Some(text) = fields.optional::<String>("instructions")?.filter(|text| !text.is_empty()) {
        turns.push(text_turn(Role::System, text, "instructions"));
    }
    match fields.text_or_parts("input")? {
        None => {}
        Some(TextOrParts::Text(text)) => turns.push(text_turn(Role::User, text, "input")),
        Some(TextOrParts::Parts(items)) => turns.extend(decode_message::turns(items, tools)?),
    }
    Ok(turns)
}

fn text_turn(role: Role, text: String, field: &str) -> Turn {
    let path = JsonPath::default().member(field);
    Turn { role, parts: vec![Part::new(Content::Text(text), path)] }
}

fn named_tool(mut choice: Fields<'_>) -> Result<ToolChoice, Untranslatable> {
    let kind: Cow<'_, str> = choice.required("type")?;
    // An image model generates without a tool call.
    if kind == "image_generation" {
        return choice.finish().map(|()| ToolChoice::Auto);
    }
    if search::TYPES.contains(&&*kind) {
        return choice.finish().map(|()| ToolChoice::Named(web_search::NAME.to_owned()));
    }
    if !matches!(&*kind, "function" | "custom") {
        return Err(choice.refuse("type", &format!("`{kind}` is not a supported tool choice.")));
    }
    let namespace: Option<String> = choice.optional("namespace")?;
    let name: String = choice.required("name")?;
    choice.finish()?;
    Ok(ToolChoice::Named(function_name(namespace.as_deref(), &name)))
}

/// Decodes `reasoning`. Requesting a summary makes the thinking visible.
fn reasoning(fields: &mut Fields<'_>) -> Result<Reasoning, Untranslatable> {
    let Some(mut config) = fields.object("reasoning")? else { return Ok(Reasoning::default()) };
    let effort = thinking::decode_effort(&mut config, "effort")?;
    let old: Option<String> = config.optional("generate_summary")?;
    let summary = config.optional::<String>("summary")?.or(old);
    config.allow_only("mode", &[r#""standard""#], "only the standard reasoning mode is supported.")?;
    // Each provider has its own rule for reusing earlier thinking.
    config.drop_hints(&["context"]);
    config.finish()?;
    // `summarized` is Anthropic's word for visible thinking, which the canonical model uses too.
    let display = summary.map(|_| "summarized".to_owned());
    Ok(match effort {
        Some(Effort::None) => Reasoning { mode: Some(ReasoningMode::Off), ..Reasoning::default() },
        effort => Reasoning { mode: None, effort, display },
    })
}

/// Decodes `text.format`. `verbosity` is a hint and is dropped.
fn format(fields: &mut Fields<'_>) -> Result<Option<OutputFormat>, Untranslatable> {
    let Some(mut text) = fields.object("text")? else { return Ok(None) };
    text.drop_hints(&["verbosity"]);
    let format = text.object("format")?;
    text.finish()?;
    format.map_or(Ok(None), |format| output_format(format, json_schema))
}
