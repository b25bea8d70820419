//! Decodes a Gemini stream. Each chunk has the shape of a full response, tool calls arrive complete, and usage is
//! cumulative. Only the last chunk's `finishReason` marks the end of the stream.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.

use serde_json::value::RawValue;

use super::logprobs::LogprobsRead;
use super::search::Grounding;
use super::wire::{Candidate, Part, ResponseRead};
use super::{signature, stop_reason};
use crate::canonical::{Event, Extras, Json, Stop, StopReason, ToolsCalled};
use crate::dialects::call_ids::CallIds;
use crate::dialects::signature_envelope::SignatureData;
use crate::dialects::web_search::CitedText;
use crate::dialects::{EventDecoder, non_empty, parse};
use crate::error::{ApiError, Malformed};

#[derive(Default)]
pub(super) struct Decoder {
    started: bool,
    stopped: bool,
    /// The number of tool calls so far.
    calls: usize,
    ids: CallIds,
    /// The latest sources of a Google search. They are sent once, at the end, because SDKs cannot merge them.
    grounding_metadata: Option<Json>,
    /// The text so far, if citations are read.
    text: Option<CitedText>,
}

impl EventDecoder for Decoder {
    fn decode(&mut self, _event: Option<&str>, data: &[u8], out: &mut Vec<Event>) -> Result<(), Malformed> {
        let response: ResponseRead<'_> = parse(data, "Gemini stream event")?;
        let usage = response.usage_metadata.and_then(|usage| usage.usage());
        if response.error.is_some() {
            out.extend(usage.map(Event::Usage));
            out.push(Event::Failed(ApiError::from_event(data)));
            return Ok(());
        }
        if !self.started {
            self.started = true;
            // Missing call IDs are generated from the response's ID and creation time. No time is read from Gemini.
            self.ids = CallIds::of(&response.response_id, 0);
            out.push(Event::Started {
                id: response.response_id.into_string(),
                model: response.model_version.into_string(),
                created_s: 0,
                usage,
            });
        }

        let candidates = response.candidates.unwrap_or_default();
        let is_blocked =
            response.prompt_feedback.is_some_and(|feedback| non_empty(feedback.block_reason).is_some());
        if is_blocked && candidates.is_empty() {
            self.stop(StopReason::Refusal, out);
        }

        // A failure is emitted last, so that the usage of this chunk is still recorded.
        let mut result = Ok(());
        for candidate in candidates {
            // The gateway requests only one candidate.
            if candidate.index.or_zero() == 0 {
                result = self.candidate(candidate, out);
            }
        }
        out.extend(usage.map(Event::Usage));
        out.extend(result.err().map(Event::Failed));
        Ok(())
    }

    fn read_searches(&mut self) {
        self.text = Some(CitedText::default());
    }
}

impl Decoder {
    fn candidate(&mut self, candidate: Candidate<'_>, out: &mut Vec<Event>) -> Result<(), ApiError> {
        for part in candidate.content.and_then(|content| content.parts).unwrap_or_default() {
            self.part(part, out);
        }
        let chosen =
            candidate.logprobs_result.map(LogprobsRead::into_tokens).filter(|chosen| !chosen.is_empty());
        out.extend(chosen.map(Event::Logprobs));
        // An empty object must not replace earlier sources. An object with members contains a quote.
        if let Some(sources) = candidate.grounding_metadata
            && sources.get().contains('"')
        {
            self.grounding_metadata = Some(sources.into());
        }
        if let Some(name) = non_empty(candidate.finish_reason) {
            let tool_use = if self.calls > 0 { ToolsCalled::Some } else { ToolsCalled::None };
            self.stop(stop_reason(&name)?.or_tool_use(tool_use), out);
        }
        Ok(())
    }

    /// Emits the searches and citations, and then the stop reason. Only the first call has an effect.
    fn stop(&mut self, reason: StopReason, out: &mut Vec<Event>) {
        if !self.stopped {
            self.stopped = true;
            let grounding_metadata = self.grounding_metadata.take();
            if let (Some(json), Some(text)) = (&grounding_metadata, &mut self.text) {
                let grounding = Grounding::read(json.get());
                // A final signature would end the text's block, so the citations go before it.
                let after_text = out.iter().rposition(|event| !matches!(event, Event::Signature(_)));
                let at = after_text.map_or(0, |index| index + 1);
                out.splice(at..at, grounding.citations(text).into_iter().map(Event::Citation));
                out.extend(grounding.searches().into_iter().map(Event::Search));
            }
            if grounding_metadata.is_some() {
                out.push(Event::Extras(Extras { grounding_metadata, ..Extras::default() }));
            }
            out.push(Event::Stopped(Stop { reason, sequence: None }));
        }
    }

    fn part(&mut self, mut part: Part<'_>, out: &mut Vec<Event>) {
        if part.is_server_side() {
            return;
        }
        let is_thought = part.thought == Some(true);
        let image = part.take_image();
        let text = non_empty(part.text);
        if is_thought {
            out.extend(text.clone().map(Event::Thinking));
        }
        out.extend(non_empty(part.thought_signature).map(|signature| match signature::decode(&signature) {
            SignatureData::Signature(signature) => Event::Signature(signature),
            SignatureData::Redacted(data) => Event::RedactedThinking { data },
        }));
        if !is_thought {
            if let (Some(so_far), Some(text)) = (&mut self.text, &text) {
                so_far.push(text);
            }
            out.extend(text.map(Event::Text));
        }
        out.extend(image.map(Event::Image));
        if let Some(call) = part.function_call {
            let index = self.calls;
            self.calls += 1;
            let id = self.ids.next(non_empty(call.id));
            out.push(Event::ToolCallStarted { index, id, name: call.name.into_string() });
            let text = call.args.map_or("{}", RawValue::get).to_owned();
            out.push(Event::ToolCallArguments { index, text });
        }
    }
}
