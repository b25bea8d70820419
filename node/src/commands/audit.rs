//! `tollgate audit`: shows who changed what, and when.

use std::process::ExitCode;

use serde_json::json;
use tollgate_admin_types::audit::{AuditLog, AuditRecord};

use super::output::{align, show};
use crate::settings::AuditArgs;

pub(crate) fn run(AuditArgs { resource, query_args, times, by, limit }: &AuditArgs) -> ExitCode {
    let query = times.query(&[("resource", &Some(resource.join(" "))), ("by", by), ("limit", limit)]);
    show(query_args, &format!("/v1/audit?{query}"), |log: &AuditLog| {
        let rows = log.changes.iter().map(|AuditRecord { at_ms, by, action, resource, detail }| {
            json!([times.format_time(*at_ms), by, action, resource, detail])
        });
        let hint = if log.more { "Raise --limit to see older changes.\n" } else { "" };
        align(&["AT", "BY", "ACTION", "RESOURCE", "DETAIL"], rows) + hint
    })
}
