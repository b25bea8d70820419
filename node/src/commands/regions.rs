//! `tollgate region`, `tollgate node recover`, and the region table of `tollgate status`.

use std::fmt::Write as _;
use std::process::ExitCode;

use http::Method;
use serde_json::json;
use tollgate_admin_types::regions::{BudgetAmount, Recovery, RegionStatus, Released};

use super::admin_client::call_admin;
use super::output::{align, cell, escape_query, fetch, parse_response, print_result, show};
use super::{fail, print};
use crate::settings::{AdminArgs, QueryArgs, RegionCommand};

/// Maximum number of budgets listed in a table cell.
const MAX_LISTED_BUDGETS: usize = 3;

pub(crate) fn run(command: &RegionCommand) -> ExitCode {
    match command {
        RegionCommand::List(query_args) => {
            show(query_args, "/v1/regions", |regions: &Vec<RegionStatus>| format_regions(regions))
        }
        RegionCommand::Release { region, target } => {
            let path = format!("/v1/regions/release?region={}", escape_query(region));
            print_result(call_admin(target, Method::POST, &path).map(|text| {
                let Released { released } = parse_response(&text).unwrap_or_default();
                format!("released in each bucket: {}\n", format_amounts(&released, usize::MAX))
            }))
        }
    }
}

/// Formats the region table. It is empty for a single region without a regional group, and for an older node that
/// reports no regions.
pub(super) fn status_table(target: &AdminArgs) -> String {
    let regions: Vec<RegionStatus> = fetch(target, "/v1/regions").unwrap_or_default();
    if regions.len() <= 1 && regions.iter().all(|region| region.quota.is_none()) {
        String::new()
    } else {
        format!("\n{}", format_regions(&regions))
    }
}

fn format_regions(regions: &[RegionStatus]) -> String {
    let rows = regions.iter().map(|region| {
        let RegionStatus { name, nodes, seen, voters, leads, quota, .. } = region;
        let round_trip = region.round_trip_ms.map(|ms| format!("{ms} ms"));
        let tolerance = partition_tolerance(region);
        // `may_be_lost` means that the cluster keeps its quorum without this region.
        let if_lost = if region.may_be_lost { "quorum kept" } else { "no majority" };
        let leased = format_amounts(&region.holds, MAX_LISTED_BUDGETS);
        let advances = format_amounts(&region.advances, MAX_LISTED_BUDGETS);
        json!([name, nodes, seen, voters, leads, round_trip, tolerance, if_lost, quota, leased, advances])
    });
    let headings = [
        "REGION",
        "NODES",
        "REACHABLE",
        "VOTERS",
        "LEADER",
        "ROUND TRIP",
        "PARTITION TOLERANCE",
        "QUORUM IF LOST",
        "REGIONAL GROUP",
        "LEASED",
        "ADVANCES",
    ];
    let mut text = align(&headings, rows);

    for region in regions.iter().filter(|region| !region.withheld.is_empty()) {
        let name = cell(&region.name);
        let withheld = format_amounts(&region.withheld, MAX_LISTED_BUDGETS);
        let _infallible = writeln!(
            text,
            "withheld from each bucket because {name} may have spent it: {withheld}; \
             see `tollgate region release --help`"
        );
    }
    text
}

/// Says how long a region can serve during a partition. Returns `None` if it has no nodes.
fn partition_tolerance(region: &RegionStatus) -> Option<String> {
    if region.nodes == 0 {
        return None;
    }
    // `alone_s` is `None` for a region that has a majority of the voters.
    Some(match region.alone_s {
        None => "unlimited".to_owned(),
        Some(seconds @ 0..120) => format!("up to {seconds} s"),
        Some(seconds) => format!("up to {} min", seconds / 60),
    })
}

/// Runs `tollgate node recover` and prints what is lost. Fails unless the cluster was recovered.
pub(super) fn recover(query_args: &QueryArgs, path: &str) -> ExitCode {
    let text = match call_admin(&query_args.target, Method::POST, path) {
        Ok(text) => text,
        Err(message) => return fail(&message),
    };
    let recovery: Recovery = parse_response(&text).unwrap_or_default();
    let printed = print(&if query_args.json { text } else { format_recovery(&recovery) });
    if recovery.recovered {
        return if query_args.json { printed } else { print("cluster recovered; this node is the leader\n") };
    }
    fail(
        "nothing was changed: these nodes may still be running behind a partition, and two clusters would \
         each spend every budget. Make sure that they are permanently stopped, then repeat the command with \
         --confirm",
    )
}

fn format_recovery(recovery: &Recovery) -> String {
    let rows = recovery.lost_nodes.iter().map(|node| json!([node.id, node.name, node.address, node.region]));
    let table = align(&["LOST", "NAME", "ADDRESS", "REGION"], rows);
    let spent = format_amounts(&recovery.counted_as_spent, usize::MAX);
    let withheld = format_amounts(&recovery.withheld, usize::MAX);
    let last_entry = json!(recovery.last_entry);
    let age_s = recovery.last_entry_age_s;
    format!(
        "{table}\nleased to these nodes and counted as spent: {spent}\n\
         advanced to their regions and withheld from each bucket: {withheld}\n\
         this node's last log entry is {last_entry}, from {age_s} s ago: later usage and changes are lost\n"
    )
}

/// Lists the first `max` amounts, and counts the others.
fn format_amounts(amounts: &[BudgetAmount], max: usize) -> String {
    let listed = amounts.iter().take(max);
    let mut parts: Vec<String> =
        listed.map(|amount| format!("{} of {}", amount.text, amount.budget)).collect();
    if amounts.len() > max {
        parts.push(format!("{} more", amounts.len() - max));
    }
    if parts.is_empty() { "nothing".to_owned() } else { parts.join(", ") }
}
