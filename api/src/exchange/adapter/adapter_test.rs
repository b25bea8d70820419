//! Tests the paths and bodies of cloud SDKs.

use http::StatusCode;
use serde_json::json;

use super::*;
use crate::framing::bedrock_events::BedrockEvents;

fn adapt(path: &str, body: &Value) -> Result<(Endpoint, Value, HeaderMap), String> {
    let adapter = Adapter::of_path(path).ok_or("no such path")?;
    let mut headers = HeaderMap::new();
    let body = adapter
        .request(&mut headers, body.to_string().into(), &mut Dropped::default())
        .map_err(|error| error.message)?;
    Ok((adapter.endpoint, serde_json::from_slice(&body).unwrap(), headers))
}

#[test]
fn the_path_names_the_model() {
    let vertex = "/v1/projects/p/locations/l/publishers/anthropic/models";
    let part =
        |text| json!({"model": "models/x", "content": {"parts": [{"text": text}]}, "taskType": "CLUSTERING"});
    #[rustfmt::skip]
    let rows = [
        ("/openai/deployments/d/chat/completions", json!({"model": "other"}), Endpoint::ChatCompletions, json!({"model": "d"})),
        (&format!("{vertex}/c@1:streamRawPredict"), json!({"anthropic_version": "v"}), Endpoint::Messages, json!({"model": "c@1", "stream": true})),
        (&format!("{vertex}/count-tokens:rawPredict"), json!({"model": "c"}), Endpoint::CountTokens, json!({"model": "c"})),
        ("/model/arn%3Aa%2Fb/invoke", json!({"anthropic_version": "v", "stream": true}), Endpoint::Messages, json!({"model": "arn:a/b"})),
        ("/model/titan-embed/invoke", json!({"inputText": "a", "dimensions": 256}), Endpoint::Embeddings, json!({"model": "titan-embed", "input": ["a"], "dimensions": 256})),
        ("/v1beta/models/g:batchEmbedContents", json!({"requests": [part("a"), part("b")]}), Endpoint::Embeddings, json!({"model": "g", "input": ["a", "b"], "task_type": "CLUSTERING"})),
    ];
    for (path, body, endpoint, expected) in rows {
        assert_eq!(adapt(path, &body), Ok((endpoint, expected, HeaderMap::new())), "{path}");
    }
    let betas = json!({"anthropic_version": "v", "anthropic_beta": ["a", "b"]});
    assert_eq!(adapt("/model/c/invoke", &betas).unwrap().2["anthropic-beta"], "a,b");
}

#[test]
fn a_cache_point_is_kept_under_an_alias() {
    let content = json!([{"text": "The handbook."}, {"cachePoint": {"type": "default"}}]);
    let (_, body, _) =
        adapt("/model/alias/converse", &json!({"messages": [{"role": "user", "content": content}]})).unwrap();
    assert_eq!(body["messages"][0]["content"][0]["cache_control"], json!({"type": "ephemeral"}));
}

#[test]
fn what_would_be_lost_is_refused() {
    #[rustfmt::skip]
    let rows = [
        ("/model/m/converse", json!({"messages": [], "guardrailConfig": {"guardrailIdentifier": "g"}}), "guardrailConfig"),
        ("/model/llama/invoke", json!({"prompt": "a"}), "use Converse"),
        ("/model/titan-embed/invoke", json!({"inputText": "a", "normalize": false}), "normalized"),
        ("/v1beta/models/g:embedContent", json!({"content": {"parts": [{"inlineData": {}}]}}), "inlineData"),
        ("/openai/deployments/d/embeddings", json!([]), "not a JSON object"),
    ];
    for (path, body, cause) in rows {
        let error = adapt(path, &body).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_stream_becomes_bedrocks_frames() {
    let mut headers =
        HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"))]);
    let adapter = Adapter::of_path("/model/c/invoke-with-response-stream").unwrap();
    let mut response = adapter.response(StatusCode::OK, &mut headers).unwrap();
    let stop = "event: message_stop\ndata: {\"type\":\"message_stop\"}\n\n";
    let error = "event: error\ndata: {\"type\":\"error\",\"error\":{\"type\":\"rate_limit_error\",\"message\":\"slow\"}}\n\n";
    let frames =
        response.convert([": hi\n\nevent: ping\ndata: {}\n\n", stop, error].concat().into()).unwrap();
    let mut events = Vec::new();
    BedrockEvents::default().feed(&frames, &mut events).unwrap();
    let events = String::from_utf8(events).unwrap();
    assert!(
        events.starts_with(&format!("{stop}event: error")) && events.contains("rate_limit_error"),
        "{events}"
    );
}
