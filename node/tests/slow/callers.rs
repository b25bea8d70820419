//! What callers are told about their budgets, and what `explain` predicts for them.

use serde_json::{Value, json};

use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, price_list, route, rule};
use tollgate_harness::stub::StubServer;
use tollgate_harness::tokens::{key_pair, keys, token};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

const RESOURCES: &str = include_str!("callers.yaml");

struct Setup {
    gateway: Gateway,
    /// The tokens of the Consumer `tina`, of a subject without a Consumer, and a forged one.
    tokens: [String; 3],
    _servers: (MockProvider, StubServer),
}

async fn start() -> Setup {
    let mock_provider = MockProvider::start(&[]).await;
    let pair = key_pair();
    let set = keys(&pair).to_string();
    let issuer = StubServer::start(move |_| (200, set.clone())).await;
    let plain = ["gpt", "other", "unpriced", "tokens", "listed", "dry", "tiny", "shadow"];
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &openai("cheap", &mock_provider.address())
        + &plain.map(|name| route(name, "", &rule(name, "{name: openai}", ""))).concat()
        + &route("cheaper", "", &rule("cheaper", "{name: openai}, {name: cheap, priority: 1}", ""))
        + &route("weightless", "", &rule("weightless", "{name: openai, weight: 0}", ""))
        + &price_list(
            "own",
            r#"{models: [gpt], perMillionTokens: {input: "1000", output: "1000"}, maxOutputTokens: 100}"#,
        )
        + &RESOURCES.replace("ISSUER", &issuer.url());
    let arguments = &["--admission-wait", "5000"];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    let claims = |subject| json!({"iss": "https://id.test", "sub": subject, "exp": 4_000_000_000_u64});
    let tokens = [
        token(&pair, "1", &claims("t1")),
        token(&pair, "1", &claims("x1")),
        token(&key_pair(), "1", &claims("t1")),
    ];
    Setup { gateway, tokens, _servers: (mock_provider, issuer) }
}

fn with_key(request: TestRequest, key: &str) -> TestRequest {
    if key.is_empty() { request } else { request.header("authorization", &format!("Bearer {key}")) }
}

async fn key_info(gateway: &Gateway, key: &str, query: &str) -> Value {
    gateway.send(&with_key(TestRequest::get(&format!("/key/info{query}")), key)).await.expect(200).json()
}

fn bucket<'v>(info: &'v Value, budget: &str) -> &'v Value {
    info["budgets"].as_array().unwrap().iter().find(|one| one["budget"] == budget).unwrap_or(&Value::Null)
}

#[tokio::test]
async fn callers_read_their_own_limits_and_spend() {
    let Setup { gateway, tokens: [tina, stranger, forged], _servers } = start().await;
    gateway.send(&with_key(TestRequest::chat("gpt"), "sk-bob")).await.expect(200);
    let mut spent = 0.0;
    for _ in 0..3 {
        let response = gateway.send(&with_key(TestRequest::chat("gpt"), "sk-alice")).await.expect(200);
        let number = |name: &str| response.header(name).unwrap().parse::<f64>().unwrap();
        spent += number("x-tollgate-cost-usd");
        let texts = ["", "-unit", "-limit"].map(|name| response.header(&format!("x-tollgate-budget{name}")));
        assert_eq!(texts, [Some("default/money"), Some("USD"), Some("200.00")]);
        assert!((number("x-tollgate-budget-remaining") + spent - 200.0).abs() < 1e-9, "{response:?}");
        assert!(number("x-tollgate-budget-reset") <= 366.0 * 86_400.0);

        let info = key_info(&gateway, "sk-alice", "").await;
        let money = bucket(&info, "default/money");
        assert_eq!(
            json!([info["consumer"], info["key"], money["for"], money["limit"]]),
            json!(["default/alice", "k", "team=search", 200.0])
        );
        assert!((money["spent"].as_f64().unwrap() - spent).abs() < 1e-9, "{info}");
        assert!((money["left"].as_f64().unwrap() + spent - 200.0).abs() < 1e-9, "{info}");
        assert!(money["resets_at"].as_str().unwrap().ends_with("-01-01T00:00:00Z"), "{info}");
        assert!(!["bob", "chat"].iter().any(|word| info.to_string().contains(word)), "{info}");
    }
    assert_eq!(bucket(&key_info(&gateway, "sk-bob", "").await, "default/bobs")["spent"], 1);
    assert!(bucket(&key_info(&gateway, "sk-alice", "?model=other").await, "default/money").is_null());
    assert!(
        bucket(&key_info(&gateway, "sk-narrow", "").await, "default/money").is_null(),
        "it may not use gpt"
    );

    let info = key_info(&gateway, &tina, "").await;
    assert_eq!(
        json!([info["consumer"], bucket(&info, "default/money")["left"]]),
        json!(["default/tina", 100.0])
    );
    gateway.send(&with_key(TestRequest::chat("tokens"), &stranger)).await.expect(200);
    let info = key_info(&gateway, &stranger, "").await;
    let want = json!([{"budget": "default/subjects", "for": "user=x1", "models": ["tokens"], "unit": "requests",
        "is_enforced": true, "limit": 50, "spent": 1, "left": 49, "resets_at": null}]);
    assert_eq!(info["budgets"], want);
    for key in ["", "sk-nobody", "sk-expired", &forged] {
        gateway.send(&with_key(TestRequest::get("/v1/key/info"), key)).await.expect(401);
    }
}

#[tokio::test]
async fn what_other_nodes_have_leased_is_left() {
    let mock_provider = MockProvider::start(&[]).await;
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", &rule("gpt", "{name: openai}", ""))
        + "---\nkind: Budget\nmetadata: {name: all}\nspec: {unit: requests, limit: 100000, window: {lifetime: true}}\n";
    let cluster = tollgate_harness::cluster::Cluster::start(3, &manifest).await;
    for (index, node) in (0..).zip(cluster.running()) {
        until("the spend of the other nodes", async || {
            let info = node.send(&TestRequest::get("/key/info")).await.expect(200).json();
            (info["budgets"][0]["left"] == 100_000 - index).then_some(())
        })
        .await;
        let response = node.client.send_with_retries(&TestRequest::chat("gpt")).await.expect(200);
        for name in ["x-tollgate-budget-remaining", "x-ratelimit-remaining-requests"] {
            assert_eq!(response.header(name), Some(&*(99_999 - index).to_string()), "{name}");
        }
    }
}

/// Compares a real call with its explanation, for each way to specify the caller.
async fn compare(gateway: &Gateway, (model, secret, name, consumer, status): (&str, &str, &str, &str, u16)) {
    let real = gateway.send(&with_key(TestRequest::chat(model), secret)).await.expect(status);
    let refusal = json!([status, gateway.logged(&real).await["end"]]);
    let callers = [("key", secret), ("key", name), ("consumer", consumer)];
    for (index, (field, caller)) in
        callers.into_iter().enumerate().filter(|(at, one)| *at == 0 || !one.1.is_empty())
    {
        let body = json!({"model": model, field: (!caller.is_empty()).then_some(caller)});
        let told =
            gateway.admin.send(&TestRequest::post("/v1/explain", body.to_string())).await.expect(200).json();
        assert_eq!(told["refused"].is_null(), status == 200, "{body}: {told}");
        assert_eq!(told["status"].as_u64().unwrap_or(200), u64::from(status), "{body}: {told}");
        // A consumer without keys has no real call to compare the reason with.
        if status != 200 && (index == 0 || !secret.is_empty()) {
            assert_eq!(json!([told["status"], told["reason"]]), refusal, "{body}");
        }
    }
}

#[tokio::test]
async fn explain_agrees_with_real_calls() {
    let Setup { gateway, tokens: [tina, stranger, forged], _servers } = start().await;
    gateway.send(&with_key(TestRequest::chat("dry"), "sk-alice")).await.expect(200);
    #[rustfmt::skip]
    let rows = [
        // model       secret         key's name     consumer   status
        ("gpt",        "sk-alice",    "alice/k",     "alice",   200),
        ("gpt",        "",            "",            "",        401),
        ("gpt",        "sk-nobody",   "",            "",        401),
        ("gpt",        "sk-expired",  "expired/k",   "expired", 401),
        ("gpt",        "",            "",            "keyless", 401),
        ("gpt",        "sk-narrow",   "narrow/k",    "narrow",  403),
        ("other",      "sk-narrow",   "narrow/k",    "narrow",  200),
        ("gpt",        "sk-alice-2",  "alice/other", "",        403),
        ("absent",     "sk-alice",    "alice/k",     "alice",   404),
        ("absent",     "",            "",            "",        401),
        ("gpt",        &tina,         "",            "tina",    200),
        ("gpt",        &stranger,     "",            "",        401),
        ("tokens",     &tina,         "",            "tina",    200),
        ("tokens",     &stranger,     "",            "",        200),
        ("tokens",     &forged,       "",            "",        401),
        ("tokens",     "",            "",            "",        401),
        ("tokens",     "sk-alice",    "alice/k",     "alice",   401),
        ("listed",     "sk-carol",    "",            "",        200),
        ("listed",     "sk-bob",      "bob/k",       "bob",     200),
        ("listed",     "sk-alice",    "alice/k",     "alice",   401),
        ("dry",        "sk-alice",    "alice/k",     "alice",   429),
        ("tiny",       "sk-alice",    "alice/k",     "alice",   429),
        ("unpriced",   "sk-alice",    "alice/k",     "alice",   403),
        ("shadow",     "sk-alice",    "alice/k",     "alice",   200),
        ("cheaper",    "sk-alice",    "alice/k",     "alice",   200),
        ("weightless", "sk-alice",    "alice/k",     "alice",   500),
    ];
    for row in rows {
        compare(&gateway, row).await;
    }
    let served = rows.iter().filter(|row| row.0 == "other").count();
    assert_eq!(
        bucket(&key_info(&gateway, "sk-narrow", "").await, "default/others")["spent"],
        served,
        "explain is free"
    );

    std::fs::write(
        gateway.file(),
        std::fs::read_to_string(gateway.file()).unwrap().replace("key: sk-narrow", "key: sk-new"),
    )
    .unwrap();
    until("the key's removal", async || {
        (gateway.send(&with_key(TestRequest::chat("other"), "sk-narrow")).await.status == 401).then_some(())
    })
    .await;
    compare(&gateway, ("other", "sk-narrow", "", "", 401)).await;
}
