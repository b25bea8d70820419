//! Encodes a canonical request for a Cohere upstream. `encode_message` handles the messages.

use serde::Serialize;

use super::encode_message::{self, Message};
use crate::canonical::{
    Effort, Json, OutputFormat, Reasoning, ReasoningMode, Request, Sampling, Tool, ToolChoice,
};
use crate::dialects::anthropic_messages::budget_for_effort;
use crate::dialects::openai_chat::{Function, WireTool};
use crate::dialects::{EncodeTarget, image_output, max_output, rare_features, schema, to_sized_json};
use crate::error::Untranslatable;
use crate::model_rules;
use crate::wire::Wire;

/// Cohere's ranges for sampling parameters. They only tune the output, so values outside a range are clamped.
const MAX_TEMPERATURE: f64 = 1.0;
const MAX_K: u64 = 500;
const MIN_P: f64 = 0.01;
const MAX_P: f64 = 0.99;

#[derive(Serialize)]
struct Body<'a> {
    model: &'a str,
    messages: Vec<Message<'a>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stream: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_tokens: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    temperature: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    p: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    k: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    frequency_penalty: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    presence_penalty: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seed: Option<i64>,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    stop_sequences: &'a [String],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tools: Vec<WireTool<'a>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    strict_tools: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_choice: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    thinking: Option<Thinking>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_format: Option<Format<'a>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    logprobs: bool,
}

#[derive(Serialize)]
struct Thinking {
    r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    token_budget: Option<u64>,
}

#[derive(Serialize)]
struct Format<'a> {
    r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    json_schema: Option<&'a Json>,
}

pub(super) fn encode(request: &Request, target: &EncodeTarget<'_>) -> Result<Vec<u8>, Untranslatable> {
    rare_features::refuse_unsupported(request, Wire::CohereChat)?;
    image_output::refuse(request)?;
    if let Some(logprobs) = &request.logprobs
        && logprobs.top_count > 0
    {
        let reason = "log probabilities are available only for the chosen tokens.";
        return Err(Untranslatable::unsupported(&logprobs.path, reason));
    }
    // The lower of the client's limit and the gateway's cap.
    let limit = max_output(request.max_output, target.output_cap);
    let Sampling { temperature, top_p, top_k, frequency_penalty, presence_penalty, seed } = request.sampling;
    let penalty = |penalty: f64| penalty.clamp(0.0, 1.0);
    let (tools, tool_choice) = tools(request);
    let body = Body {
        model: target.model,
        messages: encode_message::messages(&request.turns)?,
        stream: request.stream,
        max_tokens: limit,
        temperature: temperature.map(|temperature| temperature.min(MAX_TEMPERATURE)),
        p: top_p.map(|top_p| top_p.clamp(MIN_P, MAX_P)),
        k: top_k.map(|top_k| top_k.min(MAX_K)),
        frequency_penalty: frequency_penalty.map(penalty),
        presence_penalty: presence_penalty.map(penalty),
        seed: seed.filter(|seed| *seed >= 0),
        stop_sequences: &request.stop,
        // `strict_tools` applies to all tools.
        strict_tools: !tools.is_empty() && tools.iter().all(|tool| tool.strict == Some(true)),
        tools: tools.into_iter().map(tool).collect(),
        tool_choice,
        thinking: thinking(&request.reasoning, limit)
            .filter(|_| target.rules.thinking != Some(model_rules::Thinking::Never)),
        response_format: request.format.as_ref().map(format),
        logprobs: request.logprobs.is_some(),
    };
    Ok(to_sized_json(&body, target.capacity))
}

/// The tools to send and the tool choice. Cohere cannot force a tool by name, so a forced tool is sent as the only
/// tool.
fn tools(request: &Request) -> (Vec<&Tool>, Option<&'static str>) {
    let is_chosen = |tool: &&Tool| match &request.tool_choice {
        Some(ToolChoice::Named(name)) => tool.name == *name,
        Some(ToolChoice::Auto | ToolChoice::None | ToolChoice::Required) | None => true,
    };
    let choice = match &request.tool_choice {
        _ if request.tools.is_empty() => None,
        Some(ToolChoice::Auto) | None => None,
        Some(ToolChoice::None) => Some("NONE"),
        Some(ToolChoice::Required | ToolChoice::Named(_)) => Some("REQUIRED"),
    };
    (request.tools.iter().filter(is_chosen).collect(), choice)
}

fn tool(tool: &Tool) -> WireTool<'_> {
    let function = Function {
        name: &tool.name,
        description: tool.description.as_deref(),
        parameters: Some(schema::of_tool(tool)),
        strict: None,
    };
    WireTool { r#type: "function", function }
}

/// Encodes `thinking`, which is unlimited by default. Thinking counts towards the output limit. An effort below `high`
/// gets at most half of that limit, but a token budget set by the client can use more.
fn thinking(reasoning: &Reasoning, limit: Option<u64>) -> Option<Thinking> {
    let max_tokens = limit.unwrap_or(u64::MAX);
    let token_budget = match (reasoning.mode, reasoning.effort) {
        (None, None) => return None,
        (Some(ReasoningMode::Off), _) | (None, Some(Effort::None)) => {
            return Some(Thinking { r#type: "disabled", token_budget: None });
        }
        (Some(ReasoningMode::Budget(tokens)), _) => Some(tokens.min(max_tokens.saturating_sub(1))),
        (_, Some(effort)) if effort < Effort::High => Some(budget_for_effort(effort).min(max_tokens / 2)),
        // Adaptive thinking, or an effort of `high` or more, gets no budget.
        (Some(ReasoningMode::Adaptive) | None, _) => None,
    };
    // The budget must be positive.
    Some(Thinking { r#type: "enabled", token_budget: token_budget.map(|tokens| tokens.max(1)) })
}

fn format(format: &OutputFormat) -> Format<'_> {
    let json_schema = match format {
        OutputFormat::JsonObject => None,
        OutputFormat::JsonSchema(schema) => Some(&schema.schema),
    };
    Format { r#type: "json_object", json_schema }
}
