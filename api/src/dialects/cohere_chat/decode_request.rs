//! Decodes a Cohere chat request into the canonical model. `decode_message` handles the messages.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `allow_only` refuses a
//! field unless it is absent or has one of the listed JSON values. `drop_hints` drops fields that only tune a request,
//! and reports them to the client.

use std::borrow::Cow;

use super::decode_message;
use crate::canonical::{
    Content, Effort, LogprobsRequest, OutputFormat, Reasoning, ReasoningMode, Request, Role, Sampling, Tool,
    ToolChoice, Turn,
};
use crate::dialects::fields::Fields;
use crate::dialects::{openai_chat, schema};
use crate::error::Untranslatable;

/// Settings for Cohere's request queue and safety preamble.
const HINTS: &[&str] = &["priority", "safety_mode"];

pub(super) fn decode(body: &[u8]) -> Result<Request, Untranslatable> {
    let mut fields = Fields::of_body(body)?;
    let mut turns = decode_message::turns(fields.objects("messages")?)?;
    let tool_choice = tool_choice(&mut fields)?;
    let reasoning = reasoning(&mut fields, allows_thinking_budget(&turns, tool_choice.as_ref()))?;
    decode_message::documents(&mut fields, &mut turns)?;
    refuse_citations(&mut fields)?;
    let path = fields.path_of("logprobs");
    let mut request = Request {
        model: fields.required("model")?,
        stream: fields.optional("stream")?.unwrap_or(false),
        turns,
        max_output: fields.optional("max_tokens")?,
        sampling: Sampling {
            temperature: fields.optional("temperature")?,
            top_p: fields.optional("p")?,
            // 0 disables top-k sampling.
            top_k: fields.optional("k")?.filter(|k| *k > 0),
            frequency_penalty: fields.optional("frequency_penalty")?,
            presence_penalty: fields.optional("presence_penalty")?,
            seed: fields.optional("seed")?,
        },
        stop: fields.optional("stop_sequences")?.unwrap_or_default(),
        tools: tools(&mut fields)?,
        tool_choice,
        reasoning,
        format: format(&mut fields)?,
        // `top_count` is the number of alternatives per token, which Cohere's API does not offer.
        logprobs: fields
            .optional("logprobs")?
            .unwrap_or(false)
            .then_some(LogprobsRequest { top_count: 0, path }),
        ..Request::default()
    };
    fields.drop_hints(HINTS);
    request.retained.dropped = fields.finish_body()?;
    Ok(request)
}

/// Decodes the tools. `strict_tools` applies to all of them.
fn tools(fields: &mut Fields<'_>) -> Result<Vec<Tool>, Untranslatable> {
    let strict = fields.optional("strict_tools")?.filter(|strict| *strict);
    let tool = |tool: Result<Fields<'_>, Untranslatable>| {
        let mut tool = tool?;
        tool.allow_only("type", &[r#""function""#], "only tools of type `function` are supported.")?;
        Ok(Tool { strict, ..openai_chat::function(tool)? })
    };
    fields.objects("tools")?.map(tool).collect()
}

fn tool_choice(fields: &mut Fields<'_>) -> Result<Option<ToolChoice>, Untranslatable> {
    match fields.optional::<Cow<'_, str>>("tool_choice")?.as_deref() {
        None => Ok(None),
        Some("REQUIRED") => Ok(Some(ToolChoice::Required)),
        Some("NONE") => Ok(Some(ToolChoice::None)),
        Some(other) => {
            Err(fields.refuse("tool_choice", &format!("it must be REQUIRED or NONE, not `{other}`.")))
        }
    }
}

/// Whether Claude would accept a thinking budget. Claude rejects a budget if a tool is forced, or after a tool call
/// that lacks its signed thinking, which Cohere's format cannot carry. An effort level is safe in those cases, because
/// the encoder drops it.
fn allows_thinking_budget(turns: &[Turn], choice: Option<&ToolChoice>) -> bool {
    let has_call =
        |turn: &Turn| turn.parts.iter().any(|part| matches!(part.content, Content::ToolCall { .. }));
    let last = turns.iter().rfind(|turn| turn.role == Role::Assistant);
    choice != Some(&ToolChoice::Required) && !last.is_some_and(has_call)
}

/// Decodes `thinking`. Cohere's examples omit `type` when they set a budget, which here means a limit on thinking
/// tokens. Unless `allows_budget`, the budget is converted to an effort level.
fn reasoning(fields: &mut Fields<'_>, allows_budget: bool) -> Result<Reasoning, Untranslatable> {
    let Some(mut thinking) = fields.object("thinking")? else { return Ok(Reasoning::default()) };
    let kind: Option<Cow<'_, str>> = thinking.optional("type")?;
    let budget: Option<u64> = thinking.optional("token_budget")?;
    let (mode, effort) = match (kind.as_deref(), budget) {
        (Some("disabled"), _) => (Some(ReasoningMode::Off), None),
        (Some("enabled") | None, Some(tokens)) if allows_budget => {
            (Some(ReasoningMode::Budget(tokens)), None)
        }
        (Some("enabled") | None, Some(tokens)) => (None, Some(Effort::from_budget(tokens))),
        (Some("enabled") | None, None) => (None, Some(Effort::High)),
        (Some(other), _) => {
            return Err(thinking.refuse("type", &format!("thinking of type `{other}` is not supported.")));
        }
    };
    thinking.finish()?;
    Ok(Reasoning { mode, effort, display: None })
}

/// Refuses an explicit request for citations. If the client does not ask for citations, other providers return none.
fn refuse_citations(fields: &mut Fields<'_>) -> Result<(), Untranslatable> {
    let Some(mut options) = fields.object("citation_options")? else { return Ok(()) };
    options.allow_only("mode", &[r#""OFF""#, r#""DISABLED""#], "only Cohere models support citations.")?;
    options.finish()
}

/// Decodes `response_format`. The schema is in `json_schema`, or in `schema` as in Cohere's guides.
fn format(fields: &mut Fields<'_>) -> Result<Option<OutputFormat>, Untranslatable> {
    let Some(mut format) = fields.object("response_format")? else { return Ok(None) };
    let kind: Cow<'_, str> = format.required("type")?;
    let schema = format.json("json_schema")?.or(format.json("schema")?);
    let decoded = match (&*kind, schema) {
        ("text", _) => None,
        ("json_object", None) => Some(OutputFormat::JsonObject),
        ("json_object", Some(schema)) => Some(schema::output_format(schema)),
        _ => return Err(format.refuse("type", &format!("`{kind}` is not a supported format."))),
    };
    format.finish()?;
    Ok(decoded)
}
