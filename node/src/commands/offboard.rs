//! `tollgate offboard`: ends a person's access on all nodes.

use std::process::ExitCode;

use http::Method;
use serde_json::{Value, json};

use super::admin_client::{RequestBody, call_admin_with_body};
use super::inspect::{format_fields, format_value, items, parse_response, print_warnings};
use super::keys::PARTLY_REVOKED;
use super::terminal::report;
use super::{fail, print};
use crate::settings::OffboardArgs;

pub(crate) fn run(args: &OffboardArgs) -> ExitCode {
    offboard(args).unwrap_or_else(|reason| fail(&reason))
}

fn offboard(
    OffboardArgs { user, revoke_service_keys, undo, query_args }: &OffboardArgs,
) -> Result<ExitCode, String> {
    let body =
        RequestBody::json(&json!({"user": user, "revoke_service_keys": revoke_service_keys, "undo": undo}));
    let text = call_admin_with_body(&query_args.target, Method::POST, "/v1/users/offboard", Some(body))?;
    let result = parse_response(&text)?;
    let printed = print(&if query_args.json { text } else { describe(&result) });
    let unconfirmed = &result["revocation"]["unconfirmed"];
    print_warnings(&result["warnings"]);
    for node in items(unconfirmed).flat_map(|region| items(&region["nodes"])) {
        let [name, reason] = format_fields(node, ["name", "reason"]);
        report(&format!(
            "tollgate: warning: the node {name} may accept the user until it reconnects: {reason}"
        ));
    }
    Ok(if items(unconfirmed).next().is_some() { PARTLY_REVOKED.into() } else { printed })
}

fn describe(result: &Value) -> String {
    let user = format_value(&result["user"]);
    let is_offboarded = result["offboarded"] == true;
    let mut lines = vec![if is_offboarded {
        format!("{user} is offboarded: their sessions, tokens and keys are refused, and they cannot sign in.")
    } else {
        format!("{user} can sign in again. Their old sessions, tokens and keys stay invalid.")
    }];
    for (field, heading) in [
        ("revoked_keys", "Revoked keys:"),
        ("deleted_tokens", "Deleted tokens:"),
        (
            "service_keys",
            "Service keys that they created still work. Replace them, or add --revoke-service-keys:",
        ),
        (
            "service_tokens",
            "Tokens that they created still work. Replace them, or add --revoke-service-keys:",
        ),
    ] {
        if items(&result[field]).next().is_some() && (is_offboarded || !field.starts_with("service_")) {
            lines.push(format!("\n{heading}"));
            lines.extend(items(&result[field]).map(|item| format!("  {}", format_value(item))));
        }
    }
    if is_offboarded && lines.len() == 1 {
        lines.push(
            "They had no keys or tokens left. Check that `tollgate ledger` spells the name this way."
                .to_owned(),
        );
    }
    lines.join("\n") + "\n"
}
