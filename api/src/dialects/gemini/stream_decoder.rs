//! Decodes a Gemini stream. Each chunk has the shape of a full response, tool calls arrive complete, and usage is
//! cumulative. Only the last chunk's `finishReason` marks the end of the stream.

use serde_json::value::RawValue;

use super::logprobs::LogprobsRead;
use super::wire::{Answer, Candidate, Part};
use super::{is_failure, signature, stop_reason};
use crate::canonical::{Event, Stop, StopReason, ToolsAsked};
use crate::dialects::call_ids::CallIds;
use crate::dialects::sealed::Sealed;
use crate::dialects::{EventDecoder, said};
use crate::error::{ApiError, ErrorKind, Malformed};

#[derive(Default)]
pub(super) struct Decoder {
    started: bool,
    stopped: bool,
    calls: usize,
    ids: CallIds,
}

impl EventDecoder for Decoder {
    fn decode(&mut self, _event: Option<&str>, data: &[u8], out: &mut Vec<Event>) -> Result<(), Malformed> {
        let answer: Answer<'_> = serde_json::from_slice(data)
            .map_err(|error| Malformed::new(format!("Invalid Gemini stream event: {error}.")))?;
        if answer.error.is_some() {
            let ApiError { message, kind, .. } = ApiError::of_event(data);
            out.push(Event::Failed { message, kind });
            return Ok(());
        }
        let usage = answer.usage_metadata.and_then(|usage| usage.usage());
        if !self.started {
            self.started = true;
            self.ids = CallIds::of(&answer.response_id, 0);
            out.push(Event::Started {
                id: answer.response_id.0.into_owned(),
                model: answer.model_version.0.into_owned(),
                created_s: 0,
                usage,
            });
        }
        let candidates = answer.candidates.unwrap_or_default();
        let declined = answer.prompt_feedback.is_some_and(|feedback| said(feedback.block_reason).is_some());
        if declined && candidates.is_empty() {
            self.stop(StopReason::Refusal, out);
        }
        for candidate in candidates {
            // The gateway requests only one candidate.
            if candidate.index.0.unwrap_or(0) == 0 {
                self.candidate(candidate, out);
            }
        }
        out.extend(usage.map(Event::Usage));
        Ok(())
    }
}

impl Decoder {
    fn candidate(&mut self, candidate: Candidate<'_>, out: &mut Vec<Event>) {
        for part in candidate.content.and_then(|content| content.parts).unwrap_or_default() {
            self.part(part, out);
        }
        let chosen = candidate.logprobs_result.map(LogprobsRead::chosen).filter(|chosen| !chosen.is_empty());
        out.extend(chosen.map(Event::Chosen));
        if let Some(word) = said(candidate.finish_reason) {
            if is_failure(&word) {
                let message = format!("the model failed: {word}");
                return out.push(Event::Failed { message, kind: ErrorKind::Upstream });
            }
            let asked = if self.calls > 0 { ToolsAsked::Some } else { ToolsAsked::None };
            self.stop(stop_reason(&word).or_tool_use(asked), out);
        }
    }

    fn stop(&mut self, reason: StopReason, out: &mut Vec<Event>) {
        if !self.stopped {
            self.stopped = true;
            out.push(Event::Stopped(Stop { reason, sequence: None }));
        }
    }

    fn part(&mut self, mut part: Part<'_>, out: &mut Vec<Event>) {
        let is_thought = part.thought == Some(true);
        let image = part.take_image();
        let text = said(part.text);
        if is_thought {
            out.extend(text.clone().map(Event::Thinking));
        }
        out.extend(said(part.thought_signature).map(|signature| match signature::read(&signature) {
            Sealed::Signature(signature) => Event::Signature(signature),
            Sealed::Redacted(data) => Event::RedactedThinking { data },
        }));
        out.extend(text.filter(|_| !is_thought).map(Event::Text));
        out.extend(image.map(Event::Image));
        if let Some(call) = part.function_call {
            let index = self.calls;
            self.calls += 1;
            let id = self.ids.next(said(call.id));
            out.push(Event::ToolCallStarted { index, id, name: call.name.0.into_owned() });
            let text = call.args.map_or("{}", RawValue::get).to_owned();
            out.push(Event::ToolCallArguments { index, text });
        }
    }
}
