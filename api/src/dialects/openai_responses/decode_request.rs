//! A client's request into the canonical model: everything but the input.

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

/// Fields that only help the provider, bound what only its own tools do, or are for what is stored there.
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

/// What an answer repeats of its request.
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

/// An answer repeats no field that is longer: it would be kept until the end, and be sent three times in a stream.
const MAX_REPEATED_BYTES: usize = 64 * 1024;

/// What `include` may ask for that no other provider has.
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
        // A line's end would end an event's data. Inside texts JSON has none.
        short.insert(name, fields.checked(name, value.replace(['\n', '\r'], " "))?);
    }
    Ok(short)
}

/// Fields whose harmless values say what is so anyway.
fn refuse_what_nobody_carries(fields: &mut Fields<'_>) -> Result<(), Untranslatable> {
    const NOT_STORED: &str = "no answer is stored; send the whole conversation as `input`.";
    fields.only("previous_response_id", &[], NOT_STORED)?;
    fields.only("conversation", &[], NOT_STORED)?;
    fields.only("background", &["false"], "answers are not made in the background.")?;
    fields.only("prompt", &[], "prompts stored at OpenAI cannot be read.")
}

/// How many others are told says nothing without the wish. What else can be included is about tools that run at OpenAI, or is
/// there anyway.
fn likelihoods(fields: &mut Fields<'_>) -> Result<Option<Likelihoods>, Untranslatable> {
    let place = fields.path_of("include");
    let others = fields.optional("top_logprobs")?.unwrap_or(0);
    let include: Vec<String> = fields.optional("include")?.unwrap_or_default();
    Ok(include.iter().any(|wish| wish == LOGPROBS).then_some(Likelihoods { others, place }))
}

/// The instructions come first, whatever the input begins with.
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
        return Err(choice.refuse("type", &format!("`{kind}` is not a choice that can be carried.")));
    }
    let namespace: Option<String> = choice.optional("namespace")?;
    let name: String = choice.required("name")?;
    choice.finish()?;
    Ok(ToolChoice::Named(known_as(namespace.as_deref(), &name)))
}

/// A client that asks for a summary wants to see the thinking.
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
    wish.only("mode", &[r#""standard""#], "others have no such mode.")?;
    // Which of the earlier thinking is read again is each provider's own rule.
    wish.ignore(&["context"]);
    wish.finish()?;
    let display = summary.map(|_| "summarized".to_owned());
    Ok(match effort {
        Some(Effort::None) => Reasoning { mode: Some(ReasoningMode::Off), ..Reasoning::default() },
        effort => Reasoning { mode: None, effort, display },
    })
}

/// `verbosity` is a hint.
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
            return Err(format.refuse("type", &format!("`{kind}` is not a format that can be carried.")));
        }
    };
    format.finish()?;
    Ok(read)
}
