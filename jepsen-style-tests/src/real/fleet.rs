//! The running nodes. A fault locks a node while it acts on the node's process, so that two overlapping faults never
//! start or stop the same node.

use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, ChildStdin};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep, timeout};

use super::client::{self, RequestSpec};
use super::disk::Disk;
use super::hosts::{Testbed, Version, admin_address, admin_json};
use super::network::signal;
use super::relay;
use super::schedule::LinkQuality;

/// The time allowed for a node to exit. It is longer than a node waits for in-flight requests at shutdown.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(45);
/// The time allowed for a node to become ready.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// All nodes of a run.
pub(super) struct Fleet {
    /// The run's network, binaries and directory.
    pub(super) testbed: Testbed,
    nodes: Vec<Mutex<Node>>,
    /// The disk of each node. Empty unless disk faults are enabled.
    pub(super) disks: Vec<Disk>,
    /// The standard input of the relay, the process that delays and drops packets. It takes link settings.
    relay: Mutex<ChildStdin>,
}

/// A node's process.
pub(super) struct Node {
    index: usize,
    process: Child,
    /// Whether the node runs the binary under test, or an older release that is yet to be upgraded.
    pub(super) version: Version,
}

impl Fleet {
    pub(super) fn new(testbed: Testbed, disks: Vec<Disk>, relay: ChildStdin) -> Self {
        Self { testbed, nodes: Vec::new(), disks, relay: Mutex::new(relay) }
    }

    /// Starts the next node. In a run that tests upgrades, it starts with the older binary.
    pub(super) fn add(&mut self) -> Result<(), String> {
        let version = if self.testbed.older.is_some() { Version::Older } else { Version::UnderTest };
        let index = self.nodes.len();
        let clock_ahead_s = 0;
        let process = self.testbed.start_node(index, version, clock_ahead_s)?;
        self.nodes.push(Mutex::new(Node { index, process, version }));
        Ok(())
    }

    /// Locks a node, waiting until no other fault is using it.
    pub(super) async fn node(&self, index: usize) -> MutexGuard<'_, Node> {
        self.nodes[index].lock().await
    }

    /// Restores a node's link to its fault-free state.
    pub(super) async fn reset_link(&self, index: usize) -> Result<(), String> {
        self.set_link(index, relay::PERFECT_LINK).await?;
        let network = &self.testbed.network;
        // In a run with several regions, the relay also adds the latency between them, so the link stays on it.
        if self.testbed.distance_ms > 0 {
            network.route_via_relay(index)
        } else {
            network.route_directly(index)
        }
    }

    /// A node's process id, or `None` while a fault has the node locked.
    pub(super) fn pid(&self, index: usize) -> Option<u32> {
        self.nodes[index].try_lock().ok()?.process.id()
    }

    /// Sets the latency and loss of a node's link. They apply only while the link goes through the relay.
    pub(super) async fn set_link(&self, index: usize, quality: LinkQuality) -> Result<(), String> {
        // A packet between two nodes crosses two links, so each adds half of the latency between regions.
        let delay_ms = quality.delay_ms + self.testbed.distance_ms / 2;
        let command = relay::format_command(index, LinkQuality { delay_ms, ..quality });
        let written = self.relay.lock().await.write_all(command.as_bytes()).await;
        written.map_err(|error| format!("cannot write to the relay: {error}"))
    }
}

impl Node {
    pub(super) async fn kill(&mut self) -> Result<(), String> {
        self.process.kill().await.map_err(|error| format!("node-{}: {error}", self.index))
    }

    /// Starts the node with its existing data.
    pub(super) fn start(&mut self, testbed: &Testbed) -> Result<(), String> {
        self.start_ahead(testbed, 0)
    }

    /// Like `start`, with a wall clock that is ahead by this many seconds.
    pub(super) fn start_ahead(&mut self, testbed: &Testbed, ahead_s: i64) -> Result<(), String> {
        self.process = testbed.start_node(self.index, self.version, ahead_s)?;
        Ok(())
    }

    /// Stops the node gracefully, and kills it if it does not exit in time.
    pub(super) async fn stop(&mut self) -> Result<(), String> {
        self.send_signal("-TERM")?;
        if self.exits_within(STOP_TIMEOUT).await { Ok(()) } else { self.kill().await }
    }

    pub(super) fn send_signal(&self, signal_name: &str) -> Result<(), String> {
        // A process that has exited has no ID. That is no error here: the checks after the run detect a missing node.
        let Some(pid) = self.process.id() else { return Ok(()) };
        signal(signal_name, &pid.to_string())
    }

    pub(super) async fn exits_within(&mut self, time: Duration) -> bool {
        timeout(time, self.process.wait()).await.is_ok()
    }

    /// Waits until the node is ready. Gives up after a timeout, because the other nodes may be unavailable.
    pub(super) async fn wait_until_ready(&self) {
        let deadline = Instant::now() + START_TIMEOUT;
        while !is_ready(self.index).await && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Deletes the node's data and starts a new node at the same index.
    pub(super) fn replace(&mut self, testbed: &Testbed) -> Result<(), String> {
        let data = testbed.data(self.index);
        std::fs::remove_dir_all(&data).map_err(|error| format!("{}: {error}", data.display()))?;
        self.start(testbed)
    }
}

/// Whether the node's `/readyz` returns 200.
pub(super) async fn is_ready(index: usize) -> bool {
    let response =
        client::send(admin_address(index), &RequestSpec::admin("/readyz"), Duration::from_secs(1)).await;
    response.is_some_and(|response| response.status == 200)
}

/// The Raft node id of the node at `index`, according to the node at `source`.
pub(super) async fn id_of(index: usize, source: usize) -> Option<u64> {
    let nodes = admin_json(source, "/v1/nodes").await;
    let name = format!("node-{index}");
    nodes.as_array()?.iter().find(|node| node["name"] == name.as_str())?["id"].as_u64()
}
