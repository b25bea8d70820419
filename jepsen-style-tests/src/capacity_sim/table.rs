//! Prints the results of the capacity simulation as a Markdown table.

use tollgate_mock_provider::rate_limit::Vendor;

use super::{Limits, Outage, Outcome, RequestSize, Scenario, Team};

const VENDORS: [Vendor; 5] =
    [Vendor::OpenAi, Vendor::Azure, Vendor::Anthropic, Vendor::Bedrock, Vendor::Gemini];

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

/// The scenario with declared limits and no fault.
pub fn base(vendor: Vendor, traces: Option<&[Trace; 2]>) -> Scenario {
    let mut base = Scenario::batch_and_interactive(vendor, 1);
    for (team, trace) in base.teams.iter_mut().zip(traces.into_iter().flatten()) {
        team.sizes.clone_from(trace);
    }
    base
}

/// The variations of a scenario that are published, with their names.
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

/// The same scenario with two backlogged teams on different nodes, whose weights are 3 and 1.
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
        if vendor == Vendor::Gemini {
            print_model_servers(&base);
        }
    }
}

/// Prints the rows of a model server, which has slots and no rate limits.
fn print_model_servers(base: &Scenario) {
    let pools = [(4, 2, None), (64, 2, None), (64, 150, None), (64, 2, Some(Outage::LostLeader(2)))];
    for (slots, round_trip_ms, outage) in pools {
        let mut pool = Scenario { limits: Limits::Concurrency(slots), round_trip_ms, outage, ..base.clone() };
        pool.provider.per_minute = [None; 3];
        let lost = if outage.is_some() { ", lost leader" } else { "" };
        print_row("Model server", &format!("{slots} slots, {round_trip_ms} ms{lost}"), &pool);
    }
}

fn print_row(provider: &str, name: &str, scenario: &Scenario) {
    let share = with_two_backlogs(scenario).run().share(0);
    println!("{}", row(provider, name, Some(&scenario.run()), Some(share)));
}

/// A row with the outcome of a scenario, and the first team's share in that with two backlogs.
pub(crate) fn row(provider: &str, name: &str, outcome: Option<&Outcome>, share: Option<f64>) -> String {
    let cells = match outcome {
        Some(outcome) => outcome_cells(outcome),
        None => " | | |".to_owned(),
    };
    let shares = match share {
        Some(share) => format!("{:.1} : {:.1}", 100.0 * share, 100.0 * (1.0 - share)),
        None => String::new(),
    };
    format!("| {provider} | {name} | {cells} | {shares} |")
}

fn outcome_cells(outcome: &Outcome) -> String {
    let interactive = &outcome.teams[1];
    let refused = interactive.refused;
    let count = refused + interactive.served() as u64;
    let wait_ms = interactive.p95_wait_ms();
    let used = 100.0 * outcome.used;
    let throttled = 100.0 * outcome.throttled;
    format!("{refused} of {count} | {wait_ms} ms | {used:.1} % | {throttled:.2} %")
}
