//! Decodes a Gemini request into the canonical model. `decode_message` handles the contents.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `finish_strictly`
//! refuses them all. `allow_only` refuses a field unless it is absent or has one of the listed JSON values.
//! `drop_hints` drops fields that only tune a request and reports them to the client, while `ignore` drops silently.

use std::collections::BTreeSet;

use super::decode_message::ContentDecoder;
use super::field_names::{either_case, object, objects};
use super::{openapi, search, thinking};
use crate::canonical::{
    LogprobsRequest, OutputFormat, Request, Role, Sampling, Tool, ToolChoice, Turn, WebSearch,
};
use crate::dialects::fields::Fields;
use crate::dialects::{image_output, schema, web_search};
use crate::error::Untranslatable;

/// Fields for Google's safety filters and billing.
const HINTS: &[&str] = &["safetySettings", "labels", "serviceTier"];

/// Optional settings that only Google's models use.
const CONFIG_HINTS: &[&str] = &["mediaResolution", "audioTimestamp", "enableEnhancedCivicAnswers"];

pub(super) fn decode(body: &[u8]) -> Result<Request, Untranslatable> {
    let mut fields = either_case(Fields::of_body(body)?);
    let config = object(&mut fields, "generationConfig")?;
    let turns = turns(&mut fields)?;
    let (mut tools, search) = tools(&mut fields)?;
    let choice = object(&mut fields, "toolConfig")?.map_or(Ok((None, Vec::new())), tool_choice)?;
    let (tool_choice, allowed) = choice;
    if !allowed.is_empty() {
        let allowed: BTreeSet<_> = allowed.into_iter().collect();
        tools.retain(|tool| allowed.contains(&tool.name));
    }
    let mut request = Request { turns, tools, tool_choice, search, ..Request::default() };
    web_search::settle_choice(&mut request);
    if let Some(config) = config {
        read_config(config, &mut request)?;
    }
    fields.allow_only("cachedContent", &[r#""""#], "cached content is available only at Google.")?;
    // The model comes from the URL path.
    fields.ignore(&["model"]);
    fields.drop_hints(HINTS);
    request.retained.dropped = fields.finish_body()?;
    Ok(request)
}

/// Decodes `systemInstruction`, then the contents.
fn turns(fields: &mut Fields<'_>) -> Result<Vec<Turn>, Untranslatable> {
    let mut decoder = ContentDecoder::default();
    let mut turns = Vec::new();
    if let Some(system) = object(fields, "systemInstruction")? {
        let parts = decoder.turn(system)?.parts;
        turns.push(Turn { role: Role::System, parts });
    }
    if !fields.has("contents") {
        return Err(fields.missing("contents"));
    }
    for content in objects(fields, "contents")? {
        turns.push(decoder.turn(content?)?);
    }
    Ok(turns)
}

/// Decodes the functions and the web search.
fn tools(fields: &mut Fields<'_>) -> Result<(Vec<Tool>, Option<WebSearch>), Untranslatable> {
    let mut tools = Vec::new();
    let mut search = None;
    for entry in objects(fields, "tools")? {
        let mut entry = entry?;
        for function in objects(&mut entry, "functionDeclarations")? {
            tools.push(tool(function?)?);
        }
        search = search::decode_tool(&mut entry)?.or(search);
        // Refuses the other server-side tools, such as code execution.
        entry.finish_strictly()?;
    }
    Ok((tools, search))
}

fn tool(mut function: Fields<'_>) -> Result<Tool, Untranslatable> {
    // The schema can be in Google's OpenAPI subset (`parameters`) or in JSON Schema, which takes precedence.
    let openapi = function.json_as("parameters", openapi::json_schema)?;
    function.allow_only("behavior", &[r#""BLOCKING""#], "only blocking function calls are supported.")?;
    let tool = Tool {
        name: function.required("name")?,
        description: function.optional("description")?,
        schema: function.json_as("parametersJsonSchema", openapi::json_schema)?.or(openapi),
        strict: None,
        streams_input: None,
        cache: None,
    };
    // The response schema matters only to the client's code.
    function.drop_hints(&["response", "responseJsonSchema"]);
    function.finish()?;
    Ok(tool)
}

/// Decodes the tool choice and the allowed function names (empty means all). Other APIs have no allowlist, so the
/// caller removes the other functions.
fn tool_choice(mut config: Fields<'_>) -> Result<(Option<ToolChoice>, Vec<String>), Untranslatable> {
    let calling = object(&mut config, "functionCallingConfig")?;
    config.ignore(&["includeServerSideToolInvocations"]);
    config.finish()?;
    let Some(mut calling) = calling else { return Ok((None, Vec::new())) };
    let mode: Option<String> = calling.optional("mode")?;
    let mut allowed: Vec<String> = calling.optional("allowedFunctionNames")?.unwrap_or_default();
    calling.drop_hints(&["streamFunctionCallArguments"]);
    let choice = match (mode.as_deref(), allowed.len()) {
        (None | Some("MODE_UNSPECIFIED"), 0) => None,
        (Some("AUTO" | "VALIDATED"), _) => Some(ToolChoice::Auto),
        (Some("NONE"), _) => Some(ToolChoice::None),
        (Some("ANY"), 1) => allowed.pop().map(ToolChoice::Named),
        (Some("ANY"), _) => Some(ToolChoice::Required),
        (None | Some("MODE_UNSPECIFIED"), _) => {
            let reason = "it requires the mode ANY or VALIDATED.";
            return Err(calling.refuse("allowedFunctionNames", reason));
        }
        (Some(other), _) => return Err(calling.refuse("mode", &format!("`{other}` is not a known mode."))),
    };
    calling.finish()?;
    Ok((choice, allowed))
}

fn read_config(mut config: Fields<'_>, request: &mut Request) -> Result<(), Untranslatable> {
    config.allow_only("candidateCount", &["1"], "only one candidate is supported.")?;
    let path = config.path_of("responseLogprobs");
    let enabled = config.optional("responseLogprobs")?.unwrap_or(false);
    let top_count = config.optional("logprobs")?.unwrap_or(0);
    request.logprobs = enabled.then_some(LogprobsRequest { top_count, path });
    request.image_output = image_output::from_modalities(&mut config, "responseModalities")?;
    request.max_output = config.optional("maxOutputTokens")?;
    request.sampling = Sampling {
        temperature: config.optional("temperature")?,
        top_p: config.optional("topP")?,
        top_k: top_k(&mut config)?,
        frequency_penalty: config.optional("frequencyPenalty")?,
        presence_penalty: config.optional("presencePenalty")?,
        seed: config.optional("seed")?,
    };
    request.stop = config.optional("stopSequences")?.unwrap_or_default();
    request.format = format(&mut config)?;
    if let Some(thinking) = object(&mut config, "thinkingConfig")? {
        request.reasoning = thinking::decode(thinking)?;
    }
    config.drop_hints(CONFIG_HINTS);
    config.finish()
}

/// Decodes `topK`, which Google's API types as a float although it must be an integer.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the value is checked to be an integer in range"
)]
fn top_k(config: &mut Fields<'_>) -> Result<Option<u64>, Untranslatable> {
    match config.optional::<f64>("topK")? {
        None => Ok(None),
        Some(top_k) if top_k.fract() == 0.0 && (0.0..1e9).contains(&top_k) => Ok(Some(top_k as u64)),
        Some(top_k) => {
            Err(config.refuse("topK", &format!("it must be a non-negative integer, not {top_k}.")))
        }
    }
}

fn format(config: &mut Fields<'_>) -> Result<Option<OutputFormat>, Untranslatable> {
    let openapi = config.json_as("responseSchema", openapi::json_schema)?;
    let schema = config.json_as("responseJsonSchema", openapi::json_schema)?.or(openapi);
    match (config.optional::<String>("responseMimeType")?.as_deref(), schema) {
        (None | Some("" | "text/plain"), None) => Ok(None),
        (Some("application/json"), None) => Ok(Some(OutputFormat::JsonObject)),
        (Some("application/json"), Some(schema)) => Ok(Some(schema::output_format(schema))),
        (other, _) => {
            let other = other.unwrap_or_default();
            let reason =
                format!("it must be application/json or, without a schema, text/plain, not `{other}`.");
            Err(config.refuse("responseMimeType", &reason))
        }
    }
}
