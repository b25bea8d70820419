//! Translates token counting requests. Each provider's counting API wraps a chat request in its own envelope, so the
//! client's request is unwrapped, translated like a chat request, and wrapped again.
//!
//! ```text
//! client body ─ unwrap_chat ─▶ chat ─ translate ─▶ chat ─ wrap_chat ─▶ upstream body
//! client body ◀─ write ─────── tokens ◀─ read ──────────────────────── upstream body
//! ```
//!
//! A `Wire` is the format of one API's requests and responses. `Peek` holds the few fields of the client's request that
//! the gateway has already read, and `Target` describes the upstream and its model. A `Draft` is a JSON object with
//! pending edits to its members.

use bytes::Bytes;
use serde_json::{Value, json};

use super::encode::translate;
use super::prepare::Target;
use crate::canonical::Retained;
use crate::dialects::embeddings::google::Api;
use crate::edit::Draft;
use crate::error::Untranslatable;
use crate::peek::Peek;
use crate::providers::gcp_vertex_ai;
use crate::tokenizer;
use crate::wire::Wire;

/// The format of one token counting API.
pub(super) struct Envelope {
    /// The format of the wrapped chat request.
    pub(super) inner: Wire,
    /// Extracts the chat request from a client's counting request.
    pub(super) unwrap_chat: fn(&Bytes) -> Bytes,
    /// Builds an upstream's counting request from a chat request.
    wrap_chat: fn(&Draft, &Target<'_>) -> Bytes,
    /// The response field that contains the token count.
    count_field: &'static str,
    /// Builds the response body for a token count.
    pub(super) write: fn(u64) -> Value,
}

/// The chat request fields that each counting API accepts.
const RESPONSES_FIELDS: &[&str] =
    &["model", "input", "instructions", "tools", "tool_choice", "parallel_tool_calls", "reasoning", "text"];
const MESSAGES_FIELDS: &[&str] =
    &["model", "messages", "system", "tools", "tool_choice", "thinking", "output_config"];
const CHAT_FIELDS: &[&str] = &["model", "messages", "tools"];
const CONTENTS_FIELDS: &[&str] = &["contents", "systemInstruction", "system_instruction", "tools"];
const CONVERSE_FIELDS: &[&str] = &["messages", "system", "toolConfig"];

/// Returns `None` if `wire` is not a token counting format.
pub(super) fn envelope(wire: Wire) -> Option<&'static Envelope> {
    use Wire::{
        AmazonEmbeddings, ChatCompletions, CohereChat, CohereEmbeddings, Compact, Completions, Converse,
        CreateCache, Decisions, Embeddings, GenerateContent, GoogleEmbeddings, ImageEdits, ImageGenerations,
        ImageVariations, Interactions, Messages, Moderations, Rerank, Responses, Speech, SystemOne,
        Transcriptions, Translations,
    };
    match wire {
        Wire::InputTokens => Some(&Envelope {
            inner: Wire::Responses,
            unwrap_chat: Bytes::clone,
            wrap_chat: |chat, _| select_members(chat, RESPONSES_FIELDS),
            count_field: "input_tokens",
            write: |tokens| json!({"object": "response.input_tokens", "input_tokens": tokens}),
        }),
        Wire::CountTokens => Some(&Envelope {
            inner: Wire::Messages,
            unwrap_chat: Bytes::clone,
            wrap_chat: |chat, _| select_members(chat, MESSAGES_FIELDS),
            count_field: "input_tokens",
            write: |tokens| json!({"input_tokens": tokens}),
        }),
        Wire::Tokenize => Some(&Envelope {
            inner: Wire::ChatCompletions,
            unwrap_chat: unwrap_tokenize,
            wrap_chat: |chat, _| select_members(chat, CHAT_FIELDS),
            count_field: "count",
            // The model's context length and the token IDs are not known here.
            write: |tokens| json!({"count": tokens, "max_model_len": 0, "tokens": []}),
        }),
        Wire::CountContents => Some(&Envelope {
            inner: Wire::GenerateContent,
            unwrap_chat: unwrap_contents,
            wrap_chat: wrap_contents,
            count_field: "totalTokens",
            write: |tokens| json!({"totalTokens": tokens}),
        }),
        Wire::CountConverse => Some(&Envelope {
            inner: Wire::Converse,
            unwrap_chat: Bytes::clone,
            wrap_chat: |chat, _| {
                Bytes::from(
                    [br#"{"input":{"converse":"#, &*select_members(chat, CONVERSE_FIELDS), b"}}"].concat(),
                )
            },
            count_field: "inputTokens",
            write: |tokens| json!({"inputTokens": tokens}),
        }),
        // Bedrock expects the inner request in base64. The code in `providers` still has to edit that request, so the
        // wrapping is done there, not in `wrap_chat`.
        Wire::CountInvoke => Some(&Envelope {
            inner: Wire::Messages,
            unwrap_chat: Bytes::clone,
            wrap_chat: |chat, _| select_members(chat, MESSAGES_FIELDS),
            count_field: "inputTokens",
            write: |tokens| json!({"inputTokens": tokens}),
        }),
        ChatCompletions | Completions | Embeddings | Responses | Messages | GenerateContent
        | ImageGenerations | Rerank | CohereChat | Speech | Transcriptions | Translations | ImageEdits
        | ImageVariations | SystemOne | Compact | Moderations | CreateCache | Interactions | Decisions
        | Converse | GoogleEmbeddings | AmazonEmbeddings | CohereEmbeddings => None,
    }
}

impl Envelope {
    /// Reads the token count from a response body.
    pub(super) fn read(&self, response: &[u8]) -> Option<u64> {
        serde_json::from_slice::<Value>(response).ok()?[self.count_field].as_u64()
    }
}

/// Corrects `wire`, a backend's default counting format, for the model. An OpenAI-compatible backend defaults to vLLM's
/// `tokenize`, but OpenAI's own models use `input_tokens`. Other formats are returned unchanged.
pub(super) fn openai_wire(wire: Wire, model: &str) -> Wire {
    if wire == Wire::Tokenize && tokenizer::is_openai_model(model) { Wire::InputTokens } else { wire }
}

/// Translates a counting request from the `client` format to `wire`. Returns the body, and the data that is retained
/// for the response, or `None` if either format cannot be translated.
pub(super) fn translate_request(
    client: Wire,
    wire: Wire,
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Option<Result<(Bytes, Retained), Untranslatable>> {
    let from = envelope(client)?;
    let to = envelope(wire)?;
    let chat = (from.unwrap_chat)(body);
    let translated = if from.inner == to.inner {
        Ok((chat, Retained::default()))
    } else {
        let translated = translate(from.inner, to.inner, &chat, peek, target)?;
        drop(chat); // Lowers the peak memory, because wrapping makes another copy.
        translated
    };
    Some(translated.map(|(chat, retained)| ((to.wrap_chat)(&Draft::read(chat), target), retained)))
}

/// Builds an object that contains only the listed members.
fn select_members(object: &Draft, members: &[&str]) -> Bytes {
    let mut parts = vec![Bytes::from_static(b"{")];
    for member in members {
        if let Some(value) = object.value(member) {
            let comma = if parts.len() > 1 { "," } else { "" };
            parts.extend([format!("{comma}\"{member}\":").into(), value]);
        }
    }
    parts.push(Bytes::from_static(b"}"));
    parts.concat().into()
}

/// Converts a bare `prompt` to a user message.
fn unwrap_tokenize(body: &Bytes) -> Bytes {
    let mut chat =
        Draft::read(select_members(&Draft::read(body.clone()), &["model", "prompt", "messages", "tools"]));
    if let Some(prompt) = chat.value("prompt") {
        chat.set("messages", Bytes::from([br#"[{"role":"user","content":"#, &*prompt, b"}]"].concat()));
        chat.remove("prompt");
    }
    chat.finish().concat()
}

const REQUEST_WRAPPER: &str = "generateContentRequest";

fn unwrap_contents(body: &Bytes) -> Bytes {
    Draft::read(body.clone()).value(REQUEST_WRAPPER).unwrap_or_else(|| body.clone())
}

/// To count more than `contents`, the Gemini API needs a `generateContentRequest`. Vertex AI does not support that
/// wrapper.
fn wrap_contents(chat: &Draft, target: &Target<'_>) -> Bytes {
    let counted = select_members(chat, CONTENTS_FIELDS);
    match gcp_vertex_ai::api(target.project, target.prefix) {
        Api::Vertex => counted,
        Api::Gemini => {
            let mut request = Draft::read(counted);
            request.set("model", Bytes::from(Value::from(format!("models/{}", target.model)).to_string()));
            let name = format!("{{\"{REQUEST_WRAPPER}\":");
            Bytes::from([name.as_bytes(), &*request.finish().concat(), b"}"].concat())
        }
    }
}
