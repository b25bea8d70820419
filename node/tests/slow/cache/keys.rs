//! What an entry's key covers: one change at a time never gets the old answer.

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tollgate_harness::formats::Format;
use tollgate_harness::{Gateway, TestRequest};

use super::{Provider, ask, chat, reload, status};
use crate::every_route::{consumer, resource, signed};

/// One difference from a cached request or its configuration.
#[derive(Debug)]
enum Change {
    Field(String, Value),
    Header(String, String),
    Query,
    Owner(&'static str),
    /// Replaces a text in the configuration.
    Policy(&'static str, &'static str),
}

fn changes(random: &mut StdRng) -> Vec<Change> {
    let mut word = || format!("w{}", random.random::<u32>());
    let field = |name: &str, value| Change::Field(name.to_owned(), value);
    let header = |name: &str, value: &str| Change::Header(name.to_owned(), value.to_owned());
    #[rustfmt::skip]
    let mut all = vec![
        field("temperature", json!(0.5)), field("top_p", json!(0.9)), field("stream", json!(true)), field("model", json!("claude")),
        field("reasoning_effort", json!("low")), field("user", json!(word())), field("metadata", json!({"user_id": word()})),
        field(&word(), json!(word())), field(&word(), json!({word(): [word()]})), field(&word(), Value::Null),
        header("anthropic-beta", &word()), header("openai-beta", &word()), header("accept-language", "de"),
        header(&format!("x-{}", word()), &word()), header("cookie", &word()), header("x-end-user", &word()),
        Change::Query, Change::Owner("bob"), Change::Owner("carol"),
        Change::Policy("generation: a", "generation: b"),
        Change::Policy("generation: a", "generation: a, sharing: Team"),
        Change::Policy("patterns: [FORBIDDEN]", "patterns: [OTHER]"),
        Change::Policy("backendRefs: [{name: gpt}]", "backendRefs: [{name: gpt, model: gpt-5}]"),
        Change::Policy("backendRefs: [{name: gpt}]", "backendRefs: [{name: claude}]"),
        Change::Policy("[{name: gpt}]", "[{name: gpt, bodyMutation: {set: [{path: seed, value: '1'}]}}]"),
        Change::Policy("[{name: gpt}]", "[{name: gpt, headerMutation: {set: [{name: x-mode, value: a}]}}]"),
        Change::Policy("user: alice@example.com", "user: successor@example.com"),
        Change::Policy("user: alice@example.com", "user: alice@example.com, limitedTo: {backendLabels: {region: eu}}"),
    ];
    all.shuffle(random);
    all
}

#[tokio::test]
async fn no_single_change_gets_the_old_answer() {
    let provider = Provider::start().await;
    let guardrail = resource("Guardrail", "words", "rules: [{name: word, patterns: [FORBIDDEN]}]");
    let manifest = provider.manifest("generation: a") + &guardrail;
    let gateway = Gateway::start(&manifest).await;
    for (seed, format) in [(0, Format::Chat), (1, Format::Messages), (2, Format::Responses)] {
        let mut random = StdRng::seed_from_u64(seed);
        let cached = signed("alice", format.request("gpt", &random.random::<u64>().to_string(), false));
        let mut old = format.payload(&gateway.send(&cached).await.expect(200));

        for change in changes(&mut random) {
            let mut request = cached.clone();
            match &change {
                Change::Field(name, value) => request = with_member(request, name, value),
                Change::Header(name, value) => request = request.header(name, value),
                Change::Query => request.path += "?beta=true",
                Change::Owner(name) => request = signed(name, request),
                Change::Policy(from, to) => {
                    assert!(manifest.contains(from), "{from}");
                    reload(&gateway, &manifest.replace(from, to)).await;
                }
            }
            let response = gateway.send(&request).await.expect(200);
            assert_eq!(status(&response), "fwd=miss", "seed {seed}: {change:?}");
            assert_ne!(format.payload(&response), old, "seed {seed}: {change:?}");

            if matches!(change, Change::Policy(..)) {
                reload(&gateway, &manifest).await;
            }
            // A changed ResponseCache has lost its entries.
            if matches!(change, Change::Policy("generation: a", _)) {
                old = format.payload(&gateway.send(&cached).await.expect(200));
            }
            assert_eq!(format.payload(&gateway.send(&cached).await), old, "seed {seed}: after {change:?}");
        }
    }
}

/// Changes one member, and leaves all other bytes of the body as they are.
fn with_member(mut request: TestRequest, name: &str, value: &Value) -> TestRequest {
    let body = String::from_utf8(request.body.to_vec()).unwrap();
    request.body = if name == "model" {
        body.replacen(r#""gpt""#, &value.to_string(), 1).into()
    } else {
        body.replacen('{', &format!(r#"{{"{name}":{value},"#), 1).into()
    };
    request
}

#[tokio::test]
async fn what_differs_between_repeats_does_not_count() {
    let provider = Provider::start().await;
    let gateway = Gateway::start(&provider.manifest("ignoredHeaders: [X-Edge-*]")).await;
    assert_eq!(ask(&gateway, &chat("alice", "Hi")).await, "1 fwd=miss");
    for name in [
        "user-agent",
        "x-stainless-retry-count",
        "traceparent",
        "x-request-id",
        "x-forwarded-for",
        "x-edge-id",
    ] {
        assert_eq!(ask(&gateway, &chat("alice", "Hi").header(name, "1")).await, "1 hit", "{name}");
    }
}

#[tokio::test]
async fn a_team_shares_only_where_its_policy_says_so() {
    let provider = Provider::start().await;
    let others = [
        consumer("dave", "team: sales"),
        consumer("erin", "team: sales, organization: other"),
        consumer("fred", ""),
        consumer("gina", ""),
        resource("ResponseCache", "sales", "match: {team: sales}, sharing: Team"),
        resource("ResponseCache", "teamless", "match: {consumer: fred}, sharing: Team"),
    ];
    let gateway = Gateway::start(&(provider.manifest("") + &others.concat())).await;
    let mut answers = Vec::new();
    for name in ["alice", "bob", "carol", "dave", "erin", "fred", "gina", "fred"] {
        answers.push(ask(&gateway, &chat(name, "Hi")).await);
    }
    let want = [
        "1 fwd=miss",
        "2 fwd=miss",
        "3 fwd=miss",
        "3 hit",
        "4 fwd=miss",
        "5 fwd=miss",
        "6 fwd=miss",
        "5 hit",
    ];
    assert_eq!(answers, want);
}
