//! Aggregates Anthropic Messages events. Content blocks are built from their deltas.
//!
//! Fields of a response that need no merging are kept in `members`. For those, `update` lets the newest value win,
//! unless it is null.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{append, update};

/// An Anthropic message that is being aggregated.
#[derive(Default)]
pub(super) struct Message {
    members: Map<String, Value>,
    blocks: BTreeMap<u64, Map<String, Value>>,
    /// Tool inputs, which arrive as arbitrary fragments of JSON text.
    inputs: BTreeMap<u64, String>,
}

impl Message {
    pub(super) fn push(&mut self, mut event: Map<String, Value>) {
        let index = event.get("index").and_then(Value::as_u64).unwrap_or(0);
        let mut take_object = |name: &str| match event.remove(name) {
            Some(Value::Object(object)) => object,
            _ => Map::new(),
        };
        let message = take_object("message");
        let block = take_object("content_block");
        let delta = take_object("delta");

        // The cases are `message_start`, `content_block_start`, `content_block_delta` and `message_delta`.
        if !message.is_empty() {
            update(&mut self.members, message);
        } else if !block.is_empty() {
            self.blocks.insert(index, block);
        } else if delta.contains_key("type") {
            self.apply_delta(index, &delta);
        } else {
            update(&mut self.members, delta);
        }

        let usage = take_object("usage");
        if !usage.is_empty()
            && let Value::Object(merged) = self.members.entry("usage").or_insert_with(|| json!({}))
        {
            update(merged, usage);
        }
    }

    /// Adds a `content_block_delta` to the block at `index`. A block that had no start event is taken to be text.
    fn apply_delta(&mut self, index: u64, delta: &Map<String, Value>) {
        let block =
            self.blocks.entry(index).or_insert_with(|| Map::from_iter([("type".to_owned(), json!("text"))]));
        for (name, value) in delta {
            match (name.as_str(), value) {
                ("partial_json", Value::String(more)) => self.inputs.entry(index).or_default().push_str(more),
                ("text" | "thinking" | "signature", Value::String(more)) => append(block, name, more),
                ("citation", value) => {
                    let citations = block.entry("citations").or_insert_with(|| json!([]));
                    if let Value::Array(merged) = citations {
                        merged.push(value.clone());
                    } else {
                        *citations = json!([value]);
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn finish(mut self) -> Option<Value> {
        if self.members.is_empty() && self.blocks.is_empty() {
            return None;
        }
        for (index, input) in self.inputs {
            // A truncated input is not valid JSON. Anthropic also returns an empty object in that case.
            let input = serde_json::from_str(&input).unwrap_or_else(|_| json!({}));
            if let Some(block) = self.blocks.get_mut(&index) {
                block.insert("input".to_owned(), input);
            }
        }
        let content = self.blocks.into_values().map(Value::Object).collect();
        self.members.insert("content".to_owned(), Value::Array(content));
        Some(Value::Object(self.members))
    }
}
