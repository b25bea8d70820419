//! Sends realistic traffic that exhausts budgets, and compares the result with an ideal accountant that knows every
//! response's length in advance.
//!
//! ```text
//! seed ─▶ draw ─▶ clients of three nodes ─▶ provider: actual spending
//!           └───▶ accountant: what could have been served
//! ```
//!
//! To vary the run, set `TOLLGATE_TRAFFIC_KIND` (chat, coding, agents), `…_SEED`, `…_REQUESTS`, `…_SECONDS` (the
//! arrival period) or `…_SPEED` (output tokens per second).

mod accountant;
mod draw;

use std::collections::HashSet;
use std::fmt::Write as _;
use std::str::FromStr;

use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::Instant;

use accountant::{Limits, Spending};
use draw::{KINDS, Plan, Request};
use tollgate_harness::client::Client;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, Simulator, TestRequest, TestResponse, until};

const MODEL: &str = "gpt-5.1";
/// Tokens that the simulator adds to the text of a chat request.
const OVERHEAD_TOKENS: u64 = 7;

/// How a request ended for its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Complete,
    /// Truncated after this many output tokens.
    Cut(u64),
    Refused(u16),
}

#[derive(Debug)]
struct RequestResult {
    request: Request,
    end: Outcome,
    id: String,
}

fn env_or<T: FromStr>(name: &str, default: T) -> T {
    let Ok(text) = std::env::var(format!("TOLLGATE_TRAFFIC_{name}")) else { return default };
    text.parse().unwrap_or_else(|_| panic!("TOLLGATE_TRAFFIC_{name}: invalid value {text}"))
}

fn plan() -> Plan {
    let kind = env_or("KIND", KINDS[0].name.to_owned());
    let kind = KINDS.iter().position(|one| one.name == kind).expect("TOLLGATE_TRAFFIC_KIND: no such service");
    Plan {
        seed: env_or("SEED", 1),
        requests: env_or("REQUESTS", 800),
        seconds: env_or("SECONDS", 10.0),
        kind,
        speed: env_or("SPEED", 1_000),
        users: 20,
    }
}

fn manifest(simulator: &Simulator, users: usize, limits: Limits) -> String {
    let mut all = GATEWAY.to_owned()
        + &openai("openai", &simulator.address())
        + &route("all", "", &rule(MODEL, "{name: openai}", ""));
    for user in 0..users {
        let _ = write!(
            all,
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: u{user}}}\nstringData: {{k: sk-u{user}}}\n---\n\
             apiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {{name: u{user}}}\nspec: \
             {{user: u{user}, apiKeys: [{{name: k, secretRef: {{name: u{user}, key: k}}}}]}}\n"
        );
    }
    for (name, per, limit) in [("each", "user", limits.each), ("all", "", limits.all)] {
        let _ = write!(
            all,
            "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: {name}}}\nspec: \
             {{per: [{per}], unit: totalTokens, limit: {limit}, window: {{lifetime: true}}, enforcement: strict}}\n"
        );
    }
    all
}

/// The result of running a plan.
struct Trial {
    cluster: Cluster,
    ended: Vec<RequestResult>,
    /// Spending as counted by the provider.
    truth: Spending,
    ideal: Spending,
}

#[tokio::test]
async fn serves_nearly_as_much_as_an_ideal_accountant() {
    let trial = Trial::run().await;
    trial.check_ledger().await;
    let Trial { truth, ideal, .. } = &trial;
    let (used, limits) = truth.used_of_exhausted(ideal);
    assert!(100 * truth.served >= 97 * ideal.served, "too few complete responses");
    assert!(100 * used >= 98 * limits, "{used} of {limits} used: {truth:?}");
}

#[tokio::test]
#[ignore = "if leases lag behind a fast provider, responses are truncated and a limit is exceeded by a few tokens"]
async fn no_answer_is_cut_in_vain_and_nothing_is_overspent() {
    let trial = Trial::run().await;
    let (cut, refused) = (trial.avoidable(Outcome::is_cut), trial.avoidable(Outcome::is_refused));
    assert!(trial.truth.is_within_limits(), "overspent: {:?}", trial.truth);
    assert!(cut.is_empty(), "truncated despite available budget: {cut:#?}");
    assert!(100 * refused.len() <= trial.ended.len(), "refused despite available budget: {refused:#?}");
}

impl Trial {
    async fn run() -> Self {
        let plan = plan();
        let requests = draw::draw(&plan);
        let limits = Limits::below_demand(&requests, plan.users);
        println!("{}: {plan:?} {limits:?}", KINDS[plan.kind].name);
        let ideal = Spending::ideal(&requests, limits, plan.users);
        let speed = plan.speed.to_string();
        let simulator = Simulator::start(&["--rate", &speed, "--chunk-tokens", "4"]).await;
        let cluster = Cluster::start(3, &manifest(&simulator, plan.users, limits)).await;
        let ended = send(&cluster, requests).await;

        let mut truth = Spending::new(limits, plan.users);
        for (user, spent) in truth.spent.iter_mut().enumerate() {
            let produced = simulator.model(&format!("u{user}")).await;
            *spent = number(&produced["input_tokens"]) + number(&produced["output_tokens"]);
        }
        truth.served = ended.iter().filter(|one| one.end == Outcome::Complete).count();
        let trial = Self { cluster, ended, truth, ideal };
        println!("{}", trial.summary());
        trial
    }

    fn summary(&self) -> String {
        let Self { ended, truth, ideal, .. } = self;
        let count = |predicate: fn(Outcome) -> bool| ended.iter().filter(|one| predicate(one.end)).count();
        let (used, limits) = truth.used_of_exhausted(ideal);
        format!(
            "{} whole answers, {} by the accountant; {} cut, {} of them in vain; {} refused, {} of them in vain; {used} of \
             {limits} tokens used of exhausted budgets; limits were {}",
            truth.served,
            ideal.served,
            count(Outcome::is_cut),
            self.avoidable(Outcome::is_cut).len(),
            count(Outcome::is_refused),
            self.avoidable(Outcome::is_refused).len(),
            if truth.is_within_limits() { "kept" } else { "passed" },
        )
    }

    /// Returns the matching requests that the budget left at the end could have served in full, all together.
    fn avoidable(&self, predicate: fn(Outcome) -> bool) -> Vec<&RequestResult> {
        let mut spending = self.truth.clone();
        let mut all: Vec<&RequestResult> = self.ended.iter().filter(|one| predicate(one.end)).collect();
        all.sort_by_key(|one| one.missing());
        all.retain(|one| spending.serve(one.request.user, one.missing()));
        all
    }

    /// Checks that each user's ledger total matches the usage that the provider reported.
    async fn check_ledger(&self) {
        let log: Vec<Value> = self.cluster.running().flat_map(Gateway::log).collect();
        let reported: HashSet<&str> = log
            .iter()
            .filter(|line| line["usage"] == "reported")
            .filter_map(|line| line["request_id"].as_str())
            .collect();
        let node = self.cluster.running().next().unwrap();
        for user in 0..self.truth.spent.len() {
            let own = self.ended.iter().filter(|one| one.request.user == user && !one.end.is_refused());
            let (complete, others): (Vec<&RequestResult>, Vec<&RequestResult>) =
                own.partition(|one| reported.contains(&*one.id));
            let row = until("all responses to be recorded", async || {
                let rows =
                    node.admin_json(&format!("/v1/ledger?group_by=consumer&consumer=default/u{user}")).await;
                let row = rows["rows"].get(0).cloned().unwrap_or_default();
                (number(&row["requests"]) == (complete.len() + others.len()) as u64).then_some(row)
            })
            .await;
            let spent: u64 = complete.iter().map(|one| one.request.total() - one.missing()).sum();
            let recorded = number(&row["usage"]["total"]) - number(&row["estimated_usage"]["total"]);
            assert_eq!(recorded, spent, "u{user}: {row}");
            if others.is_empty() {
                assert_eq!(recorded, self.truth.spent[user], "u{user}: as the provider counted: {row}");
            }
        }
    }
}

/// Sends each request at its arrival time, round-robin across the nodes.
async fn send(cluster: &Cluster, requests: Vec<Request>) -> Vec<RequestResult> {
    let clients: Vec<Client> = cluster.running().map(|node| node.client).collect();
    for client in &clients {
        let models = TestRequest::get("/v1/models").header("authorization", "Bearer sk-u0");
        until("every node to know its users", async || {
            (client.send(&models).await.status == 200).then_some(())
        })
        .await;
    }
    let begin = Instant::now();
    let mut sent = JoinSet::new();
    for (number, request) in requests.into_iter().enumerate() {
        let client = clients[number % clients.len()];
        sent.spawn(async move {
            tokio::time::sleep_until(begin + request.at).await;
            let response = client.send_with_retries(&build_request(&request)).await;
            let id = response.header("x-tollgate-request-id").unwrap_or_default().to_owned();
            RequestResult { end: end(&request, &response), request, id }
        });
    }
    sent.join_all().await
}

fn build_request(request: &Request) -> TestRequest {
    let Request { user, input, output, cap, is_streamed, .. } = request;
    let words = usize::try_from(input.saturating_sub(OVERHEAD_TOKENS)).unwrap().max(1);
    let messages = serde_json::json!([{"role": "user", "content": "word ".repeat(words)}]);
    let mut chat = TestRequest::chat(MODEL).with("messages", messages);
    if let Some(cap) = cap {
        chat = chat.with("max_completion_tokens", *cap);
    }
    if *is_streamed {
        chat = chat.streamed().include_usage();
    }
    chat.header("authorization", &format!("Bearer sk-u{user}"))
        .simulate(&format!("tokens={output},as=u{user}"))
}

fn end(request: &Request, response: &TestResponse) -> Outcome {
    if response.status != 200 {
        return Outcome::Refused(response.status);
    }
    let chunks: Vec<Value> = if request.is_streamed {
        response
            .events()
            .iter()
            .filter(|event| event.data != "[DONE]")
            .map(tollgate_harness::client::Event::json)
            .collect()
    } else {
        vec![response.json()]
    };
    let finish = chunks.iter().find_map(|chunk| chunk["choices"][0]["finish_reason"].as_str());
    let output = chunks.iter().map(count_tokens).sum();
    let ended_naturally = finish == Some("stop") || request.cap == Some(output);
    if ended_naturally && output == request.capped_output() && !response.truncated {
        Outcome::Complete
    } else {
        Outcome::Cut(output)
    }
}

/// Counts the tokens in a chunk. The simulator writes one token per word or full stop.
fn count_tokens(chunk: &Value) -> u64 {
    let choice = &chunk["choices"][0];
    let text = ["message", "delta"].iter().find_map(|of| choice[of]["content"].as_str()).unwrap_or_default();
    let words = text.split_whitespace().filter(|word| *word != ".").count();
    (words + text.matches('.').count()) as u64
}

impl Outcome {
    fn is_cut(self) -> bool {
        matches!(self, Self::Cut(_))
    }

    fn is_refused(self) -> bool {
        matches!(self, Self::Refused(_))
    }
}

impl RequestResult {
    /// The additional tokens needed to serve the request in full.
    fn missing(&self) -> u64 {
        match self.end {
            Outcome::Complete => 0,
            Outcome::Cut(at) => self.request.capped_output() - at,
            Outcome::Refused(_) => self.request.total(),
        }
    }
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}
