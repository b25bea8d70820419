//! Decodes a Converse request into the canonical model. `decode_message` handles the messages. The model and the
//! streaming mode are in the URL path, so they are not set here.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `finish_strictly`
//! refuses them all. `allow_only` refuses a field unless it is absent or has one of the listed JSON values.
//! `drop_hints` drops fields that only tune a request and reports them to the client, while `ignore` drops silently.

use serde_json::value::RawValue;

use super::decode_message;
use crate::canonical::{Json, JsonSchema, OutputFormat, Request, Role, Sampling, Tool, ToolChoice, Turn};
use crate::dialects::fields::Fields;
use crate::dialects::{anthropic_messages, schema, thinking};
use crate::error::Untranslatable;

/// Settings for Bedrock's logs, capacity and response metadata.
const HINTS: &[&str] =
    &["additionalModelResponseFieldPaths", "performanceConfig", "requestMetadata", "serviceTier"];

pub(super) fn decode(body: &[u8]) -> Result<Request, Untranslatable> {
    let mut fields = Fields::of_body(body)?;
    let mut request = Request { turns: turns(&mut fields)?, ..Request::default() };
    if let Some(config) = fields.object("inferenceConfig")? {
        inference(config, &mut request)?;
    }
    if let Some(config) = fields.object("toolConfig")? {
        tools(config, &mut request)?;
    }
    if let Some(additional) = fields.object("additionalModelRequestFields")? {
        model_fields(additional, &mut request)?;
    }
    if let Some(config) = fields.object("outputConfig")? {
        output(config, &mut request)?;
    }
    fields.drop_hints(HINTS);
    request.retained.dropped = fields.finish_body()?;
    Ok(request)
}

/// Decodes `system`, then the messages.
fn turns(fields: &mut Fields<'_>) -> Result<Vec<Turn>, Untranslatable> {
    let system = decode_message::parts(fields.objects("system")?)?;
    if !fields.has("messages") {
        return Err(fields.missing("messages"));
    }
    let mut turns = Vec::new();
    if !system.is_empty() {
        turns.push(Turn { role: Role::System, parts: system });
    }
    for message in fields.objects("messages")? {
        turns.push(decode_message::turn(message?)?);
    }
    Ok(turns)
}

fn inference(mut config: Fields<'_>, request: &mut Request) -> Result<(), Untranslatable> {
    request.max_output = config.optional("maxTokens")?;
    request.stop = config.optional("stopSequences")?.unwrap_or_default();
    request.sampling = Sampling {
        temperature: config.optional("temperature")?,
        top_p: config.optional("topP")?,
        ..Sampling::default()
    };
    config.finish()
}

fn tools(mut config: Fields<'_>, request: &mut Request) -> Result<(), Untranslatable> {
    for entry in config.objects("tools")? {
        let mut entry = entry?;
        if let Some(marker) = decode_message::cache_marker(&mut entry)? {
            if let Some(last) = request.tools.last_mut() {
                last.cache = Some(marker);
            }
        } else if let Some(spec) = entry.object("toolSpec")? {
            request.tools.push(tool(spec)?);
        }
        entry.finish_strictly()?;
    }
    // The choice is an object whose only key is `tool`, `any` or `auto`.
    if let Some(mut choice) = config.object("toolChoice")? {
        let named = choice.object("tool")?.map(|mut tool| tool.required("name")).transpose()?;
        let any = choice.object("any")?;
        request.tool_choice = Some(match (named, any) {
            (Some(name), _) => ToolChoice::Named(name),
            (None, Some(_)) => ToolChoice::Required,
            (None, None) => ToolChoice::Auto,
        });
        choice.ignore(&["auto"]);
        choice.finish_strictly()?;
    }
    config.finish()
}

fn tool(mut spec: Fields<'_>) -> Result<Tool, Untranslatable> {
    let schema = spec.object("inputSchema")?.map_or(Ok(None), |mut schema| schema.json("json"))?;
    let tool = Tool {
        name: spec.required("name")?,
        description: spec.optional("description")?,
        schema,
        strict: spec.optional("strict")?,
        streams_input: None,
        cache: None,
    };
    spec.finish()?;
    Ok(tool)
}

/// Decodes the fields of Anthropic, OpenAI and Amazon Nova in `additionalModelRequestFields`.
fn model_fields(mut fields: Fields<'_>, request: &mut Request) -> Result<(), Untranslatable> {
    request.sampling.top_k = fields.optional("top_k")?;
    request.reasoning = thinking::decode_settings(&mut fields)?;
    let (effort, format) = anthropic_messages::output_config(&mut fields)?;
    request.reasoning.effort = effort.or(thinking::decode_effort(&mut fields, "reasoning_effort")?);
    request.format = format;
    // This object and the next are Amazon Nova's. The fields above take precedence over them.
    if let Some(mut config) = fields.object("reasoningConfig")? {
        let effort = thinking::decode_effort(&mut config, "maxReasoningEffort")?;
        let is_disabled = config.optional::<String>("type")?.is_some_and(|kind| kind == "disabled");
        request.reasoning.effort = request.reasoning.effort.or(effort.filter(|_| !is_disabled));
        config.finish()?;
    }
    if let Some(mut config) = fields.object("inferenceConfig")? {
        request.sampling.top_k = request.sampling.top_k.or(config.optional("topK")?);
        config.finish()?;
    }
    fields.ignore(&["anthropic_beta", "anthropic_version"]); // The adapter moves them to the headers.
    if let (Some(choice), parallel) = anthropic_messages::tool_choice(&mut fields)? {
        request.tool_choice = Some(choice);
        request.parallel_tool_calls = parallel;
    }
    fields.finish()
}

fn output(mut config: Fields<'_>, request: &mut Request) -> Result<(), Untranslatable> {
    request.reasoning.effort = thinking::decode_effort(&mut config, "effort")?.or(request.reasoning.effort);
    if let Some(mut format) = config.object("textFormat")? {
        format.allow_only("type", &[r#""json_schema""#], "only `json_schema` is supported.")?;
        let structure = format.object("structure")?;
        let schema = structure.map(|mut structure| structure.object("jsonSchema")).transpose()?.flatten();
        let schema = schema.ok_or_else(|| format.refuse("structure", "it has no `jsonSchema`."))?;
        request.format = Some(OutputFormat::JsonSchema(json_schema(schema)?));
        format.finish()?;
    }
    config.finish()
}

/// Bedrock guarantees that the response matches the schema, as strict mode does at other providers. They reject strict
/// mode unless the schema is closed (see `schema::is_closed`), so only a closed schema is marked as strict.
fn json_schema(mut fields: Fields<'_>) -> Result<JsonSchema, Untranslatable> {
    let text: String = fields.required("schema")?;
    let raw = RawValue::from_string(text).map_err(|_| fields.refuse("schema", "it is not JSON."))?;
    let schema = Json(raw);
    let strict = Some(schema::is_closed(&schema));
    let name = fields.optional("name")?;
    let description = fields.optional("description")?;
    fields.finish()?;
    Ok(JsonSchema { name, description, schema, strict })
}
