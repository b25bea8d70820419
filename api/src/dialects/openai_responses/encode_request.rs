//! Encodes a canonical request for a Responses upstream. `encode_message` handles the input.

use std::borrow::Cow;

use serde::Serialize;

use super::decode_request::LOGPROBS;
use super::encode_message::{self, Item};
use super::search;
use crate::canonical::{Effort, Json, OutputFormat, Reasoning, Request, Sampling, Tier, Tool, ToolChoice};
use crate::dialects::openai_chat::{self, MAX_USER_BYTES, NamedSchema};
use crate::dialects::{EncodeTarget, max_output, rare_features, schema, to_sized_json};
use crate::error::Untranslatable;
use crate::model_rules::{ModelRules, WebSearchRule};
use crate::wire::Wire;

/// Requests encrypted reasoning. The next turn needs it, because nothing is stored.
const ENCRYPTED_REASONING: &str = "reasoning.encrypted_content";

#[derive(Serialize)]
struct Body<'a> {
    model: &'a str,
    input: Vec<Item<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_output_tokens: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<bool>,
    store: bool,
    include: Vec<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    top_logprobs: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    temperature: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    top_p: Option<f64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tools: Vec<AnyTool<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    truncation: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_tool_calls: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_choice: Option<WireChoice<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parallel_tool_calls: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reasoning: Option<WireReasoning>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<Text<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_tier: Option<&'static str>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum AnyTool<'a> {
    Function(WireTool<'a>),
    Search(search::ToolWritten<'a>),
    Hosted { r#type: &'static str },
}

#[derive(Serialize)]
struct WireTool<'a> {
    r#type: &'static str,
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<&'a str>,
    parameters: Option<Cow<'a, Json>>,
    strict: bool,
}

#[derive(Serialize)]
#[serde(untagged)]
enum WireChoice<'a> {
    Word(&'static str),
    Named { r#type: &'static str, name: &'a str },
}

#[derive(Serialize)]
struct WireReasoning {
    #[serde(skip_serializing_if = "Option::is_none")]
    effort: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<&'static str>,
}

#[derive(Serialize)]
struct Text<'a> {
    format: Format<'a>,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Format<'a> {
    JsonObject,
    JsonSchema(NamedSchema<'a>),
}

pub(super) fn encode(request: &Request, target: &EncodeTarget<'_>) -> Result<Vec<u8>, Untranslatable> {
    rare_features::refuse_unsupported(request, Wire::Responses)?;
    if !request.stop.is_empty() {
        return Err(Untranslatable::unsupported("stop", "the model's API has no stop sequences."));
    }
    let effort = openai_chat::closest_effort(&target.rules, request.reasoning.effort_level());
    let rejects_samplers = openai_chat::rejects_samplers(&target.rules, effort);
    let sampling = if rejects_samplers { &Sampling::default() } else { &request.sampling };
    let has_tools = !request.tools.is_empty();
    let logprobs = request.logprobs.as_ref();

    let mut include = Vec::new();
    // Non-reasoning models return "Encrypted content is not supported with this model".
    if !openai_chat::never_reasons(&target.rules) {
        include.push(ENCRYPTED_REASONING);
    }
    if logprobs.is_some() {
        include.push(LOGPROBS);
    }
    let search = request.search.as_ref();
    if search.is_some() {
        include.push(search::SOURCES);
    }
    let forces_search = !has_tools && search.is_some_and(|search| search.is_forced);
    let function_choice = request.tool_choice.as_ref().filter(|_| has_tools).map(tool_choice);

    let body = Body {
        model: target.model,
        input: encode_message::items(&request.turns)?,
        // The lower of the client's limit and the gateway's cap.
        max_output_tokens: max_output(request.max_output, target.output_cap),
        stream: request.stream.then_some(true),
        store: false,
        include,
        top_logprobs: logprobs.map(|requested| requested.top_count).filter(|top_count| *top_count > 0),
        // The other sampling parameters are dropped: the API has no such fields, and they are only hints.
        temperature: sampling.temperature,
        top_p: sampling.top_p,
        tools: tools(request, &target.rules)?,
        max_tool_calls: search.and_then(|search| search.max_uses),
        truncation: (target.rules.needs_truncation == Some(true)).then_some("auto"),
        tool_choice: if forces_search { Some(WireChoice::Word("required")) } else { function_choice },
        parallel_tool_calls: request.parallel_tool_calls.filter(|_| has_tools),
        reasoning: reasoning(&request.reasoning, effort),
        text: request.format.as_ref().map(|requested| Text { format: format(requested) }),
        user: request.user.as_deref().filter(|user| user.len() <= MAX_USER_BYTES),
        service_tier: request.tier.map(|tier| match tier {
            Tier::Auto => "auto",
            Tier::Standard => "default",
            Tier::Priced(name) => name,
        }),
    };
    Ok(to_sized_json(&body, target.capacity))
}

/// Encodes the tools. Deep research models get web search, because they reject a request without a data source
/// (OpenAI's deep research guide).
fn tools<'a>(request: &'a Request, rules: &ModelRules) -> Result<Vec<AnyTool<'a>>, Untranslatable> {
    let mut tools: Vec<_> = request.tools.iter().map(tool).map(AnyTool::Function).collect();
    if request.image_output.is_some() {
        tools.push(AnyTool::Hosted { r#type: "image_generation" });
    }
    if let Some(search) = &request.search {
        tools.push(AnyTool::Search(search::ToolWritten::of(search)?));
    } else if rules.web_search == Some(WebSearchRule::Required) {
        tools.push(AnyTool::Hosted { r#type: "web_search_preview" });
    }
    Ok(tools)
}

/// Always sets `strict`, because it defaults to true in this API and to false in the others.
fn tool(tool: &Tool) -> WireTool<'_> {
    let Tool { name, description, schema: parameters, strict, streams_input: _, cache: _ } = tool;
    WireTool {
        r#type: "function",
        name,
        description: description.as_deref(),
        parameters: parameters.as_ref().map(schema::with_properties),
        strict: strict.unwrap_or(false),
    }
}

fn tool_choice(choice: &ToolChoice) -> WireChoice<'_> {
    match choice {
        ToolChoice::Auto => WireChoice::Word("auto"),
        ToolChoice::None => WireChoice::Word("none"),
        ToolChoice::Required => WireChoice::Word("required"),
        ToolChoice::Named(name) => WireChoice::Named { r#type: "function", name },
    }
}

/// OpenAI offers summaries only to verified organizations, so they are requested only if the client asks for them.
fn reasoning(requested: &Reasoning, effort: Option<Effort>) -> Option<WireReasoning> {
    let effort = effort.map(Effort::name);
    let summary = (requested.display.as_deref() == Some("summarized")).then_some("auto");
    (effort.is_some() || summary.is_some()).then_some(WireReasoning { effort, summary })
}

fn format(format: &OutputFormat) -> Format<'_> {
    match format {
        OutputFormat::JsonObject => Format::JsonObject,
        OutputFormat::JsonSchema(schema) => Format::JsonSchema(schema.into()),
    }
}
