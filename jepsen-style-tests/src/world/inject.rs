//! Injects faults, and ends them.

use tollgate_ratelimit::clock_check::{Reading, compare};
use tollgate_ratelimit::quota_state::command::Command;

use super::World;
use super::config::Version;
use super::fault::{Downtime, Fault, NodeFault, RegionFault};
use super::log::GLOBAL;
use super::network::Endpoint;
use super::node::Life;
use crate::properties::Violation;

impl World {
    /// Injects a fault now.
    pub fn inject(&mut self, fault: Fault) -> Result<(), Violation> {
        self.trace(|| format!("{fault:?}"));
        match fault {
            Fault::Node(node, fault) => self.inject_at_node(node, fault),
            Fault::Region(region, fault) => self.inject_in_region(region, fault)?,
            Fault::Budget(index, change) => self.change_budget(index, change),
            Fault::NewLeader { gap_ms, skew_ms, region } => {
                self.depose(GLOBAL, gap_ms, skew_ms)?;
                self.log_mut(GLOBAL).region = region;
            }
            Fault::RestoreFollowers => {
                for log in self.logs.values_mut() {
                    log.restore_follower()?;
                }
            }
            Fault::FixClocks => self.fix_clocks(),
            Fault::ToggleGroups => self.allows_groups = !self.allows_groups,
            Fault::Correct { user, tokens } => self.correct(user, tokens),
            Fault::RepeatAdjustment => self.repeat_adjustment(),
            Fault::ReturnForfeits => self.propose(GLOBAL, Command::ReturnForfeits { budget: None }),
            Fault::Rewind => self.rewind(),
        }
        Ok(())
    }

    fn inject_at_node(&mut self, node: usize, fault: NodeFault) {
        match fault {
            NodeFault::Kill(downtime) => self.kill(node, downtime),
            NodeFault::PowerLoss(downtime) => self.cut_power(node, downtime),
            NodeFault::Stop(downtime) => self.stop(node, downtime),
            NodeFault::Suspend(for_ms) => self.nodes[node].suspended_until = self.now_ms + for_ms,
            NodeFault::SlowDisk(flush_ms) => self.nodes[node].flush_ms = flush_ms,
            NodeFault::CutOff(for_ms) => self.nodes[node].cut_off_until = self.now_ms + for_ms,
            NodeFault::Forget => self.forget_if_silent(node),
            NodeFault::ForgetLive(for_ms) => {
                self.nodes[node].cut_off_until = self.now_ms + for_ms;
                self.forget_if_silent(node);
            }
            NodeFault::RemoveAbsent => self.remove_if_absent(node),
            NodeFault::Replace => self.replace_machine(node),
        }
    }

    /// Sets cluster time back to the global leader's clock. Without a leader, the command fails and is not retried.
    fn rewind(&mut self) {
        if let Some(now) = self.leader_time(GLOBAL) {
            self.propose(GLOBAL, self.global().rewind_command(now));
        }
    }

    /// Tells the global quota state to give up a node's sessions, unless the node is running and reachable.
    fn forget_if_silent(&mut self, node: usize) {
        if self.is_silent(node) {
            self.propose(GLOBAL, Command::ForgetNode { node: self.nodes[node].id });
        }
    }

    fn inject_in_region(&mut self, region: usize, fault: RegionFault) -> Result<(), Violation> {
        let running: Vec<usize> = self.running_in(region).collect();
        match fault {
            RegionFault::Partition => _ = self.partitioned.insert(region),
            RegionFault::Heal => _ = self.partitioned.remove(&region),
            RegionFault::Split => {
                if let Some(group) = self.open_group(region) {
                    self.log_mut(group).pair.is_split = true;
                }
            }
            RegionFault::Crash => {
                if let Some(&node) = running.last() {
                    self.kill(node, Downtime::Indefinite);
                }
            }
            RegionFault::LoseTwo => {
                for &node in running.iter().take(2) {
                    self.kill(node, Downtime::Indefinite);
                    self.remove_node(node);
                }
            }
            RegionFault::Stop => {
                for node in running {
                    self.stop(node, Downtime::Indefinite);
                }
            }
            RegionFault::Start => {
                for node in 0..self.nodes.len() {
                    if self.nodes[node].region == region {
                        self.start(node);
                    }
                }
            }
            RegionFault::Leave => {
                if let Some(&node) = running.last() {
                    self.nodes[node].is_leaving = true;
                    self.stop(node, Downtime::Indefinite);
                }
            }
            RegionFault::Join => self.add_node(region),
            RegionFault::BootAhead(ahead_ms) => {
                if let Some(&node) = running.first() {
                    self.boot_ahead(node, ahead_ms);
                }
            }
            RegionFault::NewLeader(gap_ms) => {
                if let Some(group) = self.open_group(region) {
                    self.depose(group, gap_ms, 0)?;
                }
            }
        }
        Ok(())
    }

    /// Restarts a node with its system clock ahead. The real clock check decides which time the node then uses.
    fn boot_ahead(&mut self, node: usize, ahead_ms: u64) {
        self.kill(node, Downtime::Indefinite);
        if self.open_group(self.nodes[node].region).is_some() {
            self.stats.wrong_clocks_in_groups += 1;
        }

        // A reading has a node's system clock (`wall`) and the corrected time that the node uses (`cluster`).
        let now = self.true_time();
        let mut peers = Vec::new();
        for (index, peer) in self.nodes.iter().enumerate() {
            if peer.is_up() && self.latency_ms(Endpoint::Node(node), Endpoint::Node(index)).is_some() {
                let wall = now.plus(peer.wall_ahead_ms);
                peers.push(Reading { wall, cluster: self.cluster_time(index), is_verified: true });
            }
        }
        let mut own = Reading { wall: now.plus(ahead_ms), cluster: now.plus(ahead_ms), is_verified: false };
        // Only the current version compares its clock with its peers'. The last argument is the number of nodes that
        // were asked, which includes those that did not respond.
        if self.config.version == Version::Current {
            own = compare(own, &peers, self.nodes.len() - 1);
        }

        let host = &mut self.nodes[node];
        host.wall_ahead_ms = ahead_ms;
        // A real node without a reachable peer has no quorum either, and compares clocks again before it gets one. The
        // simulation skips that second comparison, and gives such a node the correct time at once.
        host.cluster_ahead_ms = if peers.is_empty() { 0 } else { own.cluster.since(now) };
        self.start(node);
    }

    fn fix_clocks(&mut self) {
        for node in &mut self.nodes {
            node.wall_ahead_ms = 0;
            node.cluster_ahead_ms = 0;
        }
    }

    /// Ends all faults, and starts every node that is down. Setting `is_healed` makes `execute` drop the actions that
    /// are still scheduled. Groups are turned off, so that all spend reaches the global quota state.
    pub fn heal(&mut self) {
        self.trace(|| "all faults have ended".to_owned());
        self.is_healed = true;
        self.allows_groups = false;
        self.partitioned.clear();
        self.fix_clocks();

        for node in 0..self.nodes.len() {
            let host = &mut self.nodes[node];
            host.suspended_until = 0;
            host.cut_off_until = 0;
            host.flush_ms = 0;
            // A node that is still stopping restarts right after it has stopped.
            if let Life::Stopping { downtime, .. } = &mut host.life {
                *downtime = Downtime::For(1);
            }
            self.start(node);
        }
    }
}
