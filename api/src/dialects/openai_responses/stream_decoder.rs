//! Decodes a Responses API stream.
//!
//! OpenAI sends all content twice: as deltas, and complete when the item is done. Compatible servers can omit either,
//! so the complete item is used if no delta arrived.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.

use serde::Deserialize;

use super::wire::{ItemRead, ResponseRead};
use super::{search, signature};
use crate::borrowed::{Count, Text};
use crate::canonical::{ChosenToken, Event, Stop, ToolsCalled};
use crate::dialects::call_ids::CallIds;
use crate::dialects::logprobs::TokenRead;
use crate::dialects::openai_chat::effective_stop_reason;
use crate::dialects::signature_envelope::SignatureData;
use crate::dialects::web_search::CitedText;
use crate::dialects::{EventDecoder, non_empty, parse};
use crate::error::{ApiError, Malformed};

#[derive(Default)]
pub(super) struct Decoder {
    started: bool,
    /// Whether the model sent refusal text, which changes the stop reason.
    refused: bool,
    /// Generates an ID for a tool call that has none, or a repeated one.
    ids: CallIds,
    /// The output indexes of items that have received a delta.
    streamed: Vec<u64>,
    /// The output index of each tool call.
    calls: Vec<u64>,
    /// How many images were delivered.
    images: usize,
    /// The text of the finished messages, in which citations are located. `None` unless `read_searches` was called.
    text: Option<CitedText>,
}

#[derive(Deserialize)]
struct EventRead<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    #[serde(default)]
    output_index: Count,
    #[serde(default)]
    summary_index: Count,
    delta: Option<Text<'a>>,
    logprobs: Option<Vec<TokenRead<'a>>>,
    item: Option<ItemRead<'a>>,
    response: Option<ResponseRead<'a>>,
}

impl EventDecoder for Decoder {
    fn decode(&mut self, event: Option<&str>, data: &[u8], out: &mut Vec<Event>) -> Result<(), Malformed> {
        // Some servers end the stream as chat completions does.
        if data.trim_ascii() == b"[DONE]" {
            return Ok(());
        }
        let read: EventRead<'_> = parse(data, "Responses API stream event")?;
        let kind = if read.r#type.is_empty() { event.unwrap_or_default() } else { &*read.r#type };
        let output_index = read.output_index.or_zero();
        match kind {
            "response.output_text.delta" => {
                out.extend(self.record_delta(output_index, read.delta).map(Event::Text));
                let chosen: Vec<ChosenToken> =
                    read.logprobs.into_iter().flatten().map(ChosenToken::from).collect();
                if !chosen.is_empty() {
                    out.push(Event::Logprobs(chosen));
                }
            }
            "response.refusal.delta" => {
                self.refused = true;
                out.extend(self.record_delta(output_index, read.delta).map(Event::Text));
            }
            "response.reasoning_summary_text.delta" | "response.reasoning_text.delta" => {
                out.extend(self.record_delta(output_index, read.delta).map(Event::Thinking));
            }
            // The parts of a summary become one text, so each after the first is preceded by a separator.
            "response.reasoning_summary_part.added" if read.summary_index.or_zero() > 0 => {
                out.push(Event::Thinking(super::SUMMARY_SEPARATOR.to_owned()));
            }
            "response.function_call_arguments.delta" => {
                let index = self.calls.iter().position(|call| *call == output_index);
                if let (Some(index), Some(text)) = (index, self.record_delta(output_index, read.delta)) {
                    out.push(Event::ToolCallArguments { index, text });
                }
            }
            "response.output_item.added" => self.item_added(output_index, read.item, out),
            "response.output_item.done" => self.item_done(output_index, read.item, out),
            "response.failed" | "error" => fail(read.response, ApiError::from_event(data), out),
            "response.completed" | "response.incomplete" => match &read.response {
                Some(response) if response.error.is_set => {
                    fail(read.response, ApiError::from_event(data), out);
                }
                _ => self.end(read.response, out),
            },
            _ => self.start(read.response.as_ref(), out),
        }
        Ok(())
    }

    fn read_searches(&mut self) {
        self.text = Some(CitedText::default());
    }
}

impl Decoder {
    /// Starts the canonical stream at the first event that has a response object.
    fn start(&mut self, response: Option<&ResponseRead<'_>>, out: &mut Vec<Event>) {
        if self.started {
            return;
        }
        let Some(response) = response else { return };
        self.started = true;
        let created_s = response.created_at.or_zero();
        self.ids = CallIds::of(&response.id, created_s);
        let id = response.id.to_string();
        let model = response.model.to_string();
        out.push(Event::Started { id, model, created_s, usage: None });
    }

    /// Returns the text of a delta unless it is empty, and remembers that its item is streamed.
    fn record_delta(&mut self, output_index: u64, delta: Option<Text<'_>>) -> Option<String> {
        let text = non_empty(delta)?;
        if !self.streamed.contains(&output_index) {
            self.streamed.push(output_index);
        }
        Some(text)
    }

    /// Starts a tool call, if the item is one that has not started yet.
    fn item_added(&mut self, output_index: u64, item: Option<ItemRead<'_>>, out: &mut Vec<Event>) {
        if let Some(item) = item
            && &*item.r#type == "function_call"
            && !self.calls.contains(&output_index)
        {
            let index = self.calls.len();
            let id = self.ids.next(non_empty(item.call_id));
            self.calls.push(output_index);
            out.push(Event::ToolCallStarted { index, id, name: non_empty(item.name).unwrap_or_default() });
        }
    }

    /// Emits the parts of a finished item that no delta has delivered.
    fn item_done(&mut self, output_index: u64, item: Option<ItemRead<'_>>, out: &mut Vec<Event>) {
        let Some(mut item) = item else { return };
        let was_streamed = self.streamed.contains(&output_index);
        let search_events = self.search_events(&item);
        match &*item.r#type {
            "message" if !was_streamed => {
                for part in item.content.into_iter().flatten() {
                    self.refused |= !part.refusal.is_empty();
                    out.extend(non_empty(Some(part.text)).map(Event::Text));
                    out.extend(non_empty(Some(part.refusal)).map(Event::Text));
                }
            }
            "image_generation_call" => {
                if let Some(image) = item.into_image() {
                    self.images += 1;
                    out.push(Event::Image(image));
                }
            }
            "reasoning" => {
                let text = item.thinking();
                let thinking = if was_streamed || text.is_empty() { None } else { Some(text) };
                let encrypted = item.encrypted_content.filter(|encrypted| !encrypted.is_empty());
                match encrypted.map(|encrypted| signature::decode(&item.id, &encrypted)) {
                    Some(SignatureData::Redacted(data)) => out.push(Event::RedactedThinking { data }),
                    Some(SignatureData::Signature(signature)) => {
                        out.extend(thinking.map(Event::Thinking));
                        out.push(Event::Signature(signature));
                    }
                    None => out.extend(thinking.map(Event::Thinking)),
                }
            }
            "function_call" => {
                let arguments = non_empty(item.arguments.take()).unwrap_or_else(|| "{}".to_owned());
                // This starts the call if the server sent no `added` event for it.
                self.item_added(output_index, Some(item), out);
                let index = self.calls.iter().position(|call| *call == output_index);
                if !was_streamed && let Some(index) = index {
                    out.push(Event::ToolCallArguments { index, text: arguments });
                }
            }
            _ => {}
        }
        out.extend(search_events);
    }

    /// The web search events of a finished item: the search of a `web_search_call`, or the citations of a message.
    fn search_events(&mut self, item: &ItemRead<'_>) -> Vec<Event> {
        let mut events = Vec::new();
        let Some(text) = &mut self.text else { return events };
        if &*item.r#type == "web_search_call" {
            events.extend(search::decode_action(item.action).map(Event::Search));
        } else if &*item.r#type == "message" {
            for part in item.content.iter().flatten() {
                let base = text.len();
                text.push(&part.text);
                events
                    .extend(search::citations(part.annotations, text, base).into_iter().map(Event::Citation));
                text.push(&part.refusal);
            }
        }
        events
    }

    /// Ends the stream with the images that only the final response has, the usage and the stop reason.
    fn end(&mut self, mut response: Option<ResponseRead<'_>>, out: &mut Vec<Event>) {
        self.start(response.as_ref(), out);
        let output = response.as_mut().and_then(|response| response.output.take()).unwrap_or_default();
        out.extend(output.into_iter().filter_map(ItemRead::into_image).skip(self.images).map(Event::Image));
        let tool_use = if self.calls.is_empty() { ToolsCalled::None } else { ToolsCalled::Some };
        let reason = match response.as_ref().map(ResponseRead::stop_reason).transpose() {
            Ok(reason) => effective_stop_reason(reason.unwrap_or_default(), self.refused, tool_use),
            Err(error) => return fail(response, error, out),
        };
        out.extend(usage(response));
        out.push(Event::Stopped(Stop { reason, sequence: None }));
        out.push(Event::Ended);
    }
}

fn fail(response: Option<ResponseRead<'_>>, error: ApiError, out: &mut Vec<Event>) {
    out.extend(usage(response));
    out.push(Event::Failed(error));
}

fn usage(response: Option<ResponseRead<'_>>) -> Option<Event> {
    Some(Event::Usage(response?.usage?.usage()))
}
