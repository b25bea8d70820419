//! Submits a *form* to the admin API, and prints the change that it makes. A form is a simple request, such as that of
//! `team set` or `backend add`, from which the node generates the resources to change.

use serde::Serialize;
use tollgate_admin_types::forms::FormResult;

use super::admin_client::post_json;
use super::changes::{UNCHANGED, format_result};
use super::output::parse_response;
use crate::settings::{AdminArgs, FormArgs};

/// Posts `body` to `path`. Returns the text to print, or an error message.
pub(super) fn submit(
    target: &AdminArgs,
    form: &FormArgs,
    path: &str,
    body: &impl Serialize,
) -> Result<String, String> {
    let query = if form.dry_run || form.manifest { "?dry-run=true" } else { "" };
    let response = post_json(target, &format!("{path}{query}"), body)?;
    let FormResult { change, manifest } = parse_response(&response)?;
    if form.manifest {
        for warning in &change.warnings {
            super::report(warning);
        }
        return Ok(manifest);
    }
    if form.dry_run {
        return Ok(format_result(&change, " (dry run)"));
    }

    let text = format_result(&change, "");
    if change.resources.iter().all(|resource| resource.action == UNCHANGED) {
        return Ok(format!("{text}Nothing was changed.\n"));
    }
    Ok(format!("{text}To undo this, run `tollgate rollback --only {}`.\n", change.revision))
}
