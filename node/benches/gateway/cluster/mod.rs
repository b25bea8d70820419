//! Measures the overhead of budgets on a local three-node cluster.

mod admin;
pub(crate) mod keys;
mod manifest;
mod nodes;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::chat::{self, Model};
use crate::http1::Connection;
use crate::load::{self, Expect, Outcome, Plan};
use crate::measure::{median, micros, to_f64};
use crate::options::Options;
use crate::targets::Launcher;
use nodes::Nodes;

/// The number of client connections.
const CONNECTIONS: usize = 48;
/// Connections per node for sending each user's first request.
const FIRST_REQUEST_CONNECTIONS: usize = 16;
/// The time that leases need to reach their full size.
const LEASE_GROWTH_TIME: Duration = Duration::from_secs(3);

/// The steady load is the maximum throughput divided by this. At full load, latency mostly measures waiting for a CPU.
const STEADY_LOAD_DIVISOR: u32 = 3;

/// The results of one round on one cluster.
struct RoundResult {
    per_second: f64,
    cpu_us: f64,
    entries: f64,
    admission: admin::LatencyHistogram,
}

/// Measures clusters with and without budgets, and prints the results.
pub(crate) async fn compare(options: &Options, launcher: &Launcher) -> Result<(), String> {
    eprintln!("… three nodes: anonymous, with API keys, and with API keys and budgets"); // Progress, kept out of the report.
    let open = Nodes::start("open", &manifest::routes(launcher), launcher).await?;
    let keyed = Nodes::start("keyed", &manifest::users(launcher), launcher).await?;
    let budgeted = Nodes::start("with", &manifest::budgets(launcher), launcher).await?;
    let order = manifest::order();
    let anonymous = vec![chat::request(open.clients[0], Model::Small, 1)];
    let users: Vec<Vec<u8>> =
        (0..manifest::USERS).map(|user| manifest::request(budgeted.clients[0], user)).collect();
    send_first_requests(&budgeted, &users).await?;
    let mut rows = [const { Vec::new() }; 4];
    for round in 0..=options.rounds {
        let plans = [
            (&open, &anonymous, vec![0]),
            (&keyed, &users, order.clone()),
            (&budgeted, &users, order.clone()),
        ];
        for ((nodes, requests, order), row) in plans.into_iter().zip(&mut rows) {
            let mut plan = plan(nodes, requests.clone(), order);
            // The first round only lets leases grow.
            plan.window = if round == 0 { LEASE_GROWTH_TIME } else { options.durations.cluster };
            let result = measure(nodes, plan).await?;
            if round > 0 {
                row.push(result);
            }
        }
        if let Some(full) = rows[2].last() {
            let mut plan = plan(&budgeted, users.clone(), order.clone());
            let all = u32::try_from(CONNECTIONS).expect("a few connections");
            let interval = Duration::from_secs_f64(f64::from(all * STEADY_LOAD_DIVISOR) / full.per_second);
            plan.window = options.durations.cluster / 2;
            plan.interval = Some(interval);
            plan.spread = interval;
            rows[3].push(measure(&budgeted, plan).await?);
        }
    }
    print(&rows);
    Ok(())
}

/// Sends one request per user to each node, so that later measurements are in a steady state. Prints the cost of these
/// requests, each of which needs a new lease.
async fn send_first_requests(nodes: &Nodes, requests: &[Vec<u8>]) -> Result<(), String> {
    let before = admin::read(nodes).await?;
    let begin = Instant::now();
    let requests: Arc<[Vec<u8>]> = requests.into();
    let mut clients = JoinSet::new();
    for address in nodes.clients.clone() {
        for first in 0..FIRST_REQUEST_CONNECTIONS {
            let requests = Arc::clone(&requests);
            clients.spawn(async move {
                let mut connection = Connection::connect(address).await?;
                for request in requests.iter().skip(first).step_by(FIRST_REQUEST_CONNECTIONS) {
                    connection.send(request).await?;
                    let head =
                        connection.read_head().await?.ok_or("no response to a user's first request")?;
                    if head.status != 200 {
                        return Err(format!("status {} for a user's first request", head.status));
                    }
                    let mut body = head.body;
                    while connection.next_data(&mut body).await?.is_some() {}
                }
                Ok::<_, String>(())
            });
        }
    }
    clients.join_all().await.into_iter().collect::<Result<(), String>>()?;
    let after = admin::read(nodes).await?;
    let calls = after.admitted() - before.admitted();
    println!(
        "\nfirst requests of {} users on each of three nodes: {:.0} per second, {:.4} log entries each",
        requests.len(),
        calls / begin.elapsed().as_secs_f64(),
        (after.entries - before.entries) / calls
    );
    Ok(())
}

fn plan(nodes: &Nodes, requests: Vec<Vec<u8>>, order: Vec<usize>) -> Plan {
    Plan {
        addresses: nodes.clients.clone(),
        requests,
        body: Vec::new(),
        order,
        expect: Expect::Body { bytes: chat::response_body(Model::Small).len() },
        connections: CONNECTIONS,
        spread: Duration::ZERO,
        interval: None,
        warm_up: Duration::from_millis(500),
        window: Duration::ZERO,
    }
}

async fn measure(nodes: &Nodes, plan: Plan) -> Result<RoundResult, String> {
    let before = admin::read(nodes).await?;
    let outcome: Outcome = load::run(plan, &nodes.pids()).await?;
    let after = admin::read(nodes).await?;
    let requests = to_f64(outcome.finished);
    // The two metric reads span more than the window, so only ratios of their counts are used.
    let admitted = after.admitted() - before.admitted();
    let entries = after.entries - before.entries;
    Ok(RoundResult {
        per_second: requests / outcome.window.as_secs_f64(),
        cpu_us: outcome.cpu.map_or(0.0, micros) / requests,
        entries: entries / admitted.max(1.0),
        admission: after.admission.since(&before.admission),
    })
}

fn print(rows: &[Vec<RoundResult>; 4]) {
    println!(
        "\nthree nodes, 1 KB requests, {CONNECTIONS} connections; users: {} users, each with an API key and a ledger row; \
         budgets: four budgets that match every request; steady: budgets at a third of that load",
        manifest::USERS
    );
    println!(
        "  {:<9} {:>9} {:>9} {:>14} {:>16} {:>16}",
        "", "req/s", "CPU us", "entries/req", "admission p50 us", "admission p99 us"
    );
    let median_of = |row: &[RoundResult], metric: fn(&RoundResult) -> f64| {
        median(row.iter().map(metric).collect()).unwrap_or(0.0)
    };
    for (name, row) in ["anonymous", "users", "budgets", "steady"].iter().zip(rows) {
        println!(
            "  {name:<9} {:>9.0} {:>9.1} {:>14.4} {:>16} {:>16}",
            median_of(row, |round| round.per_second),
            median_of(row, |round| round.cpu_us),
            median_of(row, |round| round.entries),
            format_upper_bound(median_of(row, |round| round.admission.percentile(50.0))),
            format_upper_bound(median_of(row, |round| round.admission.percentile(99.0))),
        );
    }
    let ratio = |of: usize, metric: fn(&RoundResult) -> f64| {
        let each =
            rows[2].iter().zip(&rows[of]).map(|(budgeted, without)| metric(budgeted) / metric(without));
        median(each.collect()).unwrap_or(0.0)
    };
    for (name, of) in [("users", 1), ("anonymous", 0)] {
        println!(
            "  budgets / {name}: {:.2} times the requests per second, {:.2} times the CPU per request",
            ratio(of, |round| round.per_second),
            ratio(of, |round| round.cpu_us)
        );
    }
    println!(
        "  goals: at least 0.85x the requests per second without budgets; at most 1.4x the CPU of an anonymous request"
    );
    println!(
        "  goals: under 0.02 log entries per request; at steady load, admission p50 under 20 us, p99 under 1,000 us"
    );
}

/// Formats a percentile as the upper bound of its histogram bucket.
fn format_upper_bound(seconds: f64) -> String {
    if seconds.is_finite() { format!("<= {:.0}", seconds * 1e6) } else { "more".to_owned() }
}
