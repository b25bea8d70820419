//! `tollgate kubernetes`, and the table of Kubernetes clusters in `tollgate status`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use http::Method;
use serde_json::json;
use tollgate_admin_types::kubernetes::{ClusterSummary, Promotion};

use super::admin_client::call_admin;
use super::output::{align, cell, escape_query, fetch, print_result, render, show};
use crate::settings::{AdminArgs, KubernetesCommand};

const LIST_PATH: &str = "/v1/kubernetes";
const SYNC_TIMEOUT: Duration = Duration::from_mins(5);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn run(command: &KubernetesCommand) -> ExitCode {
    match command {
        KubernetesCommand::List(query) => {
            show(query, LIST_PATH, |clusters: &Vec<ClusterSummary>| format_clusters(clusters))
        }
        KubernetesCommand::Promote { cluster, confirm, query } => {
            let response = if *confirm {
                call_admin(&query.target, Method::POST, &action_path(cluster, "promote"))
            } else {
                call_admin(&query.target, Method::GET, &action_path(cluster, "difference"))
            };
            let format = |promotion: &Promotion| format_promotion(cluster, promotion);
            let code = print_result(response.and_then(|text| render(query, text, format)));
            if *confirm && code == ExitCode::SUCCESS { wait_for_sync(&query.target, cluster) } else { code }
        }
        KubernetesCommand::Forget { cluster, query } => {
            let response = call_admin(&query.target, Method::POST, &action_path(cluster, "forget"));
            let message = format!(
                "removed {cluster} and its endpoints; remove its nodes with `tollgate node remove`\n"
            );
            print_result(response.map(|text| if query.json { text } else { message }))
        }
    }
}

fn action_path(cluster: &str, action: &str) -> String {
    format!("{LIST_PATH}/{}/{action}", escape_query(cluster))
}

/// Waits until the resources of the new config cluster are stored. That is the Kubernetes cluster whose resources the
/// gateway serves.
fn wait_for_sync(target: &AdminArgs, cluster: &str) -> ExitCode {
    let path = action_path(cluster, "difference");
    let started = Instant::now();
    while started.elapsed() < SYNC_TIMEOUT {
        // The request fails while the watcher restarts in its new role.
        if fetch::<Promotion>(target, &path).is_ok_and(|promotion| promotion.difference.total == 0) {
            return ExitCode::SUCCESS;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    print_result(Err(format!(
        "{cluster} was promoted, but some of its resources are not served yet: see `tollgate kubernetes promote {cluster}`"
    )))
}

/// Formats the table for `tollgate status`. It is empty unless there are several clusters or one has a problem.
pub(super) fn status_table(target: &AdminArgs) -> String {
    let clusters: Vec<ClusterSummary> = fetch(target, LIST_PATH).unwrap_or_default();
    if clusters.len() <= 1 && clusters.iter().all(|cluster| cluster.problem.is_none()) {
        return String::new();
    }
    format!("\n{}", format_clusters(&clusters))
}

fn format_clusters(clusters: &[ClusterSummary]) -> String {
    let rows = clusters.iter().map(|ClusterSummary { name, role, region, nodes, watcher, problem }| {
        json!([name, role, region, nodes, watcher, problem])
    });
    align(&["KUBERNETES CLUSTER", "ROLE", "REGION", "NODES", "WATCHER", "PROBLEM"], rows)
}

fn format_promotion(cluster: &str, promotion: &Promotion) -> String {
    let Promotion { config_cluster, platform_namespaces, difference, promoted } = promotion;
    let mut lines = Vec::new();
    if !difference.changes.is_empty() {
        let rows = difference.changes.iter().map(|change| json!([change.action, change.resource]));
        lines.push(align(&["ACTION", "RESOURCE"], rows));
    }
    lines.push(format!("resources that differ from {}: {}\n", cell(config_cluster), difference.total));

    if *platform_namespaces != difference.platform_namespaces {
        let before = cell(platform_namespaces);
        let after = cell(&difference.platform_namespaces);
        lines.push(format!("the platform namespaces change from {before} to {after}\n"));
    }

    lines.push(if *promoted {
        format!("{cluster} is now the config cluster\n")
    } else {
        format!("nothing was changed: add --confirm to make {cluster} the config cluster\n")
    });
    lines.concat()
}
