//! Encodes a Gemini stream: a chunk for each text delta, a chunk for each complete tool call, and a final chunk with
//! the finish reason and usage.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.

use super::logprobs::LogprobsWritten;
use super::search::Grounding;
use super::usage::UsageWritten;
use super::wire::{CandidateWritten, PartWritten, ResponseWritten};
use super::{finish_reason, signature};
use crate::canonical::{Citation, Event, Search, Stop, Usage};
use crate::dialects::{EventEncoder, signature_envelope, writer};
use crate::endpoint::Dialect;

#[derive(Default)]
pub(super) struct Encoder {
    id: String,
    model: String,
    usage: Option<Usage>,
    stop: Stop,
    /// Tool calls that are buffered until the end, because more arguments can arrive.
    calls: Vec<PendingCall>,
    /// The last chunk reports the searches and citations.
    searches: Vec<Search>,
    citations: Vec<Citation>,
}

struct PendingCall {
    index: usize,
    id: String,
    name: String,
    arguments: String,
}

impl EventEncoder for Encoder {
    fn encode(&mut self, event: &Event, out: &mut Vec<u8>) {
        match event {
            Event::Started { id, model, usage, created_s: _ } => {
                id.clone_into(&mut self.id);
                model.clone_into(&mut self.model);
                self.usage = *usage;
            }
            Event::Text(text) => self.part(PartWritten::text(text), out),
            Event::Image(image) => self.part(PartWritten::image(image), out),
            Event::Search(search) => self.searches.push(search.clone()),
            Event::Citation(citation) => self.citations.push(citation.clone()),
            Event::Thinking(text) => self.part(PartWritten::thought(text), out),
            Event::Signature(signature_text) => {
                self.part(PartWritten::signature(signature::encode(signature_text)), out);
            }
            // Gemini has no part for redacted thinking, so it is wrapped in a signature, which the client sends back.
            Event::RedactedThinking { data } => {
                self.part(PartWritten::signature(signature_envelope::wrap_redacted(data)), out);
            }
            Event::ToolCallStarted { index, id, name } => {
                let id = id.clone();
                let name = name.clone();
                self.calls.push(PendingCall { index: *index, id, name, arguments: String::new() });
            }
            Event::ToolCallArguments { index, text } => {
                if let Some(call) = self.calls.iter_mut().rfind(|call| call.index == *index) {
                    call.arguments.push_str(text);
                }
            }
            Event::Logprobs(chosen) => {
                let logprobs_result = LogprobsWritten::of(chosen);
                let candidate = CandidateWritten { logprobs_result, ..CandidateWritten::of(Vec::new()) };
                self.chunk(candidate, None, out);
            }
            Event::Extras(_) => {}
            Event::Usage(usage) => self.usage = Some(*usage),
            Event::Stopped(stop) => self.stop = stop.clone(),
            Event::Ended => self.end(out),
            Event::Failed(error) => {
                // Error bodies in this dialect have no request ID.
                write(|out| out.extend_from_slice(&error.render(Dialect::Gemini, "")), out);
            }
        }
    }
}

impl Encoder {
    fn part(&self, part: PartWritten<'_>, out: &mut Vec<u8>) {
        self.chunk(CandidateWritten::of(vec![part]), None, out);
    }

    fn end(&mut self, out: &mut Vec<u8>) {
        for call in std::mem::take(&mut self.calls) {
            self.part(PartWritten::call(&call.id, &call.name, &call.arguments), out);
        }
        let finish_reason = Some(finish_reason(self.stop.reason));
        let grounding_metadata = Grounding::of(self.searches.iter(), &self.citations);
        let last = CandidateWritten { finish_reason, grounding_metadata, ..CandidateWritten::of(Vec::new()) };
        self.chunk(last, self.usage.map(UsageWritten::from), out);
    }

    fn chunk(
        &self,
        candidate: CandidateWritten<'_>,
        usage_metadata: Option<UsageWritten>,
        out: &mut Vec<u8>,
    ) {
        let chunk = ResponseWritten {
            candidates: vec![candidate],
            usage_metadata,
            model_version: &self.model,
            response_id: &self.id,
        };
        write(|out| writer::write(&chunk, out), out);
    }
}

/// Writes a server-sent event whose data the closure `data` appends.
fn write(data: impl FnOnce(&mut Vec<u8>), out: &mut Vec<u8>) {
    out.extend_from_slice(b"data: ");
    data(out);
    out.extend_from_slice(b"\n\n");
}
