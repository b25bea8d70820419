//! Encodes a canonical request for a chat completions upstream. `encode_message` handles the messages.

use std::borrow::Cow;

use serde::Serialize;

use super::encode_message::{self, Message};
use super::{MaxTokensField, models};
use crate::canonical::{Effort, Json, JsonSchema, OutputFormat, Request, Sampling, Tier, Tool, ToolChoice};
use crate::dialects::{EncodeTarget, image_output, max_output, rare_features, schema, to_sized_json};
use crate::error::Untranslatable;
use crate::model_rules::ModelRules;
use crate::wire::Wire;

/// OpenAI rejects a longer `user`. The field is a hint, so a longer value is dropped.
pub(in crate::dialects) const MAX_USER_BYTES: usize = 64;

/// OpenAI requires a schema name, but Anthropic's format has none.
const DEFAULT_SCHEMA_NAME: &str = "response";

#[derive(Serialize)]
struct Body<'a> {
    model: &'a str,
    messages: Vec<Message<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_completion_tokens: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_tokens: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream_options: Option<StreamOptions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    temperature: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    top_p: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    frequency_penalty: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    presence_penalty: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seed: Option<i64>,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    stop: &'a [String],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tools: Vec<WireTool<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_choice: Option<WireChoice<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parallel_tool_calls: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reasoning_effort: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_format: Option<Format<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_tier: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    logprobs: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    top_logprobs: Option<u64>,
}

#[derive(Serialize)]
struct StreamOptions {
    include_usage: bool,
}

#[derive(Serialize)]
pub(in crate::dialects) struct WireTool<'a> {
    pub(in crate::dialects) r#type: &'static str,
    pub(in crate::dialects) function: Function<'a>,
}

#[derive(Serialize)]
pub(in crate::dialects) struct Function<'a> {
    pub(in crate::dialects) name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::dialects) description: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::dialects) parameters: Option<Cow<'a, Json>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::dialects) strict: Option<bool>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum WireChoice<'a> {
    Word(&'static str),
    Named { r#type: &'static str, function: Named<'a> },
}

#[derive(Serialize)]
struct Named<'a> {
    name: &'a str,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Format<'a> {
    JsonObject,
    JsonSchema { json_schema: NamedSchema<'a> },
}

#[derive(Serialize)]
pub(in crate::dialects) struct NamedSchema<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<&'a str>,
    schema: &'a Json,
    #[serde(skip_serializing_if = "Option::is_none")]
    strict: Option<bool>,
}

impl<'a> From<&'a JsonSchema> for NamedSchema<'a> {
    fn from(JsonSchema { name, description, schema, strict }: &'a JsonSchema) -> Self {
        let name = name.as_deref().unwrap_or(DEFAULT_SCHEMA_NAME);
        Self { name, description: description.as_deref(), schema, strict: *strict }
    }
}

pub(super) fn encode(request: &Request, target: &EncodeTarget<'_>) -> Result<Vec<u8>, Untranslatable> {
    rare_features::refuse_unsupported(request, Wire::ChatCompletions)?;
    image_output::refuse(request)?;
    let has_tools = !request.tools.is_empty();
    let effort =
        effort(EffortNeeds { requested: request.reasoning.effort_level(), has_tools }, &target.rules);
    let rejects_samplers = models::rejects_samplers(&target.rules, effort);
    let sampling = if rejects_samplers { &Sampling::default() } else { &request.sampling };
    let limit = max_output(request.max_output, target.output_cap);
    // The limit goes into only the one of the two fields that this server accepts.
    let limit_in = |field| if target.fields.max_tokens_field == Some(field) { limit } else { None };
    let logprobs = request.logprobs.as_ref();

    let body = Body {
        model: target.model,
        messages: encode_message::messages(
            &request.turns,
            target.fields.reasoning_replay,
            target.fields.signatures,
            target.fields.has_cache_markers,
        )?,
        max_completion_tokens: limit_in(MaxTokensField::MaxCompletionTokens),
        max_tokens: limit_in(MaxTokensField::MaxTokens),
        stream: request.stream.then_some(true),
        // The gateway needs usage for billing. The stream encoder decides whether the client sees it.
        stream_options: (request.stream && target.fields.include_usage)
            .then_some(StreamOptions { include_usage: true }),
        // `top_k` is dropped: the API has no such field, and it is only a sampling hint.
        temperature: sampling.temperature,
        top_p: sampling.top_p,
        frequency_penalty: sampling.frequency_penalty,
        presence_penalty: sampling.presence_penalty,
        seed: request.sampling.seed,
        stop: &request.stop,
        tools: request.tools.iter().map(tool).collect(),
        // OpenAI rejects both fields without tools.
        tool_choice: request.tool_choice.as_ref().filter(|_| has_tools).map(tool_choice),
        parallel_tool_calls: request.parallel_tool_calls.filter(|_| has_tools),
        reasoning_effort: effort.map(Effort::name),
        response_format: request.format.as_ref().map(format),
        user: request.user.as_deref().filter(|user| user.len() <= MAX_USER_BYTES),
        service_tier: request.tier.map(|tier| match tier {
            Tier::Auto => "auto",
            Tier::Standard => "default",
            Tier::Priced(name) => name,
        }),
        logprobs: logprobs.map(|_| true),
        top_logprobs: logprobs.map(|requested| requested.top_count).filter(|top_count| *top_count > 0),
    };
    Ok(to_sized_json(&body, target.capacity))
}

/// The parts of a request that decide its reasoning effort.
#[derive(Clone, Copy)]
pub(super) struct EffortNeeds {
    pub(super) requested: Option<Effort>,
    pub(super) has_tools: bool,
}

/// The reasoning effort to send. Reasoning is disabled if the model would otherwise reject the tools.
pub(super) fn effort(needs: EffortNeeds, rules: &ModelRules) -> Option<Effort> {
    if needs.has_tools && models::tools_exclude_reasoning(rules) && models::can_disable_reasoning(rules) {
        return Some(Effort::None);
    }
    let effort = models::closest_effort(rules, needs.requested);
    // Only the Responses API accepts `max`, so chat completions gets the next lower effort.
    if effort == Some(Effort::Max) && models::has_max_effort(rules) { Some(Effort::Xhigh) } else { effort }
}

fn tool(tool: &Tool) -> WireTool<'_> {
    let Tool { name, description, schema: parameters, strict, streams_input: _, cache: _ } = tool;
    WireTool {
        r#type: "function",
        function: Function {
            name,
            description: description.as_deref(),
            parameters: parameters.as_ref().map(schema::with_properties),
            strict: *strict,
        },
    }
}

fn tool_choice(choice: &ToolChoice) -> WireChoice<'_> {
    match choice {
        ToolChoice::Auto => WireChoice::Word("auto"),
        ToolChoice::None => WireChoice::Word("none"),
        ToolChoice::Required => WireChoice::Word("required"),
        ToolChoice::Named(name) => WireChoice::Named { r#type: "function", function: Named { name } },
    }
}

fn format(format: &OutputFormat) -> Format<'_> {
    match format {
        OutputFormat::JsonObject => Format::JsonObject,
        OutputFormat::JsonSchema(schema) => Format::JsonSchema { json_schema: schema.into() },
    }
}
