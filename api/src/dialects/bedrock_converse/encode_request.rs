//! Encodes a canonical request for a Converse upstream. `encode_message` handles the messages.
//!
//! Parameters that Converse lacks go into `additionalModelRequestFields`, in the model vendor's format. The model's
//! [`Family`] determines that format. In this file, a [`Budget`] is the output token limit and the thinking settings.

use std::borrow::Cow;

use serde::Serialize;

use super::encode_message::{self, Block, CachePoint, Message};
use super::family::Family;
use super::wire::ServiceTier;
use crate::canonical::{
    Effort, Json, JsonSchema, OutputFormat, Reasoning, ReasoningMode, Request, Sampling, Tier, Tool,
    ToolChoice,
};
use crate::dialects::anthropic_messages::{
    self, Budget, JSON_OBJECT_INSTRUCTION, OutputLimits, WireChoice, WireThinking,
};
use crate::dialects::{
    EncodeTarget, image_output, logprobs, max_output, rare_features, schema, to_sized_json,
};
use crate::error::Untranslatable;
use crate::model_rules::{self, CachePoints, ModelRules, Samplers};
use crate::wire::Wire;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Body<'a> {
    messages: Vec<Message<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    system: Vec<Block<'a>>,
    #[serde(skip_serializing_if = "InferenceConfig::is_empty")]
    inference_config: InferenceConfig<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_config: Option<ToolConfig<'a>>,
    #[serde(skip_serializing_if = "OutputConfig::is_empty")]
    output_config: OutputConfig<'a>,
    #[serde(skip_serializing_if = "Additional::is_empty")]
    additional_model_request_fields: Additional<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_tier: Option<ServiceTier>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InferenceConfig<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    max_tokens: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    temperature: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    top_p: Option<f64>,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    stop_sequences: &'a [String],
}

impl InferenceConfig<'_> {
    fn is_empty(&self) -> bool {
        let Self { max_tokens, temperature, top_p, stop_sequences } = self;
        max_tokens.is_none() && temperature.is_none() && top_p.is_none() && stop_sequences.is_empty()
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ToolConfig<'a> {
    tools: Vec<WireTool<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_choice: Option<WireToolChoice<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum WireTool<'a> {
    ToolSpec {
        name: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        description: Option<&'a str>,
        input_schema: InputSchema<'a>,
        #[serde(skip_serializing_if = "Option::is_none")]
        strict: Option<bool>,
    },
    CachePoint(CachePoint),
}

#[derive(Serialize)]
struct InputSchema<'a> {
    json: Cow<'a, Json>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
enum WireToolChoice<'a> {
    Auto {},
    Any {},
    Tool { name: &'a str },
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct OutputConfig<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    text_format: Option<TextFormat<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    effort: Option<&'static str>,
}

impl OutputConfig<'_> {
    fn is_empty(&self) -> bool {
        self.text_format.is_none() && self.effort.is_none()
    }
}

#[derive(Serialize)]
struct TextFormat<'a> {
    r#type: &'static str,
    structure: Structure<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Structure<'a> {
    json_schema: WireSchema<'a>,
}

#[derive(Serialize)]
struct WireSchema<'a> {
    /// The schema as a JSON-encoded string.
    schema: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<&'a str>,
}

/// Vendor-specific fields, named as each vendor names them.
#[derive(Default, Serialize)]
struct Additional<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    top_k: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    thinking: Option<WireThinking<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_choice: Option<WireChoice<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reasoning_effort: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reasoning: Option<GptReasoning>,
    #[serde(rename = "reasoningConfig", skip_serializing_if = "Option::is_none")]
    reasoning_config: Option<ReasoningConfig>,
    #[serde(rename = "inferenceConfig", skip_serializing_if = "Option::is_none")]
    inference_config: Option<NovaInference>,
}

impl Additional<'_> {
    fn is_empty(&self) -> bool {
        let Self {
            top_k,
            thinking,
            tool_choice,
            reasoning_effort,
            reasoning,
            reasoning_config,
            inference_config,
        } = self;
        top_k.is_none()
            && thinking.is_none()
            && tool_choice.is_none()
            && reasoning_effort.is_none()
            && reasoning.is_none()
            && reasoning_config.is_none()
            && inference_config.is_none()
    }
}

#[derive(Serialize)]
struct GptReasoning {
    effort: &'static str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ReasoningConfig {
    r#type: &'static str,
    max_reasoning_effort: &'static str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NovaInference {
    top_k: u64,
}

pub(super) fn encode(request: &Request, target: &EncodeTarget<'_>) -> Result<Vec<u8>, Untranslatable> {
    rare_features::refuse_unsupported(request, Wire::Converse)?;
    image_output::refuse(request)?;
    logprobs::refuse(request)?;
    let family = Family::of(&target.rules, target.model);
    let cache_points = family.cache_points(&target.rules);
    let conversation = encode_message::conversation(&request.turns, cache_points)?;
    let (budget, sampling) = budget_and_sampling(request, target, family)?;
    let (tool_config, vendor_tool_choice) = tools(request, family, cache_points)?;
    // `maxTokens` is optional in Converse, so it is normally sent only if the client or the gateway set a limit. It is
    // always sent with a thinking budget, which requires it, and for Claude, which then behaves as on Anthropic's API.
    let has_thinking_budget = matches!(budget.mode, Some(ReasoningMode::Budget(_)));
    let max_tokens = if family == Family::Claude || has_thinking_budget {
        Some(budget.max_tokens)
    } else {
        max_output(request.max_output, target.output_cap)
    };
    let body = Body {
        messages: conversation.messages,
        system: system(conversation.system, request.format.as_ref()),
        inference_config: InferenceConfig {
            max_tokens,
            temperature: sampling.temperature,
            top_p: sampling.top_p,
            stop_sequences: &request.stop,
        },
        tool_config,
        output_config: OutputConfig {
            text_format: request.format.as_ref().and_then(format),
            effort: budget.effort.map(anthropic_messages::effort_name),
        },
        additional_model_request_fields: Additional {
            thinking: anthropic_messages::encode_thinking(&budget, &request.reasoning),
            tool_choice: vendor_tool_choice,
            ..additional(request, sampling.top_k, family, &target.rules)
        },
        service_tier: request.tier.and_then(|tier| match tier {
            Tier::Auto => None,
            Tier::Standard => Some(ServiceTier { r#type: "default".to_owned() }),
            Tier::Priced(name) => Some(ServiceTier { r#type: name.to_owned() }),
        }),
    };
    Ok(to_sized_json(&body, target.capacity))
}

/// The token budget and sampling parameters. Claude models follow Anthropic's per-model rules; other models get the
/// generic ones.
fn budget_and_sampling(
    request: &Request,
    target: &EncodeTarget<'_>,
    family: Family,
) -> Result<(Budget, Sampling), Untranslatable> {
    if family == Family::Claude {
        return anthropic_messages::budget_and_sampling(request, target);
    }
    // Only a model that accepts Anthropic's fields gets `thinking`. `additional` encodes the effort for the others.
    let sends_thinking =
        family.accepts_anthropic_fields() && request.reasoning.mode != Some(ReasoningMode::Off);
    let mode = if sends_thinking { request.reasoning.mode } else { None };
    let limits = OutputLimits::of(request, target);
    let budget = anthropic_messages::fit(&Reasoning { mode, ..Reasoning::default() }, limits);
    let sampling = anthropic_messages::sampling(&request.sampling, &budget, Samplers::All);
    Ok((budget, sampling))
}

/// Returns Converse's `toolConfig`, and a `tool_choice` for `additionalModelRequestFields` if one is needed.
///
/// Converse can neither forbid tool calls nor disable parallel calls. A model that accepts Anthropic's fields gets
/// Anthropic's `tool_choice` for these two settings.
fn tools(
    request: &Request,
    family: Family,
    cache_points: CachePoints,
) -> Result<(Option<ToolConfig<'_>>, Option<WireChoice<'_>>), Untranslatable> {
    if request.tools.is_empty() {
        return Ok((None, None));
    }
    let tools = request.tools.iter().flat_map(|tool| tool_blocks(tool, cache_points)).collect();
    let needs_vendor_choice =
        request.parallel_tool_calls == Some(false) || request.tool_choice == Some(ToolChoice::None);
    if needs_vendor_choice && family.accepts_anthropic_fields() {
        let choice = anthropic_messages::encode_tool_choice(request);
        return Ok((Some(ToolConfig { tools, tool_choice: None }), choice));
    }
    if request.parallel_tool_calls == Some(false) {
        let reason = "parallel tool calls cannot be disabled.";
        return Err(Untranslatable::unsupported("parallel_tool_calls", reason));
    }
    let choice = match &request.tool_choice {
        // The only other way to forbid tool calls is to send no tools.
        Some(ToolChoice::None) => return Ok((None, None)),
        None => None,
        Some(ToolChoice::Auto) => Some(WireToolChoice::Auto {}),
        Some(ToolChoice::Required) => Some(WireToolChoice::Any {}),
        Some(ToolChoice::Named(name)) => Some(WireToolChoice::Tool { name }),
    };
    Ok((Some(ToolConfig { tools, tool_choice: choice }), None))
}

/// The tool's specification, followed by a cache point if the client asked to cache the prompt up to this tool.
fn tool_blocks(tool: &Tool, cache_points: CachePoints) -> impl Iterator<Item = WireTool<'_>> {
    let Tool { name, description, schema: _, strict, streams_input: _, cache } = tool;
    let spec = WireTool::ToolSpec {
        name,
        description: description.as_deref().filter(|text| !text.is_empty()),
        input_schema: InputSchema { json: schema::of_tool(tool) },
        strict: strict.filter(|is_strict| *is_strict),
    };
    let marker = cache.as_ref().filter(|_| cache_points == CachePoints::MessagesAndTools);
    std::iter::once(spec).chain(marker.map(|marker| WireTool::CachePoint(CachePoint::of(marker))))
}

/// The vendor-specific fields for reasoning effort and `top_k`. Both are hints, so they are dropped if the model has no
/// such field.
fn additional(
    request: &Request,
    top_k: Option<u64>,
    family: Family,
    rules: &ModelRules,
) -> Additional<'static> {
    let effort = effort(&request.reasoning).and_then(|effort| rules.nearest_effort(effort));
    match family {
        // `Unknown` is a model ID that names no vendor. It may be Claude, so it gets Anthropic's fields.
        Family::Claude | Family::Unknown => Additional { top_k, ..Additional::default() },
        Family::Nova => Additional {
            reasoning_config: effort.and_then(reasoning_config),
            inference_config: top_k.map(|top_k| NovaInference { top_k }),
            ..Additional::default()
        },
        // Only gpt-oss has the field of Chat Completions (`_takes_reasoning_effort_block` in LiteLLM 1.116).
        Family::OpenAi if rules.is(model_rules::Family::GptOss) => {
            Additional { reasoning_effort: effort.map(Effort::name), ..Additional::default() }
        }
        Family::OpenAi => Additional {
            reasoning: effort.map(|effort| GptReasoning { effort: effort.name() }),
            ..Additional::default()
        },
        // The ID names a vendor other than those above.
        Family::Other => Additional::default(),
    }
}

/// The client's explicit effort, or else the effort that its thinking mode implies.
fn effort(reasoning: &Reasoning) -> Option<Effort> {
    let implied = match reasoning.mode {
        Some(ReasoningMode::Off) => Some(Effort::None),
        Some(ReasoningMode::Budget(tokens)) => Some(Effort::from_budget(tokens)),
        Some(ReasoningMode::Adaptive) | None => None,
    };
    reasoning.effort.or(implied)
}

/// Nova's reasoning settings.
fn reasoning_config(effort: Effort) -> Option<ReasoningConfig> {
    (effort != Effort::None)
        .then(|| ReasoningConfig { r#type: "enabled", max_reasoning_effort: effort.name() })
}

fn format(format: &OutputFormat) -> Option<TextFormat<'_>> {
    let OutputFormat::JsonSchema(JsonSchema { name, description, schema, strict: _ }) = format else {
        return None;
    };
    let json_schema =
        WireSchema { schema: schema.get(), name: name.as_deref(), description: description.as_deref() };
    Some(TextFormat { r#type: "json_schema", structure: Structure { json_schema } })
}

/// The system prompt, plus an instruction if the request asks for JSON without a schema.
fn system<'a>(mut system: Vec<Block<'a>>, format: Option<&OutputFormat>) -> Vec<Block<'a>> {
    if matches!(format, Some(OutputFormat::JsonObject)) {
        system.push(Block::Text(JSON_OBJECT_INSTRUCTION));
    }
    system
}
