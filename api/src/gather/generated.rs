//! Aggregates Gemini chunks, each of which has the shape of a complete response. Parts are appended in order, and
//! adjacent text parts are merged.
//!
//! Fields of a response that need no merging are kept in `members`. For those, `update` lets the newest value win,
//! unless it is null.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{append, update};

/// A Gemini response that is being aggregated.
#[derive(Default)]
pub(super) struct Generated {
    members: Map<String, Value>,
    candidates: BTreeMap<u64, Candidate>,
}

#[derive(Default)]
struct Candidate {
    members: Map<String, Value>,
    role: Option<Value>,
    parts: Vec<Value>,
}

impl Generated {
    pub(super) fn push(&mut self, mut chunk: Map<String, Value>) {
        if let Some(Value::Array(candidates)) = chunk.remove("candidates") {
            for candidate in candidates {
                let Value::Object(candidate) = candidate else { continue };
                let index = candidate.get("index").and_then(Value::as_u64).unwrap_or(0);
                self.candidates.entry(index).or_default().push(candidate);
            }
        }
        update(&mut self.members, chunk);
    }

    pub(super) fn finish(mut self) -> Option<Value> {
        let candidates: Vec<Value> = self.candidates.into_values().map(Candidate::finish).collect();
        if !candidates.is_empty() {
            self.members.insert("candidates".to_owned(), Value::Array(candidates));
        }
        if self.members.is_empty() {
            return None;
        }
        Some(Value::Object(self.members))
    }
}

impl Candidate {
    fn push(&mut self, mut newer: Map<String, Value>) {
        if let Some(Value::Object(mut content)) = newer.remove("content") {
            if let Some(role) = content.remove("role") {
                self.role = Some(role);
            }
            if let Some(Value::Array(parts)) = content.remove("parts") {
                for part in parts {
                    self.push_part(part);
                }
            }
        }
        update(&mut self.members, newer);
    }

    /// Appends a part, or merges it with the previous one if both are plain text with the same `thought` flag.
    fn push_part(&mut self, part: Value) {
        let continues = self.parts.last().is_some_and(|last| {
            is_plain_text(last) && is_plain_text(&part) && is_thought(last) == is_thought(&part)
        });
        match self.parts.last_mut().and_then(Value::as_object_mut) {
            Some(last) if continues => append(last, "text", part["text"].as_str().unwrap_or_default()),
            _ => self.parts.push(part),
        }
    }

    fn finish(mut self) -> Value {
        let role = self.role.unwrap_or_else(|| json!("model"));
        self.members.insert("content".to_owned(), json!({"parts": self.parts, "role": role}));
        Value::Object(self.members)
    }
}

/// Whether a part has text, and no other member except `thought`.
fn is_plain_text(part: &Value) -> bool {
    let Some(members) = part.as_object() else { return false };
    part["text"].is_string() && members.keys().all(|name| matches!(name.as_str(), "text" | "thought"))
}

fn is_thought(part: &Value) -> bool {
    part["thought"] == true
}
