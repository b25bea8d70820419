//! Chat clients, each bound to one node and one budget. Most requests are non-streaming; others stream, are slow, have
//! a large body, or disconnect early.

use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::Run;
use crate::real::client::{self, Ask, Pace};
use crate::real::history::{Budget, End, Request};
use crate::real::hosts::door;
use crate::sim::dice::Dice;

/// The default prompt.
pub(in crate::real) const QUESTION: &str = "How are you today?";
/// The delay between a client's requests, multiplied by the node count so that the total load is constant.
const PAUSE_MS: u64 = 170;
/// Longer than a node lets a request wait for budget that other requests have reserved.
const PATIENCE: Duration = Duration::from_secs(15);
/// The number of words in a long prompt.
const LONG: usize = 30_000;

/// How a client behaves in one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Manner {
    Plain,
    Stream,
    Slow,
    Long,
    /// Disconnects after this many milliseconds.
    Leave(u64),
}

/// A chat client.
#[derive(Clone, Copy, Debug)]
pub(in crate::real) struct Client {
    pub(in crate::real) node: usize,
    pub(in crate::real) budget: Budget,
    /// Whether it uses the guest key, which the ample budget pays for.
    pub(in crate::real) is_guest: bool,
}

impl Client {
    /// The clients of a run with `nodes` nodes.
    pub(in crate::real) fn all(nodes: usize) -> Vec<Self> {
        let at = |node| {
            let of = move |budget| Self { node, budget, is_guest: false };
            // These two budgets need concurrent clients on each node.
            let more = [Budget::Scarce, Budget::Ample].map(of);
            let guest = Self { node, budget: Budget::Ample, is_guest: true };
            Budget::ALL.map(of).into_iter().chain(more).chain([guest])
        };
        (0..nodes).flat_map(at).collect()
    }

    fn manner(self, dice: &mut Dice) -> Manner {
        match dice.below(100) {
            0..25 => Manner::Stream,
            25..30 => Manner::Slow,
            30 if self.budget == Budget::Ample => Manner::Long,
            30..34 => Manner::Leave(dice.between(30, 400)),
            _ => Manner::Plain,
        }
    }

    /// Sends requests sequentially until the run ends.
    pub(in crate::real) async fn chat(self, run: Run, number: u64) -> Vec<Request> {
        let Self { node, budget, is_guest } = self;
        let mut dice = Dice::new(run.seed, number);
        let mut sent = Vec::new();
        while run.goes_on() {
            let manner = self.manner(&mut dice);
            let (from_ms, mut model) = (run.clock.now_ms(), run.model(budget, node));
            if matches!(manner, Manner::Leave(_)) {
                model += ".left";
            }
            let end = self.ask(&model, manner).await;
            let until_ms = run.clock.now_ms();
            sent.push(Request { from_ms, until_ms, node, budget, by_guest: is_guest, model, end });
            sleep(Duration::from_millis(PAUSE_MS * run.nodes as u64)).await;
        }
        sent
    }

    async fn ask(self, model: &str, manner: Manner) -> End {
        let question = if manner == Manner::Long { "word ".repeat(LONG) } else { QUESTION.to_owned() };
        let key = if self.is_guest { "guest" } else { self.budget.name() };
        let streams = matches!(manner, Manner::Stream | Manner::Slow | Manner::Leave(_));
        // Request a longer response, so that the client disconnects before it ends.
        let most = if matches!(manner, Manner::Leave(_)) { 200 } else { 20 };
        let messages = json!([{"role": "user", "content": question}]);
        let mut body = json!({"model": model, "max_tokens": most, "messages": messages, "stream": streams});
        if streams {
            body["stream_options"] = json!({"include_usage": true});
        }
        let pace = if manner == Manner::Slow { Pace::Slow } else { Pace::Swift };
        match manner {
            Manner::Leave(after_ms) => {
                let told =
                    send(self.node, key, &body.to_string(), pace, Duration::from_millis(after_ms)).await;
                if told == End::Lost { End::Left } else { told }
            }
            Manner::Plain | Manner::Stream | Manner::Slow | Manner::Long => {
                send(self.node, key, &body.to_string(), pace, PATIENCE).await
            }
        }
    }
}

/// Sends one non-streaming chat request.
pub(in crate::real) async fn ask(node: usize, budget: Budget, model: &str, question: &str) -> End {
    let messages = json!([{"role": "user", "content": question}]);
    let body = json!({"model": model, "max_tokens": 20, "messages": messages}).to_string();
    send(node, budget.name(), &body, Pace::Swift, PATIENCE).await
}

async fn send(node: usize, key: &str, body: &str, pace: Pace, patience: Duration) -> End {
    let (token, path) = (format!("key-of-{key}"), "/v1/chat/completions");
    let ask =
        Ask { method: "POST", path, token: &token, kind: "application/json", body: body.to_owned(), pace };
    let Some(answer) = client::send(door(node), &ask, patience).await else { return End::Lost };
    match answer.status {
        200 => tokens(&answer.text()).map_or(End::Lost, End::Served),
        429 => End::Refused,
        status => End::Failed(status),
    }
}

/// The last `total_tokens` in a JSON or SSE response body, or `None` if the response was cut short.
fn tokens(answer: &str) -> Option<u64> {
    let (_, after) = answer.rsplit_once("\"total_tokens\":")?;
    let digits = after.trim_start().split(|one: char| !one.is_ascii_digit()).next()?;
    digits.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_token_count_is_used() {
        assert_eq!(tokens("{\"usage\":{\"total_tokens\": 28}}"), Some(28));
        assert_eq!(tokens("data: {\"total_tokens\":1}\n\ndata: {\"total_tokens\":28,\"x\":2}\n\n"), Some(28));
        assert_eq!(tokens("data: {\"choices\":[]}"), None);
    }

    #[test]
    fn every_budget_has_clients_at_every_node() {
        let all = Client::all(3);
        for budget in Budget::ALL {
            assert!((0..3).all(|node| all.iter().any(|one| one.node == node && one.budget == budget)));
        }
    }
}
