//! The state of a run, and its main loop.

use std::collections::BTreeMap;

use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::quota_state::regions::{RegionCommand, Rules};
use tollgate_ratelimit::time::{DAY_MS, NodeTime, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::{Command, QuotaState};

use super::Version;
use super::node::Node;
use super::plan::{Plan, REGIONS};
use super::quota_states::{Message, Replica};
use super::requests::Requests;
use super::truth::{Outcome, Truth};
use crate::properties::Violation;
use crate::sim::queue::Queue;

/// The cluster time at which a run begins.
const START: Timestamp = Timestamp(20_700 * DAY_MS);
/// The key of the global quota state among the groups' quota states.
pub(super) const GLOBAL: SessionId = SessionId(0);
/// The time after the last request in which rows reach the global quota state.
const SETTLE_MS: u64 = 12_000;
/// The interval at which leaders advance time and reconcile budgets and groups.
const TICK_MS: u64 = 500;

pub(super) struct World {
    pub(super) plan: Plan,
    pub(super) version: Version,
    pub(super) now_ms: u64,
    pub(super) quota_states: BTreeMap<SessionId, Replica>,
    pub(super) nodes: Vec<Node>,
    pub(super) network: Queue<Message>,
    pub(super) is_cut: [bool; REGIONS],
    /// The configured limit, and whether the budget is configured at all.
    pub(super) limit: Amount,
    pub(super) has_budget: bool,
    pub(super) requests: Requests,
    pub(super) truth: Truth,
}

impl World {
    pub(super) fn new(plan: Plan, version: Version) -> Self {
        let mut world = Self {
            version,
            now_ms: 0,
            quota_states: [(GLOBAL, Replica::new(0, Vec::new()))].into(),
            nodes: (0..REGIONS)
                .flat_map(|region| (0..plan.nodes[region]).map(move |_| Node::new(region)))
                .collect(),
            network: Queue::default(),
            is_cut: [false; REGIONS],
            limit: plan.limit,
            has_budget: true,
            requests: Requests::new(plan.seed),
            truth: Truth::default(),
            plan,
        };
        if version == Version::Current {
            world.apply(GLOBAL, &RegionCommand::Configure(Rules::default()).into());
        }
        world
    }

    pub(super) fn run(mut self) -> Result<Outcome, Violation> {
        let mut faults = self.plan.faults.clone().into_iter().peekable();
        while self.now_ms < self.plan.length_ms + SETTLE_MS {
            while let Some((_, fault)) = faults.next_if(|(at_ms, _)| *at_ms <= self.now_ms) {
                self.inject(fault)?;
            }
            if self.now_ms.is_multiple_of(TICK_MS) {
                self.reconcile_budget();
                self.run_leaders();
            }
            while let Some(message) = self.network.pop_due(self.now_ms) {
                self.deliver(message);
            }
            self.relay();
            self.run_requests()?;
            for node in 0..self.nodes.len() {
                self.run_node(node)?;
            }
            self.now_ms += self.plan.step_ms;
        }
        self.check_end()?;
        Ok(self.truth.outcome)
    }

    pub(super) const fn true_time(&self) -> Timestamp {
        START.plus(self.now_ms)
    }

    pub(super) const fn node_time(&self) -> NodeTime {
        NodeTime(1 + self.now_ms)
    }

    pub(super) fn global(&self) -> &QuotaState {
        &self.quota_states[&GLOBAL].quota_state
    }

    /// The one-way latency between two regions, or `None` if they are partitioned.
    pub(super) const fn latency_ms(&self, from: usize, to: usize) -> Option<u64> {
        if from == to {
            Some(self.plan.step_ms)
        } else if self.is_cut[from] || self.is_cut[to] {
            None
        } else {
            Some(self.plan.latency_ms)
        }
    }

    fn reconcile_budget(&mut self) {
        let desired = self.has_budget.then(|| self.plan.definition(self.limit));
        let mut commands =
            self.global().reconcile_definitions(desired.into_iter().collect(), self.true_time());
        let is_retired = self.global().budget("budget").is_some_and(|(_, budget)| budget.is_retired());
        if self.version == Version::Format3
            && !self.has_budget
            && is_retired
            && self.global().buckets().count() == 0
        {
            commands = vec![Command::DeleteBudget { name: "budget".to_owned() }];
        }
        for command in commands {
            self.apply(GLOBAL, &command);
        }
    }
}
