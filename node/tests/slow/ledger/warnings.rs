//! When the 100 % warning is sent, and how warnings are signed.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use ring::hmac;
use serde_json::{Value, json};

use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::stub::{StubRequest, StubServer};
use tollgate_harness::{Gateway, TestRequest, until};

const SECRET: [u8; 32] = [7; 32];
const BUDGET: &str = "---
kind: Budget
metadata: {name: words}
spec: {per: [\"header:x-team\"], unit: inputTokens, limit: 1M, window: {lifetime: true}, overrides: [
  {for: {\"header:x-team\": once}, limit: 10k}, {for: {\"header:x-team\": often}, limit: 10k}]}
";

/// A provider that reports the input tokens that the prompt's first word names, and a gateway that warns `hook`.
async fn start(hook: &StubServer, secret: (&str, &str)) -> (Gateway, StubServer) {
    let provider = StubServer::start(|request| {
        let body: Value = serde_json::from_str(&request.body).unwrap();
        let tokens: u64 =
            body["messages"][0]["content"].as_str().unwrap().split(' ').next().unwrap().parse().unwrap();
        let mut response: Value = serde_json::from_str(&tollgate_harness::stub::chat()).unwrap();
        response["usage"] =
            json!({"prompt_tokens": tokens, "completion_tokens": 1, "total_tokens": tokens + 1});
        (200, response.to_string())
    })
    .await;
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &provider.address.to_string())
        + &route("all", "", &rule("gpt-5", "{name: openai}", ""))
        + BUDGET;
    let variables = &[("TOLLGATE_BUDGET_WEBHOOK", &*hook.url()), secret];
    let arguments = &["--admission-wait", "5000"];
    (Gateway::with(Settings { manifest: &manifest, arguments, variables }).await, provider)
}

async fn say(gateway: &Gateway, team: &str, tokens: usize) -> u16 {
    let messages = json!([{"role": "user", "content": format!("{tokens}{}", " word".repeat(tokens - 10))}]);
    gateway.send(&TestRequest::chat("gpt-5").with("messages", messages).header("x-team", team)).await.status
}

pub(crate) async fn hook() -> (StubServer, Arc<Mutex<Vec<StubRequest>>>) {
    let requests = Arc::new(Mutex::new(Vec::new()));
    let kept = Arc::clone(&requests);
    let server = StubServer::start(move |request| {
        kept.lock().push(request.clone());
        (200, "{}".to_owned())
    });
    (server.await, requests)
}

fn assert_signed(request: &StubRequest) {
    let [id, timestamp, signature] =
        ["id", "timestamp", "signature"].map(|name| request.header(&format!("webhook-{name}")).unwrap());
    let content = format!("{id}.{timestamp}.{}", request.body);
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &SECRET), content.as_bytes());
    assert_eq!(signature, format!("v1,{}", STANDARD.encode(tag)));
    assert_eq!(serde_json::from_str::<Value>(&request.body).unwrap()["id"], id);
    assert_eq!(timestamp.len(), 10, "seconds");
}

#[tokio::test]
async fn the_real_end_of_a_budget_is_reported_and_signed() {
    let (server, requests) = hook().await;
    let secret = format!("whsec_{}", STANDARD.encode(SECRET));
    let (gateway, _provider) = start(&server, ("TOLLGATE_BUDGET_WEBHOOK_SECRET", &secret)).await;
    let spent_at_100 = |team: &str| -> Vec<u64> {
        let bodies: Vec<Value> =
            requests.lock().iter().map(|one| serde_json::from_str(&one.body).unwrap()).collect();
        let full = bodies
            .iter()
            .filter(|one| one["percent"] == 100 && one["for"] == format!("header:x-team={team}"));
        full.inspect(|one| assert_eq!(one["allowed"], 10_000))
            .map(|one| one["spent"].as_u64().unwrap())
            .collect()
    };
    for (team, long_prompts) in [("once", 1), ("often", 3)] {
        assert_eq!(say(&gateway, team, 8_200).await, 200);
        for _ in 0..long_prompts {
            assert_eq!(say(&gateway, team, 5_000).await, 429);
        }
    }
    until("the warning of a bucket that refuses everything", async || {
        (spent_at_100("often") == [8_200]).then_some(())
    })
    .await;
    for (team, early) in [("once", 0), ("often", 1)] {
        until("the end", async || (say(&gateway, team, 100).await == 429).then_some(())).await;
        let spent = until("its warning", async || spent_at_100(team).get(early).copied()).await;
        assert!(spent > 9_500, "{team}: {spent}");
    }
    requests.lock().iter().for_each(assert_signed);
}

#[tokio::test]
async fn the_secret_can_be_in_a_file() {
    let (server, requests) = hook().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("whsec_{}\n", STANDARD.encode(SECRET))).unwrap();
    let (gateway, _provider) =
        start(&server, ("TOLLGATE_BUDGET_WEBHOOK_SECRET_FILE", file.path().to_str().unwrap())).await;
    assert_eq!(say(&gateway, "once", 6_000).await, 200);
    assert_signed(&until("a warning", async || requests.lock().first().cloned()).await);
}
