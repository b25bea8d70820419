//! A node that runs out of operating system resources recovers when they are available again.

use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

/// Without free file descriptors, no connection can be accepted. Waiting clients are served afterwards, on both
/// listeners.
#[tokio::test]
async fn accepting_resumes_after_file_descriptor_exhaustion() {
    let mock_provider = MockProvider::start(&[]).await;
    let manifest = GATEWAY.to_owned()
        + &openai("one", &mock_provider.address())
        + &route("all", "", &rule("gpt", "{name: one}", ""));
    let gateway = Gateway::start(&manifest).await;
    gateway.send(&TestRequest::chat("gpt")).await.expect(200);

    gateway.process.limit_files(1);
    let client = gateway.client;
    let admin = gateway.admin;
    let waiting = [
        tokio::spawn(async move { client.send(&TestRequest::get("/v1/models")).await }),
        tokio::spawn(async move { admin.send(&TestRequest::get("/readyz")).await }),
    ];
    until("the admin listener to run out of descriptors", async || {
        gateway.process.output().contains("could not accept a connection").then_some(())
    })
    .await;
    assert!(waiting.iter().all(|one| !one.is_finished()));

    gateway.process.limit_files(1_024);
    for one in waiting {
        one.await.expect("it does not panic").expect(200);
    }
    gateway.send(&TestRequest::chat("gpt")).await.expect(200);
}
