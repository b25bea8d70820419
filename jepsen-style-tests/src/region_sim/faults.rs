//! Injects a plan's faults and changes.

use tollgate_ratelimit::clock_check::{Reading, compare};
use tollgate_ratelimit::quota_state::regions::RegionCommand;

use super::Version;
use super::node::{Life, Node};
use super::plan::{Fault, Kind};
use super::world::{GLOBAL, World};
use crate::properties::Violation;

impl World {
    pub(super) fn inject(&mut self, fault: Fault) -> Result<(), Violation> {
        let running = |region| self.running_in(region).collect::<Vec<_>>();
        let stopping = Life::Stopping { since_ms: self.now_ms };
        match fault {
            Fault::Partition(region) => {
                self.check_reserve(region)?;
                self.is_cut[region] = true;
            }
            Fault::Heal(region) => self.is_cut[region] = false,
            Fault::Crash(region) => running(region).pop().into_iter().for_each(|node| self.crash(node)),
            Fault::LoseTwo(region) => running(region).into_iter().take(2).for_each(|node| {
                self.crash(node);
                self.forget(node);
            }),
            Fault::Stop(region) => {
                for node in running(region) {
                    self.nodes[node].life = stopping;
                }
            }
            Fault::Start(region) => {
                for node in
                    self.nodes.iter_mut().filter(|node| node.region == region && node.life == Life::Down)
                {
                    node.life = Life::Running;
                    node.is_leaving = false;
                }
            }
            Fault::Leave(region) => {
                if let Some(node) = running(region).pop() {
                    self.nodes[node].life = stopping;
                    self.nodes[node].is_leaving = true;
                }
            }
            Fault::Join(region) => self.nodes.push(Node::new(region)),
            Fault::BootAhead(region, ahead_ms) => {
                if let Some(&node) = running(region).first() {
                    self.boot_ahead(node, ahead_ms);
                }
            }
            Fault::FixClocks => {
                self.nodes.iter_mut().for_each(|node| {
                    node.wall_ahead_ms = 0;
                    node.cluster_ahead_ms = 0;
                });
            }
            Fault::ToggleGroups => self.plan.has_groups = !self.plan.has_groups,
            Fault::LowerLimit => self.limit = (self.plan.limit / 5).max(1),
            Fault::RemoveBudget => self.has_budget = false,
            Fault::ReapplyBudget => self.has_budget = true,
            Fault::Reserve(region) => self.reserve(region),
        }
        self.truth.disturbances.push((self.now_ms, fault));
        Ok(())
    }

    fn crash(&mut self, node: usize) {
        self.take_down(node);
        self.truth.losses += 1;
    }

    fn reserve(&mut self, region: usize) {
        // The configuration allows no reserves beside a lower override, which any override may become here.
        if matches!(self.plan.kind, Kind::Lifetime | Kind::EveryMinute) && self.plan.default_limit.is_none() {
            let reserved = [(region.to_string(), self.limit / 3)].into();
            self.apply(GLOBAL, &RegionCommand::Reserve { name: "budget".to_owned(), reserved }.into());
        }
    }

    fn boot_ahead(&mut self, index: usize, ahead_ms: u64) {
        self.crash(index);
        let now = self.true_time();
        let region = self.nodes[index].region;
        let reading = |node: &Node| Reading {
            wall: now.plus(node.wall_ahead_ms),
            cluster: now.plus(node.cluster_ahead_ms),
            is_verified: true,
        };
        let reachable =
            self.nodes.iter().filter(|peer| peer.is_up() && self.latency_ms(region, peer.region).is_some());
        let peers: Vec<_> = reachable.map(reading).collect();
        let mut own = Reading { wall: now.plus(ahead_ms), cluster: now.plus(ahead_ms), is_verified: false };
        if self.version == Version::Current {
            own = compare(own, &peers, self.nodes.len() - 1);
        }
        // Without a peer the node has no quorum either, and it compares clocks again before it gets one.
        let cluster_ahead_ms = if peers.is_empty() { 0 } else { own.cluster.since(now) };
        let node = &mut self.nodes[index];
        node.life = Life::Running;
        node.wall_ahead_ms = ahead_ms;
        node.cluster_ahead_ms = cluster_ahead_ms;
    }
}
