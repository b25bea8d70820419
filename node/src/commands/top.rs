//! `tollgate top`: a live view of nodes, consumers' request and token rates, and budget balances.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{IsTerminal, Write as _};
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use http::Method;
use jiff::Timestamp;
use serde_json::{Value, json};
use tollgate_admin_types::budgets::{BudgetList, BudgetStatus};
use tollgate_admin_types::ledger::{LedgerReport, LedgerRow};
use tollgate_admin_types::nodes::{ClusterStatus, WalletStatus};
use tollgate_admin_types::status::Status;

use super::admin_client::call_admin;
use super::budget::remaining;
use super::nodes::format_nodes;
use super::output::{align, cell, parse_response_of, usd};
use super::{fail, print};
use crate::settings::{AdminArgs, Top};

/// Moves the cursor to the top left and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[J";
/// Maximum rows in a table.
const MAX_LINES: usize = 12;
/// Width of a bar, in characters.
const BAR_WIDTH: usize = 20;

/// The data from one poll of a node.
struct Sample {
    at: Instant,
    status: Status,
    /// Today's ledger rows, by consumer.
    rows: Vec<LedgerRow>,
    budgets: Vec<BudgetStatus>,
}

pub(crate) fn top(settings: &Top) -> ExitCode {
    let interval = settings.interval.max(Duration::from_millis(100));
    let mut before: Option<Sample> = None;
    loop {
        let now = match poll(&settings.target) {
            Ok(now) => now,
            Err(message) if before.is_none() => return fail(&message),
            // The node may recover, so keep the last screen and retry.
            Err(message) => {
                super::report(&format!("tollgate: {message}"));
                sleep(interval);
                continue;
            }
        };
        let time = Timestamp::now().strftime("%Y-%m-%d %H:%M:%S");
        let drawn = format!("{time} UTC  {}", screen(before.as_ref(), &now));
        // Rates need two samples, so `--once` prints the second screen.
        if settings.once {
            if before.is_some() {
                return print(&drawn);
            }
        } else {
            let clear = if std::io::stdout().is_terminal() { CLEAR } else { "" };
            let shown = std::io::stdout().write_all(format!("{clear}{drawn}\n").as_bytes());
            if shown.and_then(|()| std::io::stdout().flush()).is_err() {
                return ExitCode::SUCCESS; // The reader closed stdout.
            }
        }
        before = Some(now);
        sleep(interval);
    }
}

fn poll(target: &AdminArgs) -> Result<Sample, String> {
    let get = |path: &str| call_admin(target, Method::GET, path);
    let today = Timestamp::now().strftime("%Y-%m-%d");
    let path = format!("/v1/ledger?group_by=consumer&freshness=replica&since={today}");
    Ok(Sample {
        status: parse_response_of(target, &get("/v1/status")?)?,
        rows: parse_response_of::<LedgerReport>(target, &get(&path)?)?.rows,
        budgets: parse_response_of::<BudgetList>(target, &get("/v1/budgets")?)?.budgets,
        at: Instant::now(),
    })
}

fn screen(before: Option<&Sample>, now: &Sample) -> String {
    let ClusterStatus { id, leader, node, nodes, wallet, .. } = &now.status.cluster;
    let WalletStatus { waiting, leases, .. } = wallet;
    let leader = cell(leader);
    let running = now.status.running_requests;
    let sections = [
        format!("cluster {id}  leader {leader}\n"),
        format_nodes(nodes),
        format!("node {node}: requests running {running}, waiting for leases {waiting}, leases {leases}\n"),
        consumers(before, now),
        budgets(&now.budgets),
    ];
    sections.join("\n")
}

/// Formats the consumers, with the most tokens since the previous sample first.
fn consumers(before: Option<&Sample>, now: &Sample) -> String {
    let consumer_of = |row: &LedgerRow| cell(&row.group.get("consumer"));
    let earlier: BTreeMap<String, &LedgerRow> =
        before.iter().flat_map(|sample| &sample.rows).map(|row| (consumer_of(row), row)).collect();
    let elapsed_ms = before.map_or(0, |sample| now.at.duration_since(sample.at).as_millis());

    let lines = now.rows.iter().map(|row| {
        let name = consumer_of(row);
        let tokens = row.usage.total;
        // A consumer that is missing from the previous sample starts from zero.
        let previous = earlier.get(&name);
        let new_requests = row.requests.saturating_sub(previous.map_or(0, |previous| previous.requests));
        let new_tokens = tokens.saturating_sub(previous.map_or(0, |previous| previous.usage.total));

        let request_rate = rate(new_requests, elapsed_ms);
        let token_rate = rate(new_tokens, elapsed_ms);
        let line = json!([name, request_rate, token_rate, row.requests, tokens, usd(row)]);
        (Reverse((new_tokens, tokens)), line)
    });
    ranked(&["CONSUMER, TODAY", "REQUESTS/S", "TOKENS/S", "REQUESTS", "TOKENS", "USD"], lines.collect())
}

/// Formats the buckets, lowest remaining share first.
fn budgets(budgets: &[BudgetStatus]) -> String {
    let mut lines: Vec<(u64, Value)> = Vec::new();
    for budget in budgets {
        for bucket in &budget.buckets {
            let limit = bucket.limit.unwrap_or(budget.limit).max(1);
            // `bucket.left` is what can still be leased, and is negative in debt. Leased amounts are not spent yet
            // either.
            let free = u64::try_from(bucket.left).unwrap_or(0);
            let left = free.saturating_add(bucket.leased).min(limit);
            let thousandths = u64::try_from(u128::from(left) * 1_000 / u128::from(limit)).unwrap_or(0);
            let cells = usize::try_from(thousandths).unwrap_or(0) * BAR_WIDTH / 1_000;
            let bar = format!("{:<BAR_WIDTH$} {}%", "#".repeat(cells), thousandths / 10);
            let line =
                json!([budget.name, bucket.key, budget.unit, limit, bucket.leased, remaining(bucket), bar]);
            lines.push((thousandths, line));
        }
    }
    ranked(&["BUDGET", "KEY", "UNIT", "LIMIT", "LEASED", "FREE", "NOT SPENT"], lines)
}

/// Formats the `MAX_LINES` lines with the lowest rank as a table, and counts the others.
fn ranked<R: Ord + Copy>(headings: &[&str], mut lines: Vec<(R, Value)>) -> String {
    lines.sort_by_key(|(rank, _)| *rank);
    let hidden = lines.len().saturating_sub(MAX_LINES);
    let more = if hidden > 0 { format!("… and {hidden} more\n") } else { String::new() };
    align(headings, lines.into_iter().take(MAX_LINES).map(|(_, line)| line)) + &more
}

/// Formats a rate per second, with one decimal place.
fn rate(count: u64, elapsed_ms: u128) -> String {
    if elapsed_ms == 0 {
        return "-".to_owned();
    }
    // 1,000 ms per second, times 10 for the decimal place.
    let tenths = u128::from(count) * 10_000 / elapsed_ms;
    format!("{}.{}", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(at: Instant, rows: &[(&str, u64, u64)], budgets: &Value) -> Sample {
        let row = |(consumer, requests, total): &(&str, u64, u64)| json!({"consumer": consumer, "requests": requests, "usage": {"total": total}, "cost_usd": "0.10"});
        let cluster = json!({"id": "c", "leader": 2, "node": 1, "nodes": [], "wallet": {}});
        Sample {
            at,
            status: serde_json::from_value(json!({"cluster": cluster, "running_requests": 3})).unwrap(),
            rows: serde_json::from_value(rows.iter().map(row).collect()).unwrap(),
            budgets: serde_json::from_value(budgets.clone()).unwrap(),
        }
    }

    #[test]
    fn fastest_consumers_and_scarcest_budgets_come_first() {
        let budgets = json!([
            {"name": "a", "unit": "TotalTokens", "limit": 100, "buckets": [{"key": "", "left": 70, "leased": 10}]},
            {"name": "b", "unit": "TotalTokens", "limit": 100, "buckets": [{"key": "x", "left": -5, "leased": 0}]},
        ]);
        let then = Instant::now();
        let before = sample(then, &[("slow", 100, 9_000), ("fast", 10, 100)], &budgets);
        let now = sample(then + Duration::from_secs(2), &[("slow", 101, 9_010), ("fast", 30, 600)], &budgets);
        let drawn = screen(Some(&before), &now);
        let lines: Vec<Vec<&str>> = drawn.lines().map(|line| line.split_whitespace().collect()).collect();
        let at = |word: &str| lines.iter().position(|line| line.first() == Some(&word)).expect(word);
        assert_eq!(lines[at("fast")], ["fast", "10.0", "250.0", "30", "600", "0.10"]);
        assert_eq!(lines[at("slow")], ["slow", "0.5", "5.0", "101", "9010", "0.10"]);
        assert!(at("fast") < at("slow"), "{drawn}");
        assert_eq!(lines[at("b")], ["b", "x", "TotalTokens", "100", "0", "-5", "0%"]);
        assert_eq!(lines[at("a")].last(), Some(&"80%"), "what is leased is not spent yet");
        assert!(at("b") < at("a"), "{drawn}");
    }

    #[test]
    fn the_first_sample_has_no_rates_and_long_lists_are_truncated() {
        let names: Vec<String> = (0..15).map(|number| format!("user-{number}")).collect();
        let rows: Vec<(&str, u64, u64)> = names.iter().map(|name| (name.as_str(), 1, 10)).collect();
        let drawn = screen(None, &sample(Instant::now(), &rows, &json!([])));
        assert!(drawn.contains("… and 3 more"), "{drawn}");
        assert_eq!(
            drawn.lines().filter(|line| line.starts_with("user-") && line.contains(" - ")).count(),
            12
        );
    }
}
