//! Providers that degrade in seventeen ways at once, behind three nodes. The scenario without a fault is the control.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use http::Request;
use hyper::body::Bytes;
use tokio::time::{sleep, timeout};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{Client, TestRequest, until, until_within};

use super::{FIRST_OUTPUT, FOREVER, answer, backend, body, error, route, with_keep_alives};
use crate::every_route::{consumer, signed};

const INTERVAL: Duration = Duration::from_millis(500);
/// The numbers of the requests that are sent during the fault.
const FAULT: std::ops::Range<u32> = 30..110;
/// The requests from this number on are judged. Those before are sent while the fault is being detected.
const JUDGED_FROM: u32 = 60;
/// A flapping fault comes and goes after this many requests.
const FLAP: u32 = 20;
/// A client gives up after this time.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a slow provider takes. Every client gives up before.
const SLOW: Duration = Duration::from_secs(12);
/// How long a model thinks in silence. It is overdue by then, unless that is normal.
const THINKING: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    None,
    Thinks,
    Error(u16),
    LateError(u16),
    Slow,
    NoHeaders,
    NoOutput,
    KeepAlives,
    Cut,
}

#[derive(Clone, Copy, PartialEq)]
enum Variant {
    Plain,
    NoStream,
    BothProviders,
    /// Every fourth request is for another model at the same backend, which stays healthy.
    Sibling,
    Flapping,
}

/// The name, the fault, the percentage of attempts that meet it, and the variant.
type Scenario = (&'static str, Fault, u32, Variant);

#[rustfmt::skip]
const SCENARIOS: [Scenario; 17] = [
    ("healthy",         Fault::None,           0,   Variant::Plain),
    ("thinkers",        Fault::Thinks,         10,  Variant::Plain),
    ("outage",          Fault::Error(500),     100, Variant::Plain),
    ("errors",          Fault::Error(500),     30,  Variant::Plain),
    ("late-errors",     Fault::LateError(504), 30,  Variant::Plain),
    ("errors-at-both",  Fault::Error(529),     30,  Variant::BothProviders),
    ("slow",            Fault::Slow,           100, Variant::Plain),
    ("slow-no-stream",  Fault::Slow,           100, Variant::NoStream),
    ("no-headers",      Fault::NoHeaders,      100, Variant::Plain),
    ("no-output",       Fault::NoOutput,       100, Variant::Plain),
    ("keep-alives",     Fault::KeepAlives,     100, Variant::Plain),
    ("some-cuts",       Fault::Cut,            30,  Variant::Plain),
    ("cuts",            Fault::Cut,            100, Variant::Plain),
    ("one-model",       Fault::Error(503),     100, Variant::Sibling),
    ("one-model-late",  Fault::LateError(500), 100, Variant::Sibling),
    ("flapping",        Fault::Error(503),     100, Variant::Flapping),
    ("flapping-slow",   Fault::Slow,           100, Variant::Flapping),
];

/// The two providers of a scenario.
struct Providers {
    scenario: Scenario,
    is_faulty: Arc<AtomicBool>,
    primary: Mock,
    fallback: Mock,
}

#[derive(Clone, Copy, PartialEq)]
enum Served {
    ByPrimary,
    ByFallback,
    Not,
}

fn faulty(fault: Fault, request: &Request<Bytes>, name: &str) -> Script {
    let mut script = answer(request, name);
    let first_output = FIRST_OUTPUT.min(script.steps.len() - 1);
    match fault {
        Fault::None => script,
        Fault::Thinks => script.with(first_output, Step::Pause(THINKING)),
        Fault::Error(status) => error(status),
        Fault::LateError(status) => error(status).with(0, Step::Pause(SLOW)),
        Fault::Slow => script.with(first_output, Step::Pause(SLOW)),
        Fault::NoHeaders => script.with(0, Step::Pause(FOREVER)),
        Fault::NoOutput => script.with(first_output, Step::Pause(FOREVER)),
        Fault::KeepAlives => with_keep_alives(script, SLOW),
        Fault::Cut => {
            script.steps.pop();
            script
        }
    }
}

impl Providers {
    async fn start(scenario @ (_, fault, percent, variant): Scenario) -> Self {
        let is_faulty = Arc::new(AtomicBool::new(false));
        let provider = |name: &'static str, can_fail: bool| {
            let is_faulty = Arc::clone(&is_faulty);
            let calls = AtomicU32::new(0);
            Mock::start(move |request| {
                // The faults are spread evenly over the calls, so that runs repeat.
                let is_hit = (calls.fetch_add(1, Ordering::Relaxed) * percent) % 100 < percent;
                let is_due = fault == Fault::Thinks || is_faulty.load(Ordering::Relaxed);
                let is_sibling = body(request)["model"].as_str().unwrap().ends_with("-sibling");
                faulty(
                    if can_fail && is_hit && is_due && !is_sibling { fault } else { Fault::None },
                    request,
                    name,
                )
            })
        };
        let primary = provider("PRIMARY", true).await;
        let fallback = provider("FALLBACK", variant == Variant::BothProviders).await;
        Self { scenario, is_faulty, primary, fallback }
    }

    fn manifest(&self) -> String {
        let (name, ..) = self.scenario;
        let primary = format!("{name}-primary");
        let fallback = format!("{name}-fallback");
        backend(&primary, &[&self.primary])
            + &backend(&fallback, &[&self.fallback])
            + &route(name, &[&primary, &fallback], "")
            + &route(&format!("{name}-sibling"), &[&primary, &fallback], "")
    }

    fn is_sibling(&self, number: u32) -> bool {
        let (.., variant) = self.scenario;
        variant == Variant::Sibling && number.is_multiple_of(4)
    }

    async fn ask(&self, nodes: &[Client], number: u32) -> Served {
        let (name, .., variant) = self.scenario;
        let model = if self.is_sibling(number) { format!("{name}-sibling") } else { name.to_owned() };
        let request = TestRequest::chat(&model).with("stream", variant != Variant::NoStream);
        let request = signed(["ann", "bob"][number as usize % 2], request);
        match timeout(PATIENCE, nodes[number as usize % nodes.len()].send(&request)).await {
            Ok(response)
                if response.text().contains("\"stop\"") && !response.text().contains("\"error\"") =>
            {
                if response.text().contains("PRIMARY") {
                    Served::ByPrimary
                } else {
                    Served::ByFallback
                }
            }
            Ok(_) | Err(_) => Served::Not,
        }
    }

    /// Runs the scenario. Returns what is wrong with it.
    async fn run(&self, nodes: &[Client]) -> Option<String> {
        let (name, fault, _, variant) = self.scenario;
        let results = join_all((0..FAULT.end).map(async |number| {
            sleep(INTERVAL * number).await;
            let is_paused =
                variant == Variant::Flapping && (number.saturating_sub(FAULT.start) / FLAP) % 2 == 1;
            self.is_faulty.store(FAULT.contains(&number) && !is_paused, Ordering::Relaxed);
            (number, self.ask(nodes, number).await)
        }))
        .await;
        self.is_faulty.store(false, Ordering::Relaxed);
        let is_back = async || {
            let results = join_all((1..=12).map(async |number| {
                sleep(INTERVAL / 2 * number).await;
                self.ask(nodes, number).await
            }));
            results.await.iter().all(|served| *served == Served::ByPrimary).then_some(())
        };
        until_within(Duration::from_secs(75), &format!("{name} to return to its primary"), is_back).await;

        let is_healthy = |number| matches!(fault, Fault::None | Fault::Thinks) || self.is_sibling(number);
        let moved = results
            .iter()
            .filter(|(number, served)| is_healthy(*number) && *served != Served::ByPrimary)
            .count();
        let failed = results
            .iter()
            .filter(|(number, served)| *number >= JUDGED_FROM && *served == Served::Not)
            .count();
        // Of the 50 requests, only a few probes may be lost. A flapping fault has to be detected a second time.
        let max_failed = match fault {
            Fault::Error(_) if variant != Variant::BothProviders => 0,
            _ if variant == Variant::Flapping => 14,
            Fault::None | Fault::Thinks => 0,
            Fault::Error(_)
            | Fault::LateError(_)
            | Fault::Slow
            | Fault::NoHeaders
            | Fault::NoOutput
            | Fault::KeepAlives
            | Fault::Cut => 8,
        };
        (moved > 0 || failed > max_failed)
            .then(|| format!("{name}: {failed} failed, and {moved} healthy ones moved"))
    }
}

#[tokio::test]
async fn three_nodes_leave_a_degraded_provider_and_return_to_it() {
    let scenarios = join_all(SCENARIOS.map(Providers::start)).await;
    let manifest: String = scenarios.iter().map(Providers::manifest).collect();
    let cluster = Cluster::start(3, &(manifest + &consumer("ann", "") + &consumer("bob", ""))).await;
    let nodes: Vec<Client> = cluster.running().map(|node| node.client).collect();
    for number in 0..3 {
        let serves = async || (scenarios[0].ask(&nodes, number).await == Served::ByPrimary).then_some(());
        until("each node to serve", serves).await;
    }
    let problems = join_all(scenarios.iter().map(|providers| providers.run(&nodes))).await;
    assert_eq!(problems.into_iter().flatten().collect::<Vec<_>>(), Vec::<String>::new());
}
