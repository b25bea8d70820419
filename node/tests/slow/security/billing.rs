//! Nothing that a client sends selects who is billed.

use tollgate_harness::{Gateway, TestRequest};

use super::{consumer, provider, routes, signed};

#[tokio::test]
async fn a_client_s_accounts_and_keys_do_not_reach_the_provider() {
    let provider = provider().await;
    let gateway = Gateway::start(&(routes(&provider) + &consumer("a", ""))).await;
    let query =
        "purpose=batch&$userProject=mine&%24quotaUser=mine&userproject=mine&key=mine&access_token=mine";
    for request in [TestRequest::chat("gpt"), TestRequest::get(&format!("/v1/files?{query}"))] {
        let headers = ["x-hf-bill-to", "openai-project", "x-litellm-api-key", "ocp-apim-subscription-key"];
        let request = headers.into_iter().fold(request, |request, name| request.header(name, "mine"));
        gateway.send(&signed("a", request)).await.expect(200);
    }
    let received = format!("{:?}", provider.take_requests());
    assert!(received.contains("purpose=batch") && !received.contains("mine"), "{received}");
}
