//! Prints the results of the capacity simulation as a Markdown table.

use tollgate_mock_provider::rate_limit::Vendor;

use super::{Fault, Limits, Outcome, Scenario, Team};

const VENDORS: [Vendor; 5] =
    [Vendor::OpenAi, Vendor::Azure, Vendor::Anthropic, Vendor::Bedrock, Vendor::Gemini];

/// The input and output tokens of requests.
pub type Trace = Vec<(u64, u64)>;

/// Reads a CSV file whose last two columns are input and output tokens. Other lines are skipped.
fn parse_trace(text: &str) -> Trace {
    let size = |line: &str| {
        let mut columns = line.trim().rsplit(',').map(|column| column.parse().ok());
        let output = columns.next()??;
        Some((columns.next()??, output))
    };
    text.lines().filter_map(size).collect()
}

/// Reads the traces of the batch team and of the interactive team, if there are paths.
pub fn read_traces(paths: &[String]) -> Result<Option<[Trace; 2]>, String> {
    let read = |path: &String| {
        let text = std::fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
        let trace = Some(parse_trace(&text)).filter(|trace| !trace.is_empty());
        trace.ok_or_else(|| format!("{path}: expected lines that end with input and output tokens"))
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
        ("regions, lost leader", Scenario { fault: Some(Fault::LostLeader(0)), ..regions.clone() }),
        ("regions, batch cut off", Scenario { fault: Some(Fault::Partition(2)), ..regions.clone() }),
        ("regions, chat cut off", Scenario { fault: Some(Fault::Partition(1)), ..regions }),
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
        let pools = [(4, 2, None), (64, 2, None), (64, 150, None), (64, 2, Some(Fault::LostLeader(2)))];
        for (slots, round_trip_ms, fault) in pools.into_iter().filter(|_| vendor == Vendor::Gemini) {
            let mut pool =
                Scenario { limits: Limits::Concurrency(slots), round_trip_ms, fault, ..base.clone() };
            let lost = if fault.is_some() { ", lost leader" } else { "" };
            pool.provider.per_minute = [None; 3];
            print_row("Model server", &format!("{slots} slots, {round_trip_ms} ms{lost}"), &pool);
        }
    }
}

fn print_row(provider: &str, name: &str, scenario: &Scenario) {
    let share = with_two_backlogs(scenario).run().share(0);
    println!("{}", row((provider, name), Some(&scenario.run()), Some(share)));
}

/// A row with the outcome of a scenario, and the first team's share in that with two backlogs.
pub(crate) fn row((provider, name): (&str, &str), outcome: Option<&Outcome>, share: Option<f64>) -> String {
    let cells = outcome.map_or_else(
        || " | | |".to_owned(),
        |Outcome { teams, used, throttled }| {
            let refused = teams[1].refused;
            let wait_ms = teams[1].p95_wait_ms();
            let count = refused + teams[1].served() as u64;
            let used = 100.0 * used;
            let throttled = 100.0 * throttled;
            format!("{refused} of {count} | {wait_ms} ms | {used:.1} % | {throttled:.2} %")
        },
    );
    let shares = share.map(|share| format!("{:.1} : {:.1}", 100.0 * share, 100.0 * (1.0 - share)));
    format!("| {provider} | {name} | {cells} | {} |", shares.unwrap_or_default())
}
