//! The response to a Responses request that asks for no output.

use serde_json::Value;

use crate::canonical::{Echo, Reply, Usage};
use crate::dialects::openai_responses;

/// A completed response without output, with all the members that the API requires.
pub fn empty_response(id: &str, model: &str, created_s: u64) -> Value {
    let id = id.to_owned();
    let model = model.to_owned();
    let usage = Some(Usage::default());
    let reply = Reply { id, model, created_s, usage, ..Reply::default() };
    serde_json::from_slice(&(openai_responses::CODEC.encode_reply)(&reply, &Echo::default()))
        .unwrap_or_default()
}
