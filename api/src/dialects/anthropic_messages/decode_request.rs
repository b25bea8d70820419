//! Decodes an Anthropic Messages request into the canonical model. `decode_message` handles the messages.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `allow_only` refuses a
//! field unless it is absent or has one of the listed JSON values. `drop_hints` drops fields that only tune a request,
//! and reports them to the client.

use std::borrow::Cow;

use super::{decode_message, search, system_messages};
use crate::canonical::{Effort, OutputFormat, Request, Role, Sampling, Tier, Tool, ToolChoice, Turn};
use crate::dialects::fields::Fields;
use crate::dialects::{schema, thinking, web_search};
use crate::error::Untranslatable;

/// Caching and context management that only Anthropic's servers do. Dropping these fields does not change the response.
const HINTS: &[&str] = &["cache_control", "context_management", "diagnostics"];

/// Tool hints that only Anthropic's servers use. A tool works the same without them. Deferred tools are sent up front.
const TOOL_HINTS: &[&str] = &["defer_loading", "eager_input_streaming", "input_examples"];

/// The type prefix of Anthropic's tool search; a date follows it. The tool is dropped, because other providers get all
/// tools up front.
const TOOL_SEARCH_PREFIX: &str = "tool_search_tool_";

pub(super) fn decode(body: &[u8]) -> Result<Request, Untranslatable> {
    let mut fields = Fields::of_body(body)?;
    // With an empty list of allowed values, any value is refused.
    fields.allow_only("thread", &[], super::NO_THREADS)?;
    fields.allow_only("speed", &[r#""standard""#], "only the standard speed is supported.")?;
    fields.allow_only("mcp_servers", &["[]"], "only Anthropic can call MCP servers.")?;
    let (tool_choice, parallel_tool_calls) = tool_choice(&mut fields)?;
    let mut reasoning = thinking::decode_settings(&mut fields)?;
    let (effort, format) = output_config(&mut fields)?;
    reasoning.effort = effort;
    let mut request = Request {
        model: fields.required("model")?,
        stream: fields.optional("stream")?.unwrap_or(false),
        turns: system_prompt(&mut fields)?.into_iter().collect(),
        max_output: fields.optional("max_tokens")?,
        sampling: Sampling {
            temperature: fields.optional("temperature")?,
            top_p: fields.optional("top_p")?,
            top_k: fields.optional("top_k")?,
            ..Sampling::default()
        },
        stop: fields.optional("stop_sequences")?.unwrap_or_default(),
        tool_choice,
        parallel_tool_calls,
        reasoning,
        format,
        user: user(&mut fields)?,
        tier: tier(&mut fields)?,
        ..Request::default()
    };
    for entry in fields.objects("tools")? {
        tool(entry?, &mut request)?;
    }
    system_messages::decode(fields.objects("messages")?, &mut request)?;
    web_search::settle_choice(&mut request);
    fields.drop_hints(HINTS);
    request.retained.dropped = fields.finish_body()?;
    Ok(request)
}

fn system_prompt(fields: &mut Fields<'_>) -> Result<Option<Turn>, Untranslatable> {
    let parts = decode_message::content(fields, "system")?;
    Ok((!parts.is_empty()).then_some(Turn { role: Role::System, parts }))
}

/// Adds an entry of `tools` to `request`. The tool search is dropped.
pub(super) fn tool(mut fields: Fields<'_>, request: &mut Request) -> Result<(), Untranslatable> {
    let kind: Option<Cow<'_, str>> = fields.optional("type")?;
    if kind.as_ref().is_some_and(|kind| kind.starts_with(TOOL_SEARCH_PREFIX)) {
        return Ok(());
    }
    if kind.as_ref().is_some_and(|kind| kind.starts_with(search::TYPE_PREFIX)) {
        request.search = Some(search::decode_tool(fields)?);
        return Ok(());
    }
    if let Some(kind) = kind.filter(|kind| kind != "custom") {
        let reason = format!("tools of type `{kind}` are supported only by Anthropic.");
        return Err(fields.refuse("type", &reason));
    }
    fields.allow_only("allowed_callers", &[r#"["direct"]"#], "only direct tool calls are supported.")?;
    let tool = Tool {
        name: fields.required("name")?,
        description: fields.optional("description")?,
        schema: fields.json("input_schema")?,
        strict: fields.optional("strict")?,
        streams_input: None,
        cache: fields.json("cache_control")?,
    };
    fields.drop_hints(TOOL_HINTS);
    fields.finish()?;
    request.tools.push(tool);
    Ok(())
}

/// Decodes the tool choice and whether parallel tool calls are allowed. Anthropic puts both in one object.
pub(in crate::dialects) fn tool_choice(
    fields: &mut Fields<'_>,
) -> Result<(Option<ToolChoice>, Option<bool>), Untranslatable> {
    let Some(mut choice) = fields.object("tool_choice")? else { return Ok((None, None)) };
    let kind: Cow<'_, str> = choice.required("type")?;
    let one_at_a_time: Option<bool> = choice.optional("disable_parallel_tool_use")?;
    let decoded = match &*kind {
        "auto" => ToolChoice::Auto,
        "none" => ToolChoice::None,
        "any" => ToolChoice::Required,
        "tool" => ToolChoice::Named(choice.required("name")?),
        _ => return Err(choice.refuse("type", &format!("`{kind}` is not a known tool choice."))),
    };
    choice.finish()?;
    Ok((Some(decoded), one_at_a_time.map(|one| !one)))
}

/// Decodes the effort and output format. `output_format` is the beta name of `output_config.format`.
pub(in crate::dialects) fn output_config(
    fields: &mut Fields<'_>,
) -> Result<(Option<Effort>, Option<OutputFormat>), Untranslatable> {
    let old = fields.object("output_format")?;
    let Some(mut config) = fields.object("output_config")? else {
        return Ok((None, old.map(format).transpose()?));
    };
    let effort = thinking::decode_effort(&mut config, "effort")?;
    let new = config.object("format")?;
    config.finish()?;
    Ok((effort, new.or(old).map(format).transpose()?))
}

fn format(mut fields: Fields<'_>) -> Result<OutputFormat, Untranslatable> {
    let kind: Cow<'_, str> = fields.required("type")?;
    if kind != "json_schema" {
        return Err(fields.refuse("type", &format!("`{kind}` is not a supported format.")));
    }
    let schema = fields.json("schema")?.ok_or_else(|| fields.refuse("schema", "it is missing."))?;
    fields.finish()?;
    Ok(schema::output_format(schema))
}

fn user(fields: &mut Fields<'_>) -> Result<Option<String>, Untranslatable> {
    let Some(mut metadata) = fields.object("metadata")? else { return Ok(None) };
    let user = metadata.optional("user_id")?;
    metadata.finish().map(|()| user)
}

fn tier(fields: &mut Fields<'_>) -> Result<Option<Tier>, Untranslatable> {
    match fields.optional::<String>("service_tier")?.as_deref() {
        None => Ok(None),
        Some("auto") => Ok(Some(Tier::Auto)),
        Some("standard_only") => Ok(Some(Tier::Standard)),
        Some(other) => Err(fields.refuse("service_tier", &format!("`{other}` is not a known tier."))),
    }
}
