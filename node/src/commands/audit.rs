//! `tollgate audit`: shows who changed what, and when.

use std::process::ExitCode;

use serde_json::json;

use super::look::{show, table};
use crate::settings::AuditLook;

pub(crate) fn run(AuditLook { resource, look, times, by, limit }: &AuditLook) -> ExitCode {
    let query = times.query(&[("resource", &Some(resource.join(" "))), ("by", by), ("limit", limit)]);
    show(look, &format!("/v1/audit?{query}"), |answer| {
        let rows = answer["changes"].as_array().into_iter().flatten().cloned().map(|mut row| {
            row["at"] = json!(times.shown(&row["at_ms"]));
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
            + if answer["more"] == true { "Raise --limit to see older changes.\n" } else { "" }
    })
}
