//! Whom a provider's 429s and rate limit headers affect. The responses follow the providers' rate limit guides.

use http::Request;
use hyper::body::Bytes;
use serde_json::{Value, json};
use tollgate_harness::formats::Format;
use tollgate_harness::manifest::{GATEWAY, anthropic, backend, openai, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

use super::providers::limits;
use super::{capacity, chat, consumers, manifest, of};

type Headers = &'static [(&'static str, &'static str)];

fn body(request: &Request<Bytes>) -> Value {
    serde_json::from_slice(request.body()).unwrap()
}

fn respond(status: u16, body: String, headers: Headers) -> Script {
    let mut script = Script::json(status, body);
    script.headers.extend(headers);
    script
}

fn served(format: Format, headers: Headers) -> Script {
    respond(200, format.response("ok"), headers)
}

fn throttled(message: &str, headers: Headers) -> Script {
    respond(429, json!({"error": {"type": "rate_limit_error", "message": message}}).to_string(), headers)
}

/// Starts a gateway that sends every model to the backend `main`.
async fn start(main: &str, resources: &str) -> Gateway {
    let routes = route("all", "", "  - {models: ['*'], backendRefs: [{name: main}]}\n");
    Gateway::start(&[GATEWAY, main, &routes, &consumers(), resources].concat()).await
}

#[tokio::test]
async fn a_429_for_the_fast_tier_holds_up_no_other_request() {
    for resources in [capacity("maxWait: 1s"), String::new()] {
        let main = Mock::start(|request| {
            if body(request)["speed"] == "fast" {
                throttled("", &[("retry-after", "50"), ("anthropic-fast-input-tokens-remaining", "0")])
            } else {
                served(Format::Messages, &[])
            }
        })
        .await;
        let spare = MockProvider::start(&[]).await;
        let backends = anthropic("main", &main.address.to_string()) + &anthropic("spare", &spare.address());
        let routes = route("all", "", &rule("m", "{name: main}, {name: spare, priority: 1}", ""));
        let gateway = Gateway::start(&[GATEWAY, &backends, &routes, &consumers(), &resources].concat()).await;

        gateway.send(&of("batch", TestRequest::messages("m").with("speed", "fast"))).await.expect(200);
        for _ in 0..3 {
            let standard = gateway.send(&of("chat", TestRequest::messages("m"))).await.expect(200);
            assert_eq!(gateway.logged(&standard).await["backend"], "default/main", "{resources}");
        }
    }
}

#[tokio::test]
async fn a_429_for_one_model_holds_up_no_other() {
    let main = Mock::start(|request| {
        if body(request)["model"] == "scarce" {
            throttled("", &[("retry-after", "50"), ("x-ratelimit-remaining-requests", "0")])
        } else {
            served(Format::Chat, &[])
        }
    })
    .await;
    let account = capacity("limits: {requestsPerMinute: 6000}, maxWait: 2s");
    let gateway = start(&openai("main", &main.address.to_string()), &account).await;
    for _ in 0..2 {
        gateway.send(&chat("batch").with("model", "scarce")).await.expect(429);
        gateway.send(&chat("batch")).await.expect(200);
    }
    assert_eq!(main.take_requests().len(), 3, "the paused model is asked once");
}

#[tokio::test]
async fn one_429_among_many_responses_holds_up_only_its_request() {
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = Gateway::start(&(manifest(&mock_provider) + &capacity("maxWait: 2s"))).await;
    for _ in 0..10 {
        gateway.send(&chat("batch")).await.expect(200);
    }
    gateway.send(&chat("batch").simulate("429:retry-after=50")).await.expect(429);
    gateway.send(&chat("batch")).await.expect(200);
}

#[tokio::test]
async fn a_limit_per_day_is_not_taken_for_one_per_minute() {
    const DAILY: Headers = &[
        ("x-ratelimit-limit-requests", "14400"),
        ("x-ratelimit-remaining-requests", "700"),
        ("x-ratelimit-reset-requests", "22h50m0s"),
        ("x-ratelimit-limit-tokens", "18000"),
        ("x-ratelimit-remaining-tokens", "17900"),
    ];
    let main = Mock::start(|_| served(Format::Chat, DAILY)).await;
    let gateway = start(&openai("main", &main.address.to_string()), &capacity("")).await;
    gateway.send(&chat("batch")).await.expect(200);
    assert_eq!(limits(&gateway).await, json!({"tokensPerMinute": 18_000}));
}

#[tokio::test]
async fn the_keys_of_one_organization_share_its_limit() {
    const FIRST: Headers = &[
        ("openai-organization", "first"),
        ("x-ratelimit-limit-requests", "600"),
        ("x-ratelimit-remaining-requests", "599"),
    ];
    const SECOND: Headers = &[
        ("openai-organization", "second"),
        ("x-ratelimit-limit-requests", "600"),
        ("x-ratelimit-remaining-requests", "599"),
    ];
    const KEYS: &str = "---
apiVersion: v1
kind: Secret
metadata: {name: main}
stringData: {apiKey: first-a, apiKey-2: first-b, apiKey-3: second-a}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {name: main}
spec:
  type: APIKey
  apiKey: {secretRef: {name: main}}
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: main}]
";
    let main = Mock::start(|request| {
        let is_first = request.headers()["authorization"].as_bytes().starts_with(b"Bearer first");
        served(Format::Chat, if is_first { FIRST } else { SECOND })
    })
    .await;
    let with_keys = backend("main", "{name: OpenAI}", &main.address.to_string()) + KEYS;
    let gateway = start(&with_keys, &capacity("")).await;
    until("the limit of two organizations", async || {
        gateway.send(&chat("batch")).await.expect(200);
        (limits(&gateway).await == json!({"requestsPerMinute": 1_200})).then_some(())
    })
    .await;
}

#[tokio::test]
async fn the_cap_that_a_budget_adds_fits_the_providers_limit() {
    const LIMIT: Headers =
        &[("x-ratelimit-limit-tokens", "30000"), ("x-ratelimit-remaining-tokens", "30000")];
    let main = Mock::start(|request| {
        if body(request)["max_completion_tokens"].as_u64() > Some(30_000) {
            throttled("Request too large for gpt-5.1 on tokens per min (TPM): Limit 30000", LIMIT)
        } else {
            served(Format::Chat, LIMIT)
        }
    })
    .await;
    let budget = "---\nkind: Budget\nmetadata: {name: daily}\nspec: {limit: 1 USD, window: {every: day}}\n";
    let gateway = start(&openai("main", &main.address.to_string()), budget).await;
    let request = chat("batch").with("model", "gpt-5.1");
    for _ in 0..2 {
        gateway.send(&request).await.expect(200);
    }
    assert_eq!(main.take_requests().len(), 3, "only the first request is sent twice");

    // A client's own cap is never lowered for this.
    gateway.send(&request.with("max_completion_tokens", 40_000)).await.expect(429);
}
