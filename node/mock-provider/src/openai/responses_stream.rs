//! The events of a streamed response. Events are numbered and nested (response, item, part, delta). The last event
//! carries the usage, and there is no `[DONE]`.

use serde_json::{Value, json};

use super::super::generate::{Completion, FinishReason, Part, Usage};
use super::super::reply::{Events, Frames, HandlerContext, TokenCount, event};
use super::responses::{initial_response, item, response, status, text_part};

pub(super) fn events(context: &HandlerContext<'_>, completion: &Completion, usage: &Usage) -> Events {
    let mut out = EventWriter::default();
    out.push("response.created", json!({"response": initial_response(context)}), TokenCount::Zero);
    out.push("response.in_progress", json!({"response": initial_response(context)}), TokenCount::Zero);
    for (index, part) in completion.parts.iter().enumerate() {
        let stream = ItemWriter { context, index, part, status: status(completion) };
        stream.write(&mut out);
    }
    let end = match completion.finish {
        FinishReason::Length => "response.incomplete",
        FinishReason::Stop | FinishReason::StopSequence(_) | FinishReason::Tools => "response.completed",
    };
    let last = json!({"response": response(context, completion, usage)});
    out.push(end, last, TokenCount::Zero);
    // The script decides where the error is sent, so this sequence number may be wrong. Clients do not check it.
    let error = json!({
        "type": "error",
        "code": "server_error",
        "message": "simulated failure in the stream",
        "param": null,
        "sequence_number": out.next,
    });
    out.frames.finish(event("error", &error.to_string()))
}

/// Collects events, and gives each its type and sequence number.
#[derive(Default)]
struct EventWriter {
    frames: Frames,
    /// The sequence number of the next event.
    next: u64,
}

impl EventWriter {
    fn push(&mut self, name: &str, mut event: Value, token_count: TokenCount) {
        event["type"] = name.into();
        event["sequence_number"] = self.next.into();
        self.next += 1;
        self.frames.event(name, &event.to_string(), token_count);
    }
}

/// Writes the events of one output item.
struct ItemWriter<'a> {
    context: &'a HandlerContext<'a>,
    index: usize,
    part: &'a Part,
    status: &'static str,
}

impl ItemWriter<'_> {
    fn write(&self, out: &mut EventWriter) {
        let done = item(self.context, self.index, self.part, self.status);
        let mut initial = done.clone();
        match self.part {
            Part::Reasoning(_) => self.added(out, &initial, TokenCount::HiddenReasoning(self.part.tokens())),
            Part::Text(tokens) => {
                initial["status"] = "in_progress".into();
                initial["content"] = json!([]);
                self.added(out, &initial, TokenCount::Zero);
                self.text(out, &done["id"], &tokens.concat());
            }
            Part::Call(call) => {
                initial["status"] = "in_progress".into();
                initial["arguments"] = "".into();
                self.added(out, &initial, TokenCount::Output(call.name_tokens));
                self.arguments(out, &done);
            }
        }
        let event = json!({"output_index": self.index, "item": done});
        out.push("response.output_item.done", event, TokenCount::Zero);
    }

    fn added(&self, out: &mut EventWriter, item: &Value, token_count: TokenCount) {
        let event = json!({"output_index": self.index, "item": item});
        out.push("response.output_item.added", event, token_count);
    }

    fn text(&self, out: &mut EventWriter, id: &Value, text: &str) {
        let with_position = |mut event: Value| {
            event["item_id"] = id.clone();
            event["output_index"] = self.index.into();
            event["content_index"] = 0.into();
            event
        };
        let added = with_position(json!({"part": text_part("")}));
        out.push("response.content_part.added", added, TokenCount::Zero);
        for (chunk, token_count) in self.context.chunks(self.part) {
            let delta = with_position(json!({"delta": chunk, "logprobs": []}));
            out.push("response.output_text.delta", delta, token_count);
        }
        let done = with_position(json!({"text": text, "logprobs": []}));
        out.push("response.output_text.done", done, TokenCount::Zero);
        let done = with_position(json!({"part": text_part(text)}));
        out.push("response.content_part.done", done, TokenCount::Zero);
    }

    fn arguments(&self, out: &mut EventWriter, item: &Value) {
        for (chunk, token_count) in self.context.chunks(self.part) {
            let event = json!({"item_id": item["id"], "output_index": self.index, "delta": chunk});
            out.push("response.function_call_arguments.delta", event, token_count);
        }
        let event = json!({
            "item_id": item["id"],
            "output_index": self.index,
            "name": item["name"],
            "arguments": item["arguments"],
        });
        out.push("response.function_call_arguments.done", event, TokenCount::Zero);
    }
}
