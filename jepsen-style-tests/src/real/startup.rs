//! Starts the nodes of a run, and waits until they form a cluster.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

use super::campaign::RELAY;
use super::disk::Disk;
use super::fleet::{Fleet, is_ready};
use super::hosts::{Testbed, admin_json, elements};
use super::load::operator;
use super::network::Endpoints;

/// The timeout of each step.
const START_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Starts the nodes one at a time, and configures the cluster with `resources`, which is YAML. `disks` is empty unless
/// the run has disk faults. Returns the nodes and the relay process, which is killed when it is dropped.
pub(super) async fn start_nodes(
    testbed: &Testbed,
    disks: Vec<Disk>,
    resources: String,
    endpoints: Endpoints,
) -> Result<(Fleet, Child), String> {
    let mut relay = start_relay(testbed, endpoints)?;
    let relay_input = relay.stdin.take().ok_or("the relay has no standard input")?;
    let mut fleet = Fleet::new(testbed.clone(), disks, relay_input);
    for index in 0..testbed.nodes {
        fleet.reset_link(index).await?;
    }

    // The first node creates the cluster, and the token with which the others join.
    fleet.add()?;
    wait_for("the first node to be ready", async || is_ready(0).await).await?;
    let token = testbed.data(0).join("join-token");
    std::fs::copy(&token, testbed.join_token_file())
        .map_err(|error| format!("{}: {error}", token.display()))?;
    operator::change(0, "PUT", resources).await?;
    for index in 1..testbed.nodes {
        fleet.add()?;
        wait_for("a joining node to be ready", async || is_ready(index).await).await?;
    }

    // A cluster has three voters once it has three nodes. The other nodes are learners.
    let voters = if testbed.nodes < 3 { 1 } else { 3 };
    wait_for("the expected number of voters", async || {
        let nodes = admin_json(0, "/v1/nodes").await;
        elements(&nodes).filter(|node| node["role"] == "voter").count() == voters
    })
    .await?;
    Ok((fleet, relay))
}

/// Starts this program again as the relay, which delays and drops packets between the nodes. It runs in the network
/// namespace of the switch that connects them. `endpoints` says whether it also affects the clients and the provider.
fn start_relay(testbed: &Testbed, endpoints: Endpoints) -> Result<Child, String> {
    let [program, prefix @ ..] = testbed.network.exec_on_switch();
    let this = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = Command::new(program);
    command.args(prefix).arg(this).args([RELAY, &testbed.nodes.to_string(), &format!("{endpoints:?}")]);
    command.stdin(Stdio::piped()).kill_on_drop(true);
    command.spawn().map_err(|error| format!("cannot start the relay: {error}"))
}

/// Polls until `condition` is true. `what` describes the condition in the error after a timeout.
pub(super) async fn wait_for(what: &str, condition: impl AsyncFn() -> bool) -> Result<(), String> {
    let deadline = Instant::now() + START_TIMEOUT;
    while !condition().await {
        if Instant::now() > deadline {
            return Err(format!(
                "timed out after {} s waiting for {what}; see the logs",
                START_TIMEOUT.as_secs()
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
