//! The comparison with the usage and cost APIs of OpenAI and Anthropic.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};
use tollgate_harness::{Client, Gateway, MockProvider, TestRequest, until};

use super::{ADMIN_KEY, Company, KEY, causes, cli, cli_json, manifest, plant, within_one_day};
use crate::every_route::resource;
use crate::ledger::warnings::hook;

const VENDORS: [&str; 2] = ["OpenAI", "Anthropic"];
const OTHER_KEY: &str = "sk-proj-the-key-of-a-notebook-ELSE";

fn chat(model: &str, rng: &mut StdRng) -> TestRequest {
    let messages = json!([{"role": "user", "content": " the old red ox".repeat(rng.random_range(1..300))}]);
    TestRequest::chat(model)
        .with("messages", messages)
        .simulate(&format!("tokens={}", rng.random_range(20..200)))
}

impl Company {
    async fn comparison(&self) -> Value {
        cli_json(&self.gateway, &["reconcile", "--since", "40d"]).await["accounts"][0]["comparison"].take()
    }

    /// What the provider has billed for today, at its default prices.
    async fn billed(&self) -> i64 {
        let total = self.provider.total().await;
        let [input, cached, written, output] = ["input", "cached", "cache_written", "output"]
            .map(|name| total[format!("{name}_tokens")].as_i64().unwrap());
        (input - cached - written) * 1_000 + cached * 100 + written * 1_250 + output * 4_000
    }
}

#[tokio::test]
async fn hits_of_the_response_cache_are_not_expected_on_the_bill() {
    within_one_day().await;
    for vendor in VENDORS {
        let provider = MockProvider::start(&["--bill"]).await;
        let cached = manifest(&provider, vendor, "") + &resource("ResponseCache", "all", "");
        let company = Company { gateway: Gateway::start(&cached).await, provider };
        let request = TestRequest::chat("small");
        let cost = company.call("red", request.clone()).await;
        let before = company.comparison().await;
        assert_eq!((company.call("red", request).await, company.billed().await), (0, cost));
        assert_eq!((company.comparison().await, causes(&before)), (before.clone(), json!({})));
    }
}

#[tokio::test]
async fn each_planted_difference_is_named_with_its_amount() {
    within_one_day().await;
    for (vendor, seed) in VENDORS.into_iter().zip(1..) {
        let company = Company::start(vendor).await;
        let mut rng = StdRng::seed_from_u64(seed);
        let mut ledger = 0;
        for team in ["red", "green", "red"] {
            ledger += company.call(team, chat("small", &mut rng)).await;
        }
        let clean = company.comparison().await;
        assert_eq!(
            (causes(&clean), &clean["provider_nano_usd"], &clean["ledger_nano_usd"]),
            (json!({}), &json!(ledger), &json!(ledger))
        );

        let before = company.billed().await;
        let recorded =
            company.call("red", chat("large", &mut rng).streamed().simulate("tokens=50,cut@9")).await;
        let estimates = company.billed().await - before - recorded;
        let direct = Client::new(&format!("http://{}", company.provider.address()));
        let before = company.billed().await;
        let request = if vendor == "OpenAI" {
            TestRequest::chat("small").header("authorization", &format!("Bearer {KEY}"))
        } else {
            TestRequest::messages("small").header("x-api-key", KEY).header("anthropic-version", "2023-06-01")
        };
        direct.send(&request).await.expect(200);
        let same_key = company.billed().await - before;
        let tokens = rng.random_range(1..1_000_000);
        let fee = rng.random_range(1..1_000);
        let add = json!([{"days_ago": 35, "key": OTHER_KEY, "model": "small", "requests": 9, "tokens": [tokens, 0, 0, 0]}]);
        plant(
            &company.provider,
            json!({"add": add, "fees": [{"days_ago": 3, "name": "code_execution", "usd": fee}]}),
        )
        .await;
        let planted = company.comparison().await;
        let mut expected = json!({"bypass": same_key + tokens * 1_000, "estimates": estimates, "fees": fee * 1_000_000_000_i64});
        assert_eq!(causes(&planted), expected, "{vendor}: {planted:#}");
        let keys = planted["lines"]
            .as_array()
            .unwrap()
            .iter()
            .flat_map(|line| line["bypass_by_key"].as_object().unwrap());
        let keys: Vec<_> =
            keys.map(|(key, amount)| (&key[key.len() - 5..], amount.as_i64().unwrap())).collect();
        assert_eq!(keys, [("ELSE)", tokens * 1_000), ("OURS)", same_key)]);

        plant(&company.provider, json!({"late": true})).await;
        expected["open"] = json!(-company.call("blue", chat("large", &mut rng)).await + estimates);
        let late = causes(&company.comparison().await);
        assert_eq!(late["open"], expected["open"], "{vendor}: {late}");
        plant(&company.provider, json!({"late": false})).await;
        assert_eq!(causes(&company.comparison().await), causes(&planted));
    }
}

#[tokio::test]
async fn the_suggested_price_list_ends_a_price_difference() {
    within_one_day().await;
    for vendor in VENDORS {
        let company = Company::start(vendor).await;
        let request = || TestRequest::chat("small").simulate("tokens=100");
        plant(&company.provider, json!({"prices": {"small": [1, 0.1, 1.25, 6.5]}})).await;
        let before = company.call("red", request()).await;
        assert_eq!(causes(&company.comparison().await), json!({"price": 250_000}));
        let file = tempfile::NamedTempFile::new().unwrap();
        let (_, yaml) = cli(&company.gateway, &["reconcile", "--price-list"]).await;
        assert!(yaml.contains(r#""perMillionTokens":{"output":"6.50"}"#), "{yaml}");
        std::fs::write(&file, &yaml).unwrap();
        let applied = cli(&company.gateway, &["apply", "-f", file.path().to_str().unwrap()]).await;
        assert_eq!(applied.0, 0, "{}", applied.1);
        assert_eq!(company.call("red", request()).await, before + 250_000);
        plant(&company.provider, json!({"prices": {"large": [1, 0.1, 1.25, 6.5]}})).await;
        let after = company.comparison().await;
        assert_eq!(
            (causes(&after), &after["price_list"]),
            (json!({"price": 250_000}), &Value::Null),
            "rows are not rewritten"
        );
        company.call("red", TestRequest::chat("large").simulate("tokens=100")).await;
        let second = company.comparison().await["price_list"].take();
        let name = |yaml: &str| yaml.lines().find(|line| line.starts_with("metadata")).unwrap().to_owned();
        assert_ne!(name(second.as_str().unwrap()), name(&yaml), "it must not replace the first");
    }
}

#[tokio::test]
async fn a_failed_fetch_is_never_agreement() {
    for vendor in VENDORS {
        let company = Company::start(vendor).await;
        plant(&company.provider, json!({"fail": [429, 200, 503]})).await;
        assert_eq!(cli(&company.gateway, &["reconcile"]).await.0, 0, "these are retried");
        plant(&company.provider, json!({"fail": [200, 403]})).await;
        let (code, text) = cli(&company.gateway, &["reconcile"]).await;
        assert!(
            code == 1
                && text.contains("default/org was not compared")
                && text.contains("403")
                && !text.contains("total"),
            "{text}"
        );
        plant(&company.provider, json!({"fail": [403]})).await;
        assert_eq!(cli(&company.gateway, &["statement", "--account", "org"]).await.0, 1);
    }
}

#[tokio::test]
async fn an_admin_key_is_never_shown_and_serves_no_model() {
    let provider = MockProvider::start(&["--bill"]).await;
    let gateway = tollgate_harness::Gateway::start(
        &manifest(&provider, "OpenAI", "").replace(ADMIN_KEY, "sk-mistaken-secret"),
    )
    .await;
    let (code, text) = cli(&gateway, &["reconcile", "--json"]).await;
    assert!(code == 1 && text.contains("401") && !text.contains("mistaken"), "{text}");
    let file = tempfile::NamedTempFile::with_suffix(".yaml").unwrap();
    std::fs::write(&file, manifest(&provider, "OpenAI", "").replace(KEY, ADMIN_KEY)).unwrap();
    let (code, text) = cli(&gateway, &["validate", "-f", file.path().to_str().unwrap()]).await;
    assert!(code != 0 && text.contains("an admin key that serves no model traffic"), "{text}");
}

#[tokio::test]
async fn the_leader_compares_daily_and_alerts_past_the_threshold() {
    within_one_day().await;
    let provider = MockProvider::start(&["--bill"]).await;
    let (server, alerts) = hook().await;
    let fees = [(0, 90.0), (4, 2.0), (5, 7.5)]
        .map(|(days_ago, usd)| json!({"days_ago": days_ago, "name": "storage", "usd": usd}));
    plant(&provider, json!({"fees": fees})).await;
    let manifest = manifest(&provider, "OpenAI", "daily: {thresholdUSD: '5'}");
    let mut cluster = Cluster::with(&manifest, &[("TOLLGATE_BUDGET_WEBHOOK", &server.url())]).await;
    let shows = async |cluster: &Cluster, sample: &str| {
        let metrics =
            futures_util::future::join_all(cluster.running().map(tollgate_harness::Gateway::metrics)).await;
        let showing: Vec<_> =
            metrics.into_iter().filter(|text| text.contains("tollgate_reconciliation")).collect();
        (showing.len() == 1 && showing[0].contains(sample)).then(|| showing[0].clone())
    };
    let bodies = || {
        alerts.lock().iter().map(|alert| serde_json::from_str(&alert.body).unwrap()).collect::<Vec<Value>>()
    };
    let difference = r#"tollgate_reconciliation_difference_usd{account="default/org",cause="fees"} 9.5"#;
    until("the leader's metric", async || shows(&cluster, difference).await).await;
    let alert = until("the alert", async || bodies().pop()).await;
    assert_eq!(
        (&alert["type"], causes(&alert["amounts"])),
        (&json!("reconciliation_difference"), json!({"fees": 7_500_000_000_u64}))
    );

    plant(&provider, json!({"fail": [403]})).await;
    cluster.kill(cluster.leader().await);
    let failure = r#"tollgate_reconciliation_success{account="default/org"} 0"#;
    assert!(
        !until("the new leader's metric", async || shows(&cluster, failure).await)
            .await
            .contains("difference_usd")
    );
    until("the failure's alert", async || {
        bodies().pop().filter(|last| last["type"] == "reconciliation_failed")
    })
    .await;
    assert!(
        bodies().iter().all(|other| other["id"] == alert["id"] || other["type"] == "reconciliation_failed")
    );
}

#[tokio::test]
async fn the_official_sdks_accept_the_simulated_reports() {
    let venv = match Venv::prepare("billing") {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let provider = MockProvider::start(&["--bill"]).await;
    let usage = |(key, model)| json!({"days_ago": 2, "key": key, "model": model, "requests": 2, "tokens": [1_000_000, 10, 20, 30]});
    let add = [(KEY, "small"), (OTHER_KEY, "text-embedding-3-small")].map(usage);
    plant(&provider, json!({"add": add, "fees": [{"days_ago": 1, "name": "code_execution", "usd": 3}]}))
        .await;
    let environment = [("PROVIDER", &*format!("http://{}", provider.address()))];
    let script =
        Script { name: "billing_reports.py", environment: &environment, timeout: Duration::from_mins(3) };
    venv.run(&script).unwrap_or_else(|output| panic!("{output}"));
}

#[tokio::test]
async fn usage_without_a_key_can_be_left_out() {
    within_one_day().await;
    let provider = MockProvider::start(&["--bill"]).await;
    let chat_app =
        json!({"days_ago": 0, "key": "", "model": "small", "requests": 9, "tokens": [450_000_000, 0, 0, 0]});
    plant(&provider, json!({"add": [chat_app]})).await;
    for (field, expected) in [("", [450, 0]), ("excludeUsageWithoutKey: true", [0, 450])] {
        let gateway = tollgate_harness::Gateway::start(&manifest(&provider, "Anthropic", field)).await;
        let comparison = &cli_json(&gateway, &["reconcile"]).await["accounts"][0]["comparison"];
        let amounts =
            [&comparison["difference_nano_usd"]["bypass"], &comparison["rows"]["excluded_nano_usd"]];
        assert_eq!(
            amounts.map(|amount| amount.as_i64().unwrap() / 1_000_000_000),
            expected,
            "{comparison:#}"
        );
        assert_eq!(comparison["notes"].to_string().contains("excludeUsageWithoutKey"), field.is_empty());
    }
}
