//! `tollgate kubernetes`, and the table of Kubernetes clusters in `tollgate status`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use http::Method;
use serde_json::Value;

use super::admin_client::call_admin;
use super::inspect::{escape_query, format_value, print_result, show, table};
use crate::settings::{AdminArgs, KubernetesCommand, QueryArgs};

const LIST_PATH: &str = "/v1/kubernetes";
const SYNC_TIMEOUT: Duration = Duration::from_mins(5);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn run(command: &KubernetesCommand) -> ExitCode {
    match command {
        KubernetesCommand::List(query) => show(query, LIST_PATH, format_clusters),
        KubernetesCommand::Promote { cluster, confirm, query } => {
            let (method, action) =
                if *confirm { (Method::POST, "promote") } else { (Method::GET, "difference") };
            let code =
                call((query, method), (cluster, action), |response| format_promotion(cluster, response));
            if *confirm && code == ExitCode::SUCCESS { wait_for_sync(&query.target, cluster) } else { code }
        }
        KubernetesCommand::Forget { cluster, query } => {
            call((query, Method::POST), (cluster, "forget"), |_| {
                format!("removed {cluster} and its endpoints; remove its nodes with `tollgate node remove`\n")
            })
        }
    }
}

fn call(
    (query, method): (&QueryArgs, Method),
    (cluster, action): (&str, &str),
    format: impl FnOnce(&Value) -> String,
) -> ExitCode {
    let response =
        call_admin(&query.target, method, &format!("{LIST_PATH}/{}/{action}", escape_query(cluster)));
    let render = |text: String| {
        if query.json { text } else { format(&serde_json::from_str(&text).unwrap_or_default()) }
    };
    print_result(response.map(render))
}

/// Waits until the resources of the new config cluster are stored.
fn wait_for_sync(target: &AdminArgs, cluster: &str) -> ExitCode {
    let path = format!("{LIST_PATH}/{}/difference", escape_query(cluster));
    let started = Instant::now();
    while started.elapsed() < SYNC_TIMEOUT {
        // The request fails while the watcher restarts in its new role.
        let response = call_admin(target, Method::GET, &path).unwrap_or_default();
        if serde_json::from_str::<Value>(&response).is_ok_and(|response| response["difference"]["total"] == 0)
        {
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
    let response = call_admin(target, Method::GET, LIST_PATH).unwrap_or_default();
    let clusters: Value = serde_json::from_str(&response).unwrap_or_default();
    if clusters[1].is_null() && clusters[0]["problem"].is_null() {
        return String::new();
    }
    format!("\n{}", format_clusters(&clusters))
}

fn format_clusters(clusters: &Value) -> String {
    let columns = [
        ("KUBERNETES CLUSTER", "name"),
        ("ROLE", "role"),
        ("REGION", "region"),
        ("NODES", "nodes"),
        ("WATCHER", "watcher"),
        ("PROBLEM", "problem"),
    ];
    table(clusters, &columns)
}

fn format_promotion(cluster: &str, response: &Value) -> String {
    let config = format_value(&response["config_cluster"]);
    let difference = &response["difference"];
    let mut lines = Vec::new();
    if !difference["changes"][0].is_null() {
        lines.push(table(&difference["changes"], &[("ACTION", "action"), ("RESOURCE", "resource")]));
    }
    lines.push(format!("resources that differ from {config}: {}\n", difference["total"]));
    let before = &response["platform_namespaces"];
    let after = &difference["platform_namespaces"];
    lines.extend(
        (before != after).then(|| format!("the platform namespaces change from {before} to {after}\n")),
    );
    lines.push(if response["promoted"] == true {
        format!("{cluster} is now the config cluster\n")
    } else {
        format!("nothing was changed: add --confirm to make {cluster} the config cluster\n")
    });
    lines.concat()
}
