//! Tests which carried state is removed from each format, and what else changes with it.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::StatusCode;
use serde_json::{Value, json};

use super::carried_state::{Fingerprint, Kind, Unusable, is_rejection, newest, remove_unusable};
use super::pairs_test::Backend;
use crate::endpoint::Endpoint::{self, ChatCompletions, GenerateContent, Messages, Responses};
use crate::endpoint::Schema;

fn bytes(body: &Value) -> Bytes {
    body.to_string().into()
}

fn without(endpoint: Endpoint, body: &Value, unusable: &Unusable) -> Option<(Value, Vec<Kind>)> {
    let carried = remove_unusable(endpoint, &bytes(body), unusable)?;
    Some((serde_json::from_slice(&carried.body).unwrap(), carried.removed))
}

fn rejecting(endpoint: Endpoint, body: &Value) -> Unusable {
    Unusable { rejected: newest(endpoint, &bytes(body)).into_iter().collect(), ..Unusable::default() }
}

#[test]
fn only_foreign_reasoning_goes_with_the_ids_that_depend_on_it() {
    let reasoning = |content| json!({"type": "reasoning", "encrypted_content": content});
    let call = json!({"type": "function_call", "id": "fc_1", "call_id": "c"});
    let search = json!({"type": "web_search_call", "id": "ws_1"});
    let body = json!({"input": [reasoning("theirs"), search, call, reasoning("ours"), search, call]});
    let unusable = Unusable { foreign: [Fingerprint::of(b"theirs")].into(), ..Unusable::default() };
    let expected =
        json!({"input": [{"type": "function_call", "call_id": "c"}, reasoning("ours"), search, call]});
    assert_eq!(without(Responses, &body, &unusable), Some((expected.clone(), vec![Kind::Reasoning])));
    assert_eq!(without(Responses, &expected, &unusable), None);
}

#[test]
fn a_compaction_is_given_up_after_the_reasoning() {
    let body = json!({"input": [
        {"type": "compaction", "encrypted_content": "summary"}, {"type": "reasoning", "encrypted_content": "thought"},
    ]});
    let (rest, removed) = without(Responses, &body, &rejecting(Responses, &body)).unwrap();
    assert_eq!(removed, [Kind::Reasoning]);
    assert_eq!(
        without(Responses, &rest, &rejecting(Responses, &rest)),
        Some((json!({"input": []}), vec![Kind::Compaction]))
    );
    assert_eq!(newest(Responses, &bytes(&json!({"input": []}))), None);
}

#[test]
fn each_format_stays_valid_without_its_state() {
    let thinking = json!({"type": "thinking", "thinking": "Hm.", "signature": "sig"});
    let call = json!({"type": "tool_use", "id": "t"});
    let assistant = |content| json!({"role": "assistant", "content": content});
    let part =
        |signature| json!({"contents": [{"parts": [{"functionCall": {}, "thoughtSignature": signature}]}]});
    #[rustfmt::skip]
    let rows = [
        (
            Messages,
            json!({"thinking": {"type": "enabled"}, "messages": [assistant(json!([thinking])), assistant(json!([thinking, call]))]}),
            json!({"messages": [assistant(json!([call]))]}),
        ),
        (
            ChatCompletions,
            json!({"messages": [{"thinking_blocks": [thinking], "tool_calls": [{"id": "t", "extra_content": {"google": {}}}]}]}),
            json!({"messages": [{"tool_calls": [{"id": "t"}]}]}),
        ),
        (GenerateContent, part("sig"), part("skip_thought_signature_validator")),
    ];
    for (endpoint, body, expected) in rows {
        assert_eq!(without(endpoint, &body, &rejecting(endpoint, &body)).unwrap().0, expected);
        assert_eq!(newest(endpoint, &bytes(&expected)), None, "there is no second retry");
    }
}

#[test]
fn gemini_gets_placeholders_for_the_turns_of_other_vendors() {
    let call = |signature: Option<&str>| match signature {
        Some(signature) => json!({"functionCall": {"name": "f"}, "thoughtSignature": signature}),
        None => json!({"functionCall": {"name": "f"}}),
    };
    let body = |first, second| json!({"contents": [{"parts": [call(first), call(None), call(second)]}, {"parts": [call(Some("c2ln")), call(None)]}]});
    let wrapped = BASE64_STANDARD.encode("tollgate:signature:of-claude");
    let sent = Backend::new(Schema::GcpVertexAi, "gemini-3.5-flash")
        .sent(GenerateContent, &body(None, Some(&wrapped)));
    let placeholder = Some("skip_thought_signature_validator");
    assert_eq!(sent["contents"], body(placeholder, placeholder)["contents"]);
}

#[test]
fn a_rejection_is_recognized_by_its_status_and_words() {
    let words = b"messages.1.content.0: Invalid `signature` in `thinking` block";
    assert!(is_rejection(StatusCode::BAD_REQUEST, words));
    assert!(!is_rejection(StatusCode::TOO_MANY_REQUESTS, words));
    assert!(!is_rejection(StatusCode::BAD_REQUEST, b"max_tokens: too large"));
}
