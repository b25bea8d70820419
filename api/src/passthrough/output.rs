//! Accumulates the output of a Responses API stream. The terminal event repeats the whole output, so the gateway needs
//! a copy of the output to write that event when it truncates the stream.
//!
//! An item is one element of the output: a message, a piece of reasoning or a tool call.

use bytes::Bytes;
use serde_json::value::RawValue;

use crate::edit::Draft;

/// Longer output is not retained, and a terminal event from the gateway then has empty output.
const MAX_RETAINED_OUTPUT_BYTES: usize = 256 * 1024;

/// The completed output items and the message in progress.
#[derive(Default)]
pub(super) struct Output {
    done: Vec<Bytes>,
    /// The item in progress.
    current: Option<Bytes>,
    /// The text of that item, JSON-escaped and without quotes.
    text: String,
    /// The total bytes seen, for comparison with `MAX_RETAINED_OUTPUT_BYTES`.
    length: usize,
}

impl Output {
    /// Starts an item, on `response.output_item.added`.
    pub(super) fn begin(&mut self, item: &RawValue) {
        self.text.clear();
        self.current = self.retain_item(item);
    }

    /// Appends `delta`, a JSON string. Escaped strings can be concatenated without decoding.
    pub(super) fn push_text(&mut self, delta: &RawValue) {
        let inner = delta.get().strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or_default();
        self.length += inner.len();
        if self.is_within_limit() {
            self.text.push_str(inner);
        }
    }

    /// Replaces the item in progress with its complete form, on `response.output_item.done`.
    pub(super) fn finish(&mut self, item: &RawValue) {
        self.current = None;
        self.text = String::new();
        let item = self.retain_item(item);
        self.done.extend(item);
    }

    /// The output as a JSON array, with the item in progress marked as incomplete. That item is left out unless it has
    /// text.
    pub(super) fn so_far(&self) -> Bytes {
        if !self.is_within_limit() {
            return Bytes::from_static(b"[]");
        }
        let mut items = self.done.clone();
        if !self.text.is_empty()
            && let Some(current) = self.current.clone()
        {
            let content = format!(
                r#"[{{"type":"output_text","text":"{}","annotations":[],"logprobs":[]}}]"#,
                self.text
            );
            let mut item = Draft::read(current);
            item.set("status", Bytes::from_static(br#""incomplete""#));
            item.set("content", Bytes::from(content));
            items.push(item.finish().concat());
        }
        let mut list = vec![b'['];
        for (index, item) in items.iter().enumerate() {
            if index > 0 {
                list.push(b',');
            }
            list.extend_from_slice(item);
        }
        list.push(b']');
        Bytes::from(list)
    }

    /// Counts an item towards the limit, and returns a copy of it unless the limit is exceeded.
    fn retain_item(&mut self, item: &RawValue) -> Option<Bytes> {
        self.length += item.get().len();
        self.is_within_limit().then(|| Bytes::copy_from_slice(item.get().as_bytes()))
    }

    fn is_within_limit(&self) -> bool {
        self.length <= MAX_RETAINED_OUTPUT_BYTES
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn raw(value: &Value) -> Box<RawValue> {
        RawValue::from_string(value.to_string()).unwrap()
    }

    #[test]
    fn reconstructs_the_output_so_far() {
        let mut output = Output::default();
        let so_far = |output: &Output| serde_json::from_slice::<Value>(&output.so_far()).unwrap();
        assert_eq!(so_far(&output), json!([]));
        output.begin(&raw(&json!({"type": "reasoning", "id": "rs", "summary": []})));
        output.finish(&raw(&json!({"type": "reasoning", "id": "rs", "summary": ["x"]})));
        output.begin(&raw(&json!({"type": "message", "id": "msg", "status": "in_progress", "content": []})));
        let first = json!({"type": "reasoning", "id": "rs", "summary": ["x"]});
        assert_eq!(so_far(&output), json!([first]), "the message has no text yet");
        // A surrogate pair may be split across deltas.
        for delta in [r#""a \"b\"\n""#, r#""\ud83e""#, r#""\udd80""#] {
            output.push_text(&RawValue::from_string(delta.to_owned()).unwrap());
        }
        let part = json!({"type": "output_text", "text": "a \"b\"\n🦀", "annotations": [], "logprobs": []});
        let message = json!({"type": "message", "id": "msg", "status": "incomplete", "content": [part]});
        assert_eq!(so_far(&output), json!([first, message]));
        output.push_text(&raw(&json!("x".repeat(MAX_RETAINED_OUTPUT_BYTES))));
        assert_eq!(so_far(&output), json!([]), "too long to be kept");
    }
}
