//! Tests token counting: the upstream request and client response for each dialect pair, and local estimates.

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};

use super::{Additions, ApiSupport, Project, Target, cannot_count, estimate, prepare};
use crate::edit::BodyEdits;
use crate::endpoint::Endpoint::{self, CountContents, CountTokens, Tokenize};
use crate::endpoint::Schema::{self, Anthropic, AwsAnthropic, AwsBedrock, GcpAnthropic, GcpVertexAi, OpenAi};
use crate::peek::{PathParams, peek, peek_gemini};

const MESSAGES: &str = r#"{"model":"m","system":"s","messages":[{"role":"user","content":"hi"}],"thinking":{"type":"enabled","budget_tokens":2000}}"#;
const CHAT: &str =
    r#"{"model":"m","messages":[{"role":"user","content":"hi"}],"add_generation_prompt":true}"#;
const PROMPT: &str = r#"{"model":"m","prompt":"hi"}"#;
const CONTENTS: &str = r#"{"contents":[{"role":"user","parts":[{"text":"hi"}]}]}"#;
const REQUEST: &str = r#"{"generateContentRequest":{"model":"models/m","contents":[{"role":"user","parts":[{"text":"hi"}]}],"generationConfig":{"topK":1}}}"#;

/// Returns the upstream path and body, and the client's response for the given upstream response.
fn exchanged(
    (endpoint, body): (Endpoint, &str),
    (schema, prefix): (Schema, Option<&str>),
    response: &Value,
) -> (String, Value, Value) {
    let project = prefix.is_none().then_some(Project { name: "p", region: "r" });
    let edits = BodyEdits::new(vec![("temperature".to_owned(), "1".to_owned())], Vec::new()).unwrap();
    let target = Target {
        schema,
        version: None,
        prefix,
        project,
        model: "up",
        edits: &edits,
        output_cap: None,
        model_max_output: None,
        rules: None,
        api_support: ApiSupport::default(),
        rejected_fields: Additions::default(),
        gathers: false,
    };
    let named = PathParams { model: "m".to_owned(), stream: false };
    let by_path = endpoint == CountContents;
    let peeked = if by_path { peek_gemini(&named, body.as_bytes()) } else { peek(endpoint, body.as_bytes()) };
    let body = Bytes::from(body.to_owned());
    let request = prepare(endpoint, &HeaderMap::new(), &body, &peeked.unwrap(), &target).unwrap();
    let sent = serde_json::from_slice(&request.body.concat()).unwrap();
    let mut reply = request.response_context.begin_as("application/json");
    let mut out = Vec::new();
    reply.feed(Bytes::from(response.to_string()), &mut out).unwrap();
    reply.finish(&mut out).unwrap();
    assert!(reply.stats().free && reply.stats().complete);
    (request.path, sent, serde_json::from_slice(&out.concat()).unwrap())
}

#[test]
fn count_requests_use_each_providers_format() {
    let hi = json!([{"role": "user", "content": [{"type": "text", "text": "hi"}]}]);
    let contents = json!([{"role": "user", "parts": [{"text": "hi"}]}]);
    let converse = json!([{"role": "user", "content": [{"text": "hi"}]}]);
    let google = "/v1/projects/p/locations/r/publishers";
    #[rustfmt::skip]
    let cases = [
        // client                   upstream                        path                                                  what is sent
        ((Tokenize, CHAT),          (Anthropic, Some("v1")),        "/v1/messages/count_tokens".to_owned(),               json!({"model": "up", "messages": hi})),
        ((Tokenize, PROMPT),        (GcpAnthropic, None),           format!("{google}/anthropic/models/count-tokens:rawPredict"), json!({"model": "up", "messages": hi})),
        ((CountContents, REQUEST),  (Anthropic, Some("v1")),        "/v1/messages/count_tokens".to_owned(),               json!({"model": "up", "messages": hi})),
        ((Tokenize, CHAT),          (GcpVertexAi, None),            format!("{google}/google/models/up:countTokens"),     json!({"contents": contents})),
        ((Tokenize, CHAT),          (GcpVertexAi, Some("v1beta")),  "/v1beta/models/up:countTokens".to_owned(),           json!({"generateContentRequest": {"model": "models/up", "contents": contents}})),
        ((CountContents, REQUEST),  (GcpVertexAi, None),            format!("{google}/google/models/up:countTokens"),     json!({"contents": contents})),
        ((CountContents, CONTENTS), (OpenAi, None),                 "/tokenize".to_owned(),                               json!({"model": "up", "messages": [{"role": "user", "content": "hi"}]})),
        ((CountTokens, MESSAGES),   (AwsBedrock, Some("")),         "/model/up/count-tokens".to_owned(),                  json!({"input": {"converse": {"messages": converse, "system": [{"text": "s"}]}}})),
    ];
    for (client, upstream, path, sent) in cases {
        let numbers = json!({"input_tokens": 7, "count": 7, "totalTokens": 7, "inputTokens": 7});
        let (to, body, response) = exchanged(client, upstream, &numbers);
        assert_eq!((to, &body), (path, &sent), "{client:?}");
        let field = if client.0 == Tokenize {
            "count"
        } else if client.0 == CountTokens {
            "input_tokens"
        } else {
            "totalTokens"
        };
        assert_eq!(response[field], 7, "{client:?}: {response}");
    }
}

#[test]
fn bedrock_claude_counts_an_invoke_model_body() {
    use base64::Engine;
    let response = json!({"inputTokens": 7});
    let (path, sent, response) = exchanged((CountTokens, MESSAGES), (AwsAnthropic, Some("")), &response);
    assert_eq!((&*path, response), ("/model/up/count-tokens", json!({"input_tokens": 7})));
    let body = sent["input"]["invokeModel"]["body"].as_str().unwrap();
    let body = base64::engine::general_purpose::STANDARD.decode(body).unwrap();
    let body: Value = serde_json::from_slice(&body).unwrap();
    let expected = json!({
        "system": "s",
        "messages": [{"role": "user", "content": "hi"}],
        "thinking": {"type": "enabled", "budget_tokens": 2000},
        "anthropic_version": "bedrock-2023-05-31",
        "max_tokens": 2001,
    });
    assert_eq!(body, expected);
}

#[test]
fn max_tokens_saturates_above_the_largest_thinking_budget() {
    use base64::Engine;
    let request = MESSAGES.replace("2000", &u64::MAX.to_string());
    let response = json!({"inputTokens": 7});
    let (_, sent, _) = exchanged((CountTokens, request.as_str()), (AwsAnthropic, Some("")), &response);
    let body = sent["input"]["invokeModel"]["body"].as_str().unwrap();
    let body = base64::engine::general_purpose::STANDARD.decode(body).unwrap();
    let body: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!(body["max_tokens"], u64::MAX);
}

#[test]
fn estimates_token_counts_locally() {
    let tool =
        r#"{"model":"m","messages":[],"tools":[{"name":"f","description":"find it","input_schema":{}}]}"#;
    let image = r#"{"model":"m","messages":[{"role":"user","content":[{"type":"image","source":{"type":"url","url":"http://x/y"}}]}]}"#;
    #[rustfmt::skip]
    let cases = [
        // client                   model     answer
        ((CountTokens, MESSAGES),   "gpt-5",  json!({"input_tokens": 3 + 4 + 1 + 4 + 1})),                      // two turns of one token
        ((CountTokens, tool),       "gpt-5",  json!({"input_tokens": 3 + 8 + 1 + 2 + 1})),
        ((CountTokens, image),      "gpt-5",  json!({"input_tokens": 3 + 4 + 765})),
        ((CountContents, CONTENTS), "gpt-5",  json!({"totalTokens": 3 + 4 + 1})),
        ((Tokenize, CHAT),          "gpt-5",  json!({"count": 3 + 4 + 1, "max_model_len": 0, "tokens": []})),
        ((Tokenize, PROMPT),        "gpt-5",  json!({"count": 1, "max_model_len": 0, "tokens": [3686]})),       // no message overhead
        ((Tokenize, PROMPT),        "gpt-4",  json!({"count": 1, "max_model_len": 0, "tokens": [6151]})),
    ];
    for ((endpoint, body), model, expected) in cases {
        let (reply, response) = estimate(endpoint, &Bytes::from(body), model).unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&response).unwrap(), expected, "{body}");
        assert!(reply.stats().free && reply.stats().complete);
    }
    let odd = Bytes::from(r#"{"model":"m","messages":[],"container":"c"}"#);
    let refused = estimate(CountTokens, &odd, "m").err().unwrap();
    assert_eq!(refused.param.as_deref(), Some("container"));
    assert!(estimate(Endpoint::ChatCompletions, &odd, "m").is_err());
}

#[test]
fn distinguishes_unsupported_counting_from_other_errors() {
    #[rustfmt::skip]
    let cases = [
        (404, r#"{"error":{"message":"Invalid URL (POST /tokenize)"}}"#,                            true),
        (404, r#"{"error":{"message":"The model `llama` does not exist"}}"#,                        false),
        (404, "",                                                                                   true),
        (405, "",                                                                                   true),
        (501, "",                                                                                   true),
        (400, r#"{"error":{"message":"The provided model doesn't support counting tokens."}}"#,     true),
        (400, r#"{"error":{"message":"messages: required"}}"#,                                      false),
        (401, "",                                                                                   false),
        (429, "",                                                                                   false),
        (500, "",                                                                                   false),
    ];
    for (status, body, expected) in cases {
        let status = StatusCode::from_u16(status).unwrap();
        assert_eq!(cannot_count(status, body.as_bytes(), "llama"), expected, "{status} {body}");
    }
}
