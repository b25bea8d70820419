//! Sends realistic traffic that exhausts budgets, and compares the result with an ideal accountant that knows every
//! response's length in advance.
//!
//! ```text
//! seed ─▶ draw ─▶ clients of three nodes ─▶ provider: actual spending
//!           └───▶ accountant: what could have been served
//! ```
//!
//! To vary the run, set `TOLLGATE_TRAFFIC_KIND` (chat, coding, agents), `…_SEED`, `…_REQUESTS`, `…_SECONDS` (the
//! arrival period) or `…_SPEED` (output tokens per second). `…_SEEDS` is the number of consecutive seeds for the test
//! with mixed traffic.

mod accountant;
mod draw;

use std::collections::HashSet;
use std::fmt::Write as _;
use std::str::FromStr;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

use accountant::{Limits, Spending};
use draw::{Extra, IMAGE_TOKENS, KINDS, Model, Plan, Request, SEARCH_TOKENS};
use tollgate_harness::client::Client;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, price_list, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

/// Tokens that the mock provider adds to the text of a chat request.
const OVERHEAD_TOKENS: u64 = 7;
/// Tokens that the mock provider bills for any image.
const BASE_IMAGE_TOKENS: u64 = 85;
/// How often a client retries a 429, as the official SDKs do.
const RETRIES: u32 = 2;
/// A 503 means that the cluster was too slow on this machine, so clients retry it up to this total.
const MAX_ATTEMPTS: u32 = 20;

/// How a request ended for its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Complete,
    /// Truncated after this many output tokens.
    Cut(u64),
    Refused(u16),
    /// The client disconnected.
    Abandoned,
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
        is_mixed: false,
    }
}

fn manifest(mock_provider: &MockProvider, users: usize, limits: Limits) -> String {
    let mut all = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &price_list(
            "proxy",
            &format!("{{models: [{}], onDisconnect: Continues}}", Model::Continuing.name()),
        )
        + &route("all", "", &Model::ALL.map(|model| rule(model.name(), "{name: openai}", "")).concat());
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
    mock_provider: MockProvider,
    ended: Vec<RequestResult>,
    /// Spending as counted by the provider.
    truth: Spending,
    ideal: Spending,
}

#[tokio::test]
async fn serves_nearly_as_much_as_an_ideal_accountant() {
    let trial = Trial::run(&plan()).await;
    trial.check_ledger().await;
    let Trial { truth, ideal, .. } = &trial;
    let (used, limits) = truth.used_of_exhausted(ideal);
    assert!(100 * truth.served >= 97 * ideal.served, "too few complete responses");
    assert!(100 * used >= 98 * limits, "{used} of {limits} used: {truth:?}");
}

/// The provider's bill never exceeds a limit, although some of its work cannot be seen or stopped.
#[tokio::test]
async fn no_answer_is_cut_in_vain_and_nothing_is_overspent() {
    let first = plan().seed;
    for seed in first..first + env_or::<u64>("SEEDS", 1) {
        let trial = Trial::run(&Plan { seed, is_mixed: true, ..plan() }).await;
        let cut = trial.avoidable(Outcome::is_cut);
        let refused = trial.avoidable(Outcome::is_refused);
        assert!(trial.truth.is_within_limits(), "seed {seed}: overspent: {:?}", trial.truth);
        assert!(cut.is_empty(), "seed {seed}: truncated despite available budget: {cut:?}");
        assert!(
            100 * refused.len() <= trial.ended.len(),
            "seed {seed}: refused despite available budget: {refused:?}"
        );
        trial.check_ledger_of(Model::Reasoning).await;
        trial.check_ledger_of(Model::Continuing).await;
    }
}

/// The test above allows no slack, so the gateway and the provider must count a prompt alike.
#[tokio::test]
async fn an_answer_may_use_the_last_token_of_a_budget() {
    let request = Request {
        model: Model::Continuing,
        output: 652,
        cap: Some(64_000),
        is_streamed: false,
        ..draw::draw(&Plan { requests: 1, users: 1, ..plan() }).remove(0)
    };
    for (short_by, expected) in [(0, Outcome::Complete), (1, Outcome::Cut(651))] {
        let mock_provider = MockProvider::start(&[]).await;
        let limit = request.total() - short_by;
        let cluster =
            Cluster::start(1, &manifest(&mock_provider, 1, Limits { each: limit, all: limit })).await;
        let ended = send(&cluster, vec![Request { at: Duration::ZERO, ..request.clone() }]).await;
        assert_eq!((ended[0].end, bill(&mock_provider, 0, request.model).await), (expected, limit));
    }
}

impl Trial {
    async fn run(plan: &Plan) -> Self {
        let requests = draw::draw(plan);
        let limits = Limits::below_demand(&requests, plan.users);
        println!("{}: {plan:?} {limits:?}", KINDS[plan.kind].name);
        let ideal = Spending::ideal(&requests, limits, plan.users);
        let speed = plan.speed.to_string();
        let mock_provider = MockProvider::start(&["--rate", &speed, "--chunk-tokens", "4"]).await;
        let cluster = Cluster::start(3, &manifest(&mock_provider, plan.users, limits)).await;
        let ended = send(&cluster, requests).await;
        until("the provider's streams to end", async || {
            (mock_provider.total().await["open_streams"] == 0).then_some(())
        })
        .await;

        let mut truth = Spending::new(limits, plan.users);
        for (user, spent) in truth.spent.iter_mut().enumerate() {
            for model in Model::ALL {
                *spent += bill(&mock_provider, user, model).await;
            }
        }
        truth.served =
            ended.iter().filter(|one| matches!(one.end, Outcome::Complete | Outcome::Abandoned)).count();
        let trial = Self { cluster, mock_provider, ended, truth, ideal };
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

    /// Checks that the ledger has the provider's exact bill for a model that the gateway never stops.
    async fn check_ledger_of(&self, model: Model) {
        let mut billed = 0;
        for user in 0..self.truth.spent.len() {
            billed += bill(&self.mock_provider, user, model).await;
        }
        let served =
            self.ended.iter().filter(|one| one.request.model == model && !one.end.is_refused()).count();
        let node = self.cluster.running().next().unwrap();
        let row = until("all responses to be recorded", async || {
            let ledger = node.admin_json("/v1/ledger?group_by=model").await;
            let row = ledger["rows"].as_array()?.iter().find(|row| row["model"] == model.name())?;
            (number(&row["requests"]) >= served as u64).then(|| row.clone())
        })
        .await;
        assert_eq!(row["usage"]["total"], billed, "{row}");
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

/// The name under which the mock provider counts a user's requests for a model.
fn stats_key(user: usize, model: Model) -> String {
    format!("u{user}-{}", model.name())
}

async fn bill(mock_provider: &MockProvider, user: usize, model: Model) -> u64 {
    let produced = mock_provider.model(&stats_key(user, model)).await;
    number(&produced["input_tokens"]) + number(&produced["output_tokens"])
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
            exchange(client, request).await
        });
    }
    sent.join_all().await
}

/// Sends a request, and retries it after a temporary refusal.
async fn exchange(client: Client, request: Request) -> RequestResult {
    let built = build_request(&request);
    let mut retries = 0;
    for _ in 0..MAX_ATTEMPTS {
        let stream = client.open(&built).await;
        if stream.head.status == 200 && request.is_abandoned {
            return RequestResult { request, end: Outcome::Abandoned, id: String::new() };
        }
        let response = stream.rest().await;
        retries += u32::from(response.status != 503);
        if response.status == 200 || response.header("x-should-retry") == Some("false") || retries > RETRIES {
            let id = response.header("x-tollgate-request-id").unwrap_or_default().to_owned();
            return RequestResult { end: end(&request, &response), request, id };
        }
        let after = response.header("retry-after").and_then(|after| after.parse().ok());
        tokio::time::sleep(Duration::from_secs(after.unwrap_or(1))).await;
    }
    panic!("the cluster did not decide on {request:?}")
}

fn build_request(request: &Request) -> TestRequest {
    let Request { user, model, input, output, reasoning, cap, is_streamed, .. } = request;
    let words = usize::try_from(input.saturating_sub(OVERHEAD_TOKENS)).unwrap().max(1);
    // A real provider bills a trailing space as a token, and the gateway reserves it, but the mock provider would not.
    let mut content = json!("word ".repeat(words).trim_end());
    if request.extra == Some(Extra::Image) {
        let image = json!({"type": "image_url", "image_url": {"url": "https://images.invalid/a.png"}});
        content = json!([{"type": "text", "text": content}, image]);
    }
    let mut chat =
        TestRequest::chat(model.name()).with("messages", json!([{"role": "user", "content": content}]));
    if request.extra == Some(Extra::Search) {
        chat = chat.with("web_search_options", json!({}));
    }
    if let Some(cap) = cap {
        chat = chat.with("max_completion_tokens", *cap);
    }
    if *is_streamed {
        chat = chat.streamed().include_usage();
    }
    let script = format!(
        "tokens={},reasoning={reasoning},media={},tool-uses=1,tool-tokens={SEARCH_TOKENS},as={}{}",
        output - reasoning,
        IMAGE_TOKENS - BASE_IMAGE_TOKENS,
        stats_key(*user, *model),
        if *model == Model::Continuing { ",ignore-disconnect" } else { "" },
    );
    chat.header("authorization", &format!("Bearer sk-u{user}")).simulate(&script)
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

/// Counts the tokens in a chunk, with the reasoning that it reports. The mock provider writes one token per word or full stop.
fn count_tokens(chunk: &Value) -> u64 {
    let choice = &chunk["choices"][0];
    let text = ["message", "delta"].iter().find_map(|of| choice[of]["content"].as_str()).unwrap_or_default();
    let words = text.split_whitespace().filter(|word| *word != ".").count();
    let reasoning = number(&chunk["usage"]["completion_tokens_details"]["reasoning_tokens"]);
    reasoning + (words + text.matches('.').count()) as u64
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
            Outcome::Complete | Outcome::Abandoned => 0,
            Outcome::Cut(at) => self.request.capped_output() - at,
            Outcome::Refused(_) => self.request.total(),
        }
    }
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}
