//! What provider incidents cost under the health model, and what a healthy provider loses to it.

use rand::RngExt as _;
use tollgate_jepsen::health_sim::incidents::{Cost, END_MS, INCIDENTS, Incident, START_MS};
use tollgate_jepsen::health_sim::table::{healthy_time, replicas};
use tollgate_jepsen::health_sim::{Reply, Served, Setup, cache_hits, percent, run, usual_ms};

const SEEDS: u32 = 20;
const HANG: Incident = Incident { name: "hang", reply: Reply::Whole(1_000_000), percent: 100, flaps: false };

/// The percentage of these requests that went to the fallback.
fn moved(requests: &[Served], is_counted: impl Fn(&Served) -> bool) -> f64 {
    percent(requests.iter().filter(|request| is_counted(request)), |request| request.target != 0)
}

#[test]
fn ten_quiet_nodes_lose_little_more_than_one_busy_node() {
    for incident in INCIDENTS {
        let one = incident.mean_cost(Setup::FAILOVER, SEEDS);
        let ten = incident.mean_cost(Setup { nodes: 10, ..Setup::FAILOVER }, SEEDS);
        let costs = format!("{}: {one:?} and {ten:?}", incident.name);
        assert!(one.harmed_percent < 16.0 && ten.harmed_percent < one.harmed_percent + 3.0, "{costs}");
        assert!(one.return_ms.max(ten.return_ms) < 45_000, "{costs}");
    }
}

#[test]
fn a_fault_on_one_path_moves_only_those_who_use_it() {
    for seed in 0..5 {
        let setup = Setup { nodes: 6, regions: 2, interval_ms: 300, seed, ..Setup::FAILOVER };
        let one_region = HANG.run(setup, |call| call.node % 2 == 0);
        assert!(moved(&one_region, |request| request.node % 2 == 1) < 0.01);
        assert!(Cost::of(&one_region).harmed_percent < 8.0);

        let one_node = HANG.run(setup, |call| call.node == 0);
        assert!(moved(&one_node, |request| request.node != 0) < 0.01);

        let one_consumer = HANG.run(setup, |call| call.consumer == 0);
        assert!(moved(&one_consumer, |request| request.consumer != 0) < 0.01);
        assert!(
            moved(&one_consumer, |request| request.consumer == 0
                && (START_MS..END_MS).contains(&request.at_ms))
                > 70.0
        );
    }
}

#[test]
fn requests_stay_once_they_have_returned() {
    let quiet = [(3, 500), (3, 3_000), (10, 1_000)];
    for (nodes, interval_ms) in quiet {
        for consumers in [1, 2, 50] {
            for incident in INCIDENTS {
                let setup = Setup { nodes, consumers, interval_ms, ..Setup::FAILOVER };
                let moved = incident.moved_afterwards(setup, 5);
                assert!(
                    moved < 2.0,
                    "{}: {moved} % with {nodes} nodes and {consumers} consumers",
                    incident.name
                );
            }
        }
    }
}

#[test]
fn a_healthy_day_with_heavy_tails_moves_under_one_percent() {
    for (nodes, interval_ms) in [(1, 1_000), (10, 1_000), (3, 200)] {
        let moved = healthy_time(Setup {
            nodes,
            interval_ms,
            duration_ms: 86_400_000,
            consumers: 50,
            ..Setup::FAILOVER
        });
        assert!(moved < 1.0, "{moved} % with {nodes} nodes and a request every {interval_ms} ms");
    }
}

#[test]
fn silent_reasoning_is_learned_at_any_request_rate() {
    for interval_ms in [1_000, 100, 10] {
        for share in [5, 10, 25] {
            let setup = Setup { interval_ms, duration_ms: 600_000, ..Setup::FAILOVER };
            let thinking_ms = |is_thinking: bool| if is_thinking { 15_000 } else { 0 };
            let requests = run(setup, &|_, random| {
                Reply::Whole(usual_ms(random) + thinking_ms(random.random_ratio(share, 100)))
            });
            let moved = moved(&requests, |_| true);
            assert!(moved < 1.0, "{moved} % with a request every {interval_ms} ms, of which {share} % think");
        }
    }
}

#[test]
fn conversations_keep_their_replica_unless_it_is_slow() {
    for interval_ms in [1_000, 100, 10] {
        // Seven of eight turns can hit the cache.
        let hits = cache_hits(&replicas(interval_ms, 1));
        assert!(hits > 87.5 - 3.0, "{hits} %");
        let share = percent(replicas(interval_ms, 20).iter(), |request| request.target == 0);
        assert!(share < 10.0, "the slow replica got {share} %");
    }
}
