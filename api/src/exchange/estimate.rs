//! Estimates token counts locally when the upstream has no counting API. Only the provider knows its chat template,
//! image costs and tokenizer, so the result is approximate.
//!
//! A `Wire` is the format of one API's requests and responses.

use bytes::Bytes;
use serde_json::{Value, json};

use super::counting::envelope;
use super::{ResponseContext, ResponseProcessor, ResponseStats};
use crate::canonical::{Content, Document, OutputFormat, Part, Request, Source, Tool};
use crate::dialects;
use crate::edit::Draft;
use crate::endpoint::Endpoint;
use crate::error::Untranslatable;
use crate::tokenizer;
use crate::wire::Wire;

/// Tokens for a message's role and delimiters, and for the response prefix, as OpenAI counts them.
const MESSAGE_TOKENS: u64 = 4;
const PRIMING_TOKENS: u64 = 3;
/// Overhead of a tool definition or tool call.
const TOOL_TOKENS: u64 = 8;
/// The tokens of a typical high-detail image. Any file that is not text counts as one image.
const IMAGE_TOKENS: u64 = 765;

/// Builds the response to a token counting request from a local estimate for `model`.
pub fn estimate(
    endpoint: Endpoint,
    body: &Bytes,
    model: &str,
) -> Result<(ResponseProcessor, Bytes), Untranslatable> {
    let client = Wire::of(endpoint);
    let unsupported = || Untranslatable::new(format!("cannot estimate tokens for {}", endpoint.path()));
    // The envelope extracts the chat request from a counting request, and writes the count in the client's format.
    let envelope = envelope(client).ok_or_else(unsupported)?;
    let response = if let Some(text) = bare_prompt(client, body) {
        let tokens = tokenizer::encode(model, &text);
        // This is vLLM's format. The model's context length is not known here, hence the 0.
        json!({"count": tokens.len(), "max_model_len": 0, "tokens": tokens})
    } else {
        let codec = dialects::codec(envelope.inner).ok_or_else(unsupported)?;
        let request = (codec.decode_request)(&(envelope.unwrap_chat)(body))?;
        (envelope.write)(tokens(&request, model))
    };
    // The caller expects a processor with each response. This one is already finished, and says that nothing is billed.
    // `false` means that the client asked for no usage.
    let stats = ResponseStats { free: true, complete: true, ..ResponseStats::default() };
    let processor = ResponseContext::new(client, client, false).local_response(stats);
    Ok((processor, Bytes::from(response.to_string())))
}

/// The `prompt` of a `tokenize` request, which is tokenized without a chat template.
fn bare_prompt(client: Wire, body: &Bytes) -> Option<String> {
    let prompt = Draft::read(body.clone()).value("prompt").filter(|_| client == Wire::Tokenize)?;
    serde_json::from_slice(&prompt).ok()
}

fn tokens(request: &Request, model: &str) -> u64 {
    count_with(request, |text| tokenizer::count(model, text))
}

/// Estimates input tokens at four bytes per token, for clients that expect usage before the provider reports it.
pub(super) fn rough_input_tokens(request: &Request) -> u64 {
    count_with(request, |text| text.len() as u64 / 4)
}

fn count_with(request: &Request, count: impl Fn(&str) -> u64) -> u64 {
    let turns = request.turns.iter().map(|turn| MESSAGE_TOKENS + parts(&turn.parts, &count));
    let tools = request.tools.iter().map(|tool| self::tool(tool, &count));
    let format = match &request.format {
        Some(OutputFormat::JsonSchema(format)) => count(format.schema.get()),
        Some(OutputFormat::JsonObject) | None => 0,
    };
    PRIMING_TOKENS + turns.sum::<u64>() + tools.sum::<u64>() + format
}

fn tool(tool: &Tool, count: &impl Fn(&str) -> u64) -> u64 {
    let schema = tool.schema.as_ref().map_or(0, |schema| count(schema.get()));
    TOOL_TOKENS + count(&tool.name) + count(tool.description.as_deref().unwrap_or_default()) + schema
}

fn parts(parts: &[Part], count: &impl Fn(&str) -> u64) -> u64 {
    let part = |part: &Part| match &part.content {
        Content::Text(text) | Content::Document(Document { source: Source::Text(text), .. }) => count(text),
        Content::Image(_) | Content::Document(_) | Content::Audio(_) => IMAGE_TOKENS,
        // Reasoning from earlier turns does not count as input.
        Content::Thinking { .. } | Content::RedactedThinking { .. } => 0,
        Content::ToolCall { name, arguments, .. } => TOOL_TOKENS + count(name) + count(arguments),
        Content::ToolResult { parts, .. } => self::parts(parts, count),
    };
    parts.iter().map(part).sum()
}

/// Whether an upstream's error means that the upstream cannot count tokens, in general or for this model. False if the
/// error means that the request is invalid. `body` is in the client's dialect.
pub fn cannot_count(status: http::StatusCode, body: &[u8], model: &str) -> bool {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    let message = response["error"]["message"].as_str().unwrap_or_default();
    match status.as_u16() {
        405 | 501 => true,
        // A 404 that names the model means that the model does not exist.
        404 => !message.contains(model),
        400 => message.contains("support counting tokens"),
        _ => false,
    }
}
