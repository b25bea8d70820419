//! `tollgate offboard`: ends a person's access on all nodes.

use std::process::ExitCode;

use tollgate_admin_types::offboard::{OffboardRequest, OffboardResult};
use tollgate_admin_types::revocation::UnconfirmedNode;

use super::admin_client::post_json;
use super::keys::PARTLY_REVOKED;
use super::output::{parse_response, print_warning};
use super::terminal::report;
use super::{fail, print};
use crate::settings::OffboardArgs;

pub(crate) fn run(args: &OffboardArgs) -> ExitCode {
    offboard(args).unwrap_or_else(|reason| fail(&reason))
}

fn offboard(args: &OffboardArgs) -> Result<ExitCode, String> {
    let OffboardArgs { user, revoke_service_keys, undo, query_args } = args;
    let request =
        OffboardRequest { user: user.clone(), revoke_service_keys: *revoke_service_keys, undo: *undo };
    let text = post_json(&query_args.target, "/v1/users/offboard", &request)?;
    let result: OffboardResult = parse_response(&text)?;
    let printed = print(&if query_args.json { text } else { describe(&result) });

    for warning in &result.warnings {
        print_warning(warning);
    }
    let unconfirmed = &result.revocation.unconfirmed;
    for UnconfirmedNode { name, reason, .. } in unconfirmed.iter().flat_map(|region| &region.nodes) {
        report(&format!(
            "tollgate: warning: the node {name} may accept the user until it reconnects: {reason}"
        ));
    }
    Ok(if unconfirmed.is_empty() { printed } else { PARTLY_REVOKED.into() })
}

fn describe(OffboardResult { user, offboarded, credentials, .. }: &OffboardResult) -> String {
    let summary = if *offboarded {
        format!("{user} is offboarded: their sessions, tokens and keys are refused, and they cannot sign in.")
    } else {
        format!("{user} can sign in again. Their old sessions, tokens and keys stay invalid.")
    };

    let mut sections = vec![
        ("Revoked keys:", &credentials.revoked_keys),
        ("Deleted tokens:", &credentials.deleted_tokens),
        ("Disconnected MCP servers:", &credentials.mcp_connections),
    ];
    if *offboarded {
        sections.push((
            "Service keys that they created still work. Replace them, or add --revoke-service-keys:",
            &credentials.service_keys,
        ));
        sections.push((
            "Tokens that they created still work. Replace them, or add --revoke-service-keys:",
            &credentials.service_tokens,
        ));
    }
    sections.retain(|(_, names)| !names.is_empty());

    let mut lines = vec![summary];
    if *offboarded && sections.is_empty() {
        lines.push("They had no keys or tokens left.".to_owned());
    }
    for (heading, names) in sections {
        lines.push(format!("\n{heading}"));
        lines.extend(names.iter().map(|name| format!("  {name}")));
    }
    lines.join("\n") + "\n"
}
