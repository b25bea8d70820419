//! `tollgate audit`: shows who changed what, and when.

use std::process::ExitCode;

use serde_json::json;

use super::inspect::{align, items, show};
use crate::settings::AuditArgs;

pub(crate) fn run(AuditArgs { resource, query_args, times, by, limit }: &AuditArgs) -> ExitCode {
    let query = times.query(&[("resource", &Some(resource.join(" "))), ("by", by), ("limit", limit)]);
    show(query_args, &format!("/v1/audit?{query}"), |response| {
        let rows = items(&response["changes"]).map(|row| {
            let at = times.format_time(&row["at_ms"]);
            json!([at, row["by"], row["action"], row["resource"], row["detail"]])
        });
        align(&["AT", "BY", "ACTION", "RESOURCE", "DETAIL"], rows)
            + if response["more"] == true { "Raise --limit to see older changes.\n" } else { "" }
    })
}
