//! Measures what a change of one key costs on three nodes that have many keys, each with its own budget.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ring::digest::{SHA256, digest};
use serde_json::json;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::nodes::Nodes;
use super::{admin, manifest, plan};
use crate::http1::Connection;
use crate::load::{self, Plan};
use crate::measure::{Cpu, Memory, median, micros, percentile, to_f64};
use crate::options::Options;
use crate::targets::Launcher;

const SIZES: [usize; 3] = [10, 10_000, 100_000];
const KEYS_PER_TEAM: usize = 50;
const KEYS_PER_ROUTE: usize = 100;
/// The keys that send requests, at every size.
const ACTIVE_KEYS: usize = 10;
/// How many keys are created and revoked one at a time.
const CHANGES: usize = 20;
const CREATION_INTERVAL: Duration = Duration::from_millis(20);
/// The pause between a connection's requests, which leaves the cores mostly idle.
const REQUEST_INTERVAL: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_mins(2);

/// Measures each size and prints the results.
pub(crate) async fn compare(options: &Options, launcher: &Launcher) -> Result<(), String> {
    for size in SIZES {
        println!("\nthree nodes, {size} keys with a budget each");
        let mut nodes = Nodes::start(&format!("keys-{size}"), &manifest::routes(launcher), launcher).await?;
        apply(&nodes, size, launcher).await?;
        let memory: Vec<Memory> = nodes.pids().into_iter().map(Memory::of).collect::<Result<_, _>>()?;
        let largest = |of: fn(&Memory) -> f64| memory.iter().map(of).fold(0.0, f64::max) / 1024.0;
        println!(
            "  memory of a node: {:.0} MiB, peak {:.0}",
            largest(|one| one.now_kib),
            largest(|one| one.peak_kib)
        );
        single_changes(&nodes).await?;
        requests(&nodes, options.durations.cluster).await?;
        let start = Instant::now();
        nodes.restart_last().await?;
        wait_for_status(&nodes.clients, &manifest::key(size - 1), 200).await?;
        println!("  restart: {:.1} s", start.elapsed().as_secs_f64());
    }
    Ok(())
}

async fn apply(nodes: &Nodes, size: usize, launcher: &Launcher) -> Result<(), String> {
    let file = launcher.directory.join("keys.yaml");
    std::fs::write(&file, resources(size)).map_err(|error| format!("{}: {error}", file.display()))?;
    let mut command = Command::new(launcher.gateway.as_deref().ok_or("the tollgate binary was not found")?);
    command.args(["apply", "--in-parts", "--admin", &nodes.admins[1].to_string(), "-f"]).arg(file);
    let start = Instant::now();
    let output =
        command.stdout(Stdio::null()).output().map_err(|error| format!("tollgate apply: {error}"))?;
    if !output.status.success() {
        return Err(format!("tollgate apply: {}", String::from_utf8_lossy(&output.stderr)));
    }
    wait_for_status(&nodes.clients, &manifest::key(size - 1), 200).await?;
    println!("  apply: {:.1} s", start.elapsed().as_secs_f64());
    sleep(Duration::from_secs(15)).await; // Budgets reach the ledger, and the nodes write snapshots.
    Ok(())
}

fn resources(size: usize) -> String {
    let mut text = String::new();
    let mut add = |kind: &str, name: String, spec: String| {
        writeln!(text, "---\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}")
            .expect("a string grows");
    };
    for number in 0..size {
        let team = number / KEYS_PER_TEAM;
        let key = manifest::key(number);
        add(
            "Consumer",
            format!("c{number}"),
            format!("{{team: t{team}, apiKeys: [{{name: k, key: {key}}}]}}"),
        );
        let spec =
            format!("{{match: {{consumer: c{number}}}, limit: 1000000 USD, window: {{every: month}}}}");
        add("Budget", format!("b{number}"), spec);
    }
    for number in 0..size / KEYS_PER_ROUTE {
        let rule = format!("{{models: [bench-{number}], backendRefs: [{{name: provider}}]}}");
        add(
            "AIGatewayRoute",
            format!("r{number}"),
            format!("{{parentRefs: [{{name: bench}}], rules: [{rule}]}}"),
        );
    }
    text
}

/// Creates and revokes keys one at a time. The CPU time includes the node's idle work and the probes.
async fn single_changes(nodes: &Nodes) -> Result<(), String> {
    for (what, status) in [("create", 200), ("revoke", 401)] {
        let before: Vec<Cpu> = nodes.pids().into_iter().map(Cpu::of).collect::<Result<_, _>>()?;
        let mut times = Vec::new();
        for number in 0..CHANGES {
            let name = format!("one-{number}");
            let start = Instant::now();
            let removal = json!({"consumer": name, "remove": "k"}).to_string();
            let body = if status == 200 { creation(&name) } else { removal };
            admin::post(nodes.admins[number % 3], "/v1/keys", &body).await?;
            wait_for_status(&nodes.clients, &format!("sk-{name}"), status).await?;
            times.push(micros(start.elapsed()) / 1000.0);
        }
        let mut cpu_ms: f64 = 0.0;
        for (pid, before) in nodes.pids().into_iter().zip(before) {
            cpu_ms = cpu_ms.max(micros(Cpu::of(pid)?.since(before)) / 1000.0 / to_f64(CHANGES));
        }
        let slowest = times.iter().copied().fold(0.0, f64::max);
        let typical = median(times).unwrap_or(0.0);
        println!(
            "  {what} a key: {typical:.0} ms until all nodes know, at most {slowest:.0}; {cpu_ms:.1} ms of CPU on the busiest"
        );
    }
    Ok(())
}

fn creation(name: &str) -> String {
    let hash = format!("sha256:{}", hex::encode(digest(&SHA256, format!("sk-{name}").as_bytes())));
    json!({"consumer": name, "team": "t0", "add": {"name": "k", "hash": hash}}).to_string()
}

/// Measures requests alone, and beside fifty creations a second.
async fn requests(nodes: &Nodes, window: Duration) -> Result<(), String> {
    let plan = || {
        let requests = (0..ACTIVE_KEYS).map(|key| manifest::request(nodes.clients[0], key)).collect();
        let plan = plan(nodes, requests, (0..ACTIVE_KEYS).collect());
        Plan { window, interval: Some(REQUEST_INTERVAL), spread: REQUEST_INTERVAL, ..plan }
    };
    let pids = nodes.pids();
    load::run(plan(), &pids).await?; // Leases grow.
    let alone = load::run(plan(), &pids).await?;
    let cpu_us = alone.cpu.map_or(0.0, micros) / to_f64(alone.finished);
    let (beside, created) = tokio::join!(load::run(plan(), &pids), create_steadily(nodes.admins[1], window));
    let latency = |mut times: Vec<f64>| {
        let [p50, p99] = [50, 99].map(|percent| percentile(&mut times, percent).unwrap_or(0.0) / 1000.0);
        format!("p50 {p50:.2} ms, p99 {p99:.2} ms")
    };
    println!("  requests: {}, {cpu_us:.0} us of CPU each", latency(alone.total_us));
    println!("  beside {:.0} creations a second: {}", created?, latency(beside?.total_us));
    Ok(())
}

/// Returns the rate that was reached.
async fn create_steadily(address: SocketAddr, window: Duration) -> Result<f64, String> {
    let start = Instant::now();
    let mut ticks = interval(CREATION_INTERVAL);
    let mut calls = tokio::task::JoinSet::new();
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    while start.elapsed() < window {
        ticks.tick().await;
        let body = creation(&format!("steady-{}", calls.len()));
        calls.spawn(async move { admin::post(address, "/v1/keys", &body).await });
    }
    let created = calls.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(to_f64(created.len()) / start.elapsed().as_secs_f64())
}

/// Waits until every node responds to a model request with this status.
async fn wait_for_status(addresses: &[SocketAddr], key: &str, status: u16) -> Result<(), String> {
    let start = Instant::now();
    for address in addresses {
        let request = manifest::request_with_key(*address, key);
        loop {
            let mut connection = Connection::connect(*address).await?;
            connection.send(&request).await?;
            if connection.read_head().await?.is_some_and(|head| head.status == status) {
                break;
            } else if start.elapsed() > TIMEOUT {
                return Err(format!("{address} did not respond with {status} within {TIMEOUT:?}"));
            }
            sleep(Duration::from_millis(5)).await;
        }
    }
    Ok(())
}
