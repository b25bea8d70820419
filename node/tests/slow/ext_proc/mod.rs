//! External processors: what Tollgate adds to Envoy's protocol. `envoy` compares the protocol itself with Envoy, and
//! `matrix` tries every entry point and policy.

mod requests;
mod responses;
pub(crate) mod server;

use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, price_list};
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse};

use crate::every_route::{consumer, resource, signed};

const ON_GATEWAY: &str = "kind: Gateway, name: tollgate";
const ON_AUTO: &str = "kind: HTTPRoute, name: auto";

/// A gateway with the Consumer `ann`, and a route for each of the models `auto`, `small` and `large`.
struct Site {
    gateway: Gateway,
    provider: MockProvider,
}

impl Site {
    async fn start(resources: &str) -> Self {
        Self::with(resources, &[]).await
    }

    async fn with(resources: &str, arguments: &[&str]) -> Self {
        let provider = MockProvider::start(&[]).await;
        let prices = "{models: [auto, small], perRequest: '1'}, {models: [large], perRequest: '5'}";
        let manifest = [
            GATEWAY,
            &openai("openai", &provider.address()),
            &["auto", "small", "large"].map(|name| route(name, name)).concat(),
            &price_list("all", prices),
            &consumer("ann", ""),
            resources,
        ];
        let manifest = &manifest.concat();
        Self {
            gateway: Gateway::with(Settings { manifest, arguments, ..Settings::default() }).await,
            provider,
        }
    }

    /// Sends a request with the key of the Consumer `name`.
    async fn send(&self, name: &str, request: TestRequest) -> TestResponse {
        self.gateway.send(&signed(name, request)).await
    }
}

/// A route that serves the model `name` as `model`.
fn route(name: &str, model: &str) -> String {
    let rules = format!("rules: [{{models: [{name}], backendRefs: [{{name: openai, model: {model}}}]}}]");
    resource("AIGatewayRoute", name, &format!("parentRefs: [{{name: tollgate}}], {rules}"))
}

/// A chat request with this prompt.
fn chat(model: &str, prompt: &str) -> TestRequest {
    TestRequest::chat(model).with("messages", serde_json::json!([{"role": "user", "content": prompt}]))
}
