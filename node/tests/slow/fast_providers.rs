//! Strict budgets with providers that generate faster than a node can extend its lease or cancel the request.

use serde_json::Value;
use tokio::task::JoinSet;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule, stoppable};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

/// It has no hidden reasoning and stops on disconnect, so its reservations grow.
const MODEL: &str = "gpt-4.1";

fn manifest(mock_provider: &MockProvider, unit: &str, limit: u64) -> String {
    GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", &rule(MODEL, "{name: openai}", ""))
        + &format!(
            "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: all}}\nspec: \
             {{unit: {unit}, limit: {limit}, window: {{lifetime: true}}, enforcement: strict}}\n"
        )
}

#[tokio::test]
async fn the_limit_is_never_exceeded() {
    const LIMIT: u64 = 1_000;
    #[rustfmt::skip]
    let rows = [
        // tokens a second, streamed, max written, why
        ("0",    true,  Some(LIMIT),       "all at once, as a provider does that thinks first, or a proxy that buffers"),
        ("0",    false, Some(LIMIT),       "the same, gathered"),
        // At this rate, what the provider writes until the cancellation arrives depends on the machine's speed.
        ("1000", false, None,              "estimated usage also stays within the limit"),
        ("50",   false, Some(LIMIT + 100), "the provider is cancelled at the limit"),
    ];
    let mut exceeded = Vec::new();
    for (rate, streamed, max_written, why) in rows {
        let mock_provider = MockProvider::start(&["--rate", rate, "--tokens", "20000"]).await;
        let gateway = Gateway::start(&manifest(&mock_provider, "outputTokens", LIMIT)).await;
        let request = TestRequest::chat(MODEL).with("stream", streamed);
        until("the budget to be used up", async || {
            (gateway.send(&request).await.status == 429).then_some(())
        })
        .await;
        let written = mock_provider.total().await["output_tokens"].as_u64().unwrap();
        let recorded = gateway.ledger_row(MODEL, 1).await["usage"]["output"].as_u64().unwrap();
        if max_written.is_some_and(|max| written > max) || recorded > LIMIT {
            exceeded.push(format!("{why}: {written} written, {recorded} booked"));
        }
    }
    assert!(exceeded.is_empty(), "of {LIMIT}: {exceeded:#?}");
}

/// A grant is in the replica before it is in the wallet, and leaves the wallet before its request has it. A response
/// rarely polls in between, so this repeats with many buckets.
#[tokio::test]
async fn no_response_is_truncated_while_the_last_grant_is_in_transit() {
    let mock_provider = MockProvider::start(&["--rate", "0", "--tokens", "20000"]).await;
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", "  - {backendRefs: [{name: openai}]}\n")
        + &stoppable("*")
        + "---\nkind: Budget\nmetadata: {name: each}\n\
           spec: {per: [model], unit: outputTokens, limit: 1000, window: {lifetime: true}}\n";
    let gateway = Gateway::start(&manifest).await;
    for number in 0..100 {
        let request = TestRequest::chat(&format!("model-{number}")).with("stream", number % 2 == 0);
        gateway.send(&request).await.expect(200);
        let second = gateway.send(&request).await;
        assert_eq!(second.status, 429, "model-{number} was charged less than the provider's 1,000 tokens");
    }
}

#[tokio::test]
async fn no_response_is_truncated_during_lease_renewal() {
    // Together they take less than a third of the budget.
    const REQUESTS: usize = 30;
    let mock_provider =
        MockProvider::start(&["--rate", "1000", "--chunk-tokens", "4", "--tokens", "600"]).await;
    let cluster = Cluster::start(3, &manifest(&mock_provider, "totalTokens", 60_000)).await;
    let clients: Vec<_> = cluster.running().map(|node| node.client).collect();
    for client in &clients {
        let models = TestRequest::get("/v1/models");
        until("every node to serve", async || (client.send(&models).await.status == 200).then_some(())).await;
    }
    let mut sent = JoinSet::new();
    for number in 0..REQUESTS {
        let client = clients[number % clients.len()];
        sent.spawn(async move { client.send(&TestRequest::chat(MODEL).streamed()).await.expect(200) });
    }
    let responses = sent.join_all().await;
    let reason = |response: &tollgate_harness::TestResponse| {
        let events = response.events();
        let chunks =
            events.iter().filter(|event| event.data != "[DONE]").map(tollgate_harness::client::Event::json);
        chunks.map(|chunk| chunk["choices"][0]["finish_reason"].clone()).find(Value::is_string)
    };
    let cut = responses.iter().filter(|response| reason(response) != Some("stop".into())).count();
    assert_eq!(cut, 0, "of {REQUESTS}");
}
