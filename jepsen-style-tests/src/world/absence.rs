//! Simulates how the cluster handles a lost machine without an operator.
//!
//! The cluster removes a node that has been down or unreachable for long. The leader of each log (the global Raft log,
//! or a regional group's) then *writes off* the node: its leases are forfeited, which is undone if the node returns.
//! No timer is simulated. The scenario decides when the absence has lasted long enough, and injects a fault for it.

use tollgate_ratelimit::quota_state::command::{Command, NodeId};

use super::World;
use super::fault::Downtime;
use super::log::LogId;
use super::node::Life;

impl World {
    /// Removes a node from the cluster until it returns, unless it is running and reachable.
    pub(super) fn remove_if_absent(&mut self, node: usize) {
        if self.is_silent(node) {
            self.nodes[node].is_absent = true;
        }
    }

    /// Loses a machine with its disk, and starts a new one in its region.
    pub(super) fn replace_machine(&mut self, node: usize) {
        if matches!(self.nodes[node].life, Life::Forgotten | Life::Lost) {
            return;
        }
        self.kill(node, Downtime::Indefinite);
        self.nodes[node].life = Life::Lost;
        self.remove_if_absent(node);

        // The journals are gone, so the ground truth expects no more reports from any of the node's sessions.
        let logs: Vec<LogId> = self.logs.keys().copied().collect();
        for log in logs {
            self.observe_forgotten(log, self.nodes[node].id);
        }
        self.add_node(self.nodes[node].region);
    }

    /// The periodic work of a log's leader: writes off the removed nodes, and frees the slots of concurrency limits
    /// that dead nodes still hold.
    pub(super) fn write_off_absent(&mut self, log: LogId) {
        let is_absent = |id: NodeId| self.nodes.iter().any(|node| node.id == id && node.is_absent);
        let absent = self.logs[&log].quota_state.nodes_to_write_off(is_absent);
        for node in absent {
            self.propose(log, Command::WriteOff { node });
        }

        let is_dead = |id: NodeId| self.nodes.iter().any(|node| node.id == id && !node.is_up());
        for node in self.logs[&log].quota_state.dead_slot_holders(is_dead) {
            self.propose(log, Command::ReleaseSlots { node });
        }
    }
}
