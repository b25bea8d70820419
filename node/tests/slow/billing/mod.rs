//! The price of a request, and the comparison of the ledger with what providers bill.

mod close;
mod exports;
mod prices;
mod reports;

use serde_json::Value;
use tollgate_harness::manifest::{GATEWAY, KeyKind, backend, key, price_list, route, rule};
use tollgate_harness::{Client, Gateway, MockProvider, Process, TestRequest, until};

const KEY: &str = "sk-proj-the-key-of-the-gateway-OURS";
const ADMIN_KEY: &str = "sk-admin-reads-the-reports";
/// The simulated provider's default prices.
const PRICES: &str = r#"{models: ["*"], perMillionTokens: {input: "1", cachedInput: "0.1", cacheCreationInput: "1.25", output: "4"}}"#;

/// A gateway whose models `small` and `large` are served by a provider that keeps a bill.
struct Company {
    gateway: Gateway,
    provider: MockProvider,
}

/// The backend `main` with a BillingAccount, and the teams `red`, `green` and `blue`.
fn manifest(provider: &MockProvider, vendor: &str, account_fields: &str) -> String {
    let address = provider.address();
    let kind = if vendor == "OpenAI" { KeyKind::OpenAi } else { KeyKind::Anthropic };
    let consumer = |team| {
        format!(
            "---\nkind: Consumer\nmetadata: {{name: {team}}}\nspec: {{team: {team}, user: {team}-user, apiKeys: [{{key: sk-{team}}}]}}\n"
        )
    };
    let account = format!(
        "---\nkind: Secret\nmetadata: {{name: admin}}\nstringData: {{key: {ADMIN_KEY}}}\n---\nkind: BillingAccount\nmetadata: {{name: org}}\n\
         spec: {{provider: {vendor}, url: 'http://{address}', adminKeyRef: {{name: admin, key: key}}, backends: [main], {account_fields}}}\n"
    );
    let rules = ["small", "large"].map(|model| rule(model, "{name: main}", "")).concat();
    let backend = backend("main", &format!("{{name: {vendor}}}"), &address) + &key("main", kind, KEY);
    [
        GATEWAY,
        &backend,
        &route("all", "", &rules),
        &price_list("own", PRICES),
        &account,
        &["red", "green", "blue"].map(consumer).concat(),
    ]
    .concat()
}

impl Company {
    async fn start(vendor: &str) -> Self {
        let provider = MockProvider::start(&["--bill"]).await;
        Self { gateway: Gateway::start(&manifest(&provider, vendor, "")).await, provider }
    }

    /// Sends a request, and returns its cost once the ledger has it.
    async fn call(&self, team: &str, request: TestRequest) -> i64 {
        let (requests_before, cost_before) = totals(&self.gateway).await;
        self.gateway.send(&request.header("authorization", &format!("Bearer sk-{team}"))).await;
        until("the ledger row", async || {
            let (requests, cost) = totals(&self.gateway).await;
            (requests > requests_before).then_some(cost - cost_before)
        })
        .await
    }
}

/// Changes the provider's bill.
async fn plant(provider: &MockProvider, change: Value) {
    let client = Client::new(&format!("http://{}", provider.address()));
    client.send(&TestRequest::post("/simulate/bill", change.to_string())).await.expect(200);
}

/// The requests and the cost in the ledger.
async fn totals(gateway: &Gateway) -> (u64, i64) {
    let row = &gateway.admin_json("/v1/ledger?group_by=").await["rows"][0];
    (row["requests"].as_u64().unwrap_or(0), row["cost_nano_usd"].as_i64().unwrap_or(0))
}

async fn cli(gateway: &Gateway, arguments: &[&str]) -> (i32, String) {
    Process::run(arguments, &[("TOLLGATE_ADMIN", &gateway.admin.address.to_string())]).await
}

/// The JSON that a command prints. Its notes come through another pipe, and so can arrive between any two lines.
async fn cli_json(gateway: &Gateway, arguments: &[&str]) -> Value {
    let (code, text) = cli(gateway, &[arguments, &["--json"]].concat()).await;
    assert_eq!(code, 0, "{text}");
    let text: String = text.lines().filter(|line| !line.starts_with("tollgate: ")).collect();
    serde_json::Deserializer::from_str(&text[text.find('{').unwrap()..]).into_iter().next().unwrap().unwrap()
}

/// The causes of a difference that are not 0.
fn causes(amounts: &Value) -> Value {
    amounts["difference_nano_usd"]
        .as_object()
        .unwrap()
        .clone()
        .into_iter()
        .filter(|(_, amount)| *amount != 0)
        .collect()
}

/// Waits for the next day if this one is about to end, so that a test's traffic has one date.
async fn within_one_day() {
    let left_ms = 86_400_000 - tollgate_runtime::clock::unix_ms() % 86_400_000;
    tokio::time::sleep(std::time::Duration::from_millis(if left_ms < 120_000 { left_ms } else { 0 })).await;
}
