//! A simulated node: a machine with its own clock, and a process that starts, stops gracefully, or dies at any time.
//!
//! A node has one *account*, which is a wallet and a journal, for each Raft log that it leases from.

use tollgate_ratelimit::Command;
use tollgate_ratelimit::journal::BootId;
use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::quota_state::regions::RegionCommand;
use tollgate_ratelimit::response::ModelProfile;
use tollgate_ratelimit::time::{NodeTime, Timestamp};

use super::World;
use super::capacity::CapacityQueue;
use super::config::{Detail, Version};
use super::event::Event;
use super::fault::Downtime;
use super::log::{GLOBAL, LogId};
use super::network::Endpoint;
use super::observation::Observation;
use super::routing::ClusterView;
use super::spend::Session;

/// The max error of a clock's rate, in parts per million.
const MAX_DRIFT_PPM: i64 = 150;
/// A node that leaves the cluster may take this many times longer than one that stops, because its group has to replace
/// it.
const LEAVE_TIMEOUT_FACTOR: u64 = 3;

/// The state of a node's machine and process.
#[derive(Default)]
pub struct Node {
    /// The node's id in the quota states. It equals the node's index.
    pub id: NodeId,
    /// The node's region.
    pub region: usize,
    /// The state of the process.
    pub life: Life,

    /// Counts the node's processes, so that events for earlier ones can be dropped.
    run: u64,
    /// Whether the node's graceful stop is for good.
    pub(super) is_leaving: bool,
    /// Whether the cluster has removed the node for its absence, and the node has not joined again.
    pub(super) is_absent: bool,
    /// The number of times the machine has lost power.
    power_losses: u64,
    /// The error of the monotonic clock's rate, in parts per million. Positive means fast.
    drift_ppm: i64,
    /// How far the system clock is ahead.
    pub(super) wall_ahead_ms: u64,
    /// How far the time that the node uses is ahead. The node corrects its system clock if its peers disagree with it.
    pub(super) cluster_ahead_ms: u64,
    /// The simulated time in milliseconds until which the node's events are postponed.
    pub(super) suspended_until: u64,
    /// The simulated time in milliseconds until which the node reaches no other node.
    pub(super) cut_off_until: u64,
    /// The duration of a journal flush.
    pub(super) flush_ms: u64,

    /// The indexes of the node's accounts: one for each log that it has ever leased from.
    pub(super) accounts: Vec<usize>,
    /// What the process knows of the cluster.
    pub(super) view: ClusterView,
    /// Statistics of earlier responses.
    pub(super) model_profile: ModelProfile,
    /// The process's queue for provider capacity, if the run has a Capacity.
    pub(super) capacity: Option<CapacityQueue>,
}

/// The state of a node's process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Life {
    /// No process is running.
    #[default]
    Down,
    /// The process takes requests.
    Running,
    /// The process is returning its leases.
    Stopping {
        /// When the stop began.
        since_ms: u64,
        /// How long the node then stays down.
        downtime: Downtime,
    },
    /// The node is no longer part of the cluster, and never returns.
    Forgotten,
    /// The machine is gone with its disk, and never returns. No operator has forgotten it.
    Lost,
}

/// Identifies one run of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) node: usize,
    run: u64,
}

impl Node {
    /// Whether a process is running or stopping.
    pub const fn is_up(&self) -> bool {
        matches!(self.life, Life::Running | Life::Stopping { .. })
    }

    /// Whether the node is in the cluster's list of nodes.
    pub(super) fn is_registered(&self) -> bool {
        self.life != Life::Forgotten && !self.is_absent
    }

    /// The id of the machine's current boot. It differs between nodes, and changes with each power loss.
    pub(super) fn boot(&self) -> BootId {
        let NodeId(number) = self.id;
        // The first half numbers the boot from 1, and the second half is the node's id.
        let mut id = [0; 16];
        id[..8].copy_from_slice(&(1 + self.power_losses).to_le_bytes());
        id[8..].copy_from_slice(&number.to_le_bytes());
        BootId(id)
    }
}

impl World {
    /// The nodes of a region that take requests.
    pub fn running_in(&self, region: usize) -> impl Iterator<Item = usize> {
        let is_running = move |node: &Node| node.region == region && node.life == Life::Running;
        (0..self.nodes.len()).filter(move |node| is_running(&self.nodes[*node]))
    }

    /// The node with this id.
    ///
    /// # Panics
    /// If no node has the id.
    pub fn node_by_id(&self, NodeId(number): NodeId) -> &Node {
        &self.nodes[usize::try_from(number).expect("a node's id is its index")]
    }

    pub(super) fn process(&self, node: usize) -> Process {
        Process { node, run: self.nodes[node].run }
    }

    /// A node's monotonic clock. Each node's starts at another value.
    pub(super) fn clock(&self, node: usize) -> NodeTime {
        // The numbers are arbitrary. They only keep the clocks of different nodes apart.
        let start_ms = 1_000 + node as u64 * 7_919;
        let drift_ms = self.now_ms.cast_signed() * self.nodes[node].drift_ppm / 1_000_000;
        NodeTime(start_ms + self.now_ms.saturating_add_signed(drift_ms))
    }

    /// What a node takes to be cluster time.
    pub(super) fn cluster_time(&self, node: usize) -> Timestamp {
        self.true_time().plus(self.nodes[node].cluster_ahead_ms)
    }

    /// Whether a node responds to the other nodes of its region.
    pub(super) fn is_available(&self, node: usize) -> bool {
        self.nodes[node].is_up() && self.nodes[node].suspended_until <= self.now_ms && !self.is_cut_off(node)
    }

    /// Whether a node is down or unreachable.
    pub(super) fn is_silent(&self, node: usize) -> bool {
        !self.nodes[node].is_up() || self.is_cut_off(node)
    }

    pub(super) fn reaches_global(&self, node: usize) -> bool {
        self.latency_ms(Endpoint::Node(node), Endpoint::Leader(GLOBAL)).is_some()
    }

    /// Adds a node to the cluster and starts it.
    pub(super) fn add_node(&mut self, region: usize) {
        let node = self.nodes.len();
        let drift_ppm = match self.config.detail {
            Detail::Full => self.rng.below(2 * MAX_DRIFT_PPM.cast_unsigned()).cast_signed() - MAX_DRIFT_PPM,
            Detail::Light => 0,
        };
        self.nodes.push(Node { id: NodeId(node as u64), region, drift_ppm, ..Node::default() });
        self.start(node);

        // The offset keeps nodes from all polling at the same moment.
        let first_poll_ms = self.now_ms + node as u64 % self.config.poll_interval_ms;
        self.events.push(first_poll_ms, Event::PeriodicPoll(node));
    }

    /// Starts a process on a node that is down. The process opens its sessions later, in `periodic_poll`.
    pub(super) fn start(&mut self, node: usize) {
        if self.nodes[node].life != Life::Down {
            return;
        }
        let capacity =
            self.config.capacity.as_ref().and_then(|config| CapacityQueue::new(config, self.clock(node)));
        let host = &mut self.nodes[node];
        host.life = Life::Running;
        host.is_leaving = false;
        host.capacity = capacity;
    }

    /// Begins a graceful stop. A stopping node wants no accounts, so `update_accounts` starts to close them.
    pub(super) fn stop(&mut self, node: usize, downtime: Downtime) {
        if self.nodes[node].life == Life::Running {
            self.nodes[node].life = Life::Stopping { since_ms: self.now_ms, downtime };
            self.update_accounts(node);
        }
    }

    /// Ends a graceful stop once the node's accounts are closed and its group can do without it. If that takes longer
    /// than `Config::stop_timeout_ms`, the node is killed.
    pub(super) fn finish_stop_if_due(&mut self, node: usize) {
        let Life::Stopping { since_ms, downtime } = self.nodes[node].life else { return };
        let is_leaving = self.nodes[node].is_leaving;
        let has_open_account = self.open_accounts(node).next().is_some();
        // The node deals with its regional group only after its accounts are closed.
        let group = if has_open_account { None } else { self.group_of_voter(node) };
        let closing_group = group.filter(|group| self.must_close(*group));
        if let Some(group) = closing_group {
            self.send_command(Endpoint::Node(node), GLOBAL, RegionCommand::Close { group }.into());
        }
        // A voter that leaves the cluster waits until its group has replaced it.
        let awaits_replacement = is_leaving && group.is_some();
        let must_wait = has_open_account || closing_group.is_some() || awaits_replacement;

        if must_wait {
            let Some(timeout_ms) = self.config.stop_timeout_ms else { return };
            let factor = if is_leaving { LEAVE_TIMEOUT_FACTOR } else { 1 };
            if self.now_ms < since_ms + factor * timeout_ms {
                return;
            }
            self.kill(node, downtime);
        } else {
            self.trace(|| format!("node {node} has stopped"));
            self.end_process(node, downtime);
            if is_leaving {
                self.remove_node(node);
            }
        }
        self.observations.push(Observation::Stopped { node, since_ms });
    }

    /// The regional group in which a node votes, if any.
    fn group_of_voter(&self, node: usize) -> Option<LogId> {
        let (group, _) = self.logs.iter().find(|(_, log)| log.voters.contains(&node))?;
        Some(*group)
    }

    /// Whether a group has to be closed before one of its voters stops, because it would lose its quorum.
    fn must_close(&self, group: LogId) -> bool {
        let log = &self.logs[&group];
        let is_up = |voter: NodeId| self.node_by_id(voter).is_up();
        self.config.version == Version::Current && !log.quota_state.keeps_quorum(&log.voter_ids(), is_up)
    }

    /// Kills a node's process, which loses everything in its memory.
    pub(super) fn kill(&mut self, node: usize, downtime: Downtime) {
        for session in self.crash_process(node, downtime) {
            // The files survive, so the journal keeps all of its bytes.
            self.truth.truncate_journal(session, usize::MAX);
            self.truth.abandon_unleased(session);
        }
    }

    /// Cuts a machine's power. Its process dies, and its journals may lose unflushed data.
    pub(super) fn cut_power(&mut self, node: usize, downtime: Downtime) {
        let sessions = self.crash_process(node, downtime);
        if sessions.iter().any(|session| session.log != GLOBAL) {
            self.stats.power_losses_in_groups += 1;
        }

        self.nodes[node].power_losses += 1;
        for account in self.nodes[node].accounts.clone() {
            let account = &mut self.accounts[account];
            for (id, kept) in account.disk.lose_power(&mut self.rng) {
                let session = account.qualify(id);
                self.truth.truncate_journal(session, kept);
                self.truth.abandon_unleased(session);
                self.truth.lost.insert(session);
            }
        }
    }

    /// Ends a process abruptly, if the node has one. Returns the sessions under which it was serving.
    fn crash_process(&mut self, node: usize, downtime: Downtime) -> Vec<Session> {
        if !self.nodes[node].is_up() {
            return Vec::new();
        }
        self.stats.deaths += 1;
        if self.nodes[node].capacity.as_ref().is_some_and(CapacityQueue::has_waiting) {
            self.stats.deaths_with_queue += 1;
        }
        self.trace(|| format!("node {node} dies, and is down {downtime:?}"));

        let mut sessions = Vec::new();
        for account in self.nodes[node].accounts.clone() {
            sessions.extend(self.accounts[account].session());
            self.spend_open_reservations(account);
            self.accounts[account].reset(&mut self.rng);
        }
        self.end_process(node, downtime);
        sessions
    }

    /// Marks a node as down, clears its process's state, and schedules the next start if `downtime` has an end.
    fn end_process(&mut self, node: usize, downtime: Downtime) {
        let host = &mut self.nodes[node];
        host.life = Life::Down;
        host.run += 1;
        host.view.restart();
        host.model_profile = ModelProfile::default();
        host.capacity = None;
        if let Downtime::For(down_ms) = downtime {
            self.events.push(self.now_ms + down_ms, Event::Start(node));
        }
    }

    /// Removes a node that is down from the cluster for good.
    pub(super) fn remove_node(&mut self, node: usize) {
        self.nodes[node].life = Life::Forgotten;
        self.propose(GLOBAL, Command::ForgetNode { node: self.nodes[node].id });
    }
}
