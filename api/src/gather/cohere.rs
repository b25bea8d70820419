//! Aggregates Cohere chat events. Content blocks and tool calls are built from their deltas.
//!
//! Fields of a response that need no merging are kept in `members`. For those, `update` lets the newest value win,
//! unless it is null.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{append, update};

/// A Cohere chat response that is being aggregated.
#[derive(Default)]
pub(super) struct Chat {
    members: Map<String, Value>,
    message: Map<String, Value>,
    contents: BTreeMap<u64, Map<String, Value>>,
    calls: BTreeMap<u64, Value>,
    /// Each event adds complete elements to these lists.
    citations: Vec<Value>,
    logprobs: Vec<Value>,
}

impl Chat {
    pub(super) fn push(&mut self, mut event: Map<String, Value>) {
        let index = event.get("index").and_then(Value::as_u64).unwrap_or(0);
        if let Some(id) = event.remove("id")
            && id.is_string()
        {
            self.members.insert("id".to_owned(), id);
        }
        self.logprobs.extend(event.remove("logprobs").filter(Value::is_object));

        let Some(Value::Object(mut delta)) = event.remove("delta") else { return };
        let message = delta.remove("message");
        update(&mut self.members, delta);

        let Some(Value::Object(mut message)) = message else { return };
        if let Some(Value::Object(content)) = message.remove("content") {
            merge(self.contents.entry(index).or_default(), content);
        }
        // A delta with an ID starts a call, and one without continues its arguments.
        match message.remove("tool_calls") {
            Some(call) if call["id"].is_string() => {
                self.calls.insert(index, call);
            }
            Some(Value::Object(fragment)) => self.append_arguments(index, &fragment),
            Some(_) | None => {}
        }
        self.citations.extend(message.remove("citations").filter(Value::is_object));
        // Of the remaining members only text, such as `tool_plan`, is aggregated.
        message.retain(|_, value| value.is_string());
        merge(&mut self.message, message);
    }

    fn append_arguments(&mut self, index: u64, fragment: &Map<String, Value>) {
        let function = self.calls.get_mut(&index).and_then(|call| call["function"].as_object_mut());
        let more = fragment.get("function").and_then(|function| function["arguments"].as_str());
        if let (Some(function), Some(more)) = (function, more) {
            append(function, "arguments", more);
        }
    }

    /// Returns `None` if the response never started.
    pub(super) fn finish(mut self) -> Option<Value> {
        if self.members.is_empty() {
            return None;
        }
        let contents: Vec<Value> = self.contents.into_values().map(Value::Object).collect();
        let lists = [
            ("content", contents),
            ("tool_calls", self.calls.into_values().collect()),
            ("citations", self.citations),
        ];
        self.message.retain(|_, text| text != "");
        for (name, list) in lists {
            if !list.is_empty() {
                self.message.insert(name.to_owned(), Value::Array(list));
            }
        }
        self.members.insert("message".to_owned(), Value::Object(self.message));
        if !self.logprobs.is_empty() {
            self.members.insert("logprobs".to_owned(), json!(self.logprobs));
        }
        Some(Value::Object(self.members))
    }
}

/// Merges a delta. Strings are concatenated, except `type` and `role`.
fn merge(merged: &mut Map<String, Value>, fragments: Map<String, Value>) {
    for (name, fragment) in fragments {
        match fragment.as_str() {
            Some(more) if !matches!(&*name, "type" | "role") => append(merged, &name, more),
            Some(_) | None => {
                merged.insert(name, fragment);
            }
        }
    }
}
