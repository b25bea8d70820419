//! Encodes a canonical request for a Gemini upstream. `encode_message` handles the contents. The model and the
//! streaming mode are in the URL path.

use serde::Serialize;

use super::thinking::{self, ThinkingConfig};
use super::wire::ContentWritten;
use super::{encode_message, search};
use crate::canonical::{Json, OutputFormat, Request, TextRule, Tool, ToolChoice};
use crate::dialects::{EncodeTarget, image_output, max_output, rare_features, to_sized_json};
use crate::error::Untranslatable;
use crate::wire::Wire;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Body<'a> {
    contents: Vec<ContentWritten<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    system_instruction: Option<ContentWritten<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tools: Vec<Tools<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tool_config: Option<ToolConfig<'a>>,
    generation_config: GenerationConfig<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
enum Tools<'a> {
    FunctionDeclarations(Vec<Function<'a>>),
    GoogleSearch {},
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Function<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<&'a str>,
    /// The JSON Schema, unchanged. The alternative field, `parameters`, expects an OpenAPI schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    parameters_json_schema: Option<&'a Json>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ToolConfig<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    function_calling_config: Option<FunctionCallingConfig<'a>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    include_server_side_tool_invocations: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct FunctionCallingConfig<'a> {
    mode: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    allowed_function_names: Option<[&'a str; 1]>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct GenerationConfig<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    temperature: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    top_p: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    top_k: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_output_tokens: Option<u64>,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    stop_sequences: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    seed: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    frequency_penalty: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    presence_penalty: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_mime_type: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_json_schema: Option<&'a Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_schema: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    candidate_count: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    thinking_config: Option<ThinkingConfig>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_logprobs: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    logprobs: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_modalities: Option<[&'static str; 2]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    image_config: Option<ImageConfig>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ImageConfig {
    aspect_ratio: &'static str,
}

pub(super) fn encode(request: &Request, target: &EncodeTarget<'_>) -> Result<Vec<u8>, Untranslatable> {
    rare_features::refuse_unsupported(request, Wire::GenerateContent)?;
    if target.rules.generates_images != Some(true) {
        image_output::refuse(request)?;
    }
    let conversation = encode_message::conversation(&request.turns, &target.rules)?;
    let mut tools = Vec::new();
    if !request.tools.is_empty() {
        tools.push(Tools::FunctionDeclarations(request.tools.iter().map(function).collect()));
    }
    if let Some(search) = &request.search {
        search::check(search)?;
        tools.push(Tools::GoogleSearch {});
    }
    let system_instruction = if conversation.system.is_empty() {
        None
    } else {
        Some(ContentWritten { role: None, parts: conversation.system })
    };
    let body = Body {
        contents: conversation.contents,
        system_instruction,
        tools,
        tool_config: tool_config(request),
        generation_config: generation_config(request, target),
    };
    Ok(to_sized_json(&body, target.capacity))
}

fn function(tool: &Tool) -> Function<'_> {
    let Tool { name, description, schema, strict: _, streams_input: _, cache: _ } = tool;
    Function { name, description: description.as_deref(), parameters_json_schema: schema.as_ref() }
}

/// Encodes `toolConfig`, or returns `None` if the defaults apply. Functions and a search can be combined only with
/// `includeServerSideToolInvocations`. That setting does not allow the mode `AUTO`, so the mode is then left out
/// (Google's guide to tool combinations).
fn tool_config(request: &Request) -> Option<ToolConfig<'_>> {
    let is_combined = request.search.is_some();
    let choice = request.tool_choice.as_ref().filter(|choice| !is_combined || **choice != ToolChoice::Auto);
    if request.tools.is_empty() || (choice.is_none() && !is_combined) {
        return None;
    }
    Some(ToolConfig {
        function_calling_config: choice.map(function_calling_config),
        include_server_side_tool_invocations: is_combined,
    })
}

fn function_calling_config(choice: &ToolChoice) -> FunctionCallingConfig<'_> {
    let (mode, allowed_function_names) = match choice {
        ToolChoice::Auto => ("AUTO", None),
        ToolChoice::None => ("NONE", None),
        ToolChoice::Required => ("ANY", None),
        ToolChoice::Named(name) => ("ANY", Some([name.as_str()])),
    };
    FunctionCallingConfig { mode, allowed_function_names }
}

fn generation_config<'a>(request: &'a Request, target: &EncodeTarget<'_>) -> GenerationConfig<'a> {
    let sampling = &request.sampling;
    // The lower of the client's limit and the gateway's cap.
    let max_output_tokens = max_output(request.max_output, target.output_cap);
    let logprobs = request.logprobs.as_ref();
    let image_output = request.image_output.as_ref();
    let aspect_ratio = image_output.and_then(|output| output.aspect_ratio);
    // A constraint limits the text to a list of choices or to a regular expression.
    let (constrained_type, response_schema) =
        request.constraint.as_ref().map(|constraint| text_schema(&constraint.rule)).unzip();
    GenerationConfig {
        temperature: sampling.temperature,
        top_p: sampling.top_p,
        top_k: sampling.top_k,
        max_output_tokens,
        stop_sequences: &request.stop,
        seed: sampling.seed.map(seed),
        frequency_penalty: sampling.frequency_penalty,
        presence_penalty: sampling.presence_penalty,
        response_mime_type: constrained_type.or(request.format.as_ref().map(|_| "application/json")),
        response_schema,
        candidate_count: request.choices,
        response_json_schema: match &request.format {
            Some(OutputFormat::JsonSchema(schema)) => Some(&schema.schema),
            Some(OutputFormat::JsonObject) | None => None,
        },
        thinking_config: thinking::config(&request.reasoning, &target.rules, max_output_tokens),
        response_logprobs: logprobs.map(|_| true),
        logprobs: logprobs.map(|requested| requested.top_count).filter(|top_count| *top_count > 0),
        response_modalities: image_output.map(|_| ["TEXT", "IMAGE"]),
        image_config: aspect_ratio.map(|aspect_ratio| ImageConfig { aspect_ratio }),
    }
}

/// The media type and the schema of a constrained text. Only an enum can be generated without quotes.
fn text_schema(rule: &TextRule) -> (&'static str, serde_json::Value) {
    match rule {
        TextRule::OneOf(choices) => ("text/x.enum", serde_json::json!({"type": "STRING", "enum": choices})),
        TextRule::Regex(pattern) => {
            ("application/json", serde_json::json!({"type": "STRING", "pattern": pattern}))
        }
    }
}

/// Reduces a seed to the 32 bits that the API accepts. The mapping only needs to be deterministic.
fn seed(seed: i64) -> i32 {
    i32::try_from(seed % (i64::from(i32::MAX) + 1)).expect("a remainder is smaller than its divisor")
}
