//! Formats metrics as Markdown tables for the README.

use std::fmt::Write as _;

use super::{Design, Figures, Left, Phase, Regions, Setting};

/// The seed of every row.
const SEED: u64 = 1;
/// Requests per second in the first table.
const RATE: u64 = 1_000;

/// Measures and prints the single-region tables. Each row is printed as soon as it is measured.
pub fn print() {
    println!("{}", head(&SHARES));
    let settings = [3, 10, 100].map(|nodes| [1_000, 100_000].map(|users| (nodes, users)));
    for (nodes, users) in settings.into_iter().flatten() {
        let setting = Setting { nodes, users, rate: RATE, seed: SEED, regions: None };
        println!("{}", shares(setting, &setting.measure()));
    }
    println!("\n{}", head(&GROWTH));
    let by_rate = [100, 1_000, 10_000].map(|rate| (10, rate));
    let by_nodes = [3, 30, 100].map(|nodes| (nodes, RATE));
    for (nodes, rate) in by_rate.into_iter().chain(by_nodes) {
        let setting = Setting { nodes, users: 1_000, rate, seed: SEED, regions: None };
        println!("{}", growth(setting, &setting.measure()));
    }
}

/// Compares each three-region design with a single data center.
pub fn print_regions() {
    println!("{}", head(&DESIGNS));
    let all = [Design::Direct, Design::LongLeases, Design::HomeNode, Design::Groups];
    let sizes = [9, 300].map(|nodes| [Design::Direct, Design::Groups].map(|design| (nodes, Some(design))));
    let settings = [(99, None)].into_iter().chain(all.map(|design| (99, Some(design)))).chain(sizes.concat());
    for (nodes, design) in settings {
        let regions = design.map(|design| Regions { design, cut_windows: 0 });
        let setting = Setting { nodes, users: 100_000, rate: RATE, seed: SEED, regions };
        println!("{}", designs(setting, &setting.measure()));
    }
}

/// Measures the last minute of an hour during which one of three regions is cut off.
pub fn print_cut_off() {
    println!("{}", head(&["design", "spent in the cut-off region", "spent elsewhere", "unrecorded tokens"]));
    let regions = Some(Regions { design: Design::Groups, cut_windows: 60 });
    let setting = Setting { nodes: 99, users: 100_000, rate: RATE, seed: SEED, regions };
    let Figures { spent: [first, second, alone], unbooked, .. } = setting.measure();
    let [there, elsewhere] = [alone, first + second].map(|spent| percent(spent, setting.limit()));
    println!("{}", row(&["Groups".to_owned(), there, elsewhere, unbooked.to_string()]));
}

const DESIGNS: [&str; 13] = [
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
pub fn designs(setting: Setting, figures: &Figures) -> String {
    let Figures { steady, tail, organisation, users, .. } = figures;
    let mut cells = vec![
        setting.nodes.to_string(),
        setting.regions.map_or("single region".to_owned(), |regions| format!("{:?}", regions.design)),
        percent(steady.waits_ms.len() as u64, steady.requests),
        format!("{} / {}", steady.wait_ms(50), steady.wait_ms(99)),
        percent(steady.waits_ms.iter().filter(|wait_ms| **wait_ms > 170).count() as u64, steady.requests),
        format!("{} / {}", tail.wait_ms(50), tail.wait_ms(99)),
        format!("{}, {}", steady.entries * 1_000 / steady.length_ms, steady.bytes / steady.length_ms),
    ];
    cells.extend(left("organisation", &[*organisation]));
    cells.extend(left("users", users));
    row(&cells)
}

const SHARES: [&str; 14] = [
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
fn shares(setting: Setting, figures: &Figures) -> String {
    let Figures { steady, tail, organisation, users, .. } = figures;
    let phase = |name: &str, phase: &Phase| {
        vec![
            name.to_owned(),
            phase.admitted.to_string(),
            ratio(phase.entries, phase.admitted),
            ratio(phase.items.all(), phase.admitted),
            percent(phase.waits_ms.len() as u64, phase.requests),
            percent(phase.waited_for_organisation, phase.requests),
            format!("{} / {}", phase.wait_ms(50), phase.wait_ms(99)),
            percent(phase.refused, phase.requests),
            percent(phase.refused_after_asking, phase.refused),
        ]
    };
    let mut first = vec![setting.nodes.to_string(), setting.users.to_string()];
    first.extend(phase("steady", steady));
    first.extend(left("organisation", &[*organisation]));
    let mut second = vec![String::new(), String::new()];
    second.extend(phase("tail", tail));
    second.extend(left("users", users));
    format!("{}\n{}", row(&first), row(&second))
}

/// Formats the mean unused shares of `buckets`.
fn left(whose: &str, buckets: &[Left]) -> Vec<String> {
    let mean = |shares: Vec<u64>| {
        if shares.is_empty() {
            return "-".to_owned();
        }
        percent(shares.iter().sum::<u64>(), 1_000_000 * shares.len() as u64)
    };
    let first = mean(buckets.iter().filter_map(|left| left.at_first_refusal).collect());
    let last = mean(buckets.iter().filter_map(|left| left.at_first_final_refusal).collect());
    let end = mean(buckets.iter().map(|left| left.in_the_end).collect());
    vec![format!("{whose} {first}"), last, end]
}

const GROWTH: [&str; 11] = [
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
fn growth(setting: Setting, figures: &Figures) -> String {
    let steady = &figures.steady;
    let items = &steady.items;
    let counts = [steady.admitted, steady.entries, items.all(), items.organisation];
    let mut cells = vec![setting.nodes.to_string(), setting.rate.to_string()];
    let a_second = |count: u64| ratio(count * 1_000, steady.length_ms);
    cells.extend(counts.map(a_second));
    cells.push(ratio(items.organisation * 1_000, steady.length_ms * setting.nodes as u64));
    cells.extend([items.needs, items.wants, items.reports, items.closes].map(a_second));
    row(&cells)
}

fn head(names: &[&str]) -> String {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let rule: Vec<String> = names.iter().map(|_| "---".to_owned()).collect();
    format!("{}\n{}", row(&names), row(&rule))
}

fn row(cells: &[String]) -> String {
    let mut line = String::from("|");
    for cell in cells {
        _ = write!(line, " {cell} |");
    }
    line
}

fn ratio(of: u64, by: u64) -> String {
    let fine = (of * 1_000).checked_div(by).unwrap_or_default();
    format!("{}.{:03}", fine / 1_000, fine % 1_000)
}

fn percent(of: u64, by: u64) -> String {
    let fine = (of * 100_000).checked_div(by).unwrap_or_default();
    format!("{}.{:03} %", fine / 1_000, fine % 1_000)
}
