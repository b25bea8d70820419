//! The running nodes. A fault locks a node while it acts on the process, so that overlapping faults never start or stop
//! the same one.

use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, ChildStdin};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep, timeout};

use super::client::{self, Ask};
use super::disk::Disk;
use super::hosts::{Site, Version, admin, shown};
use super::network::signal;
use super::relay;
use super::schedule::Line;

/// Longer than a node waits for in-flight requests at shutdown.
pub(super) const STOP: Duration = Duration::from_secs(45);
/// The time allowed for a node to become ready.
const START: Duration = Duration::from_secs(20);
const LOOK: Duration = Duration::from_millis(200);

/// All nodes of a run.
pub(super) struct Fleet {
    pub(super) site: Site,
    nodes: Vec<Mutex<Node>>,
    /// The disk of each node. Empty unless disk faults are enabled.
    pub(super) disks: Vec<Disk>,
    relay: Mutex<ChildStdin>,
}

/// A node's process.
pub(super) struct Node {
    place: usize,
    process: Child,
    pub(super) version: Version,
}

impl Fleet {
    pub(super) fn new(site: Site, disks: Vec<Disk>, relay: ChildStdin) -> Self {
        Self { site, nodes: Vec::new(), disks, relay: Mutex::new(relay) }
    }

    /// Starts the next node.
    pub(super) fn add(&mut self) -> Result<(), String> {
        let version = if self.site.older.is_some() { Version::Older } else { Version::Tried };
        let place = self.nodes.len();
        let process = self.site.start_node(place, version)?;
        self.nodes.push(Mutex::new(Node { place, process, version }));
        Ok(())
    }

    /// Locks a node, waiting until no other fault is using it.
    pub(super) async fn node(&self, place: usize) -> MutexGuard<'_, Node> {
        self.nodes[place].lock().await
    }

    /// Restores a node's link to its fault-free state.
    pub(super) async fn usual_line(&self, place: usize) -> Result<(), String> {
        self.line(place, relay::NEAR).await?;
        let network = &self.site.network;
        if self.site.distance_ms > 0 { network.by_relay(place) } else { network.directly(place) }
    }

    /// A node's process id, or `None` while a fault has the node locked.
    pub(super) fn process(&self, place: usize) -> Option<u32> {
        self.nodes[place].try_lock().ok()?.process.id()
    }

    /// Sets the quality of a node's link. It applies while the link goes through the relay.
    pub(super) async fn line(&self, place: usize, line: Line) -> Result<(), String> {
        // A packet between two nodes crosses two links, so each adds half of the distance.
        let told = relay::told(place, Line { delay_ms: line.delay_ms + self.site.distance_ms / 2, ..line });
        self.relay
            .lock()
            .await
            .write_all(told.as_bytes())
            .await
            .map_err(|error| format!("cannot write to the relay: {error}"))
    }
}

impl Node {
    pub(super) async fn kill(&mut self) -> Result<(), String> {
        self.process.kill().await.map_err(|error| self.problem(&error))
    }

    /// Starts the node with its existing data.
    pub(super) fn start(&mut self, site: &Site) -> Result<(), String> {
        self.process = site.start_node(self.place, self.version)?;
        Ok(())
    }

    /// Stops the node gracefully, and kills it if it does not exit in time. The properties check the effect on clients.
    pub(super) async fn stop(&mut self) -> Result<(), String> {
        self.tell("-TERM")?;
        if self.ends_within(STOP).await { Ok(()) } else { self.kill().await }
    }

    pub(super) fn tell(&self, which: &str) -> Result<(), String> {
        // A process that has exited has no id. The properties detect the consequences.
        self.process.id().map_or(Ok(()), |process| signal(which, &process.to_string()))
    }

    pub(super) async fn ends_within(&mut self, time: Duration) -> bool {
        timeout(time, self.process.wait()).await.is_ok()
    }

    /// Waits until the node is ready. Gives up after a timeout, because the other nodes may be unavailable.
    pub(super) async fn serves(&self) {
        let deadline = Instant::now() + START;
        while !is_up(self.place).await && Instant::now() < deadline {
            sleep(LOOK).await;
        }
    }

    /// Deletes the node's data and starts a new node at the same index.
    pub(super) fn replace(&mut self, site: &Site) -> Result<(), String> {
        let data = site.data(self.place);
        std::fs::remove_dir_all(&data).map_err(|error| format!("{}: {error}", data.display()))?;
        self.start(site)
    }

    fn problem(&self, error: &std::io::Error) -> String {
        format!("node-{}: {error}", self.place)
    }
}

/// Whether the node's `/readyz` returns 200.
pub(super) async fn is_up(place: usize) -> bool {
    let answer = client::send(admin(place), &Ask::admin("/readyz"), Duration::from_secs(1)).await;
    answer.is_some_and(|answer| answer.status == 200)
}

/// The cluster id of the node at `index`, according to the node at `source`.
pub(super) async fn id_of(place: usize, asked: usize) -> Option<u64> {
    let listed = shown(asked, "/v1/nodes").await;
    let name = format!("node-{place}");
    listed.as_array()?.iter().find(|node| node["name"] == name.as_str())?["id"].as_u64()
}
