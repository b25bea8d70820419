//! `tollgate node` and `tollgate snapshot`: list and change the cluster's members.

use std::process::ExitCode;

use http::Method;
use serde_json::json;
use tollgate_admin_types::nodes::NodeStatus;

use super::admin_client::call_admin;
use super::output::{align, fetch, print_result, show};
use super::regions;
use crate::settings::{AdminArgs, NodeCommand};

pub(crate) fn run(command: &NodeCommand) -> ExitCode {
    match command {
        NodeCommand::List(query_args) => {
            show(query_args, "/v1/nodes", |nodes: &Vec<NodeStatus>| format_nodes(nodes))
        }
        NodeCommand::Leave(target) => print_result(call_admin(target, Method::POST, "/v1/nodes/leave")),
        NodeCommand::Promote { node, target } => print_result(node_action(target, node, "promote")),
        NodeCommand::Forget { node, target } => print_result(node_action(target, node, "forget")),
        NodeCommand::Recover { confirm, query_args } => {
            regions::recover(query_args, &format!("/v1/cluster/recover?confirm={confirm}"))
        }
    }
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
        let NodeStatus { id, name, address, region, zone, role, leader, duty, applied, version, .. } = node;
        json!([id, name, address, region, zone, role, leader, duty, applied, version])
    });
    align(&["ID", "NAME", "ADDRESS", "REGION", "ZONE", "ROLE", "LEADER", "STATE", "APPLIED", "VERSION"], rows)
}
