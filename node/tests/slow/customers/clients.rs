//! LiteLLM's Python client, and a client that is generated from the OpenAPI document.

use std::time::Duration;

use tollgate_harness::TestRequest;
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};

use super::{ADMIN, Shop, authorized};

async fn run_script(requirements: &str, name: &'static str) {
    let venv = match Venv::prepare(requirements) {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let shop = Shop::start(&["--litellm-api"]).await;
    let [client, admin] =
        [&shop.gateway.client, &shop.gateway.admin].map(|port| format!("http://{}", port.address));
    // The provider's stub needs this thread.
    let script = tokio::task::spawn_blocking(move || {
        let environment = &[("TEST_URL", &*client), ("TEST_ADMIN_URL", &admin), ("TEST_TOKEN", ADMIN)];
        venv.run(&Script { name, environment, timeout: Duration::from_mins(5) })
    });
    script.await.unwrap().unwrap_or_else(|output| panic!("{output}"));
}

#[tokio::test]
async fn litellms_client_manages_keys_users_and_teams() {
    run_script("litellm", "litellm_management.py").await;
}

#[tokio::test]
async fn a_generated_client_does_a_customers_whole_life() {
    run_script("openapi-client", "generated_client.py").await;
}

#[tokio::test]
async fn litellms_calls_and_its_header_are_off_by_default() {
    let shop = Shop::start(&[]).await;
    let response = shop.gateway.send(&TestRequest::chat("small")).await.expect(200);
    assert_eq!(response.header("x-litellm-response-cost"), None);
    let response = shop.gateway.send(&authorized(TestRequest::post("/key/generate", "{}"), ADMIN)).await;
    assert!(response.status >= 400 && shop.names("Consumer").await.is_empty(), "{response:?}");
}
