//! `tollgate region`, `tollgate node recover`, and the region table of `tollgate status`.

use std::process::ExitCode;

use http::Method;
use serde_json::Value;

use super::admin_client::call_admin;
use super::fail;
use super::inspect::{escape_query, format_value, print_result, show, table};
use super::print;
use crate::settings::{AdminArgs, QueryArgs, RegionCommand};

/// Maximum number of budgets listed in a table cell.
const MAX_LISTED_BUDGETS: usize = 3;

pub(crate) fn run(command: &RegionCommand) -> ExitCode {
    match command {
        RegionCommand::List(query_args) => show(query_args, "/v1/regions", format_regions),
        RegionCommand::Release { region, target } => {
            let path = format!("/v1/regions/release?region={}", escape_query(region));
            print_result(call_admin(target, Method::POST, &path).map(|text| {
                let response: Value = serde_json::from_str(&text).unwrap_or_default();
                format!("released in each bucket: {}\n", format_amounts(&response["released"], usize::MAX))
            }))
        }
    }
}

/// Formats the region table. It is empty for a single region without a regional group, and for an older node that
/// reports no regions.
pub(super) fn status_table(target: &AdminArgs) -> String {
    let response = call_admin(target, Method::GET, "/v1/regions").unwrap_or_default();
    let regions: Value = serde_json::from_str(&response).unwrap_or_default();
    if regions[1].is_null() && regions[0]["quota"].is_null() {
        String::new()
    } else {
        format!("\n{}", format_regions(&regions))
    }
}

fn format_regions(regions: &Value) -> String {
    let mut regions = regions.as_array().cloned().unwrap_or_default();
    let mut notes = Vec::new();
    for region in &mut regions {
        if !region["withheld"][0].is_null() {
            let name = format_value(&region["name"]);
            let withheld = format_amounts(&region["withheld"], MAX_LISTED_BUDGETS);
            notes.push(format!("withheld from each bucket because {name} may have spent it: {withheld}; see `tollgate region release --help`\n"));
        }
        region["advances"] = format_amounts(&region["advances"], MAX_LISTED_BUDGETS).into();
        region["trip"] = region["round_trip_ms"].as_f64().map(|ms| format!("{ms} ms")).into();
        region["alone"] = match region["alone_s"].as_u64() {
            _ if region["nodes"] == 0 => Value::Null,
            None => "unlimited".into(),
            Some(seconds @ 0..120) => format!("up to {seconds} s").into(),
            Some(seconds) => format!("up to {} min", seconds / 60).into(),
        };
        region["loss"] = if region["may_be_lost"] == true { "quorum kept" } else { "no majority" }.into();
        region["holds"] = format_amounts(&region["holds"], MAX_LISTED_BUDGETS).into();
    }
    let columns = [
        ("REGION", "name"),
        ("NODES", "nodes"),
        ("REACHABLE", "seen"),
        ("VOTERS", "voters"),
        ("LEADER", "leads"),
        ("ROUND TRIP", "trip"),
        ("PARTITION TOLERANCE", "alone"),
        ("QUORUM IF LOST", "loss"),
        ("REGIONAL GROUP", "quota"),
        ("LEASED", "holds"),
        ("ADVANCES", "advances"),
    ];
    table(&regions.into(), &columns) + &notes.concat()
}

/// Runs `tollgate node recover` and prints what is lost. Fails unless the cluster was recovered.
pub(super) fn recover(query_args: &QueryArgs, path: &str) -> ExitCode {
    let text = match call_admin(&query_args.target, Method::POST, path) {
        Ok(text) => text,
        Err(message) => return fail(&message),
    };
    let response: Value = serde_json::from_str(&text).unwrap_or_default();
    let columns = [("LOST", "id"), ("NAME", "name"), ("ADDRESS", "address"), ("REGION", "region")];
    let costs = format!(
        "{}\nleased to these nodes and counted as spent: {}\nadvanced to their regions and withheld from each bucket: {}\nthis node's last log entry is {}, from {} s ago: later usage and changes are lost\n",
        table(&response["lost_nodes"], &columns),
        format_amounts(&response["counted_as_spent"], usize::MAX),
        format_amounts(&response["withheld"], usize::MAX),
        response["last_entry"],
        response["last_entry_age_s"],
    );
    print(if query_args.json { &text } else { &costs });
    if response["recovered"] == true {
        return print(if query_args.json { "" } else { "cluster recovered; this node is the leader\n" });
    }
    fail(
        "nothing was changed: these nodes may still be running behind a partition, and two clusters would each spend every budget. Make sure that they \
         are permanently stopped, then repeat the command with --confirm",
    )
}

fn format_amounts(amounts: &Value, max: usize) -> String {
    let amounts = amounts.as_array().map_or(&[][..], Vec::as_slice);
    let mut parts: Vec<String> = amounts
        .iter()
        .take(max)
        .map(|one| format!("{} of {}", format_value(&one["text"]), format_value(&one["budget"])))
        .collect();
    parts.extend((amounts.len() > max).then(|| format!("{} more", amounts.len() - max)));
    if parts.is_empty() { "nothing".to_owned() } else { parts.join(", ") }
}
