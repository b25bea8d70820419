//! Supports `previous_response_id` for providers that store no responses.
//!
//! The node that serves a turn stores it, and gives the response an ID that names that node. When a later request
//! continues the turn, the stored items are put in front of its input. This module has the IDs and the edits of the
//! bodies, but not the storage.

use std::ops::Range;

use bytes::Bytes;
use memchr::memmem;
use serde_json::json;

use super::items;
use crate::edit::{Draft, json_list};
use crate::scan;

/// The request member that names the turn to continue.
pub const PREVIOUS: &str = "previous_response_id";
const PREFIX: &str = "resp_tgi";

/// The ID of the turn that `node` serves for a request.
pub fn id(node: u64, request_id: &str) -> String {
    format!("resp_{}", items::id_stem(node, request_id))
}

/// Whether an ID is that of one of the gateway's turns.
pub fn is_kept(id: &str) -> bool {
    id.starts_with(PREFIX) && items::node_of(id).is_some()
}

/// The gateway's turn that a request continues.
pub fn previous(body: &Bytes) -> Option<String> {
    memmem::find(body, PREFIX.as_bytes())?;
    let value = Draft::read(body.clone()).value(PREVIOUS)?;
    scan::text(&value).filter(|id| is_kept(id)).map(Into::into)
}

/// A request's input as a JSON array of items, copied so that it does not keep the body alive. Returns `None` if it has
/// the wrong type.
pub fn input(body: &Bytes) -> Option<Bytes> {
    let Some(input) = Draft::read(body.clone()).value("input") else {
        return Some(Bytes::from_static(b"[]"));
    };
    match input.first()? {
        b'[' => Some(Bytes::copy_from_slice(&input)),
        b'"' => Some([&br#"[{"role":"user","content":"#[..], &input, b"}]"].concat().into()),
        b'n' => Some(Bytes::from_static(b"[]")), // `null`
        _ => None,
    }
}

/// Replaces a request's input with the items of all `arrays`, and removes `previous_response_id`.
pub fn with_input<'a>(body: &Bytes, arrays: impl Iterator<Item = &'a Bytes>) -> Bytes {
    let mut draft = Draft::read(body.clone());
    draft.set("input", json_list(arrays.flat_map(|array| scan::elements(array))));
    draft.remove(PREVIOUS);
    draft.finish().concat()
}

/// The IDs that the gateway writes into the response of a stored turn.
#[derive(Clone, Debug)]
pub struct Label {
    /// The turn's ID.
    pub id: String,
    /// The ID of the turn that it continues.
    pub previous: Option<String>,
}

/// A response or an event with its label.
#[derive(Debug)]
pub struct Labelled {
    /// What the client gets.
    pub text: Bytes,
    /// The JSON array of the output items, if the response has ended and can be continued.
    pub output: Option<Bytes>,
}

impl Label {
    /// Writes the label into a whole response, or into an event that has the response. Other events are unchanged.
    pub fn apply(&self, text: Bytes) -> Labelled {
        let Some(range) = response_range(&text) else { return Labelled { text, output: None } };
        let Labelled { text: response, output } = self.apply_to_response(text.slice(range.clone()));
        Labelled { text: replaced(&text, range, response), output }
    }

    fn apply_to_response(&self, response: Bytes) -> Labelled {
        let mut draft = Draft::read(response);
        let has_ended = draft
            .value("status")
            .is_some_and(|status| status == "\"completed\"" || status == "\"incomplete\"");
        let output = draft.value("output").filter(|output| has_ended && output.starts_with(b"["));
        draft.set("id", json!(self.id).to_string().into());
        draft.set(PREVIOUS, json!(self.previous).to_string().into());
        draft.set("store", Bytes::from_static(b"true"));
        Labelled {
            text: draft.finish().concat(),
            output: output.map(|output| Bytes::copy_from_slice(&output)),
        }
    }
}

/// Corrects a whole response, or an event that has the response, if it claims to be stored. A server that stores
/// nothing may still echo the request's `store`.
pub fn mark_unstored(text: Bytes) -> Bytes {
    let Some(range) = response_range(&text) else { return text };
    let mut draft = Draft::read(text.slice(range.clone()));
    if draft.value("store").is_none_or(|store| store != "true") {
        return text;
    }
    draft.set("store", Bytes::from_static(b"false"));
    replaced(&text, range, draft.finish().concat())
}

/// Where the response is: it is the whole of a body, and the member `response` of an event.
fn response_range(text: &Bytes) -> Option<Range<usize>> {
    if text.trim_ascii_start().starts_with(b"{") {
        return Some(0..text.len());
    }
    let data = text[memmem::find(text, b"data:")? + b"data:".len()..].trim_ascii_start();
    Some(scan::range(text, scan::member(data, "response")?))
}

fn replaced(text: &[u8], range: Range<usize>, part: Bytes) -> Bytes {
    if range.len() == text.len() {
        return part;
    }
    [&text[..range.start], &part, &text[range.end..]].concat().into()
}

/// Whether an output has a compaction item, which stands for everything before it.
pub fn has_compaction(output: &[u8]) -> bool {
    scan::elements(output)
        .any(|item| scan::member(item, "type").is_some_and(|kind| kind == br#""compaction""#))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn bytes(value: &Value) -> Bytes {
        value.to_string().into()
    }

    #[test]
    fn a_request_gets_the_earlier_items() {
        let id = id(0x1f, "req_abc");
        let body = bytes(&json!({"model": "m", "input": "And?", PREVIOUS: id}));
        assert_eq!(previous(&body), Some(id));
        assert_eq!(previous(&bytes(&json!({"input": "resp_tgi1xa", PREVIOUS: "resp_1"}))), None);

        let arrays = [bytes(&json!([1, 2])), bytes(&json!([])), input(&body).unwrap()];
        let alone: Value = serde_json::from_slice(&with_input(&body, arrays.iter())).unwrap();
        assert_eq!(alone, json!({"model": "m", "input": [1, 2, {"role": "user", "content": "And?"}]}));
    }

    #[test]
    fn only_a_response_that_has_ended_has_output() {
        let label = Label { id: "resp_b".to_owned(), previous: Some("resp_a".to_owned()) };
        for (status, has_output) in
            [("completed", true), ("incomplete", true), ("in_progress", false), ("failed", false)]
        {
            let response = json!({"id": "x", "status": status, "output": [1], "store": false});
            let expected =
                json!({"id": "resp_b", "status": status, "output": [1], "store": true, PREVIOUS: "resp_a"});
            let whole = label.apply(bytes(&response));
            assert_eq!(serde_json::from_slice::<Value>(&whole.text).unwrap(), expected);
            assert_eq!(whole.output.is_some(), has_output);

            let event = label.apply(format!("event: e\ndata: {}\n\n", json!({"response": response})).into());
            let data = event.text.strip_prefix(b"event: e\ndata: ").unwrap();
            assert_eq!(serde_json::from_slice::<Value>(data).unwrap(), json!({"response": expected}));
            assert_eq!(event.output, whole.output);
        }
        for other in ["data: {\"delta\":\"response\"}\n\n", ": keep-alive\n\n", "data: [DONE]\n\n", ""] {
            assert_eq!(label.apply(other.into()).text, other);
        }
    }
}
