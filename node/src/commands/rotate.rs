//! `tollgate rotate`: replaces the cluster's secrets, and shows which nodes have followed.

use std::fmt::Write as _;
use std::process::ExitCode;

use http::Method;
use serde_json::json;
use tollgate_admin_types::secrets::{CA_PATH, CLUSTER_KEY_PATH, KEYS_PATH, KeyStatus, KeysRotated, NodeKeys};

use super::admin_client::call_admin;
use super::output::{align, parse_response, print_result, show};
use super::times::format_time;
use crate::settings::{RotateCommand, RotateKeyArgs};

pub(crate) fn run(command: &RotateCommand) -> ExitCode {
    match command {
        RotateCommand::JoinToken { valid_hours, target } => {
            let query = valid_hours.map_or_default(|hours| format!("?valid_hours={hours}"));
            print_result(call_admin(target, Method::POST, &format!("/v1/cluster/join-token{query}")))
        }
        RotateCommand::GossipKey(target) => {
            print_result(call_admin(target, Method::POST, "/v1/cluster/gossip-key"))
        }
        RotateCommand::ClusterKey(key) => print_result(rotate_key(CLUSTER_KEY_PATH, key, None)),
        RotateCommand::Ca { valid_hours, key } => print_result(rotate_key(CA_PATH, key, *valid_hours)),
        RotateCommand::Status(query_args) => show(query_args, KEYS_PATH, format_status),
    }
}

fn rotate_key(path: &str, args: &RotateKeyArgs, valid_hours: Option<u32>) -> Result<String, String> {
    let mut parameters = Vec::from_iter(valid_hours.map(|hours| format!("valid_hours={hours}")));
    parameters.extend(args.overlap.map(|overlap| format!("overlap_seconds={}", overlap.as_secs())));
    let response =
        call_admin(&args.query_args.target, Method::POST, &format!("{path}?{}", parameters.join("&")))?;
    if args.query_args.json {
        return Ok(response);
    }

    let KeysRotated { status, join_token } = parse_response(&response)?;
    let mut text = format_status(&status);
    if status.overlap_until_ms.is_none() {
        text += "Everybody who has signed in must sign in again. API keys and admin tokens stay valid.\n";
    }
    if let Some(token) = join_token {
        let _infallible = writeln!(text, "Nodes now join with this token:\n{token}");
    } else if path == CA_PATH {
        text += "A later rotation has already replaced this one's join token.\n";
    }
    Ok(text)
}

fn format_status(status: &KeyStatus) -> String {
    let when = |at_ms: Option<u64>| match at_ms {
        Some(_) => format!("rotated at {}", format_time(at_ms)),
        None => "never rotated".to_owned(),
    };
    let mut text = format!(
        "Cluster key: version {}, {}\nCA: {}\n\n",
        status.version,
        when(status.rotated_ms),
        when(status.ca_rotated_ms)
    );

    let is_current = |node: &NodeKeys| node.version == Some(status.version);
    let rows = status.nodes.iter().map(|node| {
        let state = if is_current(node) { "current" } else { "pending" };
        json!([node.id, node.name, node.version, state, if node.wrapped { "yes" } else { "no" }])
    });
    text += &align(&["ID", "NAME", "VERSION", "STATE", "WRAPPED"], rows);
    let current = status.nodes.iter().filter(|node| is_current(node)).count();
    let _infallible = writeln!(text, "\n{current} of {} nodes are current.", status.nodes.len());
    if current < status.nodes.len() {
        text += "The others follow when they run this release; see `tollgate rotate status`. If one is lost, remove it and rotate again.\n";
    }
    if status.overlap_until_ms.is_some() {
        let _infallible = writeln!(text, "Earlier sign-ins end at {}.", format_time(status.overlap_until_ms));
    }
    text
}
