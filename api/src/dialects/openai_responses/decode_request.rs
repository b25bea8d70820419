//! Decodes a Responses request into the canonical model. `decode_message` handles the input.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::decode_message;
use super::tools::{Toolbox, known_as};
use crate::canonical::{
    Content, Echo, Effort, Json, JsonSchema, Likelihoods, OutputFormat, Part, Place, Reasoning,
    ReasoningMode, Request, Role, Sampling, ToolChoice, Turn,
};
use crate::dialects::fields::{Fields, TextOrParts};
use crate::dialects::openai_chat::{tier, tool_choice};
use crate::dialects::own;
use crate::error::Untranslatable;

/// Provider hints, limits on server-side tools, and settings for state stored at OpenAI.
const HARMLESS: &[&str] = &[
    "client_metadata",
    "context_management",
    "max_tool_calls",
    "metadata",
    "prompt_cache_key",
    "prompt_cache_options",
    "prompt_cache_retention",
    "safety_identifier",
    "store",
    "stream_options",
    "truncation",
];

/// The request fields that a response echoes.
const REPEATED: [&str; 15] = [
    "instructions",
    "max_output_tokens",
    "max_tool_calls",
    "metadata",
    "parallel_tool_calls",
    "prompt_cache_key",
    "reasoning",
    "safety_identifier",
    "temperature",
    "text",
    "tool_choice",
    "tools",
    "top_p",
    "truncation",
    "user",
];

/// Longer fields are not echoed. They would stay in memory until the response ends, and be sent three times in a
/// stream.
const MAX_REPEATED_BYTES: usize = 64 * 1024;

/// The `include` value that requests logprobs.
pub(super) const LOGPROBS: &str = "message.output_text.logprobs";

pub(super) fn decode(body: &[u8]) -> Result<Request, Untranslatable> {
    let mut fields = Fields::of_body(body)?;
    let members = repeated(&fields)?;
    refuse_what_nobody_carries(&mut fields)?;
    let user = match fields.optional("user")? {
        Some(user) => Some(user),
        None => fields.optional("safety_identifier")?,
    };
    let mut tools = Toolbox::default();
    tools.add(fields.objects("tools")?)?;
    let mut own = own::take(&mut fields)?;
    own.append(&mut tools.elsewhere);
    let (reasoning, format) = (reasoning(&mut fields)?, format(&mut fields)?);
    let likelihoods = likelihoods(&mut fields)?;
    let request = Request {
        model: fields.required("model")?,
        stream: fields.optional("stream")?.unwrap_or(false),
        turns: turns(&mut fields, &mut tools)?,
        max_output: fields.optional("max_output_tokens")?,
        sampling: Sampling {
            temperature: fields.optional("temperature")?,
            top_p: fields.optional("top_p")?,
            ..Sampling::default()
        },
        stop: Vec::new(),
        tools: tools.tools,
        image_output: tools.image_output,
        tool_choice: tool_choice(&mut fields, named_tool)?,
        parallel_tool_calls: fields.optional("parallel_tool_calls")?,
        reasoning,
        format,
        user,
        tier: tier(&mut fields)?,
        likelihoods,
        own,
        echo: Echo { members, tools: tools.own, ..Echo::default() },
    };
    fields.ignore(HARMLESS);
    fields.finish()?;
    Ok(request)
}

fn repeated(fields: &Fields<'_>) -> Result<BTreeMap<&'static str, Json>, Untranslatable> {
    let mut short = BTreeMap::new();
    for name in REPEATED {
        let Some(value) = fields.look(name).filter(|value| value.len() <= MAX_REPEATED_BYTES) else {
            continue;
        };
        // A line break would end an SSE `data` line. JSON strings cannot contain raw line breaks, so replacing them is
        // safe.
        short.insert(name, fields.checked(name, value.replace(['\n', '\r'], " "))?);
    }
    Ok(short)
}

/// Refuses fields that no other format supports, unless they have their default value.
fn refuse_what_nobody_carries(fields: &mut Fields<'_>) -> Result<(), Untranslatable> {
    const NOT_STORED: &str = "responses are not stored; send the whole conversation as `input`.";
    fields.only("previous_response_id", &[], NOT_STORED)?;
    fields.only("conversation", &[], NOT_STORED)?;
    fields.only("background", &["false"], "background mode is not supported.")?;
    fields.only("prompt", &[], "prompts stored at OpenAI cannot be read.")
}

/// `top_logprobs` has no effect unless `include` requests logprobs. Other `include` values concern server-side tools or
/// data that is always returned.
fn likelihoods(fields: &mut Fields<'_>) -> Result<Option<Likelihoods>, Untranslatable> {
    let place = fields.path_of("include");
    let others = fields.optional("top_logprobs")?.unwrap_or(0);
    let include: Vec<String> = fields.optional("include")?.unwrap_or_default();
    Ok(include.iter().any(|wish| wish == LOGPROBS).then_some(Likelihoods { others, place }))
}

/// Decodes `instructions`, then the input.
fn turns(fields: &mut Fields<'_>, tools: &mut Toolbox) -> Result<Vec<Turn>, Untranslatable> {
    let mut turns = Vec::new();
    if let Some(text) = fields.optional::<String>("instructions")?.filter(|text| !text.is_empty()) {
        turns.push(said(Role::System, text, "instructions"));
    }
    match fields.text_or_parts("input")? {
        None => {}
        Some(TextOrParts::Text(text)) => turns.push(said(Role::User, text, "input")),
        Some(TextOrParts::Parts(items)) => turns.extend(decode_message::turns(items, tools)?),
    }
    Ok(turns)
}

fn said(role: Role, text: String, field: &str) -> Turn {
    let place = Place::default().member(field);
    Turn { role, parts: vec![Part { content: Content::Text(text), cache: None, place }] }
}

fn named_tool(mut choice: Fields<'_>) -> Result<ToolChoice, Untranslatable> {
    let kind: Cow<'_, str> = choice.required("type")?;
    // An image model generates without a tool call.
    if kind == "image_generation" {
        return choice.finish().map(|()| ToolChoice::Auto);
    }
    if !matches!(&*kind, "function" | "custom") {
        return Err(choice.refuse("type", &format!("`{kind}` is not a supported tool choice.")));
    }
    let namespace: Option<String> = choice.optional("namespace")?;
    let name: String = choice.required("name")?;
    choice.finish()?;
    Ok(ToolChoice::Named(known_as(namespace.as_deref(), &name)))
}

/// Decodes `reasoning`. Requesting a summary makes the thinking visible.
fn reasoning(fields: &mut Fields<'_>) -> Result<Reasoning, Untranslatable> {
    let Some(mut wish) = fields.object("reasoning")? else {
        return Ok(Reasoning::default());
    };
    let effort = match wish.optional::<String>("effort")? {
        None => None,
        Some(word) => Some(
            Effort::named(&word)
                .ok_or_else(|| wish.refuse("effort", &format!("`{word}` is not a known effort.")))?,
        ),
    };
    let old: Option<String> = wish.optional("generate_summary")?;
    let summary = wish.optional::<String>("summary")?.or(old);
    wish.only("mode", &[r#""standard""#], "only the standard reasoning mode is supported.")?;
    // Each provider has its own rule for reusing earlier thinking.
    wish.ignore(&["context"]);
    wish.finish()?;
    let display = summary.map(|_| "summarized".to_owned());
    Ok(match effort {
        Some(Effort::None) => Reasoning { mode: Some(ReasoningMode::Off), ..Reasoning::default() },
        effort => Reasoning { mode: None, effort, display },
    })
}

/// Decodes `text.format`. `verbosity` is a hint and is dropped.
fn format(fields: &mut Fields<'_>) -> Result<Option<OutputFormat>, Untranslatable> {
    let Some(mut text) = fields.object("text")? else {
        return Ok(None);
    };
    text.ignore(&["verbosity"]);
    let format = text.object("format")?;
    text.finish()?;
    let Some(mut format) = format else {
        return Ok(None);
    };
    let kind: Cow<'_, str> = format.required("type")?;
    let read = match &*kind {
        "text" => None,
        "json_object" => Some(OutputFormat::JsonObject),
        "json_schema" => Some(OutputFormat::JsonSchema(JsonSchema {
            name: format.optional("name")?,
            description: format.optional("description")?,
            schema: format.json("schema")?.ok_or_else(|| format.refuse("schema", "it is missing."))?,
            strict: format.optional("strict")?,
        })),
        _ => {
            return Err(format.refuse("type", &format!("`{kind}` is not a supported format.")));
        }
    };
    format.finish()?;
    Ok(read)
}
