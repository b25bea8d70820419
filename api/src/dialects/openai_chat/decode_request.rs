//! Decodes a chat completions request into the canonical model. `decode_message` handles the messages.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `finish_strictly`
//! refuses them all. `allow_only` refuses a field unless it is absent or has one of the listed JSON values.
//! `drop_hints` drops fields that only tune a request and reports them to the client, while `ignore` drops silently.

use std::borrow::Cow;

use super::{decode_message, guided, search};
use crate::canonical::{
    Effort, JsonSchema, LogprobsRequest, OutputFormat, Reasoning, ReasoningMode, Request, Retained, Sampling,
    Tier, Tool, ToolChoice,
};
use crate::dialects::fields::Fields;
use crate::dialects::{extensions, image_output, rare_features, thinking};
use crate::error::Untranslatable;

/// Provider hints. Dropping them does not change the response. `safety_identifier` is dropped only if the request also
/// has `user`, because it is otherwise read in its place.
const HINTS: &[&str] = &[
    "cache_control",
    "metadata",
    "prediction",
    "prompt_cache_key",
    "prompt_cache_options",
    "prompt_cache_retention",
    "safety_identifier",
    "store",
    "verbosity",
];

/// The service tiers that have their own prices: `ServiceTierType` in Bedrock's API, apart from `default`.
const PRICED_TIERS: [&str; 3] = ["flex", "priority", "reserved"];

pub(super) fn decode(body: &[u8]) -> Result<Request, Untranslatable> {
    let mut fields = Fields::of_body(body)?;
    refuse_unsupported(&mut fields)?;
    let user = user(&mut fields)?;
    // Extensions are fields of other vendors' APIs, which are passed on if the backend is that vendor.
    let extensions = extensions::take(&mut fields)?;
    let stream = fields.optional("stream")?.unwrap_or(false);
    // `None` stands for the default of one choice.
    let choices = fields.optional("n")?.filter(|choices| *choices != 1);
    if stream && choices.is_some() {
        return Err(fields.refuse("n", "only one choice is supported in a stream."));
    }
    let mut request = Request {
        model: fields.required("model")?,
        stream,
        turns: decode_message::turns(fields.objects("messages")?)?,
        max_output: max_output(&mut fields)?,
        sampling: sampling(&mut fields)?,
        stop: stop(&mut fields)?,
        tools: Vec::new(),
        tool_choice: tool_choice(&mut fields, named_tool)?,
        search: search::decode_options(&mut fields)?,
        parallel_tool_calls: fields.optional("parallel_tool_calls")?,
        reasoning: reasoning(&mut fields)?,
        format: format(&mut fields)?,
        constraint: None,
        choices,
        user,
        tier: tier(&mut fields)?,
        logprobs: decode_logprobs(&mut fields)?,
        image_output: image_output::from_modalities(&mut fields, "modalities")?,
        extensions,
        retained: Retained::default(),
    };
    // These are vLLM's constraints on the output, such as `guided_regex`.
    guided::decode(&mut fields, &mut request)?;
    for entry in fields.objects("tools")? {
        tool(entry?, &mut request)?;
    }
    fields.ignore(&["stream_options"]);
    fields.drop_hints(HINTS);
    request.retained.dropped = fields.finish_body()?;
    Ok(request)
}

/// Refuses fields that no other format supports, unless they have their default value.
fn refuse_unsupported(fields: &mut Fields<'_>) -> Result<(), Untranslatable> {
    fields.allow_only("logit_bias", &["{}"], "logit bias is not supported.")?;
    fields.allow_only("functions", &["[]"], "it is deprecated; use `tools`.")?;
    fields.allow_only("function_call", &[], "it is deprecated; use `tool_choice`.")
}

/// The ID of the end user, from `user` or else from `safety_identifier`.
pub(in crate::dialects) fn user(fields: &mut Fields<'_>) -> Result<Option<String>, Untranslatable> {
    match fields.optional("user")? {
        Some(user) => Ok(Some(user)),
        None => fields.optional("safety_identifier"),
    }
}

/// `top_logprobs` has no effect without `logprobs`.
fn decode_logprobs(fields: &mut Fields<'_>) -> Result<Option<LogprobsRequest>, Untranslatable> {
    let path = fields.path_of("logprobs");
    let enabled = fields.optional("logprobs")?.unwrap_or(false);
    let top_count = fields.optional("top_logprobs")?.unwrap_or(0);
    Ok(enabled.then_some(LogprobsRequest { top_count, path }))
}

/// The output cap. If both cap fields are set, the larger applies, as it does when the budgets are checked.
fn max_output(fields: &mut Fields<'_>) -> Result<Option<u64>, Untranslatable> {
    let old: Option<u64> = fields.optional("max_tokens")?;
    let new: Option<u64> = fields.optional("max_completion_tokens")?;
    Ok(old.max(new))
}

fn sampling(fields: &mut Fields<'_>) -> Result<Sampling, Untranslatable> {
    Ok(Sampling {
        temperature: fields.optional("temperature")?,
        top_p: fields.optional("top_p")?,
        top_k: fields.optional("top_k")?,
        frequency_penalty: fields.optional("frequency_penalty")?,
        presence_penalty: fields.optional("presence_penalty")?,
        seed: fields.optional("seed")?,
    })
}

fn stop(fields: &mut Fields<'_>) -> Result<Vec<String>, Untranslatable> {
    let path = "stop";
    let Some(raw) = fields.raw(path) else { return Ok(Vec::new()) };
    let stop = match raw.json.as_bytes().first() {
        Some(b'[') => serde_json::from_str(raw.json),
        _ => serde_json::from_str(raw.json).map(|one| vec![one]),
    };
    stop.map_err(|_| Untranslatable::at(path, "`stop` must be a string or a list of strings."))
}

/// Adds an entry of `tools` to `request`: a function as a tool, and a server-side or vendor's tool as an extension.
fn tool(mut fields: Fields<'_>, request: &mut Request) -> Result<(), Untranslatable> {
    let kind: Option<Cow<'_, str>> = fields.optional("type")?;
    if let Some(extension) = extensions::tool(kind.as_deref(), &mut fields)? {
        request.extensions.push(extension);
        return fields.finish_strictly();
    }
    let kind = kind.ok_or_else(|| fields.missing("type"))?;
    if kind != "function" {
        return Err(
            fields.refuse("type", &format!("only tools of type `function` are supported, not `{kind}`."))
        );
    }
    let cache = fields.json("cache_control")?;
    let tool = function(fields)?;
    request.tools.push(Tool { cache: tool.cache.or(cache), ..tool });
    Ok(())
}

/// Decodes a tool's `function`. The caller has already consumed `type`.
pub(in crate::dialects) fn function(mut tool: Fields<'_>) -> Result<Tool, Untranslatable> {
    let mut function = tool.required_object("function")?;
    tool.finish()?;
    let decoded = Tool {
        name: function.required("name")?,
        description: function.optional("description")?,
        schema: function.json("parameters")?,
        strict: function.optional("strict")?,
        streams_input: function.optional("eager_input_streaming")?,
        cache: function.json("cache_control")?,
    };
    function.finish()?;
    Ok(decoded)
}

/// Decodes `tool_choice`. `named` decodes the object form.
pub(in crate::dialects) fn tool_choice(
    fields: &mut Fields<'_>,
    named: fn(Fields<'_>) -> Result<ToolChoice, Untranslatable>,
) -> Result<Option<ToolChoice>, Untranslatable> {
    let Some(raw) = fields.raw("tool_choice") else { return Ok(None) };
    let choice = match raw.json {
        r#""auto""# => ToolChoice::Auto,
        r#""none""# => ToolChoice::None,
        r#""required""# => ToolChoice::Required,
        name if name.starts_with('"') => {
            let reason = format!("it must be auto, none, required or a function, not {name}.");
            return Err(fields.refuse("tool_choice", &reason));
        }
        _ => named(fields.nested("tool_choice", raw)?)?,
    };
    Ok(Some(choice))
}

fn named_tool(mut choice: Fields<'_>) -> Result<ToolChoice, Untranslatable> {
    let kind: Cow<'_, str> = choice.required("type")?;
    match choice.object("function")? {
        Some(mut function) if kind == "function" => {
            choice.finish()?;
            let name = function.required("name")?;
            function.finish()?;
            Ok(ToolChoice::Named(name))
        }
        Some(_) | None => Err(choice.refuse("type", &format!("`{kind}` is not a supported tool choice."))),
    }
}

/// Decodes `reasoning_effort`, and Anthropic's `thinking` and OpenRouter's `reasoning`, which multi-provider clients
/// also send.
fn reasoning(fields: &mut Fields<'_>) -> Result<Reasoning, Untranslatable> {
    let mut effort = thinking::decode_effort(fields, "reasoning_effort")?;
    let mut reasoning = thinking::decode_settings(fields)?;
    if fields.peek("reasoning").is_some_and(|json| json.starts_with('{')) {
        let mut settings = fields.required_object("reasoning")?;
        let level = thinking::decode_effort(&mut settings, "effort")?;
        let budget = settings.optional("max_tokens")?.map(Effort::from_budget);
        let switch =
            settings.optional("enabled")?.map(|is_on| if is_on { Effort::Medium } else { Effort::None });
        effort = effort.or(level).or(budget).or(switch);
        settings.finish()?;
    }
    // The effort `none` turns thinking off, unless `thinking` has set a mode.
    if effort == Some(Effort::None) {
        reasoning.mode = reasoning.mode.or(Some(ReasoningMode::Off));
    } else {
        reasoning.effort = effort;
    }
    Ok(reasoning)
}

fn format(fields: &mut Fields<'_>) -> Result<Option<OutputFormat>, Untranslatable> {
    let Some(format) = fields.object("response_format")? else { return Ok(None) };
    output_format(format, |format| {
        let mut schema = format.required_object("json_schema")?;
        let decoded = json_schema(&mut schema)?;
        schema.finish()?;
        Ok(decoded)
    })
}

/// Decodes an output format. `schema` decodes the other fields of a `json_schema` format.
pub(in crate::dialects) fn output_format(
    mut format: Fields<'_>,
    schema: fn(&mut Fields<'_>) -> Result<JsonSchema, Untranslatable>,
) -> Result<Option<OutputFormat>, Untranslatable> {
    let kind: Cow<'_, str> = format.required("type")?;
    let decoded = match &*kind {
        "text" => None,
        "json_object" => Some(OutputFormat::JsonObject),
        "json_schema" => Some(OutputFormat::JsonSchema(schema(&mut format)?)),
        _ => return Err(format.refuse("type", &format!("`{kind}` is not a supported format."))),
    };
    format.finish()?;
    Ok(decoded)
}

pub(in crate::dialects) fn json_schema(fields: &mut Fields<'_>) -> Result<JsonSchema, Untranslatable> {
    Ok(JsonSchema {
        name: fields.optional("name")?,
        description: fields.optional("description")?,
        schema: fields.json("schema")?.ok_or_else(|| fields.refuse("schema", "it is missing."))?,
        strict: fields.optional("strict")?,
    })
}

pub(in crate::dialects) fn tier(fields: &mut Fields<'_>) -> Result<Option<Tier>, Untranslatable> {
    match fields.optional::<String>("service_tier")?.as_deref() {
        None => Ok(None),
        Some("auto") => Ok(Some(Tier::Auto)),
        Some("default") => Ok(Some(Tier::Standard)),
        Some(other) => {
            let name = PRICED_TIERS.into_iter().find(|name| *name == other);
            name.map(|name| Some(Tier::Priced(name))).ok_or_else(|| rare_features::unsupported_tier(other))
        }
    }
}
