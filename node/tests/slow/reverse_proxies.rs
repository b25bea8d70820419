//! What a reverse proxy in front of the gateway is told.

use serde_json::json;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::mock::{Framing, Mock, Script};
use tollgate_harness::{Gateway, MockProvider, TestRequest};

#[tokio::test]
async fn every_kind_of_stream_disables_buffering() {
    let mock_provider = MockProvider::start(&[]).await;
    let audio = Mock::start(|_| Script {
        headers: vec![("content-type", "audio/mpeg")],
        framing: Framing::Chunked,
        ..Script::json(200, "sound")
    })
    .await;
    let backends = openai("one", &mock_provider.address())
        + &anthropic("two", &mock_provider.address())
        + &openai("audio", &audio.address.to_string());
    let rules = rule("gpt", "{name: one}", "")
        + &rule("claude", "{name: two}", "")
        + &rule("tts", "{name: audio}", "");
    let gateway = Gateway::start(&[GATEWAY, &backends, &route("all", "", &rules)].concat()).await;
    let contents = json!({"contents": [{"parts": [{"text": "Hi"}]}]}).to_string();
    let messages = json!({"messages": [{"role": "user", "content": [{"text": "Hi"}]}]}).to_string();
    let speech = json!({"model": "tts", "input": "Hi", "voice": "alloy"}).to_string();
    for (request, expected) in [
        (TestRequest::chat("gpt").streamed(), Some("no")),
        (TestRequest::messages("claude").streamed(), Some("no")),
        (TestRequest::responses("claude").streamed(), Some("no")),
        (TestRequest::post("/v1beta/models/gpt:streamGenerateContent", contents), Some("no")),
        (TestRequest::post("/model/claude/converse-stream", messages), Some("no")),
        (TestRequest::post("/v1/audio/speech", speech), Some("no")),
        (TestRequest::chat("gpt"), None),
    ] {
        let response = gateway.send(&request).await.expect(200);
        assert_eq!(response.header("x-accel-buffering"), expected, "{request:?}");
    }
}
