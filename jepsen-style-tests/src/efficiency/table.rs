//! Runs the efficiency scenarios and prints their metrics as Markdown tables.
//!
//! The measured window has two phases. The *steady* phase lasts until a tenth of the organisation's budget is left, and
//! the *tail* is the rest. *Entries* are Raft log entries. An *item* is a node's request or update for one lease.

use std::borrow::Borrow;

use super::{Design, Metrics, Phase, Regions, Scenario, Unused};

/// The seed of every row.
const SEED: u64 = 1;
/// Requests per second, unless a row states another rate.
const RATE: u64 = 1_000;
/// The threshold of the column "waited over 170 ms". It is a little below the 200 ms of a round trip between regions.
const LONG_WAIT_MS: u64 = 170;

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
    // Each row has a number of nodes and a design. `None` is the single data center.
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
    // A window lasts a minute, and the last region is the one that is cut off.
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
    let long_waits = steady.waits_ms.iter().filter(|wait_ms| **wait_ms > LONG_WAIT_MS).count();
    let entries_per_second = steady.entries * 1_000 / steady.length_ms;
    // One byte per millisecond is one kB per second.
    let kb_per_second = steady.bytes / steady.length_ms;
    let mut cells = vec![
        scenario.nodes.to_string(),
        scenario.regions.map_or("single region".to_owned(), |regions| format!("{:?}", regions.design)),
        percent(steady.waits_ms.len() as u64, steady.requests),
        format!("{} / {}", steady.wait_ms(50), steady.wait_ms(99)),
        percent(long_waits as u64, steady.requests),
        format!("{} / {}", tail.wait_ms(50), tail.wait_ms(99)),
        format!("{entries_per_second}, {kb_per_second}"),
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

/// Formats a scenario's two rows: the steady phase and the tail. The last three columns do not depend on the phase.
/// They show the organisation's unused budget in the first row, and the users' in the second.
fn usage_rows(scenario: Scenario, metrics: &Metrics) -> String {
    let Metrics { steady, tail, organisation, users, .. } = metrics;
    let phase_cells = |name: &str, phase: &Phase| {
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
    first.extend(phase_cells("steady", steady));
    first.extend(unused_cells("organisation", &[*organisation]));
    let mut second = vec![String::new(), String::new()];
    second.extend(phase_cells("tail", tail));
    second.extend(unused_cells("users", users));
    format!("{}\n{}", row(&first), row(&second))
}

/// Formats three cells with the mean unused part of `buckets`: at the first refusal, when the bucket was first reported
/// as exhausted, and at the end of the window.
fn unused_cells(label: &str, buckets: &[Unused]) -> Vec<String> {
    let mean = |parts_per_million: Vec<u64>| {
        if parts_per_million.is_empty() {
            return "-".to_owned();
        }
        percent(parts_per_million.iter().sum::<u64>(), 1_000_000 * parts_per_million.len() as u64)
    };
    let at_refusal = mean(buckets.iter().filter_map(|unused| unused.at_first_refusal).collect());
    let at_exhaustion = mean(buckets.iter().filter_map(|unused| unused.at_first_final_refusal).collect());
    let at_end = mean(buckets.iter().map(|unused| unused.at_end).collect());
    vec![format!("{label} {at_refusal}"), at_exhaustion, at_end]
}

/// The "hot bucket" is the organisation's, which every request uses. The last four columns count items by purpose:
/// lease requests on which a client waits, lease requests ahead of demand, usage reports and lease closures.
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

/// Formats a quotient with three decimals. A denominator of 0 gives 0.
fn ratio(numerator: u64, denominator: u64) -> String {
    let thousandths = (numerator * 1_000).checked_div(denominator).unwrap_or_default();
    format!("{}.{:03}", thousandths / 1_000, thousandths % 1_000)
}

/// Like `ratio`, as a percentage.
fn percent(numerator: u64, denominator: u64) -> String {
    let thousandths = (numerator * 100_000).checked_div(denominator).unwrap_or_default();
    format!("{}.{:03} %", thousandths / 1_000, thousandths % 1_000)
}
