//! The conversations of one connection that no provider stores. Clients send only the new items of a turn with
//! `previous_response_id`, even with `store: false`, so the gateway must add the earlier ones.
//!
//! A *lane* is the sequence of turns that have the same `stream_id`. An *item* is one element of a request's `input` or
//! a response's `output`, such as a message or a tool call.

use std::collections::VecDeque;
use std::sync::Arc;

use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use super::{Lane, MAX_TURNS};
use crate::websocket::event::{Object, invalid};
use tollgate_pipeline::pools::Permit;
use tollgate_pipeline::refusal::Refusal;

/// The request member that names the response to continue.
pub(super) const PREVIOUS: &str = "previous_response_id";
/// The prefix of the IDs of responses that exist only in a connection.
pub(super) const LOCAL_PREFIX: &str = "resp_warmup_";

/// The latest history of each lane, oldest first.
#[derive(Default)]
pub(super) struct Histories(VecDeque<Arc<History>>);

/// A conversation up to and including one response.
pub(super) struct History {
    lane: Lane,
    response_id: String,
    conversation: Conversation,
    /// Counts the conversation's bytes against the node's memory limit.
    permit: Permit,
}

impl History {
    pub(super) const fn bytes(&self) -> usize {
        self.permit.amount()
    }
}

/// The items that follow the last stored response.
pub(super) struct Conversation {
    /// The ID of the last response that the provider has stored, if there is one.
    stored_id: Option<String>,
    items: Vec<Box<RawValue>>,
}

impl Histories {
    /// The history that `request` continues, if this connection has it.
    pub(super) fn find(&self, request: &Object) -> Option<Arc<History>> {
        let id: String = request.get(PREVIOUS)?;
        self.0.iter().rfind(|history| history.response_id == id).cloned()
    }

    /// Forgets the response that a failed turn continued (Open Responses 2026-04-24, WebSocket transport). A turn that
    /// forks another lane's response leaves it to that lane.
    pub(super) fn evict(&mut self, lane: &Lane, response_id: &str) {
        self.0.retain(|history| history.lane != *lane || history.response_id != response_id);
    }

    /// Replaces the history of a lane. At the limit, the oldest lane's history is forgotten.
    pub(super) fn insert(&mut self, history: History) {
        self.0.retain(|other| other.lane != history.lane);
        if self.0.len() == MAX_TURNS {
            self.0.pop_front();
        }
        self.0.push_back(Arc::new(history));
    }
}

impl Conversation {
    /// Puts the items of `previous` before the input of `request`, and returns the result.
    pub(super) fn expand(request: &mut Object, previous: Option<&History>) -> Result<Self, Refusal> {
        // `input` is absent, a string that stands for one user message, or an array of items.
        let input: Vec<Box<RawValue>> = match (request.raw("input"), request.get::<String>("input")) {
            (None, _) => Vec::new(),
            (_, Some(text)) => to_raw_value(&json!({"role": "user", "content": text})).into_iter().collect(),
            (Some(_), None) => request
                .get("input")
                .ok_or_else(|| invalid("input", "`input` must be a string or an array"))?,
        };
        let Some(History { conversation: Self { stored_id, items }, .. }) = previous else {
            // This connection has no such history. A local ID is then unknown, and any other is left to the provider.
            return match request.get::<String>(PREVIOUS) {
                Some(id) if id.starts_with(LOCAL_PREFIX) => Err(Refusal::unknown_object(&id, Some(PREVIOUS))),
                stored_id => Ok(Self { stored_id, items: input }),
            };
        };
        let items: Vec<_> = items.iter().cloned().chain(input).collect();
        request.set("input", &items);
        // The request now has all items since the last stored response, so it continues that one, or none.
        match stored_id {
            Some(id) => request.set(PREVIOUS, id),
            None => request.remove(PREVIOUS),
        }
        Ok(Self { stored_id: stored_id.clone(), items })
    }

    /// Appends a response's output.
    pub(super) fn extend(&mut self, mut output: Vec<Object>) {
        // Reasoning without content is only a reference to what the provider did not store. The provider rejects it,
        // and also the IDs of the items that depend on it.
        let is_reference = |item: &Object| {
            item.raw("type") == Some("\"reasoning\"")
                && item.raw("encrypted_content").is_none()
                && item.raw("content").is_none_or(|content| content == "[]")
        };
        if output.iter().any(is_reference) {
            output.retain(|item| !is_reference(item));
            for item in &mut output {
                let kind: String = item.get("type").unwrap_or_default();
                if matches!(&*kind, "message" | "function_call" | "custom_tool_call") {
                    item.remove("id");
                }
            }
        }
        self.items.extend(output.iter().filter_map(|item| to_raw_value(item).ok()));
    }

    pub(super) fn bytes(&self) -> usize {
        self.items.iter().map(|item| item.get().len() + size_of::<Box<RawValue>>()).sum()
    }

    /// Keeps the conversation for later turns. Returns `None` if the node has no memory for it.
    pub(super) fn into_history(self, lane: Lane, response_id: String, memory: &Permit) -> Option<History> {
        let permit = memory.more(self.bytes()).ok()?;
        Some(History { lane, response_id, conversation: self, permit })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_output_that_a_provider_can_read_again_is_kept() {
        let message = r#"{"id":"msg","type":"message"}"#;
        for (reasoning, expected) in [
            (r#"{"encrypted_content":"a","type":"reasoning"}"#, None),
            (r#"{"content":[1],"type":"reasoning"}"#, None),
            (
                r#"{"content":[],"encrypted_content":null,"type":"reasoning"}"#,
                Some(r#"[{"type":"message"}]"#),
            ),
        ] {
            let output = format!("[{reasoning},{message}]");
            let mut conversation = Conversation { stored_id: None, items: Vec::new() };
            conversation.extend(serde_json::from_str(&output).unwrap());
            assert_eq!(serde_json::to_string(&conversation.items).unwrap(), expected.unwrap_or(&output));
        }
    }
}
