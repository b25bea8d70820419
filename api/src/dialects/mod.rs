//! Translates between wire formats. Each format has one [`Codec`], which converts to and from the canonical model.
//!
//! ```text
//! client body ─ decode_request ─▶ canonical::Request ─ encode_request ─▶ upstream body
//! client body ◀─ encode_reply ─── canonical::Reply ◀─── decode_reply ─── upstream body
//! client SSE  ◀─ EventEncoder ─── canonical::Event ◀─── EventDecoder ─── upstream SSE
//! ```
//!
//! Each format has one directory, and there is no code per pair of formats, so a new format needs only one codec. This
//! module does no I/O and reads no clock. Names and message orders that the upstream would reject are repaired before
//! encoding, in `exchange/adapt.rs`.
//!
//! The *canonical model* is the gateway's own, format-neutral representation. A *hint* is a field that only tunes a
//! request, so that it can be dropped. *Thinking* is a model's reasoning, and its *signature* is an opaque token with
//! which the vendor verifies thinking that a client sends back.
//!
//! A field that no table lists is dropped or refused by the rule in [`crate::dropped`].
//!
//! In the tables below, "the same" means that the feature is passed on in the upstream's equivalent field. Some rows
//! list several cases, separated by semicolons, in the same order in both cells.
//!
//! Web search is in [`web_search`]. "Server-side tools" below are all others.
//!
//! # Chat client, Anthropic upstream
//!
//! | client sends | upstream receives |
//! | --- | --- |
//! | `system` and `developer` messages | `system`, if at the start; later ones become user text at the same position |
//! | consecutive messages of one role; `tool` messages and the next user message | one turn, with tool results first |
//! | images as data or http(s) URL; files as PDF data | `image`, `document`; `detail` is dropped (Gemini 3 takes it), `image/jpg` becomes `image/jpeg` |
//! | tools, `tool_choice`, `parallel_tool_calls: false`, `strict` | the same; a tool without parameters gets an empty schema, and a schema without a type gets `object` |
//! | empty call arguments; arguments that are not a JSON object | `{}`; `{"raw_arguments": "…"}` |
//! | whitespace-only text, and turns with nothing else; `tool_choice` without tools | dropped: Anthropic rejects them |
//! | `max_tokens`, `max_completion_tokens` (the larger) | `max_tokens`; the default is the model's maximum, or the gateway's cap if that is lower |
//! | `reasoning_effort` | up to Claude 4.5: a thinking budget (1,024 minimal, 4,096 low, 8,192 medium, 16,384 high, 24,576 above), at most half of `max_tokens`; later models: `adaptive` and `output_config.effort`. Dropped with a forced tool; after Claude 4.6, thinking is then disabled if possible |
//! | a `thinking` type that the model rejects | the closest effort; `low` if thinking cannot be disabled |
//! | other `thinking`, `top_k`, `cache_control`, `thinking_blocks`, `is_error` | the same: these are Anthropic fields |
//! | `temperature`, `top_k`, `top_p` below 0.95 while thinking; all three after Claude 4.6; `top_p` with `temperature` from Claude 4.1 | dropped: Anthropic rejects them |
//! | `temperature` above 1; penalties | 1; dropped (as at Anthropic's OpenAI-compatible endpoint) |
//! | `response_format`: `json_schema`; `text`; `json_object` | `output_config.format` with the supported part of the schema (`anthropic_messages/schema_rules.rs`); nothing; an instruction at the end of `system` |
//! | `stop`, `user` or `safety_identifier`, `service_tier: auto, default` | `stop_sequences`, `metadata.user_id`, `service_tier: auto, standard_only`; other tiers are refused (Converse takes them) |
//! | unsigned thinking (only `reasoning_content`) | dropped: Anthropic accepts only signed thinking |
//! | `seed`, `metadata`, `store`, `prediction`, `verbosity`, `stream_options`, participant names | dropped: the API documents them as hints |
//! | `prompt_cache_*` | cache markers (see `exchange/cache_markers.rs`) |
//! | `n` above 1, `logprobs`, audio, `guided_choice`, `guided_regex` and `gs://` images (Gemini supports these), `logit_bias`, `functions`, custom tools, `allowed_tools`, file IDs | refused, with the field's path |
//!
//! # Messages client, chat upstream
//!
//! | client sends | upstream receives |
//! | --- | --- |
//! | `system`, and system turns | `system` messages at the same positions |
//! | tool results | one `tool` message each; their images move to the next user message; a failed result starts with `Error: ` |
//! | images, PDF data, text documents | `image_url`, `file` named after the title, text below its title; document URLs, file IDs and citations are refused |
//! | a tool's `input_schema` | `parameters`; an object schema without `properties` gets empty ones |
//! | `tool_choice` without tools | dropped: OpenAI rejects it |
//! | `max_tokens` | `max_completion_tokens` |
//! | `thinking` with a budget | a `reasoning_effort` that the model supports (see [`crate::model_rules`]): low up to 4,096, medium up to 16,384, high above; `disabled` is `none`, `adaptive` uses the model's default; always `none` for gpt-5.4 and later with tools, because chat completions rejects tools with reasoning |
//! | `output_config.effort`, `output_config.format` (or `output_format`) | `reasoning_effort`, a `json_schema` named `response`; strict if every object requires all its properties and forbids others |
//! | `temperature`, `top_p`; `stop_sequences` | while an OpenAI model reasons, the first two are dropped; the gateway applies stop sequences that the model does not take |
//! | thinking from earlier turns | `reasoning_content` for models that expect it (`ReasoningReplay`), otherwise dropped; for signatures see `openai_chat/signatures.rs` |
//! | cache markers, `context_management`, `diagnostics`, tool hints | dropped: only Anthropic's servers use them |
//! | `metadata.user_id` | `user`, unless it exceeds OpenAI's limit of 64 bytes |
//! | `top_k`, an empty `mcp_servers` | dropped: a sampling hint, and a no-op |
//! | `container`, other `mcp_servers`, server-side tools other than web search, `speed: fast` | refused, with the field's path |
//!
//! # Chat or Messages client, Gemini upstream
//!
//! | client sends | upstream receives |
//! | --- | --- |
//! | system prompt | `systemInstruction`, if at the start; later ones become user text at the same position |
//! | tool results | `functionResponse` with `output` or `error` and the call's function name, in one content per turn; their images follow in a separate content |
//! | images, PDFs and audio as data | `inlineData`; an http(s) URL becomes `fileData` if its extension gives the type, and is refused otherwise; text documents become text below their title |
//! | tools, `tool_choice` | `functionDeclarations` with the schema unchanged, `functionCallingConfig` (a named function is `ANY` with that name) |
//! | `max_tokens` and its equivalents, `stop`, `seed` (reduced to 32 bits), `temperature`, `top_p`, `top_k`, penalties up to Gemini 2.0 | `generationConfig` |
//! | `response_format`, `output_config.format` | `responseMimeType`, `responseJsonSchema` |
//! | `reasoning_effort`, `thinking` | Gemini 2.5: `thinkingBudget` (1,024 up to low, 8,192 medium, 24,576 above; at most half of the output limit), within the model's range; Gemini 3 and later: `thinkingLevel` (at least `LOW`); nothing before 2.5, where models do not think. Thinking summaries are also requested |
//! | thinking signed by Google (`google:…`) | `thought`, and `thoughtSignature` on the next part; other vendors' thinking is dropped, and Google's is dropped for other upstreams |
//! | unsigned calls, Gemini 3 and later | Google's placeholder signature on the first call |
//! | `logprobs`, `top_logprobs` | `responseLogprobs`, `logprobs`; in a stream, logprobs follow their text |
//! | `parallel_tool_calls: false`, `strict`, cache markers, `user`, `service_tier`, PDF titles | dropped: Gemini has no such fields, and Google's OpenAI-compatible endpoint ignores the first two |
//!
//! # Gemini client, chat or Anthropic upstream
//!
//! | client sends | upstream receives |
//! | --- | --- |
//! | `responseSchema`, `parameters` (OpenAPI schemas), and their `…JsonSchema` variants | JSON Schema, with lowercase types and `nullable` as a type |
//! | a `functionResponse` without an ID; data inside one | the result of the first unanswered call of that function; a part of the result |
//! | `allowedFunctionNames` | only these functions |
//! | `thinkingBudget`, `thinkingLevel` | a budget (0 is off, -1 is adaptive), an effort |
//! | `inlineData` with images, PDFs, plain text, or audio where supported; `fileData` with an http(s) URL | the same; other types, `gs://` and files stored at Google are refused |
//! | `safetySettings`, `labels`, `mediaResolution` | dropped: they configure Google's filters, billing and models |
//! | `cachedContent`, server-side tools other than web search, `candidateCount` above 1, other modalities | refused, with the field's path |
//!
//! The client receives other vendors' signatures wrapped in a `thoughtSignature`. They are unwrapped when it sends them
//! back.
//!
//! # Any client, Cohere upstream
//!
//! | client sends | upstream receives |
//! | --- | --- |
//! | system prompt, tool results, images, text documents | the same as a chat upstream; PDFs and audio are refused |
//! | thinking before tool calls | the message's `tool_plan`; other thinking from earlier turns is dropped |
//! | tools; `strict` on all of them | the same; `strict_tools` |
//! | `tool_choice` | `REQUIRED`, `NONE`; a named function is `REQUIRED` and is sent as the only tool |
//! | `reasoning_effort`, `thinking` | `thinking`: unlimited from `high`, off for `none`, and Claude's budgets in between; nothing for models that do not think |
//! | `response_format`, `output_config.format` | `json_object`, with the schema in `json_schema` |
//! | `temperature` above 1, `top_p` of 1, penalties outside 0 to 1, `top_k` above 500 | the closest accepted value; a negative `seed` is dropped |
//! | `logprobs` | the same; `top_logprobs` is refused |
//! | `parallel_tool_calls: false`, cache markers, `user`, `service_tier` | dropped: Cohere has no such fields, even at its OpenAI-compatible endpoint |
//!
//! # Cohere client, any other upstream
//!
//! | client sends | upstream receives |
//! | --- | --- |
//! | `documents` | text documents before the last user message, each below its `title` or number |
//! | `document` parts in a tool result | their text |
//! | `strict_tools` | `strict` on each tool; for OpenAI, only on tools with a closed schema |
//! | `thinking` | enabled is a high effort; `token_budget` is a budget, or an effort where Claude would require its signed thinking |
//! | `k`, `p`, `stop_sequences` | `top_k`, `top_p`, `stop` |
//! | `safety_mode`, `priority`, `citations` from earlier responses | dropped: they are for Cohere's preamble and queue, or for display |
//! | a `citation_options.mode` other than off | refused, with the field's path |
//!
//! # Responses client, any other upstream
//!
//! The rules for a chat client apply, and also:
//!
//! | client sends | upstream receives |
//! | --- | --- |
//! | `instructions`, `system` and `developer` messages | the system prompt, instructions first |
//! | consecutive assistant messages, reasoning and calls | one assistant turn |
//! | `encrypted_content` of reasoning | the signature, if the upstream's vendor created it; OpenAI's is dropped for other upstreams |
//! | custom tools, namespaces, `tool_search`, tools inside the input | functions (see `openai_responses/tools.rs`); calls are returned under the client's names |
//! | `reasoning.effort`, `reasoning.summary`, `text.format` | as for `reasoning_effort`, a request for visible thinking, as for `response_format` |
//! | `store`, `truncation`, `context_management`, `text.verbosity`, `max_tool_calls`, `client_metadata` | dropped: hints, or settings for state stored at OpenAI |
//! | `previous_response_id`, `conversation`, `background`, `prompt`, references to a provider's items, server-side tools | refused, with the field's path |
//!
//! # Response mapping, in both directions
//!
//! | Gemini | chat, Anthropic |
//! | --- | --- |
//! | `STOP` | `stop`, `end_turn`; with tool calls: `tool_calls`, `tool_use` |
//! | `MAX_TOKENS` | `length`, `max_tokens` |
//! | `SAFETY` and the other filters, a blocked prompt | `content_filter`, `refusal`; these are encoded as `SAFETY` |
//! | `MALFORMED_FUNCTION_CALL` and other model failures | an error, so that the client retries |
//! | `promptTokenCount` + `toolUsePromptTokenCount`; `candidatesTokenCount` + `thoughtsTokenCount` | input and output tokens; thoughts count as reasoning tokens, and only once if the total shows that the candidates include them |
//! | generated images | `images`; for Messages clients, Markdown with a data URL |
//! | draft images in thoughts, citations, safety ratings | dropped |
//!
//! | Cohere | chat, Anthropic |
//! | --- | --- |
//! | `COMPLETE`, `STOP_SEQUENCE` | `stop`, `end_turn` and `stop_sequence`; a refusal is also encoded as `COMPLETE`, because Cohere has no value for it |
//! | `MAX_TOKENS`, `TOOL_CALL` | `length`, `tool_calls` and their equivalents |
//! | `ERROR`, `TIMEOUT` | an error, so that the client retries |
//! | `usage.billed_units`, or else `usage.tokens` | input and output tokens |
//! | `content` of type `thinking`, `tool_plan` | thinking; encoded as `tool_plan` in non-streaming responses with tool calls |
//! | citations | dropped |
//!
//! | Anthropic | chat |
//! | --- | --- |
//! | an unknown reason | encoded as `length` or `max_tokens`, and as `OTHER` for Gemini |
//! | `end_turn`, `stop_sequence`, `pause_turn` | `stop` (decoded as `end_turn`, as `tool_use` with tool calls, or as `refusal` with refusal text) |
//! | `max_tokens`, `model_context_window_exceeded` | `length` (decoded as `max_tokens`) |
//! | `tool_use` | `tool_calls`, `function_call` |
//! | `refusal` | `content_filter`; refusal text becomes plain text |
//! | thinking and its signature, redacted thinking | `reasoning_content`, `thinking_blocks` |
//! | `input_tokens` + cache reads + cache writes | `prompt_tokens` |
//! | a call's `input`, an object | a call's `arguments`; a non-object is wrapped as `{"raw_arguments": "…"}` |
//! | a call's `id` | the same; a missing or duplicate ID is generated from the response ID and a counter |

mod call_ids;
mod call_sequencer;
mod codecs;
pub(crate) mod extensions;
mod fields;
pub(crate) mod fitting;
mod image_output;
mod json_depth;
mod logprobs;
mod open_calls;
mod rare_features;
mod schema;
pub(crate) mod signature_envelope;
mod thinking;
mod tool_input;
pub(crate) mod web_search;
mod writer;

pub(crate) mod anthropic_messages;
pub(crate) mod bedrock_converse;
pub(crate) mod cohere_chat;
pub(crate) mod embeddings;
pub(crate) mod gemini;
pub(crate) mod openai_chat;
pub(crate) mod openai_responses;

use std::sync::Arc;

use serde::Deserialize;

pub(crate) use codecs::{codec, embeddings_codec};
pub(crate) use openai_chat::{ChatFields, MaxTokensField, ReasoningReplay, SignatureReplay};
pub(crate) use schema::is_closed;
pub(crate) use writer::to_json;
use writer::to_sized_json;

use crate::borrowed::Text;
use crate::canonical::{Event, Part, Reply, Request, Retained};
use crate::error::{Malformed, Untranslatable};
use crate::model_rules::ModelRules;

/// The decoders and encoders of one wire format.
pub(crate) struct Codec {
    /// Decodes a client request that passed [`peek`](crate::peek). Refuses anything that no other format supports.
    pub(crate) decode_request: fn(&[u8]) -> Result<Request, Untranslatable>,
    /// Encodes a request for an upstream. Refuses anything that this format does not support.
    pub(crate) encode_request: fn(&Request, &EncodeTarget<'_>) -> Result<Vec<u8>, Untranslatable>,
    /// Decodes a non-streaming response.
    pub(crate) decode_reply: fn(&[u8]) -> Result<Reply, Malformed>,
    /// Encodes a non-streaming response, using the data retained from its request.
    pub(crate) encode_reply: fn(&Reply, &Retained) -> Vec<u8>,
    /// Creates a stream decoder.
    pub(crate) decoder: fn() -> Box<dyn EventDecoder + Send>,
    /// Creates a stream encoder.
    pub(crate) encoder: fn(&EncoderOptions) -> Box<dyn EventEncoder + Send>,
}

/// The error for a part that the upstream API does not support, with the part's path in the client's request.
fn refuse(part: &Part, reason: &str) -> Untranslatable {
    Untranslatable::unsupported(&part.path, reason)
}

/// The upstream that a request is encoded for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EncodeTarget<'a> {
    /// The upstream's name for the model.
    pub(crate) model: &'a str,
    /// What the model accepts.
    pub(crate) rules: ModelRules,
    /// The gateway's limit on output tokens. It can lower the client's limit but never raises it.
    pub(crate) output_cap: Option<u64>,
    /// The model's max output tokens, if the catalog has them.
    pub(crate) model_max_output: Option<u64>,
    /// The optional chat completion fields that the upstream accepts.
    pub(crate) fields: ChatFields,
    /// The expected size of the encoded request in bytes.
    pub(crate) capacity: usize,
}

/// Options for encoding a client's stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct EncoderOptions {
    /// Whether the client requested the usage chunk. Formats that always include usage ignore this.
    pub(crate) show_usage: bool,
    /// The response's creation time, used if the dialect has one and the upstream reports none.
    pub(crate) created_s: u64,
    /// The parts of the client's request that are needed to encode the response, such as its names for tools.
    pub(crate) retained: Arc<Retained>,
}

/// Decodes an upstream's stream.
pub(crate) trait EventDecoder {
    /// Decodes one server-sent event from its optional name and its data.
    fn decode(&mut self, event: Option<&str>, data: &[u8], out: &mut Vec<Event>) -> Result<(), Malformed>;

    /// Makes the decoder report web searches and citations. To locate those, it must keep the text.
    fn read_searches(&mut self) {}
}

/// Encodes a client's stream.
pub(crate) trait EventEncoder {
    /// Appends zero or more complete server-sent events.
    fn encode(&mut self, event: &Event, out: &mut Vec<u8>);
}

/// Treats an empty string as absent. Many servers send `""` instead of `null`.
fn non_empty(text: Option<Text<'_>>) -> Option<String> {
    text.filter(|text| !text.is_empty()).map(Text::into_string)
}

/// Parses an upstream's response or stream event. `what` names it in the error.
fn parse<'a, T: Deserialize<'a>>(json: &'a [u8], what: &str) -> Result<T, Malformed> {
    serde_json::from_slice(json).map_err(|error| Malformed::new(format!("Invalid {what}: {error}.")))
}

/// The lower of the client's and the gateway's limits on output tokens.
fn max_output(requested: Option<u64>, cap: Option<u64>) -> Option<u64> {
    requested.into_iter().chain(cap).min()
}

/// Corrects the common misspelling `image/jpg`. Anthropic and Google accept only the registered media type.
fn normalize_media_type(media_type: &str) -> &str {
    if media_type.eq_ignore_ascii_case("image/jpg") { "image/jpeg" } else { media_type }
}

#[cfg(test)]
mod carried_test;
#[cfg(test)]
mod feature_probes;
#[cfg(test)]
mod features_test;
#[cfg(test)]
mod golden_test;
#[cfg(test)]
pub(crate) mod random;
#[cfg(test)]
mod refusal_test;
#[cfg(test)]
mod roundtrip_test;
