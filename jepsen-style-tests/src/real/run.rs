//! Executes one run, from starting the first process to collecting the history. This code runs in the clients' network
//! namespace.
//!
//! The `scarce` budget is strict and has a limit below demand. The `ample` budget is never exhausted.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::try_join_all;
use serde_json::Value;
use tokio::process::Child;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::client::{ADMIN_TOKEN, PROVIDER_KEY};
use super::disk::{self, Disk};
use super::faults::{self, Clock};
use super::fleet::Fleet;
use super::history::{Budget, History, LedgerUsage, ReadKind, RequestOutcome, SwitchTarget};
use super::hosts::{Testbed, admin_json, elements, provider_address};
use super::load::chats::{self, Client, PROMPT};
use super::load::{INITIAL_LIMIT, Run, batches, footprint, leaked_keys, operator, pollers};
use super::network::Endpoints;
use super::properties::{batches_are_booked, ledger_accuracy};
use super::schedule::{FaultKind, Plan, schedule};
use super::startup::{start_nodes, wait_for};
use super::{manifest, regions};

/// The mock provider's arguments, which make it slow enough that faults hit in-flight requests.
const PROVIDER_SPEED: [&str; 4] = ["--latency", "20ms", "--rate", "500"];
/// The time allowed for all usage to reach the ledger after the clients stop.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of consecutive polls, one second apart, in which the ledger must be correct.
const STABLE_POLLS: u32 = 4;

/// Starts the cluster, runs the workload and the faults, and returns the history.
pub(super) async fn run(testbed: &Testbed, plan: &Plan) -> Result<History, String> {
    // The provider and the relay (which delays packets) are killed when these handles are dropped.
    let _provider = testbed.start_provider(&PROVIDER_SPEED)?;
    let (fleet, _relay) = start(testbed, plan).await?;
    let clock = Clock::start();
    let run = Run { clock, nodes: testbed.nodes, end_ms: plan.seconds * 1_000, seed: plan.seed };
    // Tasks that only observe the cluster get `run`. Tasks that create load get `load`, which in an idle run has
    // already ended, so that they return at once.
    let load = if testbed.is_idle { Run { end_ms: 0, ..run } } else { run };
    let began_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis());
    println!("{} nodes are ready; sending requests for {} s", testbed.nodes, plan.seconds);

    let mut chats = JoinSet::new();
    let mut probes = JoinSet::new();
    let mut leaders = JoinSet::new();
    let mut reads = JoinSet::new();
    for (number, client) in (0..).zip(Client::all(testbed.nodes)) {
        chats.spawn(client.chat(load, number));
    }
    for node in 0..testbed.nodes {
        probes.spawn(pollers::probe(run, node));
        leaders.spawn(pollers::leaders(run, node));
    }
    // Each value has two readers that start at different nodes, so that reads from different nodes can be compared.
    for (first_node, kind) in [ReadKind::Revision, ReadKind::Ledger].repeat(2).into_iter().enumerate() {
        reads.spawn(pollers::read(load, kind, first_node));
    }
    reads.spawn(pollers::read(load, ReadKind::Replica, 0));
    // These batches are jobs, which clients create through `/v1/batches`.
    let batches = tokio::spawn(batches::create_all(load));
    let revoked_key_uses = tokio::spawn(leaked_keys::run(load));
    // Run everything until the end of the run. Each result is named after what it records: `changes` are the raises of
    // the scarce budget's limit, and `spendings` are samples of its spend at the provider.
    let (
        footprints,
        faults,
        changes,
        key_switches,
        limit_switches,
        spendings,
        requests,
        probes,
        leaders,
        reads,
    ) = tokio::join!(
        footprint::watch(run, &fleet),
        faults::run_schedule(&fleet, schedule(plan), clock),
        operator::raise(load),
        operator::switch(load, SwitchTarget::Key),
        operator::switch(load, SwitchTarget::Limit),
        pollers::provider_spend(run),
        chats.join_all(),
        probes.join_all(),
        leaders.join_all(),
        reads.join_all(),
    );
    let batches = batches.await.map_err(|error| error.to_string())?;
    let mut history = History {
        nodes: testbed.nodes,
        began_ms: u64::try_from(began_ms).unwrap_or(0),
        lasted_ms: run.end_ms,
        faults: faults?,
        requests: requests.into_iter().flatten().collect(),
        batches: batches.accepted,
        uploads: batches.uploads,
        changes,
        switches: key_switches.into_iter().chain(limit_switches).collect(),
        revoked_key_uses: revoked_key_uses.await.map_err(|error| error.to_string())?,
        probes: probes.into_iter().flatten().collect(),
        leaders: leaders.into_iter().flatten().collect(),
        reads: reads.into_iter().flatten().collect(),
        spendings,
        footprints,
        distance_ms: testbed.distance_ms,
        ..History::default()
    };
    history.requests.sort_by_key(|request| request.from_ms);
    history.probes.sort_by_key(|probe| probe.at_ms);
    history.leaders.sort_by_key(|leader| leader.at_ms);
    println!("nodes accepted {} batches", history.batches);
    println!("revoked keys were tried {} times", history.revoked_key_uses.len());
    record_final_state(testbed, &mut history).await?;
    Ok(history)
}

/// Adds the state of the cluster after the load to the history.
async fn record_final_state(testbed: &Testbed, history: &mut History) -> Result<(), String> {
    record_usage(history).await;
    for index in 0..history.nodes {
        let budget = admin_json(index, "/v1/resources/Budget/default/scarce").await;
        history.limits.push(budget["object"]["spec"]["limit"].as_u64());
    }
    // A timeout is not an error of the test. It is recorded, and reported as a violated property.
    if wait_for_groups(testbed).await.is_err() {
        history.without_group = testbed.nodes_without_group().await;
    }
    history.stranded = stranded(&admin_json(0, "/v1/budgets").await, &admin_json(0, "/v1/regions").await);
    history.secrets = find_secrets(testbed)?;
    Ok(())
}

/// Starts and configures the nodes, and waits until each one serves requests and the regional groups are open.
async fn start(testbed: &Testbed, plan: &Plan) -> Result<(Fleet, Child), String> {
    let mut disks = Vec::new();
    if plan.kinds.contains(&FaultKind::Disk) {
        disk::share_mounts()?;
        disks =
            (0..testbed.nodes).map(|index| Disk::create(&testbed.disk(index))).collect::<Result<_, _>>()?;
    }
    let resources = manifest::all(&provider_address().to_string(), INITIAL_LIMIT);
    let resources = resources + &manifest::batches(batches::limit(plan.seconds * 1_000));
    let (fleet, relay) = start_nodes(testbed, disks, resources, Endpoints::Remote).await?;
    try_join_all((0..testbed.nodes).map(warm_up)).await?;
    wait_for_groups(testbed).await?;
    let groups = &regions::NAMES[..regions::group_count(testbed.nodes, testbed.distance_ms)];
    if !groups.is_empty() {
        println!("regional groups are open in {}", groups.join(", "));
    }
    Ok((fleet, relay))
}

/// Waits until a node serves requests, and has loaded its tokenizer.
async fn warm_up(index: usize) -> Result<(), String> {
    for budget in [Budget::Scarce, Budget::Ample] {
        // Usage is checked per model name, so the warm-up has names of its own.
        let model = format!("{}.start", budget.name());
        wait_for("each node to serve", async || {
            matches!(chats::send_plain(index, budget, &model, PROMPT).await, RequestOutcome::Served(_))
        })
        .await?;
    }
    // A prompt that exceeds the budget makes the node count its tokens exactly. The first such count unpacks the
    // tokenizer vocabularies, which takes seconds in a debug build and would look like a fault during the run.
    let long = "word ".repeat(4_000);
    wait_for("each node to count tokens", async || {
        chats::send_plain(index, Budget::Scarce, "scarce.start", &long).await == RequestOutcome::Refused
    })
    .await
}

async fn wait_for_groups(testbed: &Testbed) -> Result<(), String> {
    wait_for("the regional groups to open", async || testbed.nodes_without_group().await.is_empty()).await
}

/// Polls the provider and the ledger until they agree or the timeout expires. Records the provider's last result as
/// `history.truth`, and the ledger's as `history.ledger`.
async fn record_usage(history: &mut History) {
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    let mut correct_polls = 0;
    // One correct result is not enough, because usage could still be recorded a second time.
    while correct_polls < STABLE_POLLS && Instant::now() < deadline {
        history.truth = pollers::provider_usage().await.unwrap_or_default().into_iter().collect();
        // Read the ledger from the first node that responds.
        for index in 0..history.nodes {
            let response = admin_json(index, "/v1/ledger").await;
            if let Some(rows) = response["rows"].as_array() {
                history.ledger = usage_by_model(rows);
                break;
            }
        }
        let is_correct =
            ledger_accuracy::check(history).is_empty() && batches_are_booked::check(history).is_empty();
        correct_polls = if is_correct { correct_polls + 1 } else { 0 };
        sleep(Duration::from_secs(1)).await;
    }
}

/// Sums the ledger's rows by model. A run that spans midnight has two rows for one model.
fn usage_by_model(rows: &[Value]) -> BTreeMap<String, LedgerUsage> {
    let mut all: BTreeMap<String, LedgerUsage> = BTreeMap::new();
    for row in rows {
        let number = |value: &Value| value.as_u64().unwrap_or(0);
        let usage = all.entry(row["model"].as_str().unwrap_or_default().to_owned()).or_default();
        usage.requests += number(&row["requests"]);
        usage.tokens += number(&row["usage"]["total"]);
        usage.estimated_requests += number(&row["estimated_requests"]);
        usage.unknown_requests += number(&row["unknown_requests"]);
        usage.unknown_tokens += number(&row["unknown_usage"]["total"]);
    }
    all
}

/// By budget, the amount that nobody can spend: leases that lost nodes forfeited, and what is withheld for lost
/// regional groups. The arguments are the responses of `/v1/budgets` and `/v1/regions`.
fn stranded(budgets: &Value, regions: &Value) -> BTreeMap<String, u64> {
    let mut amounts = BTreeMap::new();
    for budget in elements(&budgets["budgets"]) {
        let forfeited = elements(&budget["buckets"]).map(|bucket| &bucket["forfeited"]);
        let all_withheld = elements(regions).flat_map(|region| elements(&region["withheld"]));
        let withheld =
            all_withheld.filter(|entry| entry["budget"] == budget["name"]).map(|entry| &entry["amount"]);
        // Remove the namespace: `default/scarce` becomes `scarce`.
        let name = budget["name"].as_str().unwrap_or_default().rsplit('/').next().unwrap_or_default();
        amounts.insert(name.to_owned(), forfeited.chain(withheld).filter_map(Value::as_u64).sum::<u64>());
    }
    amounts
}

/// Finds the log lines that contain a key or a token.
fn find_secrets(testbed: &Testbed) -> Result<Vec<String>, String> {
    let token =
        std::fs::read_to_string(testbed.join_token_file()).map_err(|error| format!("join token: {error}"))?;
    // Every consumer's API key starts with `key-of-`, unless a node has generated it.
    let secrets = ["key-of-", "sk-tollgate-", PROVIDER_KEY, ADMIN_TOKEN, token.trim()];
    let mut found = Vec::new();
    for index in 0..testbed.nodes {
        let name = format!("node-{index}.log");
        let log = File::open(testbed.directory.join(&name)).map_err(|error| format!("{name}: {error}"))?;
        for (number, line) in (1..).zip(BufReader::new(log).lines()) {
            let line = line.map_err(|error| format!("{name}: {error}"))?;
            if secrets.iter().any(|secret| line.contains(secret)) {
                found.push(format!("{name}, line {number}"));
            }
        }
    }
    Ok(found)
}
