//! Chat clients, each bound to one node and one budget. Most requests are plain and non-streaming. In the others, the
//! client streams, is slow, sends a large body, or disconnects early.

use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::Run;
use crate::real::client::{self, RequestSpec, Speed};
use crate::real::history::{Budget, Request, RequestOutcome};
use crate::real::hosts::client_address;
use crate::world::rng::Rng;

/// The default prompt.
pub(in crate::real) const PROMPT: &str = "How are you today?";
/// The delay between a client's requests, multiplied by the node count so that the total load is constant.
const PAUSE_MS: u64 = 170;
/// The request timeout. It is longer than a node lets a request wait for budget that other requests have reserved.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The number of words in a long prompt.
const LONG_PROMPT_WORDS: usize = 30_000;
/// The output limit of a request.
const MAX_TOKENS: u64 = 20;
/// The output limit if the client will disconnect. It is higher, so that the response is still running by then.
const DISCONNECT_MAX_TOKENS: u64 = 200;

/// How a client behaves in one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Behavior {
    /// Sends a short prompt, and does not stream.
    Plain,
    /// Requests a stream.
    Stream,
    /// Sends its request and reads a stream in chunks, with delays.
    Slow,
    /// Sends a long prompt.
    Long,
    /// Requests a stream, and disconnects after this many milliseconds.
    Disconnect(u64),
}

/// A chat client.
#[derive(Clone, Copy, Debug)]
pub(in crate::real) struct Client {
    pub(in crate::real) node: usize,
    pub(in crate::real) budget: Budget,
    /// Whether it uses the guest's API key, which is periodically revoked. The ample budget pays for its requests.
    pub(in crate::real) is_guest: bool,
}

impl Client {
    /// The clients of a run with `nodes` nodes.
    pub(in crate::real) fn all(nodes: usize) -> Vec<Self> {
        let mut clients = Vec::new();
        for node in 0..nodes {
            // Each budget has a client. The scarce budget (a limit below demand) and the ample budget (never exhausted)
            // have a second one, so that their requests overlap on a node.
            for budget in Budget::ALL.into_iter().chain([Budget::Scarce, Budget::Ample]) {
                clients.push(Self { node, budget, is_guest: false });
            }
            clients.push(Self { node, budget: Budget::Ample, is_guest: true });
        }
        clients
    }

    /// Draws the behavior of the next request. The width of an arm is its probability in percent.
    fn pick_behavior(self, rng: &mut Rng) -> Behavior {
        match rng.below(100) {
            0..25 => Behavior::Stream,
            25..30 => Behavior::Slow,
            // Only the ample budget is meant to pay for long prompts. For other budgets, 30 falls to the next arm.
            30 if self.budget == Budget::Ample => Behavior::Long,
            30..34 => Behavior::Disconnect(rng.between(30, 400)),
            _ => Behavior::Plain,
        }
    }

    /// Sends requests sequentially until the run ends. `number` gives each client its own random sequence.
    pub(in crate::real) async fn chat(self, run: Run, number: u64) -> Vec<Request> {
        let Self { node, budget, is_guest } = self;
        let mut rng = Rng::new(run.seed, number);
        let mut sent = Vec::new();
        while run.is_active() {
            let behavior = self.pick_behavior(&mut rng);
            let from_ms = run.clock.now_ms();
            // The name has the budget, the node and a time slice, such as `scarce.2.17`.
            let mut model = run.model(budget, node);
            // Usage is checked per model name. The cost of an interrupted request is uncertain, so it gets a separate
            // name, and the check of the other requests stays exact.
            if matches!(behavior, Behavior::Disconnect(_)) {
                model += ".left";
            }
            let end = self.send_one(&model, behavior).await;
            let until_ms = run.clock.now_ms();
            sent.push(Request { from_ms, until_ms, node, budget, by_guest: is_guest, model, end });
            sleep(Duration::from_millis(PAUSE_MS * run.nodes as u64)).await;
        }
        sent
    }

    async fn send_one(self, model: &str, behavior: Behavior) -> RequestOutcome {
        let prompt =
            if behavior == Behavior::Long { "word ".repeat(LONG_PROMPT_WORDS) } else { PROMPT.to_owned() };
        let key = key_of(if self.is_guest { "guest" } else { self.budget.name() });
        let streams = matches!(behavior, Behavior::Stream | Behavior::Slow | Behavior::Disconnect(_));
        let max_tokens =
            if matches!(behavior, Behavior::Disconnect(_)) { DISCONNECT_MAX_TOKENS } else { MAX_TOKENS };
        let messages = json!([{"role": "user", "content": prompt}]);
        let mut body =
            json!({"model": model, "max_tokens": max_tokens, "messages": messages, "stream": streams});
        if streams {
            body["stream_options"] = json!({"include_usage": true});
        }
        let speed = if behavior == Behavior::Slow { Speed::Slow } else { Speed::Fast };
        let Behavior::Disconnect(after_ms) = behavior else {
            return send(self.node, &key, body.to_string(), speed, TIMEOUT).await;
        };
        // The client disconnects by timing out early. A missing response is then intended (`Left`), not `Lost`.
        let outcome = send(self.node, &key, body.to_string(), speed, Duration::from_millis(after_ms)).await;
        if outcome == RequestOutcome::Lost { RequestOutcome::Left } else { outcome }
    }
}

/// Sends one non-streaming chat request.
pub(in crate::real) async fn send_plain(
    node: usize,
    budget: Budget,
    model: &str,
    prompt: &str,
) -> RequestOutcome {
    send(node, &key_of(budget.name()), plain_body(model, prompt), Speed::Fast, TIMEOUT).await
}

/// Like `send_plain`, with any API key.
pub(super) async fn send_with_key(node: usize, key: &str, model: &str) -> RequestOutcome {
    send(node, key, plain_body(model, PROMPT), Speed::Fast, TIMEOUT).await
}

fn plain_body(model: &str, prompt: &str) -> String {
    let messages = json!([{"role": "user", "content": prompt}]);
    json!({"model": model, "max_tokens": MAX_TOKENS, "messages": messages}).to_string()
}

fn key_of(consumer: &str) -> String {
    format!("key-of-{consumer}")
}

/// Sends a chat request with an API key, and classifies the response.
async fn send(node: usize, key: &str, body: String, speed: Speed, timeout: Duration) -> RequestOutcome {
    let path = "/v1/chat/completions";
    let spec = RequestSpec {
        method: "POST",
        path,
        token: key,
        content_type: "application/json",
        body,
        speed,
        script: None,
    };
    let Some(response) = client::send(client_address(node), &spec, timeout).await else {
        return RequestOutcome::Lost;
    };
    match response.status {
        200 => total_tokens(&response.text()).map_or(RequestOutcome::Lost, RequestOutcome::Served),
        429 => RequestOutcome::Refused,
        status => RequestOutcome::Failed(status),
    }
}

/// The last `total_tokens` in a JSON or SSE response body, or `None` if the response was cut short.
fn total_tokens(body: &str) -> Option<u64> {
    let (_, after) = body.rsplit_once("\"total_tokens\":")?;
    let digits = after.trim_start().split(|character: char| !character.is_ascii_digit()).next()?;
    digits.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_token_count_is_used() {
        assert_eq!(total_tokens("{\"usage\":{\"total_tokens\": 28}}"), Some(28));
        assert_eq!(
            total_tokens("data: {\"total_tokens\":1}\n\ndata: {\"total_tokens\":28,\"x\":2}\n\n"),
            Some(28)
        );
        assert_eq!(total_tokens("data: {\"choices\":[]}"), None);
    }

    #[test]
    fn every_budget_has_clients_at_every_node() {
        let all = Client::all(3);
        for budget in Budget::ALL {
            assert!((0..3).all(|node| all.iter().any(|one| one.node == node && one.budget == budget)));
        }
    }
}
