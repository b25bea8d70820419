//! Measures how much one team's large prompts under a Guardrail delay the small requests of another team.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;

use crate::chat::{self, CLIENT_KEY, Model};
use crate::load::{self, Expect, Plan};
use crate::measure::percentile;
use crate::targets::{Launcher, TargetKind};

const PROMPT_BYTES: usize = 3_000_000;
const GOAL_MS: f64 = 10.0;
const WINDOW: Duration = Duration::from_secs(6);
/// The neighbours have several connections, so that each worker serves some of them.
const NEIGHBOURS: usize = 4;
const NEIGHBOUR_INTERVAL: Duration = Duration::from_millis(10);
const GUARDED_KEY: &str = "sk-bench-support";

/// Measures the neighbours alone and beside the large prompts, and prints the results.
pub(crate) async fn compare(launcher: &Launcher) -> Result<(), String> {
    let target = launcher.start_with(TargetKind::Tollgate, &manifest()).await?;
    println!(
        "\nneighbours: {NEIGHBOURS} connections with 1 KB requests, beside 3 MB customer tables that are masked"
    );
    println!("  {:<18} {:>15} {:>9} {:>9}", "large connections", "large requests", "p50 ms", "p99 ms");
    for connections in [0, 1, 4] {
        let large = send_large_prompts(target.address, connections);
        let (finished, mut small) = tokio::try_join!(large, load::run(small_requests(target.address), &[]))?;
        let mut latency_ms = |percent| percentile(&mut small.total_us, percent).unwrap_or(f64::NAN) / 1000.0;
        let median = latency_ms(50);
        let tail = latency_ms(99);
        let verdict = if tail < GOAL_MS { "reached" } else { "NOT REACHED" };
        println!(
            "  {connections:<18} {finished:>15} {median:>9.2} {tail:>9.2}   under {GOAL_MS} ms: {verdict}"
        );
    }
    Ok(())
}

/// Returns how many requests have finished.
async fn send_large_prompts(address: SocketAddr, connections: usize) -> Result<usize, String> {
    if connections == 0 {
        return Ok(0);
    }
    Ok(load::run(large_prompts(address, connections), &[]).await?.finished)
}

fn manifest() -> String {
    format!(
        "---\nkind: Consumer\nmetadata: {{name: app}}\nspec: {{apiKeys: [{{key: {CLIENT_KEY}}}]}}\n\
         ---\nkind: Consumer\nmetadata: {{name: help}}\nspec: {{team: support, apiKeys: [{{key: {GUARDED_KEY}}}]}}\n\
         ---\nkind: Guardrail\nmetadata: {{name: personal}}\nspec: {{match: {{team: support}}, rules: \
         [{{name: personal, detect: [email, phone, creditCard, iban], action: Mask, restore: true}}]}}\n"
    )
}

fn small_requests(address: SocketAddr) -> Plan {
    Plan {
        addresses: vec![address],
        requests: vec![chat::request(address, Model::Small, 1)],
        body: Vec::new(),
        order: vec![0],
        expect: Expect::Body { bytes: chat::response_body(Model::Small).len() },
        connections: NEIGHBOURS,
        spread: NEIGHBOUR_INTERVAL,
        interval: Some(NEIGHBOUR_INTERVAL),
        warm_up: Duration::from_millis(500),
        window: WINDOW,
    }
}

/// Each row of the table has two values to mask.
fn large_prompts(address: SocketAddr, connections: usize) -> Plan {
    let mut table = String::new();
    let mut row = 0_u64;
    while table.len() < PROMPT_BYTES {
        let email = format!("c{}@shop{}.org", row * 7919, row % 97);
        let phone = format!("+1 415 {} {:04}", 200 + row / 9999, row % 9999);
        writeln!(table, "{row},Customer {row},{email},{phone}").expect("writing to a string cannot fail");
        row += 1;
    }
    let body = json!({"model": Model::Small.name(), "messages": [{"role": "user", "content": table}]});
    let body = body.to_string().into_bytes();
    let head = chat::head(address, ("/v1/chat/completions", GUARDED_KEY), body.len());
    Plan { requests: vec![head], body, connections, interval: None, ..small_requests(address) }
}
