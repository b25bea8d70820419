//! A product that gives each of its customers a key: the calls, the commands, and other programs' clients.

mod clients;
mod commands;
mod lifecycle;

use serde_json::{Value, json};
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::stub::{StubServer, chat};
use tollgate_harness::{Gateway, Process, TestRequest, TestResponse, until};

const ADMIN: &str = "admin-token";
/// Each response has one output token, and so costs one dollar.
const PRICES: &str = "---
kind: PriceList
metadata: {name: own}
spec: {prices: [{models: [small, large], perMillionTokens: {input: '0', output: '1000000'}}]}
";

/// A node that serves the models `small` and `large`.
struct Shop {
    gateway: Gateway,
    upstream: StubServer,
}

impl Shop {
    async fn start(arguments: &[&str]) -> Self {
        let upstream = StubServer::start(|_| (200, chat())).await;
        let rules = rule("small", "{name: one}", "") + &rule("large", "{name: one}", "");
        let manifest =
            &[GATEWAY, &openai("one", &upstream.address.to_string()), &route("all", "", &rules), PRICES]
                .concat();
        let variables = &[("TOLLGATE_ADMIN_TOKEN", ADMIN)];
        let shop =
            Self { gateway: Gateway::with(Settings { manifest, arguments, variables }).await, upstream };
        until("the newest data format", async || {
            (shop.get("/v1/volumes").await["format"].as_u64()? >= 10).then_some(())
        })
        .await;
        shop
    }

    async fn send(&self, request: TestRequest) -> TestResponse {
        self.gateway.admin.send(&authorized(request, ADMIN)).await
    }

    async fn get(&self, path: &str) -> Value {
        self.send(TestRequest::get(path)).await.expect(200).json()
    }

    async fn try_key(&self, operation: &str, body: &Value) -> TestResponse {
        self.send(TestRequest::post(&format!("/v1/keys/{operation}"), body.to_string())).await
    }

    async fn key(&self, operation: &str, body: Value) -> Value {
        self.try_key(operation, &body).await.expect(200).json()
    }

    /// Returns the new key's value.
    async fn create(&self, body: Value) -> String {
        self.key("create", body).await["key"].as_str().unwrap().to_owned()
    }

    /// The statuses of `N` requests for a model.
    async fn chats<const N: usize>(&self, key: &str, model: &str) -> [u16; N] {
        let mut statuses = [0; N];
        for status in &mut statuses {
            *status = self
                .gateway
                .send(&authorized(TestRequest::chat(model).with("max_tokens", 1), key))
                .await
                .status;
        }
        statuses
    }

    /// Waits until a request is served. A raised limit reaches the node's wallet a moment after it is committed.
    async fn wait_until_served(&self, key: &str) {
        until("a served request", async || (self.chats(key, "small").await == [200]).then_some(())).await;
    }

    /// Waits until the ledger has this cost for the keys with this name.
    async fn wait_for_cost(&self, key: &str, dollars: u64) {
        let path = format!("/v1/ledger?key={key}&group_by=");
        let is_recorded =
            async || self.get(&path).await["rows"][0]["cost_nano_usd"] == json!(dollars * 1_000_000_000);
        until("the usage in the ledger", async || is_recorded().await.then_some(())).await;
    }

    /// The names of the resources of a kind.
    async fn names(&self, kind: &str) -> Vec<String> {
        let list = self.get(&format!("/v1/resources?kind={kind}")).await;
        list["resources"]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| one["name"].as_str().unwrap().to_owned())
            .collect()
    }

    /// Runs a command, checks its exit code and returns its output.
    async fn run(&self, command: &str, code: i32) -> String {
        let admin = self.gateway.admin.address.to_string();
        let arguments: Vec<&str> = command.split(' ').chain(["--admin", &admin]).collect();
        let (actual, output) = Process::run(&arguments, &[("TOLLGATE_ADMIN_TOKEN", ADMIN)]).await;
        assert_eq!(actual, code, "{command}: {output}");
        output
    }
}

fn authorized(request: TestRequest, token: &str) -> TestRequest {
    request.header("authorization", &format!("Bearer {token}"))
}
