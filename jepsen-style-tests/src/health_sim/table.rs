//! Runs the health simulator and prints three measurements: what provider incidents cost, how many requests leave a
//! healthy primary for no good reason, and how well conversations stay at one replica. Target 0 is the primary, or the
//! first replica.

use rand::RngExt as _;
use rand::rngs::SmallRng;

use super::incidents::INCIDENTS;
use super::{Call, Reply, Served, Setup, cache_hits, heavy_tailed_ms, percent, run, usual_ms};

const SEEDS: u32 = 40;
/// The turns of each conversation. All but the first can hit a cache.
pub const TURNS: u64 = 8;

/// Measures false alarms: the percentage of requests whose first attempt avoids a primary that is healthy.
///
/// Healthy does not mean perfect. Latencies are heavy-tailed, one stream in a thousand breaks off, and the primary
/// answers one attempt in a hundred with an error.
pub fn healthy_time(setup: Setup) -> f64 {
    let errors = std::cell::Cell::new(0_u32);
    let provider = |call: Call, random: &mut SmallRng| match random.random_range(0..1_000) {
        0 => Reply::Cut(heavy_tailed_ms(random)),
        1..=10 if call.target == 0 => {
            errors.set(errors.get() + 1);
            Reply::Error(20)
        }
        _ => Reply::Whole(heavy_tailed_ms(random)),
    };
    let requests = run(setup, &provider);
    let count = u32::try_from(requests.len()).unwrap_or(u32::MAX);
    let served_by_fallback = percent(requests.iter(), |request| request.target != 0);
    // A request that got an error from the primary did try it first, so it is no false alarm.
    let failed_over = 100.0 * f64::from(errors.get()) / f64::from(count);
    served_by_fallback - failed_over
}

/// Runs conversations at four replicas behind three nodes. The first replica takes `slowdown` times as long.
pub fn replicas(interval_ms: u64, slowdown: u64) -> Vec<Served> {
    let setup = Setup {
        nodes: 3,
        priorities: &[0; 4],
        interval_ms,
        duration_ms: 20_000 * interval_ms,
        turns: TURNS,
        ..Setup::FAILOVER
    };
    run(setup, &|call, random| Reply::Whole(usual_ms(random) * if call.target == 0 { slowdown } else { 1 }))
}

/// Prints all measurements.
pub fn print() {
    print_incidents();
    print_false_alarms();
    print_cache_hits();
}

/// Prints one row for each incident, and one column for each cluster.
fn print_incidents() {
    println!(
        "Requests harmed in an incident of 120 s, and the time until traffic is back (mean of {SEEDS} seeds)"
    );
    let clusters = [(1, 1_000), (3, 1_000), (10, 1_000), (3, 50)];
    print!("{:28}", "nodes, requests per second");
    for (nodes, interval_ms) in clusters {
        print!("{:>16}", format!("{nodes}, {}", 1_000 / interval_ms));
    }
    for incident in INCIDENTS {
        print!("\n{:28}", incident.name);
        for (nodes, interval_ms) in clusters {
            let cost = incident.mean_cost(Setup { nodes, interval_ms, ..Setup::FAILOVER }, SEEDS);
            print!("{:8.1} % {:3} s", cost.harmed_percent, cost.return_ms / 1_000);
        }
    }
}

fn print_false_alarms() {
    println!("\n\nRequests that leave a healthy primary in a day");
    for (nodes, interval_ms) in [(1, 10_000), (1, 1_000), (10, 1_000), (3, 300), (10, 100), (3, 30)] {
        let setup = Setup { nodes, interval_ms, duration_ms: 86_400_000, consumers: 50, ..Setup::FAILOVER };
        println!("{nodes:3} nodes, a request every {interval_ms:5} ms: {:.3} %", healthy_time(setup));
    }
}

fn print_cache_hits() {
    println!("\nCache hits at four replicas behind three nodes, with {TURNS} turns (at most 87.5 %)");
    for interval_ms in [1_000, 100, 10] {
        let hits = cache_hits(&replicas(interval_ms, 1));
        let slow_share = percent(replicas(interval_ms, 20).iter(), |request| request.target == 0);
        println!(
            "a request every {interval_ms:4} ms: {hits:.1} %; a replica that is 20 times slower gets {slow_share:.1} %"
        );
    }
}
