//! The response to a Responses request that asks for no output.

use serde_json::Value;

use crate::canonical::{Reply, Retained, Usage};
use crate::dialects::openai_responses;

/// A completed response without output, with all the members that the API requires.
pub fn empty_response(id: &str, model: &str, created_s: u64) -> Value {
    let reply = Reply {
        id: id.to_owned(),
        model: model.to_owned(),
        created_s,
        usage: Some(Usage::default()),
        ..Reply::default()
    };
    let json = (openai_responses::CODEC.encode_reply)(&reply, &Retained::default());
    serde_json::from_slice(&json).unwrap_or_default()
}
