//! `tollgate node` and `tollgate snapshot`: list and change the cluster's members.

use std::process::ExitCode;

use http::Method;
use serde_json::json;
use tollgate_admin_types::nodes::{Leaving, NodeStatus, TimeRepair};

use super::admin_client::call_admin;
use super::output::{align, fetch, parse_response, print_result, print_warning, show};
use super::regions;
use super::times::format_time;
use crate::settings::{AdminArgs, NodeCommand, QueryArgs};

pub(crate) fn run(command: &NodeCommand) -> ExitCode {
    match command {
        NodeCommand::List(query_args) => {
            show(query_args, "/v1/nodes", |nodes: &Vec<NodeStatus>| format_nodes(nodes))
        }
        NodeCommand::Leave(target) => print_result(leave(target)),
        NodeCommand::Promote { node, target } => print_result(node_action(target, node, "promote")),
        NodeCommand::Forget { node, target } => print_result(node_action(target, node, "forget")),
        NodeCommand::Recover { confirm, query_args } => {
            regions::recover(query_args, &format!("/v1/cluster/recover?confirm={confirm}"))
        }
        NodeCommand::Confirm(target) => print_result(call_admin(target, Method::POST, "/v1/cluster/confirm")),
        NodeCommand::RepairTime { confirm, query_args } => {
            print_result(repair_time(query_args, &format!("/v1/cluster/repair-time?confirm={confirm}")))
        }
    }
}

fn leave(target: &AdminArgs) -> Result<String, String> {
    let text = call_admin(target, Method::POST, "/v1/nodes/leave")?;
    if let Leaving { warning: Some(warning), .. } = parse_response(&text)? {
        print_warning(&warning);
    }
    Ok(text)
}

/// Fails if a repair is needed and was not confirmed.
fn repair_time(query_args: &QueryArgs, path: &str) -> Result<String, String> {
    let text = call_admin(&query_args.target, Method::POST, path)?;
    let repair: TimeRepair = parse_response(&text)?;
    let cluster_time = format_time(Some(repair.cluster_time_ms));
    let clock = format_time(Some(repair.clock_ms));
    if repair.needed && !repair.repaired {
        return Err(format!(
            "nothing was changed: cluster time is {cluster_time}, and the clock says {clock}. If the clock is right, repeat the command with --confirm"
        ));
    }
    if query_args.json {
        return Ok(text);
    }
    if repair.repaired {
        return Ok(format!("cluster time was set back from {cluster_time} to {clock}\n"));
    }
    Ok("cluster time is not more than a minute ahead of the clock, so there is nothing to repair\n"
        .to_owned())
}

/// Posts an action for the node with this name or ID.
fn node_action(target: &AdminArgs, node: &str, action: &str) -> Result<String, String> {
    let ids = if node.parse::<u64>().is_ok() {
        vec![node.to_owned()]
    } else {
        let all: Vec<NodeStatus> = fetch(target, "/v1/nodes")?;
        all.iter().filter(|one| one.name == node).map(|one| one.id.to_string()).collect()
    };
    match &*ids {
        [id] => call_admin(target, Method::POST, &format!("/v1/nodes/{id}/{action}")),
        [] => Err(format!("no node is named `{node}`; see `tollgate node list`")),
        several => {
            Err(format!("several nodes are named `{node}`; use one of these IDs: {}", several.join(", ")))
        }
    }
}

pub(crate) fn snapshot(target: &AdminArgs) -> ExitCode {
    print_result(call_admin(target, Method::POST, "/v1/snapshot"))
}

pub(super) fn format_nodes(nodes: &[NodeStatus]) -> String {
    let rows = nodes.iter().map(|node| {
        let NodeStatus { id, name, address, region, zone, role, leader, applied, version, .. } = node;
        let state = if node.stopped && !node.seen { Some("stopped") } else { node.duty.as_deref() };
        json!([id, name, address, region, zone, role, leader, state, applied, version])
    });
    align(&["ID", "NAME", "ADDRESS", "REGION", "ZONE", "ROLE", "LEADER", "STATE", "APPLIED", "VERSION"], rows)
}
