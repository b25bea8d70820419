//! `tollgate audit`: shows who changed what, and when.

use std::process::ExitCode;

use serde_json::json;

use super::inspect::{show, table};
use crate::settings::AuditArgs;

pub(crate) fn run(AuditArgs { resource, look: query_args, times, by, limit }: &AuditArgs) -> ExitCode {
    let query = times.query(&[("resource", &Some(resource.join(" "))), ("by", by), ("limit", limit)]);
    show(query_args, &format!("/v1/audit?{query}"), |response| {
        let rows = response["changes"].as_array().into_iter().flatten().cloned().map(|mut row| {
            row["at"] = json!(times.format_time(&row["at_ms"]));
            row
        });
        let columns = [
            ("AT", "at"),
            ("BY", "by"),
            ("ACTION", "action"),
            ("RESOURCE", "resource"),
            ("DETAIL", "detail"),
        ];
        table(&rows.collect(), &columns)
            + if response["more"] == true { "Raise --limit to see older changes.\n" } else { "" }
    })
}
