//! Executes one run on the clients' host, from starting the first process to collecting the history.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::campaign::RELAY;
use super::client::{ADMIN_TOKEN, PROVIDER_KEY};
use super::disk::{self, Disk};
use super::faults::{self, Clock};
use super::fleet::{Fleet, is_up};
use super::history::{About, Booked, Budget, End, History, Switched};
use super::hosts::{Site, provider, shown};
use super::load::chats::{self, Client, QUESTION};
use super::load::{FIRST_LIMIT, Run, footprint, looks, operator};
use super::manifest;
use super::promises::ledger_is_true;
use super::schedule::{Kind, Plan, schedule};

/// The timeout of each step of cluster startup.
const START: Duration = Duration::from_mins(1);
/// The time allowed for all usage to reach the ledger after the clients stop.
const SETTLE: Duration = Duration::from_secs(30);
/// The number of consecutive polls, one second apart, in which the ledger must be correct.
const TRUE_LOOKS: u32 = 4;
const LOOK: Duration = Duration::from_millis(200);

/// Starts the cluster, runs the workload and the faults, and returns the history.
pub(super) async fn run(site: &Site, plan: &Plan) -> Result<History, String> {
    let _provider = site.start_provider()?;
    let (fleet, _relay) = start(site, plan).await?;
    let clock = Clock::start();
    let run = Run { clock, nodes: site.nodes, end_ms: plan.seconds * 1_000, seed: plan.seed };
    let busy = if site.is_idle { Run { end_ms: 0, ..run } } else { run };
    let began_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis());
    println!("{} nodes are ready; sending requests for {} s", site.nodes, plan.seconds);

    let (mut chats, mut probes, mut leaders, mut reads) =
        (JoinSet::new(), JoinSet::new(), JoinSet::new(), JoinSet::new());
    for (number, client) in (0..).zip(Client::all(site.nodes)) {
        chats.spawn(client.chat(busy, number));
    }
    for node in 0..site.nodes {
        probes.spawn(looks::probe(run, node));
        leaders.spawn(looks::leaders(run, node));
    }
    for (first, about) in [About::Revision, About::Ledger].repeat(2).into_iter().enumerate() {
        reads.spawn(looks::read(busy, about, first));
    }
    reads.spawn(looks::read(busy, About::Replica, 0));
    let (footprints, faults, changes, keys, limits, spendings, requests, probes, leaders, reads) = tokio::join!(
        footprint::watch(run, &fleet),
        faults::play(&fleet, schedule(plan), clock),
        operator::raise(busy),
        operator::switch(busy, Switched::Key),
        operator::switch(busy, Switched::Limit),
        looks::watch(run),
        chats.join_all(),
        probes.join_all(),
        leaders.join_all(),
        reads.join_all(),
    );
    let mut history = History {
        nodes: site.nodes,
        began_ms: u64::try_from(began_ms).unwrap_or(0),
        lasted_ms: run.end_ms,
        faults: faults?,
        requests: requests.into_iter().flatten().collect(),
        changes,
        switches: keys.into_iter().chain(limits).collect(),
        probes: probes.into_iter().flatten().collect(),
        leaders: leaders.into_iter().flatten().collect(),
        reads: reads.into_iter().flatten().collect(),
        spendings,
        footprints,
        distance_ms: site.distance_ms,
        ..History::default()
    };
    history.requests.sort_by_key(|request| request.from_ms);
    history.probes.sort_by_key(|probe| probe.at_ms);
    history.leaders.sort_by_key(|leader| leader.at_ms);
    settle(&mut history).await;
    history.secrets = secrets(site)?;
    Ok(history)
}

/// Starts and configures the nodes, and waits until each one serves requests.
async fn start(site: &Site, plan: &Plan) -> Result<(Fleet, Child), String> {
    let mut disks = Vec::new();
    if plan.kinds.contains(&Kind::Disk) {
        disk::share()?;
        disks = (0..site.nodes).map(|place| Disk::make(&site.disk(place))).collect::<Result<_, _>>()?;
    }
    let mut relay = start_relay(site)?;
    let told = relay.stdin.take().ok_or("the relay has no standard input")?;
    let mut fleet = Fleet::new(site.clone(), disks, told);
    for place in 0..site.nodes {
        fleet.usual_line(place).await?;
    }
    fleet.add()?;
    until("the first node", async || is_up(0).await).await?;
    let token = site.data(0).join("join-token");
    std::fs::copy(&token, site.token()).map_err(|error| format!("{}: {error}", token.display()))?;
    operator::change(0, "PUT", manifest::all(&provider().to_string(), FIRST_LIMIT)).await?;
    for place in 1..site.nodes {
        fleet.add()?;
        until("the next node", async || is_up(place).await).await?;
    }
    let voters = if site.nodes < 3 { 1 } else { 3 };
    until("voters", async || {
        let listed = shown(0, "/v1/nodes").await;
        let listed = listed.as_array().map_or(&[][..], Vec::as_slice);
        listed.iter().filter(|node| node["role"] == "voter").count() == voters
    })
    .await?;
    for place in 0..site.nodes {
        for budget in [Budget::Scarce, Budget::Ample] {
            let model = format!("{}.start", budget.name());
            until("each node to serve", async || {
                matches!(chats::ask(place, budget, &model, QUESTION).await, End::Served(_))
            })
            .await?;
        }
        // Warm up with a prompt that exceeds the budget. A node's first exact token count unpacks the vocabularies,
        // which takes seconds in a debug build and would look like a fault.
        let long = "word ".repeat(4_000);
        until("each node to count tokens", async || {
            chats::ask(place, Budget::Scarce, "scarce.start", &long).await == End::Refused
        })
        .await?;
    }
    Ok((fleet, relay))
}

fn start_relay(site: &Site) -> Result<Child, String> {
    let [program, before @ ..] = site.network.on_switch();
    let this = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = Command::new(program);
    command.args(before).arg(this).args([RELAY, &site.nodes.to_string()]);
    command.stdin(Stdio::piped()).kill_on_drop(true);
    command.spawn().map_err(|error| format!("cannot start the relay: {error}"))
}

async fn until(what: &str, is_so: impl AsyncFn() -> bool) -> Result<(), String> {
    let deadline = Instant::now() + START;
    while !is_so().await {
        if Instant::now() > deadline {
            return Err(format!("timed out after {} s waiting for {what}; see the logs", START.as_secs()));
        }
        sleep(LOOK).await;
    }
    Ok(())
}

/// Polls the provider and the ledger until they agree or the timeout expires, then reads each node's limit.
async fn settle(history: &mut History) {
    let deadline = Instant::now() + SETTLE;
    let mut looks = 0;
    // One correct result is not enough, because usage could still be recorded a second time.
    while looks < TRUE_LOOKS && Instant::now() < deadline {
        history.truth = looks::produced().await.unwrap_or_default().into_iter().collect();
        for place in 0..history.nodes {
            let shown = shown(place, "/v1/ledger").await;
            if let Some(rows) = shown["rows"].as_array() {
                history.ledger = booked(rows);
                break;
            }
        }
        looks = if ledger_is_true::check(history).is_empty() { looks + 1 } else { 0 };
        sleep(Duration::from_secs(1)).await;
    }
    for place in 0..history.nodes {
        let budget = shown(place, "/v1/resources/Budget/default/scarce").await;
        history.limits.push(budget["object"]["spec"]["limit"].as_u64());
    }
}

/// Sums the ledger's rows by model. A run that spans midnight has two rows for one model.
fn booked(rows: &[Value]) -> BTreeMap<String, Booked> {
    let mut all: BTreeMap<String, Booked> = BTreeMap::new();
    for row in rows {
        let number = |value: &Value| value.as_u64().unwrap_or(0);
        let booked = all.entry(row["model"].as_str().unwrap_or_default().to_owned()).or_default();
        booked.requests += number(&row["requests"]);
        booked.tokens += number(&row["usage"]["total"]);
        booked.estimated_requests += number(&row["estimated_requests"]);
        booked.unknown_requests += number(&row["unknown_requests"]);
        booked.unknown_tokens += number(&row["unknown_usage"]["total"]);
    }
    all
}

/// Finds the log lines that contain a key or a token.
fn secrets(site: &Site) -> Result<Vec<String>, String> {
    let token = std::fs::read_to_string(site.token()).map_err(|error| format!("join token: {error}"))?;
    let secrets = ["key-of-", PROVIDER_KEY, ADMIN_TOKEN, token.trim()];
    let mut found = Vec::new();
    for place in 0..site.nodes {
        let name = format!("node-{place}.log");
        let log = File::open(site.folder.join(&name)).map_err(|error| format!("{name}: {error}"))?;
        for (number, line) in (1..).zip(BufReader::new(log).lines()) {
            let line = line.map_err(|error| format!("{name}: {error}"))?;
            if secrets.iter().any(|secret| line.contains(secret)) {
                found.push(format!("{name}, line {number}"));
            }
        }
    }
    Ok(found)
}
