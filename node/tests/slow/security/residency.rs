//! A limited consumer's content never reaches another backend of the same rule. `matrix` has the rules without any.

use serde_json::json;
use tollgate_harness::manifest::{GATEWAY, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::request::form;
use tollgate_harness::{Gateway, TestRequest, until};

use super::{consumer, provider, signed};

fn manifest(us: &Mock, eu: &Mock, limits: &str) -> String {
    let backend = |name: &str, labels: &str, mock: &Mock| {
        format!(
            "---\nkind: AIServiceBackend\nmetadata: {{name: {name}, labels: {{{labels}}}}}\nspec: {{url: 'http://{}/v1', apiKey: k}}\n",
            mock.address
        )
    };
    GATEWAY.to_owned()
        + &backend("us", "region: us-east, retention: zero", us)
        + &backend("eu", "region: eu-west, retention: zero", eu)
        + &route("all", "", &rule("gpt", "{name: us, priority: 0}, {name: eu, priority: 1}", ""))
        + &consumer("app", &format!("limitedTo: {{{limits}}}"))
}

fn upload() -> TestRequest {
    signed("app", form("/v1/files", &[("purpose", "user_data")], ("file", b"salaries")))
}

#[tokio::test]
async fn every_call_goes_to_the_allowed_backend() {
    for limits in ["backends: [eu]", "backendLabels: {region: 'eu-*', retention: zero}"] {
        let us = provider().await;
        let eu = provider().await;
        let gateway = Gateway::start(&manifest(&us, &eu, limits)).await;
        let count = TestRequest::post(
            "/v1/responses/input_tokens",
            json!({"model": "gpt", "input": "Hi"}).to_string(),
        );
        for request in [TestRequest::chat("gpt"), count, TestRequest::get("/v1/files")] {
            gateway.send(&signed("app", request)).await;
        }
        gateway.send(&upload()).await.expect(200);
        assert_eq!((us.take_requests().len(), eu.take_requests().len()), (0, 4), "{limits}");
    }
}

#[tokio::test]
async fn failover_stays_within_the_limit() {
    let us = provider().await;
    let eu = Mock::start(|_| Script::json(503, "{}")).await;
    let gateway = Gateway::start(&manifest(&us, &eu, "backends: [eu]")).await;
    for _ in 0..8 {
        gateway.send(&signed("app", TestRequest::chat("gpt"))).await.expect(503);
    }
    assert_eq!(us.take_requests().len(), 0, "not even once the circuit breaker is open");
}

#[tokio::test]
async fn an_object_at_a_forbidden_backend_is_refused_with_the_reason() {
    let us = provider().await;
    let eu = provider().await;
    let gateway = Gateway::start(&manifest(&us, &eu, "")).await;
    let id = gateway.send(&upload()).await.expect(200).json()["id"].as_str().unwrap().to_owned();
    std::fs::write(gateway.file(), manifest(&us, &eu, "backends: [eu]")).unwrap();
    let read = signed("app", TestRequest::get(&format!("/v1/files/{id}")));
    until("the limit", async || (gateway.send(&read).await.status == 403).then_some(())).await;
    us.take_requests();

    let content = json!([{"role": "user", "content": [{"type": "input_file", "file_id": id}]}]);
    let chat = signed("app", TestRequest::responses("gpt").with("input", content));
    for request in [read, chat] {
        let response = gateway.send(&request).await.expect(403);
        assert!(response.text().contains("limitedTo.backends"), "{}", response.text());
    }
    assert_eq!((us.take_requests().len(), eu.take_requests().len()), (0, 0));
}
