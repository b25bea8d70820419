//! Encodes a canonical request for an Anthropic upstream. `encode_message` handles the messages.
//!
//! In this file, a [`Budget`] is `max_tokens` and the thinking settings. It is unrelated to the gateway's budgets.

use std::borrow::Cow;

use serde::Serialize;

use super::budget::{self, Budget, OutputLimits};
use super::encode_message::{self, Block, Conversation, Message};
use super::models::{self, ThinkingSupport};
use super::search;
use crate::canonical::{
    Json, OutputFormat, Reasoning, ReasoningMode, Request, Sampling, Tier, Tool, ToolChoice,
};
use crate::dialects::{
    EncodeTarget, image_output, logprobs, rare_features, schema, to_sized_json, web_search,
};
use crate::error::Untranslatable;
use crate::model_rules::{ModelRules, Samplers};
use crate::wire::Wire;

/// Anthropic rejects a lower `top_p` while thinking is enabled.
const MIN_TOP_P_WHILE_THINKING: f64 = 0.95;

/// Anthropic's maximum. OpenAI's is 2.
const MAX_TEMPERATURE: f64 = 1.0;

/// The system prompt text that requests JSON without a schema. Anthropic has no field for this.
pub(crate) const JSON_OBJECT_INSTRUCTION: &str = "Answer with one JSON object and nothing else.";

/// The schema of a tool without parameters. Anthropic requires a schema.
pub(in crate::dialects) const NO_PARAMETERS: &str = r#"{"type":"object","properties":{}}"#;

#[derive(Serialize)]
struct Body<'a> {
    model: &'a str,
    max_tokens: u64,
    messages: Vec<Message<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    system: Vec<Block<'a>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stream: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    temperature: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    top_p: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    top_k: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stop_sequences: Vec<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tools: Vec<AnyTool<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_choice: Option<WireChoice<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    thinking: Option<WireThinking<'a>>,
    #[serde(skip_serializing_if = "OutputConfig::is_empty")]
    output_config: OutputConfig<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Metadata<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_tier: Option<&'static str>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum AnyTool<'a> {
    Function(WireTool<'a>),
    Search(search::ToolWritten<'a>),
}

#[derive(Serialize)]
struct WireTool<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<&'a str>,
    input_schema: Schema<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    strict: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    eager_input_streaming: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cache_control: Option<&'a Json>,
}

/// A tool's input schema: the client's, or [`NO_PARAMETERS`].
#[derive(Serialize)]
#[serde(untagged)]
enum Schema<'a> {
    Given(Cow<'a, Json>),
    Empty(&'static serde_json::value::RawValue),
}

#[derive(Serialize)]
pub(in crate::dialects) struct WireChoice<'a> {
    r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    disable_parallel_tool_use: bool,
}

#[derive(Serialize)]
pub(in crate::dialects) struct WireThinking<'a> {
    r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    budget_tokens: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    display: Option<&'a str>,
}

#[derive(Serialize)]
struct OutputConfig<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    effort: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    format: Option<Format<'a>>,
}

impl OutputConfig<'_> {
    fn is_empty(&self) -> bool {
        self.effort.is_none() && self.format.is_none()
    }
}

#[derive(Serialize)]
struct Format<'a> {
    r#type: &'static str,
    schema: &'a Json,
}

#[derive(Serialize)]
struct Metadata<'a> {
    user_id: &'a str,
}

pub(super) fn encode(request: &Request, target: &EncodeTarget<'_>) -> Result<Vec<u8>, Untranslatable> {
    rare_features::refuse_unsupported(request, Wire::Messages)?;
    image_output::refuse(request)?;
    logprobs::refuse(request)?;
    let conversation = encode_message::conversation(&request.turns)?;
    let (budget, sampling) = fit_to_model(request, &conversation, target);
    // Anthropic rejects a stop sequence that is only whitespace.
    let stop = request.stop.iter().map(String::as_str).filter(|stop| !stop.trim().is_empty());
    // Anthropic forbids personal data here and rejects values that look like an email address.
    let user_id = request.user.as_deref().filter(|user| !user.contains('@'));
    let search_tool = request.search.as_ref().map(search::ToolWritten::of).map(AnyTool::Search);
    let body = Body {
        model: target.model,
        max_tokens: budget.max_tokens,
        messages: conversation.messages,
        system: system(conversation.system, request.format.as_ref()),
        stream: request.stream,
        temperature: sampling.temperature,
        top_p: sampling.top_p,
        top_k: sampling.top_k,
        stop_sequences: stop.collect(),
        tools: request.tools.iter().map(tool).map(AnyTool::Function).chain(search_tool).collect(),
        tool_choice: tool_choice(request),
        thinking: thinking(&budget, &request.reasoning),
        output_config: OutputConfig {
            effort: budget.effort.map(budget::effort_name),
            format: request.format.as_ref().and_then(format),
        },
        metadata: user_id.map(|user_id| Metadata { user_id }),
        service_tier: request.tier.map(|tier| match tier {
            Tier::Auto => "auto",
            Tier::Standard => "standard_only",
            Tier::Priced(name) => name,
        }),
    };
    Ok(to_sized_json(&body, target.capacity))
}

/// The token budget and sampling parameters for a Claude model. The rules are the same at every provider that hosts
/// Claude.
pub(in crate::dialects) fn budget_and_sampling(
    request: &Request,
    target: &EncodeTarget<'_>,
) -> Result<(Budget, Sampling), Untranslatable> {
    Ok(fit_to_model(request, &encode_message::conversation(&request.turns)?, target))
}

/// Decides `max_tokens`, the thinking settings and the sampling parameters, within what the model accepts.
fn fit_to_model(
    request: &Request,
    conversation: &Conversation<'_>,
    target: &EncodeTarget<'_>,
) -> (Budget, Sampling) {
    let limits = OutputLimits::of(request, target);
    let mut budget = budget::fit(&reasoning(request, conversation, &target.rules), limits);
    budget.effort = budget.effort.and_then(|effort| target.rules.nearest_effort(effort));
    let sampling = sampling(&request.sampling, &budget, models::samplers(&target.rules));
    (budget, sampling)
}

/// The thinking settings to send.
///
/// Anthropic rejects thinking in two cases: when a tool call is forced, and, on models with a thinking budget, when the
/// conversation continues a tool call that was made without thinking. An effort is dropped in both, and the client's own
/// thinking budget in the first.
fn reasoning(request: &Request, conversation: &Conversation<'_>, rules: &ModelRules) -> Reasoning {
    let forces_function = !request.tools.is_empty()
        && matches!(request.tool_choice, Some(ToolChoice::Required | ToolChoice::Named(_)));
    let forced = forces_function || forces_search(request);
    let is_budget = matches!(request.reasoning.mode, Some(ReasoningMode::Budget(_)));
    if request.reasoning.mode.is_some() && !(forced && is_budget) {
        return request.reasoning.clone();
    }
    // A model thinks within a token budget (`Budget`), as much as it chooses (`Adaptive`), or either way (`Any`).
    // `Always` is adaptive thinking that cannot be disabled. `Reasoning::default()` sends no thinking settings.
    match models::thinking_support(rules) {
        ThinkingSupport::Budget if forced || conversation.continues_without_thinking() => {
            Reasoning::default()
        }
        ThinkingSupport::Any if forced => Reasoning::default(),
        // Some of these models think by default.
        ThinkingSupport::Adaptive if forced => {
            Reasoning { mode: Some(ReasoningMode::Off), ..Reasoning::default() }
        }
        ThinkingSupport::Budget
        | ThinkingSupport::Any
        | ThinkingSupport::Adaptive
        | ThinkingSupport::Always => request.reasoning.clone(),
    }
}

/// Adapts the sampling parameters as Anthropic's OpenAI-compatible endpoint does: the temperature is capped, and
/// penalties are dropped.
pub(in crate::dialects) fn sampling(requested: &Sampling, budget: &Budget, supported: Samplers) -> Sampling {
    let Sampling { temperature, top_p, top_k, frequency_penalty: _, presence_penalty: _, seed: _ } =
        requested;
    if supported == Samplers::None {
        return Sampling::default();
    }
    // While thinking, Anthropic accepts no `temperature` or `top_k`, and only a high `top_p`.
    if budget.is_thinking() {
        let top_p = top_p.filter(|top_p| *top_p >= MIN_TOP_P_WHILE_THINKING);
        return Sampling { top_p, ..Sampling::default() };
    }
    // Next to a temperature, `top_p` is kept only if the model accepts both and it is not the default, which is 1.
    let accepts_both = supported != Samplers::TemperatureOrTopP;
    let top_p = top_p.filter(|top_p| temperature.is_none() || (accepts_both && *top_p < 1.0));
    let temperature = temperature.map(|temperature| temperature.min(MAX_TEMPERATURE));
    Sampling { temperature, top_p, top_k: *top_k, ..Sampling::default() }
}

fn forces_search(request: &Request) -> bool {
    request.search.as_ref().is_some_and(|search| search.is_forced)
}

fn tool(tool: &Tool) -> WireTool<'_> {
    let Tool { name, description, schema: parameters, strict, streams_input, cache } = tool;
    WireTool {
        name,
        description: description.as_deref(),
        input_schema: match parameters {
            Some(parameters) => Schema::Given(schema::with_type(parameters)),
            None => Schema::Empty(serde_json::from_str(NO_PARAMETERS).expect("NO_PARAMETERS is valid JSON")),
        },
        strict: *strict,
        eager_input_streaming: *streams_input,
        cache_control: cache.as_ref(),
    }
}

/// Encodes the tool choice. `disable_parallel_tool_use` is a field of `tool_choice`, so disabling parallel calls
/// requires a tool choice. A request without tools cannot have a tool choice.
pub(in crate::dialects) fn tool_choice(request: &Request) -> Option<WireChoice<'_>> {
    if forces_search(request) {
        return Some(WireChoice {
            r#type: "tool",
            name: Some(web_search::NAME),
            disable_parallel_tool_use: false,
        });
    }
    if request.tools.is_empty() {
        return None;
    }
    let one_at_a_time = request.parallel_tool_calls == Some(false);
    let (r#type, name) = match &request.tool_choice {
        // The client chose nothing, and Anthropic's default already allows parallel calls.
        None if !one_at_a_time => return None,
        None | Some(ToolChoice::Auto) => ("auto", None),
        // The `none` choice has no `disable_parallel_tool_use` field.
        Some(ToolChoice::None) => {
            return Some(WireChoice { r#type: "none", name: None, disable_parallel_tool_use: false });
        }
        Some(ToolChoice::Required) => ("any", None),
        Some(ToolChoice::Named(name)) => ("tool", Some(name.as_str())),
    };
    Some(WireChoice { r#type, name, disable_parallel_tool_use: one_at_a_time })
}

pub(in crate::dialects) fn thinking<'a>(
    budget: &Budget,
    reasoning: &'a Reasoning,
) -> Option<WireThinking<'a>> {
    let (r#type, budget_tokens) = match budget.mode? {
        ReasoningMode::Off => {
            return Some(WireThinking { r#type: "disabled", budget_tokens: None, display: None });
        }
        ReasoningMode::Adaptive => ("adaptive", None),
        ReasoningMode::Budget(tokens) => ("enabled", Some(tokens)),
    };
    Some(WireThinking { r#type, budget_tokens, display: reasoning.display.as_deref() })
}

/// Returns `None` for JSON without a schema, which [`system`] requests in the prompt instead.
fn format(format: &OutputFormat) -> Option<Format<'_>> {
    match format {
        OutputFormat::JsonSchema(schema) => Some(Format { r#type: "json_schema", schema: &schema.schema }),
        OutputFormat::JsonObject => None,
    }
}

/// The system prompt, plus an instruction if the request asks for JSON without a schema.
fn system<'a>(mut system: Vec<Block<'a>>, format: Option<&OutputFormat>) -> Vec<Block<'a>> {
    if matches!(format, Some(OutputFormat::JsonObject)) {
        system.push(Block::Text { text: JSON_OBJECT_INSTRUCTION, cache_control: None });
    }
    system
}
