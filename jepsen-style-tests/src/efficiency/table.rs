//! Formats metrics as Markdown tables for the README.

use std::borrow::Borrow;

use super::{Design, Metrics, Phase, Regions, Scenario, Unused};

/// The seed of every row.
const SEED: u64 = 1;
/// Requests per second in the first table.
const RATE: u64 = 1_000;

/// Measures and prints the single-region tables. Each row is printed as soon as it is measured.
pub fn print() {
    println!("{}", header(&USAGE_COLUMNS));
    for nodes in [3, 10, 100] {
        for users in [1_000, 100_000] {
            let scenario = Scenario { nodes, users, rate: RATE, seed: SEED, regions: None };
            println!("{}", usage_rows(scenario, &scenario.measure()));
        }
    }

    println!("\n{}", header(&SCALING_COLUMNS));
    for (nodes, rate) in [(10, 100), (10, RATE), (10, 10_000), (3, RATE), (30, RATE), (100, RATE)] {
        let scenario = Scenario { nodes, users: 1_000, rate, seed: SEED, regions: None };
        println!("{}", scaling_row(scenario, &scenario.measure()));
    }
}

/// Compares each three-region design with a single data center.
pub fn print_regions() {
    println!("{}", header(&DESIGN_COLUMNS));
    let scenarios = [
        (99, None),
        (99, Some(Design::Direct)),
        (99, Some(Design::LongLeases)),
        (99, Some(Design::HomeNode)),
        (99, Some(Design::Groups)),
        (9, Some(Design::Direct)),
        (9, Some(Design::Groups)),
        (300, Some(Design::Direct)),
        (300, Some(Design::Groups)),
    ];
    for (nodes, design) in scenarios {
        let regions = design.map(|design| Regions { design, cut_windows: 0 });
        let scenario = Scenario { nodes, users: 100_000, rate: RATE, seed: SEED, regions };
        println!("{}", design_row(scenario, &scenario.measure()));
    }
}

/// Measures the last minute of an hour during which one of three regions is cut off.
pub fn print_cut_off() {
    println!(
        "{}",
        header(&["design", "spent in the cut-off region", "spent elsewhere", "unrecorded tokens"])
    );
    let regions = Some(Regions { design: Design::Groups, cut_windows: 60 });
    let scenario = Scenario { nodes: 99, users: 100_000, rate: RATE, seed: SEED, regions };
    let Metrics { spent: [first, second, isolated], unrecorded, .. } = scenario.measure();
    let in_region = percent(isolated, scenario.limit());
    let elsewhere = percent(first + second, scenario.limit());
    println!("{}", row(&["Groups".to_owned(), in_region, elsewhere, unrecorded.to_string()]));
}

/// The three columns about unused budget appear twice: first for the organisation's bucket, then for the users'.
const DESIGN_COLUMNS: [&str; 13] = [
    "nodes",
    "design",
    "requests that waited",
    "wait p50 / p99, ms",
    "waited over 170 ms",
    "tail: p50 / p99",
    "log: entries, kB / s",
    "unused at first refusal",
    "when reported exhausted",
    "at window end",
    "unused at first refusal",
    "when reported exhausted",
    "at window end",
];

/// Formats the row of one design.
fn design_row(scenario: Scenario, metrics: &Metrics) -> String {
    let Metrics { steady, tail, organisation, users, .. } = metrics;
    let mut cells = vec![
        scenario.nodes.to_string(),
        scenario.regions.map_or("single region".to_owned(), |regions| format!("{:?}", regions.design)),
        percent(steady.waits_ms.len() as u64, steady.requests),
        format!("{} / {}", steady.wait_ms(50), steady.wait_ms(99)),
        percent(steady.waits_ms.iter().filter(|wait_ms| **wait_ms > 170).count() as u64, steady.requests),
        format!("{} / {}", tail.wait_ms(50), tail.wait_ms(99)),
        format!("{}, {}", steady.entries * 1_000 / steady.length_ms, steady.bytes / steady.length_ms),
    ];
    cells.extend(unused_cells("organisation", &[*organisation]));
    cells.extend(unused_cells("users", users));
    row(&cells)
}

const USAGE_COLUMNS: [&str; 14] = [
    "nodes",
    "users",
    "phase",
    "admitted",
    "entries / admitted",
    "items / admitted",
    "requests that waited",
    "for the organisation lease",
    "wait p50 / p99, ms",
    "requests refused",
    "of which after waiting",
    "unused at first refusal",
    "when reported exhausted",
    "at window end",
];

/// Formats a scenario's two rows: the steady phase and the tail.
fn usage_rows(scenario: Scenario, metrics: &Metrics) -> String {
    let Metrics { steady, tail, organisation, users, .. } = metrics;
    let phase = |name: &str, phase: &Phase| {
        vec![
            name.to_owned(),
            phase.admitted.to_string(),
            ratio(phase.entries, phase.admitted),
            ratio(phase.items.total(), phase.admitted),
            percent(phase.waits_ms.len() as u64, phase.requests),
            percent(phase.waited_for_organisation, phase.requests),
            format!("{} / {}", phase.wait_ms(50), phase.wait_ms(99)),
            percent(phase.refused, phase.requests),
            percent(phase.refused_after_waiting, phase.refused),
        ]
    };
    let mut first = vec![scenario.nodes.to_string(), scenario.users.to_string()];
    first.extend(phase("steady", steady));
    first.extend(unused_cells("organisation", &[*organisation]));
    let mut second = vec![String::new(), String::new()];
    second.extend(phase("tail", tail));
    second.extend(unused_cells("users", users));
    format!("{}\n{}", row(&first), row(&second))
}

/// Formats the mean unused shares of `buckets`.
fn unused_cells(label: &str, buckets: &[Unused]) -> Vec<String> {
    let mean = |shares: Vec<u64>| {
        if shares.is_empty() {
            return "-".to_owned();
        }
        percent(shares.iter().sum::<u64>(), 1_000_000 * shares.len() as u64)
    };
    let first = mean(buckets.iter().filter_map(|unused| unused.at_first_refusal).collect());
    let last = mean(buckets.iter().filter_map(|unused| unused.at_first_final_refusal).collect());
    let end = mean(buckets.iter().map(|unused| unused.at_end).collect());
    vec![format!("{label} {first}"), last, end]
}

/// The "hot bucket" is the organisation's. The last four columns are the fields of `ItemCounts`.
const SCALING_COLUMNS: [&str; 11] = [
    "nodes",
    "offered / s",
    "admitted / s",
    "entries / s",
    "items / s",
    "for the hot bucket",
    "for the hot bucket, per node",
    "needs",
    "wants",
    "reports",
    "closes",
];

/// Formats a scenario's row of per-second rates in the steady phase.
fn scaling_row(scenario: Scenario, metrics: &Metrics) -> String {
    let steady = &metrics.steady;
    let items = &steady.items;
    let counts = [steady.admitted, steady.entries, items.total(), items.organisation];
    let mut cells = vec![scenario.nodes.to_string(), scenario.rate.to_string()];
    let per_second = |count: u64| ratio(count * 1_000, steady.length_ms);
    cells.extend(counts.map(per_second));
    cells.push(ratio(items.organisation * 1_000, steady.length_ms * scenario.nodes as u64));
    cells.extend([items.needs, items.wants, items.reports, items.closes].map(per_second));
    row(&cells)
}

fn header(names: &[&str]) -> String {
    format!("{}\n|{}", row(names), " --- |".repeat(names.len()))
}

fn row<S: Borrow<str>>(cells: &[S]) -> String {
    format!("| {} |", cells.join(" | "))
}

fn ratio(numerator: u64, denominator: u64) -> String {
    let thousandths = (numerator * 1_000).checked_div(denominator).unwrap_or_default();
    format!("{}.{:03}", thousandths / 1_000, thousandths % 1_000)
}

fn percent(numerator: u64, denominator: u64) -> String {
    let thousandths = (numerator * 100_000).checked_div(denominator).unwrap_or_default();
    format!("{}.{:03} %", thousandths / 1_000, thousandths % 1_000)
}
