//! Aggregates chat completion chunks as OpenAI's SDKs do: strings are concatenated, array elements are merged by
//! `index`, and for other values the last one wins.
//!
//! Fields of a response that need no merging are kept in `members`. For those, `update` lets the newest value win,
//! unless it is null.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::update;

/// Members that some servers repeat in every chunk. They are replaced, not concatenated.
const REPLACED_MEMBERS: [&str; 5] = ["id", "role", "type", "object", "format"];

/// A chat completion that is being aggregated.
#[derive(Default)]
pub(super) struct Completion {
    members: Map<String, Value>,
    choices: BTreeMap<u64, Map<String, Value>>,
}

impl Completion {
    pub(super) fn push(&mut self, mut chunk: Map<String, Value>) {
        if let Some(Value::Array(choices)) = chunk.remove("choices") {
            for choice in choices {
                self.push_choice(choice);
            }
        }
        update(&mut self.members, chunk);
    }

    fn push_choice(&mut self, choice: Value) {
        let Value::Object(mut choice) = choice else { return };
        let index = choice.get("index").and_then(Value::as_u64).unwrap_or(0);
        let merged = self.choices.entry(index).or_default();
        if let Some(delta) = choice.remove("delta")
            && delta.is_object()
        {
            let message =
                merged.entry("message").or_insert_with(|| json!({"role": "assistant", "content": null}));
            merge(message, delta);
        }
        if let Some(logprobs) = choice.remove("logprobs")
            && logprobs.is_object()
        {
            merge(merged.entry("logprobs").or_insert(Value::Null), logprobs);
        }
        update(merged, choice);
    }

    /// Returns the unstreamed completion, or `None` if no choice has arrived.
    pub(super) fn finish(mut self) -> Option<Value> {
        if self.choices.is_empty() {
            return None;
        }
        let choices = self.choices.into_values().map(|mut choice| {
            choice.entry("logprobs").or_insert(Value::Null);
            let message = choice.get_mut("message").and_then(Value::as_object_mut);
            if let Some(Value::Array(calls)) = message.and_then(|message| message.get_mut("tool_calls")) {
                for call in calls.iter_mut().filter_map(Value::as_object_mut) {
                    call.remove("index"); // Only deltas have an index.
                }
            }
            Value::Object(choice)
        });
        let choices = choices.collect();
        self.members.insert("object".to_owned(), Value::from("chat.completion"));
        self.members.insert("choices".to_owned(), Value::Array(choices));
        Some(Value::Object(self.members))
    }
}

/// Merges a delta into the accumulated value.
fn merge(merged: &mut Value, delta: Value) {
    match (merged, delta) {
        (Value::Object(merged), Value::Object(delta)) => {
            for (name, value) in delta {
                let Some(before) = merged.get_mut(&name) else {
                    merged.insert(name, value);
                    continue;
                };
                match (before, value) {
                    (_, Value::Null) => {}
                    (Value::String(text), Value::String(more)) if !REPLACED_MEMBERS.contains(&&*name) => {
                        text.push_str(&more);
                    }
                    (before @ (Value::Object(_) | Value::Array(_)), value) => merge(before, value),
                    (before, value) => *before = value,
                }
            }
        }
        (Value::Array(merged), Value::Array(deltas)) => {
            for delta in deltas {
                match merged.iter_mut().rfind(|element| continues(element, &delta)) {
                    Some(element) => merge(element, delta),
                    None => merged.push(delta),
                }
            }
        }
        (merged, delta) => *merged = delta,
    }
}

/// Whether `delta` continues `element` of an array. An equal index is not enough: Gemini numbers all tool calls 0, and
/// OpenRouter's reasoning details of different types share an index.
fn continues(element: &Value, delta: &Value) -> bool {
    let Some(index) = delta.get("index") else { return false };
    let differs_in = |name: &str| {
        let is_given = |value: &Value| value[name].as_str().is_some_and(|text| !text.is_empty());
        is_given(element) && is_given(delta) && element[name] != delta[name]
    };
    index.is_u64() && element.get("index") == Some(index) && !differs_in("type") && !differs_in("id")
}
