//! A model whose provider cannot compact a conversation writes a summary instead.

use bytes::Bytes;
use serde_json::{Value, json};

use super::pairs_test::{BACKENDS, Backend, received, stream_of};
use crate::endpoint::Endpoint::{Compact, Responses};
use crate::endpoint::Schema;
use crate::summary;

const CHAT: Backend = Backend::chat_only("qwen3");

fn triggered(stream: bool) -> Value {
    json!({"stream": stream, "input": [{"role": "user", "content": "Fix it."}, {"type": "compaction_trigger"}]})
}

/// The whole and the streamed response of a chat server.
fn summary_ending(finish_reason: &str) -> [String; 2] {
    let message = json!({"role": "assistant", "content": "Half is fixed."});
    let usage = json!({"prompt_tokens": 9, "completion_tokens": 4});
    let body = |member: &str| json!({"id": "c", "usage": usage, "choices": [{"index": 0, member: message, "finish_reason": finish_reason}]});
    [body("message").to_string(), stream_of(&[body("delta")]) + "data: [DONE]\n\n"]
}

/// The response object of a body or of a stream.
fn response(events: &[Value]) -> &Value {
    let last = events.last().unwrap();
    last.get("response").unwrap_or(last)
}

#[test]
fn every_backend_takes_both_forms_of_the_request() {
    for backend in BACKENDS {
        let is_openai = backend.schema == Schema::OpenAi && backend.model == "gpt-5.6";
        for (client, body) in [(Responses, triggered(false)), (Compact, json!({}))] {
            let sent = backend.sent(client, &body).to_string();
            assert_eq!(sent.contains("Respond with the summary"), !is_openai, "{client:?} {backend:?}");
        }
    }
}

#[test]
fn the_next_request_continues_from_the_summary() {
    let [whole, streamed] = summary_ending("stop");
    for (client, body, reply) in [
        (Responses, triggered(false), &whole),
        (Responses, triggered(true), &streamed),
        (Compact, json!({}), &whole),
    ] {
        let (events, stats) = received(&CHAT.prepare(client, &body).unwrap(), reply);
        assert_eq!(stats.usage.unwrap().output, 4);
        let output = &response(&events)["output"];
        assert_eq!((output.as_array().unwrap().len(), &output[0]["type"]), (1, &json!("compaction")));

        let next = Bytes::from(json!({"input": output}).to_string());
        let next: Value = serde_json::from_slice(&summary::expand(&next).unwrap()).unwrap();
        assert_eq!(next["input"][0]["role"], "user");
        assert!(next["input"][0]["content"].as_str().unwrap().ends_with("Half is fixed."), "{next}");
    }
}

#[test]
fn a_summary_that_is_cut_off_replaces_nothing() {
    for (stream, reply) in [false, true].into_iter().zip(summary_ending("length")) {
        let (events, _) = received(&CHAT.prepare(Responses, &triggered(stream)).unwrap(), &reply);
        let response = response(&events);
        assert_eq!((&response["status"], &response["output"]), (&json!("incomplete"), &json!([])));
    }
}
