//! Decodes a Responses API stream.
//!
//! OpenAI sends all content twice: as deltas, and complete when the item is done. Compatible servers can omit either,
//! so the complete item is used if no delta arrived.

use serde::Deserialize;

use super::reply::settled;
use super::signature;
use super::wire::{Answer, ItemRead};
use crate::borrowed::{Count, Text};
use crate::canonical::{Chosen, Event, Stop, ToolsAsked, Usage};
use crate::dialects::call_ids::CallIds;
use crate::dialects::likelihoods::TokenRead;
use crate::dialects::sealed::Sealed;
use crate::dialects::{EventDecoder, said};
use crate::error::{ApiError, Malformed};

#[derive(Default)]
pub(super) struct Decoder {
    started: bool,
    refused: bool,
    ids: CallIds,
    /// The output indexes of items that have received a delta.
    begun: Vec<u64>,
    /// The output index of each tool call.
    calls: Vec<u64>,
    /// How many images were delivered.
    images: usize,
}

#[derive(Deserialize)]
struct Read<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    #[serde(default)]
    output_index: Count,
    #[serde(default)]
    summary_index: Count,
    #[serde(borrow)]
    delta: Option<Text<'a>>,
    #[serde(borrow)]
    logprobs: Option<Vec<TokenRead<'a>>>,
    #[serde(borrow)]
    item: Option<ItemRead<'a>>,
    #[serde(borrow)]
    response: Option<Answer<'a>>,
}

impl EventDecoder for Decoder {
    fn decode(&mut self, event: Option<&str>, data: &[u8], out: &mut Vec<Event>) -> Result<(), Malformed> {
        // Some servers end the stream as chat completions does.
        if data.trim_ascii() == b"[DONE]" {
            return Ok(());
        }
        let read: Read<'_> = serde_json::from_slice(data)
            .map_err(|error| Malformed::new(format!("Invalid Responses API stream event: {error}.")))?;
        let kind = if read.r#type.is_empty() { event.unwrap_or_default() } else { &*read.r#type };
        let at = read.output_index.0.unwrap_or(0);
        match kind {
            "response.output_text.delta" => {
                out.extend(self.piece(at, read.delta).map(Event::Text));
                let chosen: Vec<Chosen> = read.logprobs.into_iter().flatten().map(Chosen::from).collect();
                out.extend((!chosen.is_empty()).then_some(Event::Chosen(chosen)));
            }
            "response.refusal.delta" => {
                self.refused = true;
                out.extend(self.piece(at, read.delta).map(Event::Text));
            }
            "response.reasoning_summary_text.delta" | "response.reasoning_text.delta" => {
                out.extend(self.piece(at, read.delta).map(Event::Thinking));
            }
            "response.reasoning_summary_part.added" if read.summary_index.0.unwrap_or(0) > 0 => {
                out.push(Event::Thinking(super::BETWEEN_SUMMARIES.to_owned()));
            }
            "response.function_call_arguments.delta" => {
                let index = self.calls.iter().position(|call| *call == at);
                if let (Some(index), Some(text)) = (index, self.piece(at, read.delta)) {
                    out.push(Event::ToolCallArguments { index, text });
                }
            }
            "response.output_item.added" => self.added(at, read.item, out),
            "response.output_item.done" => self.done(at, read.item, out),
            "response.completed" | "response.incomplete" => self.end(read.response, out),
            "response.failed" | "error" => {
                let ApiError { kind, message, .. } = ApiError::of_event(data);
                out.push(Event::Failed { message, kind });
            }
            _ => self.start(read.response.as_ref(), out),
        }
        Ok(())
    }
}

impl Decoder {
    fn start(&mut self, response: Option<&Answer<'_>>, out: &mut Vec<Event>) {
        let Some(response) = response.filter(|_| !self.started) else { return };
        self.started = true;
        let created_s = response.created_at.0.unwrap_or(0);
        self.ids = CallIds::of(&response.id, created_s);
        let (id, model) = (response.id.0.clone().into_owned(), response.model.0.clone().into_owned());
        out.push(Event::Started { id, model, created_s, usage: None });
    }

    fn piece(&mut self, at: u64, delta: Option<Text<'_>>) -> Option<String> {
        let text = said(delta)?;
        if !self.begun.contains(&at) {
            self.begun.push(at);
        }
        Some(text)
    }

    fn added(&mut self, at: u64, item: Option<ItemRead<'_>>, out: &mut Vec<Event>) {
        if let Some(item) = item.filter(|item| &*item.r#type == "function_call")
            && !self.calls.contains(&at)
        {
            let (index, id) = (self.calls.len(), self.ids.next(said(item.call_id)));
            self.calls.push(at);
            out.push(Event::ToolCallStarted { index, id, name: said(item.name).unwrap_or_default() });
        }
    }

    fn done(&mut self, at: u64, item: Option<ItemRead<'_>>, out: &mut Vec<Event>) {
        let Some(mut item) = item else { return };
        let came = self.begun.contains(&at);
        match &*item.r#type {
            "message" if !came => {
                for part in item.content.into_iter().flatten() {
                    self.refused |= !part.refusal.is_empty();
                    out.extend(
                        [part.text, part.refusal]
                            .into_iter()
                            .filter_map(|text| said(Some(text)))
                            .map(Event::Text),
                    );
                }
            }
            "image_generation_call" => {
                if let Some(image) = item.into_image() {
                    self.images += 1;
                    out.push(Event::Image(image));
                }
            }
            "reasoning" => {
                let thinking = Some(item.thinking()).filter(|text| !came && !text.is_empty());
                let encrypted = item.encrypted_content.filter(|encrypted| !encrypted.is_empty());
                match encrypted.map(|encrypted| signature::read(&item.id, &encrypted)) {
                    Some(Sealed::Redacted(data)) => out.push(Event::RedactedThinking { data }),
                    Some(Sealed::Signature(signature)) => {
                        out.extend(thinking.map(Event::Thinking));
                        out.push(Event::Signature(signature));
                    }
                    None => out.extend(thinking.map(Event::Thinking)),
                }
            }
            "function_call" => {
                let arguments = said(item.arguments.take()).unwrap_or_else(|| "{}".to_owned());
                self.added(at, Some(item), out);
                let index = self.calls.iter().position(|call| *call == at);
                if let Some(index) = index.filter(|_| !came) {
                    out.push(Event::ToolCallArguments { index, text: arguments });
                }
            }
            _ => {}
        }
    }

    fn end(&mut self, mut response: Option<Answer<'_>>, out: &mut Vec<Event>) {
        self.start(response.as_ref(), out);
        let output = response.as_mut().and_then(|response| response.output.take()).unwrap_or_default();
        out.extend(output.into_iter().filter_map(ItemRead::into_image).skip(self.images).map(Event::Image));
        let asked = if self.calls.is_empty() { ToolsAsked::None } else { ToolsAsked::Some };
        let reason = response.as_ref().map(Answer::stop_reason).unwrap_or_default();
        out.extend(
            response.and_then(|response| response.usage).map(|usage| Event::Usage(Usage::from(usage))),
        );
        out.push(Event::Stopped(Stop { reason: settled(reason, self.refused, asked), sequence: None }));
        out.push(Event::Ended);
    }
}
