//! Prints the results of the capacity simulation as a Markdown table.
//!
//! Every scenario has two teams that share a provider's limits. The first is the batch team, which overloads the
//! provider from node 2. The second is the interactive (chat) team, which sends a light load to nodes 0 and 1 and has
//! the higher priority. "Capacity" is the gateway's resource that queues their requests.

use tollgate_mock_provider::rate_limit::Vendor;

use super::{Limits, Outage, Outcome, RequestSize, Scenario, Team};

const VENDORS: [Vendor; 5] =
    [Vendor::OpenAi, Vendor::Azure, Vendor::Anthropic, Vendor::Bedrock, Vendor::Gemini];

/// The seed of every row.
const SEED: u64 = 1;

/// The sizes of recorded requests.
pub type Trace = Vec<RequestSize>;

/// Reads a CSV file whose last two columns are input and output tokens. Other lines are skipped.
fn parse_trace(text: &str) -> Trace {
    let size = |line: &str| {
        let mut columns = line.trim().rsplit(',');
        let output = columns.next()?.parse().ok()?;
        let input = columns.next()?.parse().ok()?;
        Some(RequestSize { input, output })
    };
    text.lines().filter_map(size).collect()
}

/// Reads the traces of the batch team and of the interactive team, if there are paths.
pub fn read_traces(paths: &[String]) -> Result<Option<[Trace; 2]>, String> {
    let read = |path: &String| {
        let text = std::fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
        let trace = parse_trace(&text);
        if trace.is_empty() {
            return Err(format!("{path}: expected lines that end with input and output tokens"));
        }
        Ok(trace)
    };
    match paths {
        [] => Ok(None),
        [batch, chat] => Ok(Some([read(batch)?, read(chat)?])),
        _ => Err("expected two traces, or none".to_owned()),
    }
}

/// The scenario with declared limits and no fault. If `traces` are given, they replace the request sizes of the batch
/// team and the interactive team.
pub fn base(vendor: Vendor, traces: Option<&[Trace; 2]>) -> Scenario {
    let mut base = Scenario::batch_and_interactive(vendor, SEED);
    if let Some(traces) = traces {
        for (team, trace) in base.teams.iter_mut().zip(traces) {
            team.sizes.clone_from(trace);
        }
    }
    base
}

/// The table's variations of a scenario, with their names. The argument of an `Outage` is the node that fails.
pub fn variations(base: &Scenario) -> Vec<(&'static str, Scenario)> {
    let regions = Scenario { round_trip_ms: 150, ..base.clone() };
    let learned = Scenario { limits: Limits::Learned, ..base.clone() };
    vec![
        ("no Capacity", Scenario { limits: Limits::None, ..base.clone() }),
        ("declared", base.clone()),
        ("learned", learned.clone()),
        ("learned, others use 30 %", Scenario { bypass_percent: 30, ..learned }),
        ("regions, no Capacity", Scenario { limits: Limits::None, ..regions.clone() }),
        ("three regions", regions.clone()),
        ("regions, lost leader", Scenario { outage: Some(Outage::LostLeader(0)), ..regions.clone() }),
        ("regions, batch cut off", Scenario { outage: Some(Outage::Partition(2)), ..regions.clone() }),
        ("regions, chat cut off", Scenario { outage: Some(Outage::Partition(1)), ..regions }),
    ]
}

/// The same scenario, but both teams offer three times the capacity, at the same priority and on different nodes. Both
/// always have a backlog, so they should divide the capacity by their weights, which are 3 and 1.
pub fn with_two_backlogs(scenario: &Scenario) -> Scenario {
    let first = scenario.teams[0].clone();
    let second = scenario.teams[1].clone();
    let teams =
        vec![Team { weight: 3, ..first }, Team { nodes: vec![1], percent: 300, priority: 0, ..second }];
    Scenario { teams, ..scenario.clone() }
}

/// Prints one row per vendor and variation. `traces` are those of the batch team and the interactive team.
pub fn print(traces: Option<&[Trace; 2]>) {
    println!(
        "| Provider | Capacity | Interactive refused | Added wait, p95 | Capacity used | 429 | Shares at 3:1 |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    for vendor in VENDORS {
        let base = base(vendor, traces);
        for (name, scenario) in variations(&base) {
            print_row(&format!("{vendor:?}"), name, &scenario);
        }
        // The rows for model servers come once, after the last vendor's.
        if vendor == Vendor::Gemini {
            print_model_servers(&base);
        }
    }
}

/// Prints the rows for a pool of self-hosted model servers. A pool has no rate limits, only a number of slots for
/// concurrent requests.
fn print_model_servers(base: &Scenario) {
    // Each pool has its slots, the round-trip time between nodes, and an outage.
    let pools = [(4, 2, None), (64, 2, None), (64, 150, None), (64, 2, Some(Outage::LostLeader(2)))];
    for (slots, round_trip_ms, outage) in pools {
        let mut pool = Scenario { limits: Limits::Concurrency(slots), round_trip_ms, outage, ..base.clone() };
        pool.provider.per_minute = [None; 3];
        let lost = if outage.is_some() { ", lost leader" } else { "" };
        print_row("Model server", &format!("{slots} slots, {round_trip_ms} ms{lost}"), &pool);
    }
}

/// Runs a scenario and its variant with two backlogs, and prints one row with both results.
fn print_row(provider: &str, name: &str, scenario: &Scenario) {
    let batch_fraction = with_two_backlogs(scenario).run().share(0);
    println!("{}", row(provider, name, Some(&scenario.run()), Some(batch_fraction)));
}

/// Formats a row. `batch_fraction` is the batch team's fraction of all tokens in a run of [`with_two_backlogs`]. A
/// result that is `None` was not measured, and its cells stay empty.
pub(crate) fn row(
    provider: &str,
    name: &str,
    outcome: Option<&Outcome>,
    batch_fraction: Option<f64>,
) -> String {
    let cells = match outcome {
        Some(outcome) => outcome_cells(outcome),
        None => " | | |".to_owned(),
    };
    let split = match batch_fraction {
        Some(fraction) => format!("{:.1} : {:.1}", 100.0 * fraction, 100.0 * (1.0 - fraction)),
        None => String::new(),
    };
    format!("| {provider} | {name} | {cells} | {split} |")
}

/// Formats four cells: the interactive team's refusals and its wait, the capacity used, and the rate of 429 responses.
fn outcome_cells(outcome: &Outcome) -> String {
    let interactive = &outcome.teams[1];
    let refused = interactive.refused;
    let count = refused + interactive.served() as u64;
    let wait_ms = interactive.p95_wait_ms();
    let used = 100.0 * outcome.used;
    let throttled = 100.0 * outcome.throttled;
    format!("{refused} of {count} | {wait_ms} ms | {used:.1} % | {throttled:.2} %")
}
