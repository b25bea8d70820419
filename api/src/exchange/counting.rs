//! Translates token counting requests. Each provider's counting API wraps a chat request in its own envelope, so the
//! client's request is unwrapped, translated like a chat request, and wrapped again.
//!
//! ```text
//! client body ─ unwrap_chat ─▶ chat ─ translate ─▶ chat ─ wrap_chat ─▶ upstream body
//! client body ◀─ write ─────── tokens ◀─ read ──────────────────────── upstream body
//! ```

use bytes::Bytes;
use serde_json::{Value, json};

use super::prepare::{Target, translate};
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
    pub(super) holds: Wire,
    pub(super) open: fn(&Bytes) -> Bytes,
    seal: fn(&Draft, &Target<'_>) -> Bytes,
    /// The response field that contains the token count.
    number: &'static str,
    pub(super) write: fn(u64) -> Value,
}

/// The chat request fields that each counting API accepts.
const OF_RESPONSES: &[&str] =
    &["model", "input", "instructions", "tools", "tool_choice", "parallel_tool_calls", "reasoning", "text"];
const OF_MESSAGES: &[&str] =
    &["model", "messages", "system", "tools", "tool_choice", "thinking", "output_config"];
const OF_CHAT: &[&str] = &["model", "messages", "tools"];
const OF_CONTENTS: &[&str] = &["contents", "systemInstruction", "system_instruction", "tools"];
const OF_CONVERSE: &[&str] = &["messages", "system", "toolConfig"];

/// Returns `None` if `wire` is not a token counting format.
pub(super) fn envelope(wire: Wire) -> Option<&'static Envelope> {
    match wire {
        Wire::InputTokens => Some(&Envelope {
            holds: Wire::Responses,
            open: Bytes::clone,
            seal: |chat, _| only(chat, OF_RESPONSES),
            number: "input_tokens",
            write: |tokens| json!({"object": "response.input_tokens", "input_tokens": tokens}),
        }),
        Wire::CountTokens => Some(&Envelope {
            holds: Wire::Messages,
            open: Bytes::clone,
            seal: |chat, _| only(chat, OF_MESSAGES),
            number: "input_tokens",
            write: |tokens| json!({"input_tokens": tokens}),
        }),
        Wire::Tokenize => Some(&Envelope {
            holds: Wire::ChatCompletions,
            open: open_tokenize,
            seal: |chat, _| only(chat, OF_CHAT),
            number: "count",
            // The model's context length and the token IDs are not known here.
            write: |tokens| json!({"count": tokens, "max_model_len": 0, "tokens": []}),
        }),
        Wire::CountContents => Some(&Envelope {
            holds: Wire::GenerateContent,
            open: open_contents,
            seal: seal_contents,
            number: "totalTokens",
            write: |tokens| json!({"totalTokens": tokens}),
        }),
        Wire::CountConverse => Some(&Envelope {
            holds: Wire::Converse,
            open: Bytes::clone,
            seal: |chat, _| {
                Bytes::from([br#"{"input":{"converse":"#, &*only(chat, OF_CONVERSE), b"}}"].concat())
            },
            number: "inputTokens",
            write: |tokens| json!({"inputTokens": tokens}),
        }),
        // The provider adds the envelope, because it must edit the inner request first.
        Wire::CountInvoke => Some(&Envelope {
            holds: Wire::Messages,
            open: Bytes::clone,
            seal: |chat, _| only(chat, OF_MESSAGES),
            number: "inputTokens",
            write: |tokens| json!({"inputTokens": tokens}),
        }),
        Wire::ChatCompletions
        | Wire::Completions
        | Wire::Embeddings
        | Wire::Responses
        | Wire::Messages
        | Wire::GenerateContent
        | Wire::ImageGenerations
        | Wire::Rerank
        | Wire::CohereChat
        | Wire::Speech
        | Wire::Transcriptions
        | Wire::Translations
        | Wire::ImageEdits
        | Wire::ImageVariations
        | Wire::SystemOne
        | Wire::Converse
        | Wire::GoogleEmbeddings
        | Wire::AmazonEmbeddings
        | Wire::CohereEmbeddings => None,
    }
}

impl Envelope {
    /// Reads the token count from a response body.
    pub(super) fn read(&self, answer: &[u8]) -> Option<u64> {
        serde_json::from_slice::<Value>(answer).ok()?[self.number].as_u64()
    }
}

/// Selects the counting API of an OpenAI backend: `input_tokens` for OpenAI's models, otherwise vLLM's `tokenize`.
pub(super) fn at_openai(wire: Wire, model: &str) -> Wire {
    if wire == Wire::Tokenize && tokenizer::is_openais(model) { Wire::InputTokens } else { wire }
}

/// Translates a counting request from the `client` format to `wire`. Returns `None` if either format cannot be
/// translated.
pub(super) fn asked(
    (client, wire): (Wire, Wire),
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Option<Result<Bytes, Untranslatable>> {
    let (from, to) = (envelope(client)?, envelope(wire)?);
    let chat = (from.open)(body);
    let translated = if from.holds == to.holds {
        Ok(chat)
    } else {
        translate((from.holds, to.holds), &chat, peek, target)?.map(|(chat, _)| chat)
    };
    Some(translated.map(|chat| (to.seal)(&Draft::read(chat), target)))
}

/// Builds an object that contains only the listed members.
fn only(object: &Draft, members: &[&str]) -> Bytes {
    let mut out = vec![b'{'];
    for member in members {
        if let Some(value) = object.value(member) {
            let comma: &[u8] = if out.len() > 1 { b"," } else { b"" };
            out.extend([comma, b"\"", member.as_bytes(), b"\":", &value].concat());
        }
    }
    out.push(b'}');
    Bytes::from(out)
}

/// Converts a bare `prompt` to a user message.
fn open_tokenize(body: &Bytes) -> Bytes {
    let mut chat = Draft::read(only(&Draft::read(body.clone()), &["model", "prompt", "messages", "tools"]));
    if let Some(prompt) = chat.value("prompt") {
        chat.set("messages", Bytes::from([br#"[{"role":"user","content":"#, &*prompt, b"}]"].concat()));
        chat.remove("prompt");
    }
    chat.finish().concat()
}

const WHOLE_REQUEST: &str = "generateContentRequest";

fn open_contents(body: &Bytes) -> Bytes {
    Draft::read(body.clone()).value(WHOLE_REQUEST).unwrap_or_else(|| body.clone())
}

/// To count more than `contents`, the Gemini API needs a `generateContentRequest`. Vertex AI does not support that
/// wrapper.
fn seal_contents(chat: &Draft, target: &Target<'_>) -> Bytes {
    let counted = only(chat, OF_CONTENTS);
    match gcp_vertex_ai::api(target.project, target.prefix) {
        Api::Vertex => counted,
        Api::Gemini => {
            let mut whole = Draft::read(counted);
            whole.set("model", Bytes::from(Value::from(format!("models/{}", target.model)).to_string()));
            let name = format!("{{\"{WHOLE_REQUEST}\":");
            Bytes::from([name.as_bytes(), &*whole.finish().concat(), b"}"].concat())
        }
    }
}
