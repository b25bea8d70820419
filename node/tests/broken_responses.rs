//! Responses that break after they start. The client gets its protocol's error event or a broken connection, never
//! something that looks like a complete response.

use tollgate_harness::canned::{Canned, Then};
use tollgate_harness::client::Event;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse};

struct Fixture {
    mock_provider: MockProvider,
    gateway: Gateway,
}

async fn setup() -> Fixture {
    let mock_provider = MockProvider::start(&[]).await;
    let limits = "streamIdleTimeout: 500ms";
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &anthropic("anthropic", &mock_provider.address())
        + &route(
            "all",
            "",
            &(rule("gpt", "{name: openai}", limits)
                + &rule("claude", "{name: anthropic}", limits)
                + &rule("gpt-short", "{name: openai}", "timeouts: {request: 1s}")),
        );
    let gateway = Gateway::start(&manifest).await;
    Fixture { mock_provider, gateway }
}

/// Checks that a stream ended with its protocol's error event and with nothing else that ends streams.
#[track_caller]
fn assert_failed(response: &TestResponse, what: &str) -> Vec<Event> {
    assert_eq!((response.status, response.truncated), (200, false), "{what}: {response:?}");
    let events = response.events();
    let last = events.last().unwrap().json();
    assert!(last["error"]["message"].is_string(), "{what}: {response:?}");
    for end_marker in [
        "[DONE]",
        "message_stop",
        "response.completed",
        "\"finish_reason\":\"stop\"",
        "\"stop_reason\":\"end_turn\"",
    ] {
        assert!(!response.text().contains(end_marker), "{what}: {end_marker} in {response:?}");
    }
    events
}

#[tokio::test]
async fn streams_that_break_end_with_an_error_event() {
    let Fixture { gateway, mock_provider: _running } = setup().await;
    for how in ["reset@3", "cut@3", "stall@3", "error@3"] {
        for model in ["gpt", "claude"] {
            let what = format!("{how} {model}");
            let request = TestRequest::chat(model).streamed().simulate(how);
            let response = gateway.send(&request).await;
            let events = assert_failed(&response, &what);
            let text = |event: &Event| {
                let json = event.json();
                let delta = &json["choices"][0]["delta"]["content"];
                delta.as_str().is_some_and(|text| !text.is_empty())
            };
            assert_eq!(events.iter().filter(|event| text(event)).count(), 3, "{what}: {response:?}");

            let request = TestRequest::messages(model).streamed().simulate(how);
            let response = gateway.send(&request).await;
            let events = assert_failed(&response, &what);
            assert_eq!(events[0].name, "message_start", "{what}");
            let last = events.last().unwrap();
            assert_eq!((&*last.name, &last.json()["type"]), ("error", &"error".into()), "{what}");
            let text = |event: &&Event| event.name == "content_block_delta";
            assert_eq!(events.iter().filter(text).count(), 3, "{what}: {response:?}");
        }
        let completions =
            TestRequest::post("/v1/completions", r#"{"model": "gpt", "prompt": "x", "stream": true}"#);
        assert_failed(&gateway.send(&completions.simulate(how)).await, how);
    }
}

#[tokio::test]
async fn broken_responses_api_streams_end_with_an_error_event() {
    let Fixture { gateway, mock_provider: _running } = setup().await;
    let request = TestRequest::post("/v1/responses", r#"{"model": "gpt", "input": "x", "stream": true}"#);
    for how in ["reset@3", "cut@3", "stall@3", "error@3"] {
        let response = gateway.send(&request.clone().simulate(how)).await;
        assert_eq!((response.status, response.truncated), (200, false), "{how}: {response:?}");
        assert!(!response.text().contains("response.completed"), "{how}");
        let last = response.events().pop().unwrap();
        assert!(["error", "response.failed"].contains(&&*last.name), "{how}: {last:?}");
    }
}

#[tokio::test]
async fn garbage_is_passed_on_as_it_is_and_never_translated() {
    let Fixture { gateway, mock_provider: _running } = setup().await;
    for (request, own) in [
        (TestRequest::chat("gpt"), true),
        (TestRequest::chat("claude"), false),
        (TestRequest::messages("claude"), true),
        (TestRequest::messages("gpt"), false),
    ] {
        let response = gateway.send(&request.streamed().simulate("garbage@3")).await;
        if own {
            assert!(response.text().contains("data: {\"simulated\": \"garbage\n\n"), "{response:?}");
        } else {
            assert_failed(&response, "garbage@3");
        }
    }
}

/// A non-streaming response is buffered until it is complete, so the gateway can still return an error status.
#[tokio::test]
async fn a_broken_non_streaming_response_returns_502() {
    let Fixture { gateway, mock_provider } = setup().await;
    for how in ["reset@0", "cut@0"] {
        mock_provider.play("").await;
        for request in [
            TestRequest::chat("gpt"),
            TestRequest::messages("claude"),
            TestRequest::chat("claude"),
            TestRequest::messages("gpt"),
        ] {
            gateway.send(&request.simulate(how)).await.expect(502);
        }
        assert_eq!(
            (mock_provider.request_count("gpt").await, mock_provider.request_count("claude").await),
            (4, 4),
            "each twice"
        );
    }
}

/// The same without a `Content-Length`: the response breaks between two chunks.
#[tokio::test]
async fn a_broken_chunked_response_returns_502() {
    const HALF: &str = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n5\r\n{\"a\":\r\n";
    let upstream = Canned::start(HALF, Then::Close).await;
    let manifest = GATEWAY.to_owned()
        + &openai("one", &upstream.address)
        + &route("all", "", &rule("gpt", "{name: one}", ""));
    let gateway = Gateway::start(&manifest).await;
    let response = gateway.send(&TestRequest::chat("gpt")).await.expect(502);
    assert_eq!(gateway.logged(&response).await["end"], "broken_answer");
}

/// The rule's request timeout also applies to a stream that keeps producing output.
#[tokio::test]
async fn a_stream_that_takes_too_long() {
    let Fixture { gateway, mock_provider: _running } = setup().await;
    for request in
        [TestRequest::chat("gpt-short"), TestRequest::messages("gpt-short").with("max_tokens", 500)]
    {
        let started = std::time::Instant::now();
        let request = request.streamed().simulate("tokens=400,slow=20ms");
        assert_failed(&gateway.send(&request).await, "too long");
        let took = started.elapsed().as_millis();
        assert!(took >= 950, "{took} ms");
    }
}
