//! `tollgate region`, `tollgate node recover`, and the region table of `tollgate status`.

use std::process::ExitCode;

use http::Method;
use serde_json::Value;

use super::ask::ask;
use super::fail;
use super::look::escaped;
use super::look::{print, show, table, word};
use crate::settings::{Ask, Look, RegionCommand};

/// Maximum number of budgets listed in a table cell.
const MOST_NAMED: usize = 3;

pub(crate) fn run(command: &RegionCommand) -> ExitCode {
    match command {
        RegionCommand::List(look) => show(look, "/v1/regions", listed),
        RegionCommand::Release { region, ask: whom } => {
            let region = escaped(region);
            match ask(whom, Method::POST, &format!("/v1/regions/release?region={region}")) {
                Ok(told) => {
                    let told: Value = serde_json::from_str(&told).unwrap_or_default();
                    print(&format!("released in each bucket: {}\n", amounts(&told["released"], usize::MAX)))
                }
                Err(why) => fail(&why),
            }
        }
    }
}

/// Formats the region table. It is empty for a single region without a regional group, and for an older node that
/// reports no regions.
pub(super) fn described(whom: &Ask) -> String {
    let told = ask(whom, Method::GET, "/v1/regions").unwrap_or_default();
    let regions: Value = serde_json::from_str(&told).unwrap_or_default();
    if regions[1].is_null() && regions[0]["quota"].is_null() {
        String::new()
    } else {
        format!("\n{}", listed(&regions))
    }
}

fn listed(regions: &Value) -> String {
    let (mut regions, mut notes) = (regions.as_array().cloned().unwrap_or_default(), Vec::new());
    for region in &mut regions {
        if !region["withheld"][0].is_null() {
            let (name, withheld) = (word(&region["name"]), amounts(&region["withheld"], MOST_NAMED));
            notes.push(format!("withheld from each bucket because {name} may have spent it: {withheld}; see `tollgate region release --help`\n"));
        }
        region["advances"] = amounts(&region["advances"], MOST_NAMED).into();
        region["trip"] = region["round_trip_ms"].as_f64().map(|ms| format!("{ms} ms")).into();
        region["alone"] = region["alone_s"]
            .as_u64()
            .map_or("for good".to_owned(), |s| {
                if s < 120 { format!("up to {s} s") } else { format!("up to {} min", s / 60) }
            })
            .into();
        if region["nodes"] == 0 {
            region["alone"] = Value::Null;
        }
        region["loss"] =
            if region["may_be_lost"] == true { "the rest goes on" } else { "no majority" }.into();
        region["holds"] = amounts(&region["holds"], MOST_NAMED).into();
    }
    let columns = [
        ("REGION", "name"),
        ("NODES", "nodes"),
        ("SEEN", "seen"),
        ("VOTERS", "voters"),
        ("LEADS", "leads"),
        ("ROUND TRIP", "trip"),
        ("GOES ON ALONE", "alone"),
        ("WITHOUT IT", "loss"),
        ("OWN QUOTA", "quota"),
        ("HOLDS", "holds"),
        ("ADVANCES", "advances"),
    ];
    table(&regions.into(), &columns) + &notes.concat()
}

/// Runs `tollgate node recover` and prints what is lost. Fails unless the cluster was recovered.
pub(super) fn recover(look: &Look, path: &str) -> ExitCode {
    let text = match ask(&look.ask, Method::POST, path) {
        Ok(text) => text,
        Err(why) => return fail(&why),
    };
    let told: Value = serde_json::from_str(&text).unwrap_or_default();
    let columns = [("LOST", "id"), ("NAME", "name"), ("ADDRESS", "address"), ("REGION", "region")];
    let costs = format!(
        "{}\nleased to these nodes and counted as spent: {}\nadvanced to their regions and withheld from each bucket: {}\nthis node's last log entry is {}, from {} s ago: later usage and changes are lost\n",
        table(&told["lost_nodes"], &columns),
        amounts(&told["counted_as_spent"], usize::MAX),
        amounts(&told["withheld"], usize::MAX),
        told["last_entry"],
        told["last_entry_age_s"],
    );
    print(if look.json { &text } else { &costs });
    if told["recovered"] == true {
        return print(if look.json { "" } else { "cluster recovered; this node is the leader\n" });
    }
    fail(
        "nothing was changed: these nodes may still be running behind a partition, and two clusters would each spend every budget. Make sure that they \
         are permanently stopped, then repeat the command with --confirm",
    )
}

fn amounts(held: &Value, most: usize) -> String {
    let held = held.as_array().map_or(&[][..], Vec::as_slice);
    let mut named: Vec<String> = held
        .iter()
        .take(most)
        .map(|one| format!("{} of {}", word(&one["text"]), word(&one["budget"])))
        .collect();
    named.extend((held.len() > most).then(|| format!("{} more", held.len() - most)));
    if named.is_empty() { "nothing".to_owned() } else { named.join(", ") }
}
