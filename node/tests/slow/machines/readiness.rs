//! A node that cannot do its work says so.

use tollgate_harness::gateway::Settings;
use tollgate_harness::skip::skip;
use tollgate_harness::slow_link::SlowLink;
use tollgate_harness::{Gateway, Process, ports};

use super::founding::join;
use super::{budget, start, wait_until_not_ready, wait_until_ready};

#[tokio::test]
async fn a_node_whose_replica_is_stuck_is_not_ready() {
    let data = tempfile::tempdir().unwrap();
    let mut leader = start(data.path(), &budget(1_000), &[]).await;
    let port = ports::reserve();
    let link = SlowLink::start(port, u32::MAX).await;
    let arguments = ["--cluster", &format!("127.0.0.1:{port}"), "--advertise", &link.address.to_string()];
    let follower = join(&mut leader, data.path(), &arguments).await;
    wait_until_ready(&follower).await;

    link.block_connections();
    wait_until_not_ready(&follower, "replica is stuck").await;
    wait_until_ready(&leader).await;
}

#[tokio::test]
async fn a_node_whose_task_has_died_says_so() {
    let (_, version) = Process::run(&["--version"], &[]).await;
    if !version.contains("planted faults") {
        return skip("this build has no planted faults", "deploy/test, which builds with them");
    }
    for task in ["wallet", "membership"] {
        let fault = format!("PanicIn:{task}");
        let variables = [("TOLLGATE_PLANTED_FAULT", fault.as_str())];
        let node =
            Gateway::with(Settings { manifest: &budget(10), arguments: &[], variables: &variables }).await;
        wait_until_not_ready(&node, &format!("the {task} task has died")).await;
    }
}
