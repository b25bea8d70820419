//! Connections, workers and logs under faults. `matrix::transport` runs each entry point against connection faults.

mod causes;
mod listeners;
mod logs;
mod reloads;
mod workers;

use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider};

/// Serves the model `gpt` with OpenAI's API and `claude` with Anthropic's.
fn routes(provider: &MockProvider) -> String {
    let rules = rule("gpt", "{name: one}", "") + &rule("claude", "{name: two}", "");
    let backends = openai("one", &provider.address()) + &anthropic("two", &provider.address());
    [GATEWAY, &backends, &route("all", "", &rules)].concat()
}

/// The value of a series, or 0 if there is none.
async fn metric(gateway: &Gateway, series: &str) -> f64 {
    let metrics = gateway.metrics().await;
    let value = metrics.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.map_or(0.0, |value| value.parse().unwrap())
}
