//! Closes a month for five teams and three providers, against what each team has really used.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tollgate_finance::reconcile::invoice::{date_of, today};
use tollgate_harness::manifest::{GATEWAY, KeyKind, backend, key, price_list, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

use super::{ADMIN_KEY, KEY, cli, cli_json, plant, totals, within_one_day};

const TEAMS: [&str; 5] = ["ads", "data", "research", "search", "support"];
/// Each model with its backend, and its true USD per million input and output tokens. They are high, so that a few
/// requests cost many cents.
const MODELS: [(&str, &str, [f64; 2]); 5] = [
    ("gpt-7", "openai", [200.0, 800.0]),
    ("comet-9", "openai", [900.0, 950.0]),
    ("claude-opus-7", "anthropic", [300.0, 900.0]),
    ("gpt-7.2", "azure", [250.0, 700.0]),
    ("gpt-7.2-mini", "azure", [50.0, 150.0]),
];
/// The model that has no price at first.
const LATE: &str = "comet-9";
const EUR_PER_USD: f64 = 0.8;
const CREDIT_USD: f64 = 2.5;

struct Month {
    gateway: Gateway,
    directory: tempfile::TempDir,
    requests: u64,
    /// The input and output tokens by team and model, as the responses report them.
    truth: BTreeMap<(&'static str, &'static str), [f64; 2]>,
}

fn consumer(name: &str, team: &str) -> String {
    format!(
        "---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{team: {team}, apiKeys: [{{key: sk-{name}}}]}}\n"
    )
}

fn prices(name: &str, is_wanted: impl Fn(&str) -> bool) -> String {
    let entry = |(model, _, [input, output]): &(&str, &str, [f64; 2])| {
        format!(
            "{{models: [{model}], notBefore: '2026-01-01', perMillionTokens: {{input: '{input}', output: '{output}'}}}}"
        )
    };
    let entries: Vec<_> = MODELS.iter().filter(|(model, ..)| is_wanted(model)).map(entry).collect();
    price_list(name, &entries.join(", "))
}

fn manifest([openai, anthropic, azure]: &[MockProvider; 3]) -> String {
    let account = |name: &str, vendor: &str, provider: &MockProvider| {
        format!(
            "---\nkind: BillingAccount\nmetadata: {{name: {name}}}\nspec: {{provider: {vendor}, url: 'http://{}', \
             adminKeyRef: {{name: admin, key: key}}, backends: [{name}]}}\n",
            provider.address()
        )
    };
    let rules = MODELS.map(|(model, backend, _)| rule(model, &format!("{{name: {backend}}}"), "")).concat();
    [
        GATEWAY,
        &backend("openai", "{name: OpenAI}", &openai.address()),
        &key("openai", KeyKind::OpenAi, KEY),
        &backend("anthropic", "{name: Anthropic}", &anthropic.address()),
        &key("anthropic", KeyKind::Anthropic, KEY),
        &backend("azure", "{name: AzureOpenAI, version: '2024-10-21'}", &azure.address()),
        &key("azure", KeyKind::Azure, KEY),
        &route("all", "", &rules),
        &prices("own", |model| model != LATE),
        &format!("---\nkind: Secret\nmetadata: {{name: admin}}\nstringData: {{key: {ADMIN_KEY}}}\n"),
        &account("openai", "OpenAI", openai),
        &account("anthropic", "Anthropic", anthropic),
        &TEAMS.map(|team| consumer(team, team)).concat(),
    ]
    .concat()
}

impl Month {
    fn write(&self, name: &str, text: &str) -> String {
        let path = self.directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    }

    async fn apply(&self, yaml: &str) {
        let (code, text) = cli(&self.gateway, &["apply", "-f", &self.write("change.yaml", yaml)]).await;
        assert_eq!(code, 0, "{text}");
    }

    async fn call(&mut self, (consumer, team): (&str, &'static str), model: &'static str, rng: &mut StdRng) {
        // The number keeps the provider from caching the prompt.
        let prompt = format!("{}{}", self.requests, " the old red ox".repeat(rng.random_range(1..3_000)));
        let request = TestRequest::chat(model)
            .with("messages", json!([{"role": "user", "content": prompt}]))
            .simulate(&format!("tokens={}", rng.random_range(20..900)))
            .header("authorization", &format!("Bearer sk-{consumer}"));
        let response = self.gateway.send(&request).await;
        assert_eq!(response.status, 200, "{}", response.text());
        let usage = serde_json::from_str::<Value>(response.text()).unwrap()["usage"].take();
        let sums = self.truth.entry((team, model)).or_default();
        sums[0] += usage["prompt_tokens"].as_f64().unwrap();
        sums[1] += usage["completion_tokens"].as_f64().unwrap();
        self.requests += 1;
    }

    /// What the usage that `is_wanted` selects by team and backend has really cost, in USD.
    fn true_cost(&self, is_wanted: impl Fn(&str, &str) -> bool) -> f64 {
        let cost = |((team, model), tokens): (&(&str, &str), &[f64; 2])| {
            let (_, backend, prices) = MODELS.iter().find(|(name, ..)| name == model).unwrap();
            if is_wanted(team, backend) { (tokens[0] * prices[0] + tokens[1] * prices[1]) / 1e6 } else { 0.0 }
        };
        self.truth.iter().map(cost).sum()
    }

    /// Azure's export, in euros, with a title, a credit and a service that is no model.
    fn export(&self) -> String {
        let day = date_of(today());
        let mut text = "Azure costs\nBillingPeriodStart;ChargePeriodStart;ProviderName;ServiceName;ChargeCategory;\
            ChargeDescription;PricingQuantity;PricingUnit;x_PricingBlockSize;BilledCost;BillingCurrency;x_BilledCostInUsd\n"
            .to_owned();
        let mut row = |service: &str, category: &str, description: &str, tokens: f64, usd: f64| {
            let [quantity, euros, usd] =
                [tokens / 1e6, usd * EUR_PER_USD, usd].map(|number| format!("{number:.8}").replace('.', ","));
            let first = day.first_of_month();
            writeln!(text, "{first};{day};Microsoft;{service};{category};{description};{quantity};Units;1000000;{euros};EUR;{usd}")
                .unwrap();
        };
        for ((_, model), tokens) in &self.truth {
            let (_, backend, prices) = MODELS.iter().find(|(name, ..)| name == model).unwrap();
            for (index, kind) in ["inp", "opt"].into_iter().enumerate().filter(|_| *backend == "azure") {
                let meter = model.trim_start_matches("gpt-").replace('-', " ");
                let description = format!("Azure OpenAI GPT7 - {meter} {kind} Gl - EU West");
                row(
                    "Azure AI Services",
                    "Usage",
                    &description,
                    tokens[index],
                    tokens[index] * prices[index] / 1e6,
                );
            }
        }
        row("Azure AI Services", "Credit", "Service credit", 0.0, -CREDIT_USD);
        row("Azure AI Search", "Usage", "Standard S1", 0.0, 250.0);
        self.write("azure.csv", &text)
    }
}

/// Every team uses some models. Halfway through, `comet-9` gets its price, and Ann moves from one team to another.
async fn run_month(seed: u64) -> (Month, [MockProvider; 3]) {
    let providers = [
        MockProvider::start(&["--bill"]).await,
        MockProvider::start(&["--bill"]).await,
        MockProvider::start(&[]).await,
    ];
    let billed =
        MODELS.map(|(model, _, [input, output])| (model.to_owned(), json!([input, input, input, output])));
    for provider in &providers[..2] {
        plant(provider, json!({"prices": Value::from_iter(billed.clone())})).await;
    }
    let gateway = Gateway::start(&manifest(&providers)).await;
    let mut month =
        Month { gateway, directory: tempfile::tempdir().unwrap(), requests: 0, truth: BTreeMap::new() };

    let mut rng = StdRng::seed_from_u64(seed);
    month.apply(&consumer("ann", "ads")).await;
    for (team, (model, ..)) in TEAMS.into_iter().zip(MODELS) {
        month.call((team, team), model, &mut rng).await;
    }
    month.call(("ann", "ads"), LATE, &mut rng).await;
    month.apply(&(consumer("ann", "search") + &prices("late", |model| model == LATE))).await;
    month.call(("ann", "search"), LATE, &mut rng).await;
    for _ in 0..2 + seed * 15 {
        let team = *TEAMS.choose(&mut rng).unwrap();
        month.call((team, team), MODELS.choose(&mut rng).unwrap().0, &mut rng).await;
    }
    until("the ledger's rows", async || (totals(&month.gateway).await.0 == month.requests).then_some(()))
        .await;
    (month, providers)
}

fn amount(value: &Value) -> f64 {
    value.as_str().unwrap().parse().unwrap()
}

#[tokio::test]
async fn each_team_pays_its_true_amount() {
    for seed in 0..3 {
        within_one_day().await;
        let (month, _providers) = run_month(seed).await;
        let export = month.export();
        let name = date_of(today()).strftime("%Y-%m").to_string();
        let close = ["statement", &export, "--account", "*", "--month", &name];
        let statement = cli_json(&month.gateway, &close).await;

        let azure = month.true_cost(|_, backend| backend == "azure");
        let parts = statement["parts"].as_array().unwrap();
        for part in parts {
            let account = part["account"].as_str().unwrap().replace("Microsoft", "azure");
            let usage = month.true_cost(|team, backend| part["team"] == team && account.ends_with(backend));
            let credit = if account == "azure" { -CREDIT_USD * usage / azure } else { 0.0 };
            for (field, truth) in [("usage", usage), ("credits", credit), ("charge", usage + credit)] {
                assert!(
                    (amount(&part[field]) - truth).abs() < 0.02,
                    "seed {seed}: {field} is {truth}: {part:#}"
                );
            }
        }
        let cents: i64 = parts.iter().map(|part| part["charge_cents"].as_i64().unwrap()).sum();
        let round = |usd: f64| (usd * 100.0).round();
        let bills = ["openai", "anthropic"].map(|name| round(month.true_cost(|_, backend| backend == name)));
        assert_eq!(
            cents.to_string(),
            (bills[0] + bills[1] + round(azure - CREDIT_USD)).to_string(),
            "seed {seed}"
        );

        let in_euros = cli_json(&month.gateway, &["statement", &export, "--month", &name]).await;
        assert_eq!(
            (&in_euros["currency"], &in_euros["total"]),
            (&json!("EUR"), &json!(format!("{:.2}", (azure - CREDIT_USD) * EUR_PER_USD)))
        );
        let (_, csv) = cli(&month.gateway, &[&close[..], &["--csv", "--combine"]].concat()).await;
        assert_eq!(csv.lines().filter(|line| line.starts_with(&name)).count(), TEAMS.len(), "{csv}");
        assert!(csv.contains("warning: 2 requests have no price"), "{csv}");

        if seed == 0 {
            let (_, text) = cli(&month.gateway, &close).await;
            let table = text.lines().filter(|line| !line.starts_with("tollgate: "));
            let table = table.collect::<Vec<_>>().join("\n").replace(&name, "2026-11");
            assert!(
                include_str!("../../../../deploy/docs/billing.md").contains(&table),
                "the manual lacks:\n{table}"
            );
        }
    }
}
