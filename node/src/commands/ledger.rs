//! `tollgate ledger` and `tollgate volume`: usage reports and the files that store the ledger.

use std::process::ExitCode;

use http::Method;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::ask::ask;
use super::fail;
use super::look::{escaped, print, show, table, usd, word};
use crate::settings::{LedgerLook, VolumeCommand};

/// The response of `/v1/ledger`. Older nodes send only `rows`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    fields: Option<Vec<String>>,
    notes: Vec<String>,
    unmatched: Vec<String>,
    rows: Vec<Box<RawValue>>,
}

pub(crate) fn run(look: &LedgerLook) -> ExitCode {
    report(look).unwrap_or_else(|why| fail(&why))
}

fn report(look: &LedgerLook) -> Result<ExitCode, String> {
    let get = |more: &str| ask(&look.look.ask, Method::GET, &(path(look) + more));
    let read = |text: &str| {
        serde_json::from_str::<Answer>(text).map_err(|error| format!("invalid admin API response: {error}"))
    };
    let text = get(if look.csv { "&format=csv" } else { "" })?;
    // CSV cannot carry notes. If there may be any, a second query for the total fetches them.
    let answer =
        match (look.csv, text.lines().nth(1).is_none() || look.partial || look.times.time_zone.is_some()) {
            (false, _) => read(&text)?,
            (true, true) => read(&get("&group_by=")?)?,
            (true, false) => Answer::default(),
        };
    let printed = print(&if look.csv || look.look.json { text } else { described(&answer) });
    for note in &answer.notes {
        eprintln!("tollgate: note: {note}");
    }
    if answer.unmatched.is_empty() { Ok(printed) } else { Err(answer.unmatched.join("; ")) }
}

fn path(look: &LedgerLook) -> String {
    let query = look.times.query(&[
        ("consumer", &look.consumer),
        ("key", &look.key),
        ("user", &look.user),
        ("end_user", &look.end_user),
        ("team", &look.team),
        ("organization", &look.organization),
        ("model", &look.model),
        ("served_model", &look.served_model),
        ("backend", &look.backend),
        ("route", &look.route),
        ("region", &look.region),
        ("top", &look.top),
        ("group_by", &Some(look.group_by.clone())),
        ("freshness", &look.replica.then(|| "replica".to_owned())),
        ("partial", &look.partial.then(|| "true".to_owned())),
    ]);
    let tags: Vec<String> =
        look.tag.iter().map(|(name, value)| format!("&tag:{}={}", escaped(name), escaped(value))).collect();
    format!("/v1/ledger?{query}{}", tags.concat())
}

fn described(answer: &Answer) -> String {
    let rows = || answer.rows.iter().filter_map(|row| serde_json::from_str::<Value>(row.get()).ok());
    let last = rows().next_back().unwrap_or_default();
    let of_older =
        || ["organization", "team", "consumer", "key", "model", "backend"].map(str::to_owned).into();
    let mut fields = answer.fields.clone().unwrap_or_else(of_older);
    fields.extend([if last["month"].is_null() { "day" } else { "month" }, "hour"].map(str::to_owned));
    fields.retain(|field| !last[field].is_null());
    fields.extend(["requests", "input", "output", "total", "usd"].map(str::to_owned));
    let flat = rows().map(|mut row| {
        row["usd"] = usd(&row);
        fields
            .iter()
            .map(|field| (field, row.get(field).unwrap_or(&row["usage"][field]).clone()))
            .collect::<Value>()
    });
    let heads: Vec<String> = fields.iter().map(|field| field.to_uppercase()).collect();
    let columns: Vec<(&str, &str)> =
        heads.iter().zip(&fields).map(|(head, field)| (&**head, &**field)).collect();
    table(&flat.collect(), &columns)
}

pub(crate) fn volumes(command: &VolumeCommand) -> ExitCode {
    let (VolumeCommand::List(look) | VolumeCommand::Close(look)) = command;
    if matches!(command, VolumeCommand::Close(_))
        && let Err(why) = ask(&look.ask, Method::POST, "/v1/volumes/close")
    {
        return fail(&why);
    }
    show(look, "/v1/volumes", |answer| {
        let columns = [
            ("DIGEST", "digest"),
            ("SINCE", "since"),
            ("UNTIL", "until"),
            ("ROWS", "rows"),
            ("BYTES", "bytes"),
            ("HERE", "here"),
        ];
        let exported =
            answer["exported"].as_u64().map(|count| format!(", {count} exported")).unwrap_or_default();
        let (format, rows) = (word(&answer["format"]), word(&answer["rows_in_memory"]));
        format!(
            "{}\ndata format {format}, {rows} rows in memory{exported}\n",
            table(&answer["volumes"], &columns)
        )
    })
}
