//! The signs by which the clients of each API tell an exhausted budget from a limit that is worth waiting for.

use serde_json::{Value, json};
use tollgate_harness::manifest::{GATEWAY, openai, route};
use tollgate_harness::stub::{StubServer, chat};
use tollgate_harness::{Gateway, TestRequest, TestResponse, until};

/// Each model has a budget of its own. `spent` and `paid` never refill, and `brief` refills within a minute.
async fn start() -> (Gateway, StubServer) {
    let upstream = StubServer::start(|_| (200, chat())).await;
    let budget = |model: &str, spec: &str| {
        format!(
            "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: {model}}}\n\
             spec: {{match: {{models: [{model}]}}, {spec}}}\n"
        )
    };
    let manifest = GATEWAY.to_owned()
        + &openai("one", &upstream.address.to_string())
        + &route("all", "", "\n  - {backendRefs: [{name: one}]}\n")
        + &budget("spent", "unit: requests, limit: 1, window: {lifetime: true}")
        + &budget("paid", "unit: requests, limit: 1, window: {lifetime: true}, refusalStatus: 402")
        + &budget("brief", "unit: requests, limit: 1, window: {rolling: 59s}, refusalStatus: 402")
        + &budget("both", "unit: requests, limit: 1, window: {rolling: 59s}")
        + &budget("both", "unit: requests, limit: 1, window: {lifetime: true}, refusalStatus: 402")
            .replace("name: both", "name: later")
        + &budget("small", "unit: totalTokens, limit: 500, window: {lifetime: true}, refusalStatus: 402");
    let gateway = Gateway::start(&manifest).await;
    for model in ["spent", "paid", "brief", "both"] {
        until("a response", async || {
            (gateway.send(&TestRequest::chat(model)).await.status == 200).then_some(())
        })
        .await;
    }
    (gateway, upstream)
}

fn request(api: &str, model: &str) -> TestRequest {
    let post = |path: String, body: Value| TestRequest::post(&path, body.to_string());
    let content = json!({"role": "user", "parts": [{"text": "Hi"}]});
    match api {
        "openai" => TestRequest::chat(model),
        "anthropic" => TestRequest::messages(model),
        "gemini" => post(format!("/v1beta/models/{model}:generateContent"), json!({"contents": [content]})),
        "embed" => post(format!("/v1beta/models/{model}:embedContent"), json!({"content": content})),
        _ => post(
            format!("/model/{model}/converse"),
            json!({"messages": [{"role": "user", "content": [{"text": "Hi"}]}]}),
        ),
    }
}

/// A header, or a member of the body if `name` is a JSON pointer.
fn sign(response: &TestResponse, name: &str) -> String {
    let in_body = || Some(response.json().pointer(name)?.as_str()?.to_owned());
    (if name.starts_with('/') { in_body() } else { response.header(name).map(str::to_owned) })
        .unwrap_or_default()
}

#[tokio::test]
async fn each_api_gets_its_own_sign() {
    let (gateway, _upstream) = start().await;
    #[rustfmt::skip]
    let rows = [
        // API        model    status  where                                   sign
        ("openai",    "spent", 429,    "/error/code",                          "insufficient_quota"),
        ("openai",    "paid",  402,    "/error/code",                          "insufficient_quota"),
        ("openai",    "brief", 429,    "/error/code",                          "rate_limit_exceeded"),
        ("anthropic", "spent", 429,    "/error/type",                          "rate_limit_error"),
        ("anthropic", "spent", 429,    "/error/details/error_code",            "enforced_spend_limit_reached"),
        ("anthropic", "paid",  402,    "/error/type",                          "billing_error"),
        ("anthropic", "brief", 429,    "/error/details/error_code",            ""),
        ("gemini",    "spent", 429,    "/error/details/0/violations/0/quotaId", "default/spent"),
        ("gemini",    "spent", 429,    "/error/details/1/retryDelay",          "86400s"),
        ("gemini",    "paid",  402,    "/error/status",                        "FAILED_PRECONDITION"),
        ("embed",     "spent", 429,    "/error/details/1/retryDelay",          "86400s"),
        ("bedrock",   "spent", 429,    "x-amzn-errortype",                     "ServiceQuotaExceededException"),
        ("bedrock",   "paid",  402,    "x-amzn-errortype",                     "ServiceQuotaExceededException"),
        ("bedrock",   "brief", 429,    "x-amzn-errortype",                     "ThrottlingException"),
    ];
    for (api, model, status, name, expected) in rows {
        let response = gateway.send(&request(api, model)).await;
        assert!(
            response.status == status && sign(&response, name) == expected,
            "{api} {model}: {response:?}"
        );
        assert_eq!(response.header("retry-after").is_some(), model == "brief", "{api} {model}");
        assert_eq!(response.header("x-should-retry").is_some(), model != "brief", "{api} {model}");
    }
    let brief = gateway.send(&request("gemini", "brief")).await.expect(429);
    assert_eq!(sign(&brief, "/error/details/1/retryDelay"), sign(&brief, "retry-after") + "s");
}

#[tokio::test]
async fn a_402_has_no_amount_that_looks_like_a_status() {
    let (gateway, _upstream) = start().await;
    let response = gateway
        .send(
            &TestRequest::chat("small")
                .with("messages", json!([{"role": "user", "content": "word ".repeat(2_000)}])),
        )
        .await
        .expect(402);
    assert!(!response.text().contains(char::is_numeric), "{response:?}");
    assert_eq!(response.header("x-tollgate-budget-limit"), Some("500"));
}

#[tokio::test]
async fn a_rate_limit_does_not_hide_a_spent_budget() {
    let (gateway, _upstream) = start().await;
    let is_final = async || {
        let response = gateway.send(&TestRequest::chat("both")).await;
        (response.status != 429).then_some(response)
    };
    // The rate limit refills after 59 s, which is later than this gives up.
    let response = until("the spend is reported", is_final).await.expect(402);
    assert!(response.text().contains("default/later"), "{response:?}");
}
