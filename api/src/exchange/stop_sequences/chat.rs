//! Applies stop sequences to a chat completion that is not translated. Only the text is edited, so tool calls and fields
//! that the gateway does not know reach the client.

use bytes::Bytes;
use serde_json::{Value, json};

use super::{StopFilter, first_match};
use crate::error::Malformed;
use crate::framing::sse::{self, Splitter};

/// The fields with calls, which follow the text.
const CALLS: [&str; 2] = ["tool_calls", "function_call"];

/// Ends the text of a complete response before its first stop sequence.
pub(in crate::exchange) fn apply(sequences: &[String], body: &[u8]) -> Bytes {
    let edited = serde_json::from_slice(body).ok().and_then(|response| cut(sequences, response));
    edited.map_or_else(|| Bytes::copy_from_slice(body), |response| response.to_string().into())
}

/// Returns `None` if no sequence matches.
fn cut(sequences: &[String], mut response: Value) -> Option<Value> {
    let choice = response.pointer_mut("/choices/0")?;
    let text = choice["message"]["content"].as_str()?;
    let (start, _) = first_match(sequences, text)?;
    let kept = text[..start].to_owned();

    let chars = kept.chars().count() as u64;
    if let Some(Value::Array(annotations)) = choice.pointer_mut("/message/annotations") {
        annotations.retain(|one| one["url_citation"]["end_index"].as_u64().is_none_or(|end| end <= chars));
    }
    if let Some(Value::Array(tokens)) = choice.pointer_mut("/logprobs/content") {
        let mut end = 0;
        tokens.retain(|token| {
            end += token["token"].as_str().map_or(0, str::len);
            end <= start
        });
    }
    choice["message"]["content"] = kept.into();
    if !has_call(&choice["message"]) {
        choice["finish_reason"] = "stop".into();
    }
    Some(response)
}

fn has_call(message: &Value) -> bool {
    CALLS.iter().any(|name| message[*name].is_object() || message[*name][0].is_object())
}

/// Ends the text of a stream before its first stop sequence.
pub(in crate::exchange) struct StreamEditor {
    sequences: Vec<String>,
    splitter: Splitter,
    filter: StopFilter,
    /// The last chunk with a choice, as the model for one that the gateway must add.
    last_chunk: Value,
}

impl StreamEditor {
    pub(in crate::exchange) fn new(sequences: Vec<String>) -> Self {
        Self { sequences, splitter: Splitter::new(), filter: StopFilter::default(), last_chunk: Value::Null }
    }

    /// Edits the next bytes of the client's stream.
    pub(in crate::exchange) fn feed(&mut self, bytes: &[u8], out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        let mut at = 0;
        while let Some(block) = self.splitter.next_block(bytes, &mut at)? {
            let raw = Bytes::copy_from_slice(block.raw);
            let mut chunk: Value = serde_json::from_slice(&sse::parse(&raw).data).unwrap_or_default();
            if !chunk["choices"][0].is_object() {
                if raw.starts_with(b"data: [DONE]") {
                    out.extend(self.release_all());
                }
                out.push(raw);
            } else if self.edit(&mut chunk["choices"][0]) || !chunk["usage"].is_null() {
                out.push(sse::with_data(&raw, chunk.to_string().as_bytes()));
                self.last_chunk = chunk;
            }
        }
        Ok(())
    }

    /// Edits a chunk's choice. Returns whether the client needs it.
    fn edit(&mut self, choice: &mut Value) -> bool {
        let is_last = choice["finish_reason"].as_str().is_some_and(|reason| !reason.is_empty());
        let is_call = has_call(&choice["delta"]);
        self.filter.has_call |= is_call;
        let had_matched = self.filter.matched.is_some();
        if let Some(delta) = choice["delta"].as_object_mut() {
            if had_matched {
                delta.retain(|name, _| CALLS.contains(&name.as_str()));
            } else {
                let mut text =
                    self.filter.pass_text(&self.sequences, delta.get("content").and_then(Value::as_str));
                if is_last || is_call {
                    text.push_str(&std::mem::take(&mut self.filter.held));
                }
                if !text.is_empty() || delta.get("content").is_some_and(Value::is_string) {
                    delta.insert("content".to_owned(), text.into());
                }
            }
        }
        if self.filter.matched.is_some() {
            choice["logprobs"] = Value::Null;
            if is_last && !self.filter.has_call {
                choice["finish_reason"] = "stop".into();
            }
        }
        is_last || is_call || !had_matched
    }

    /// A chunk with the text that is still held back, for a stream that ends without a finish reason.
    fn release_all(&mut self) -> Option<Bytes> {
        if self.filter.held.is_empty() {
            return None;
        }
        let mut chunk = self.last_chunk.take();
        let text = std::mem::take(&mut self.filter.held);
        chunk["choices"] = json!([{"index": 0, "delta": {"content": text}, "finish_reason": null}]);
        Some(format!("data: {chunk}\n\n").into())
    }
}
