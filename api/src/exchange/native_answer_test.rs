//! A client gets what its own API defines: a provider's finish reasons, and the details of its errors.

use http::StatusCode;
use serde_json::{Value, json};

use super::pairs_test::{Backend, CLIENTS};
use super::streams_test::pass;
use crate::endpoint::Endpoint::{ChatCompletions, CohereChat, GenerateContent};
use crate::endpoint::Schema;

#[test]
fn a_failed_generation_is_passed_on_only_in_its_own_api_and_without_a_fallback() {
    let gemini = Backend::new(Schema::GcpVertexAi, "gemini-2.5-flash");
    let unexpected = json!({"candidates": [{"finishReason": "UNEXPECTED_TOOL_CALL"}]}).to_string();
    let error = json!({"error": {"code": 500, "status": "INTERNAL", "message": "no"}}).to_string();
    for (client, body, is_last, has_failed) in [
        (GenerateContent, &unexpected, true, false),
        (GenerateContent, &unexpected, false, true),
        (ChatCompletions, &unexpected, true, true),
        (GenerateContent, &error, true, true),
    ] {
        let mut context = gemini.prepare(client, &json!({})).unwrap().response_context;
        if is_last {
            context = context.without_fallback();
        }
        let (_, stats, _) = pass(context.begin(false), &[body.as_bytes()]);
        assert_eq!(stats.failed, has_failed, "{client:?} {body} {is_last}");
    }
}

#[test]
fn the_details_of_a_content_filter_reach_each_client() {
    let details = json!({"code": "ResponsibleAIPolicyViolation", "content_filter_result": {"hate": {"filtered": true}}});
    let body = json!({"error": {"message": "filtered", "code": "content_filter", "innererror": details}});
    // Cohere's errors are only a message.
    for client in CLIENTS.into_iter().filter(|client| *client != CohereChat) {
        let context =
            Backend::new(Schema::AzureOpenAi, "gpt-5").prepare(client, &json!({})).unwrap().response_context;
        let error = context.error(StatusCode::BAD_REQUEST, body.to_string().into(), "req_1");
        let error: Value = serde_json::from_slice(&error).unwrap();
        assert_eq!(error["error"]["innererror"], details, "{client:?}");
    }
}
