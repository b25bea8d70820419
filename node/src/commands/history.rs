//! `tollgate history` and `tollgate rollback`: list the revisions of the configuration, and undo them.

use std::process::ExitCode;

use serde_json::json;
use tollgate_admin_types::history::{PATH, ROLLBACK_PATH, Revision, RevisionList, RollbackRequest};
use tollgate_admin_types::resources::ChangeResult;

use super::admin_client::post_json;
use super::changes::{format_resources, format_result};
use super::output::{align, escape_query, fetch, parse_response, print_result, sanitize, show};
use super::times::format_time;
use super::{fail, print, report};
use crate::settings::{History, QueryArgs, Rollback};

/// The exit status of a rollback that is incomplete, because some resources must be changed in a file or in Kubernetes.
const INCOMPLETE: u8 = 3;
/// How many changes of a revision the list names.
const MAX_NAMED: usize = 3;

pub(crate) fn history(History { revision, resource, source, limit, query_args }: &History) -> ExitCode {
    if let Some(number) = revision {
        return print_result(show_revision(*number, query_args));
    }
    let mut query = vec![format!("limit={limit}")];
    for (name, value) in [("resource", resource), ("source", source)] {
        query.extend(value.as_ref().map(|value| format!("{name}={}", escape_query(value))));
    }
    show(query_args, &format!("{PATH}?{}", query.join("&")), |list: &RevisionList| {
        let row = |one: &Revision| {
            json!([one.revision, format_time(Some(one.at_ms)), one.by, one.source, summarize(one)])
        };
        let hint = if list.more { "Raise --limit to see older revisions.\n" } else { "" };
        align(&["REVISION", "AT", "BY", "SOURCE", "CHANGES"], list.revisions.iter().map(row)) + hint
    })
}

fn summarize(revision: &Revision) -> String {
    let named = revision.changes.iter().take(MAX_NAMED);
    let mut parts: Vec<String> =
        named.map(|change| format!("{} {}", change.resource, change.action)).collect();
    if revision.total > parts.len() {
        parts.push(format!("{} more", revision.total - parts.len()));
    }
    parts.join(", ")
}

/// Fetches all pages of a revision, and formats it.
fn show_revision(number: u64, query_args: &QueryArgs) -> Result<String, String> {
    let page = |page: usize| fetch::<Revision>(&query_args.target, &format!("{PATH}/{number}?page={page}"));
    let mut revision = page(1)?;
    for next in 2.. {
        if revision.changes.len() >= revision.total {
            break;
        }
        let more = page(next)?.changes;
        if more.is_empty() {
            break;
        }
        revision.changes.extend(more);
    }
    if query_args.json {
        return Ok(format!("{:#}\n", json!(revision)));
    }
    let Revision { at_ms, by, source, changes, .. } = &revision;
    let heading = format!("Revision {number}, at {}, by {by}, source: {source}", format_time(Some(*at_ms)));
    Ok(format!("{}\n\n{}", sanitize(&heading), format_resources(changes, "")))
}

pub(crate) fn rollback(Rollback { revision, only, dry_run, query_args }: &Rollback) -> ExitCode {
    let request = RollbackRequest { to: *revision, only: *only, dry_run: *dry_run };
    let response = post_json(&query_args.target, ROLLBACK_PATH, &request);
    let (result, text) = match response.and_then(|text| Ok((parse_response::<ChangeResult>(&text)?, text))) {
        Ok(parsed) => parsed,
        Err(message) => return fail(&message),
    };

    let suffix = if *dry_run { " (dry run)" } else { "" };
    let printed = print(&if query_args.json { format!("{text}\n") } else { format_result(&result, suffix) });
    if !query_args.json && result.resources.is_empty() && result.manual_steps.is_empty() {
        report("nothing was changed, because nothing is left to undo");
    }
    if result.manual_steps.is_empty() || *dry_run {
        return printed;
    }
    report("the rollback is incomplete until the owners of these resources have changed them");
    ExitCode::from(INCOMPLETE)
}
