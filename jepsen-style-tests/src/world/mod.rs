//! One simulated world for the quota core: single-threaded, in virtual time, and determined by a seed. Wallets,
//! journals, quota states and capacity queues are the real ones. Machines, the network, Raft and the provider are
//! simulated.
//!
//! ```text
//!  scenario ── Action ──▶ Node ── Account (wallet, journal) ──network──▶ Log of a regional group
//!     ▲                    │  └── Account (wallet, journal) ──network──▶ global Log ◀─ reports, notices ─┘
//!     │                    └───── capacity queue ──▶ provider
//!     └─ Observation ◀─────┴──▶ GroundTruth ──▶ properties
//! ```
//!
//! A scenario (such as `sim` or `region_sim`) chooses a [`Config`], schedules requests and faults, and
//! watches the [`Observation`]s. Any fault can be scheduled in any configuration.
//!
//! A `Log` is a simulated Raft log with its quota state. An `Account` is a node's wallet and journal for one log. Most
//! modules here add methods to `World`, whose `node` and `account` arguments are indexes into its lists.

mod absence;
pub mod account;
pub mod action;
mod adjustments;
pub(crate) mod budgets;
pub mod capacity;
pub mod config;
pub(crate) mod cost;
mod event;
pub mod fault;
pub mod ground_truth;
mod groups;
mod homes;
mod inject;
mod jobs;
mod journal;
mod leader;
pub mod log;
mod network;
pub mod node;
pub mod observation;
mod observe;
mod pairs;
mod polling;
pub mod provider;
mod queue;
mod requests;
pub mod rng;
mod routing;
pub mod sent;
mod sessions;
mod settlement;
pub mod spend;
mod streams;
mod trace;

use std::collections::{BTreeMap, BTreeSet};

use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::quota_state::command::{Adjustment, Command};
use tollgate_ratelimit::quota_state::regions::{RegionCommand, Rules};
use tollgate_ratelimit::time::Timestamp;

use self::account::Account;
use self::action::Action;
use self::budgets::ConfiguredBudget;
use self::config::{Config, Detail, Version};
use self::event::Event;
use self::ground_truth::GroundTruth;
use self::log::{GLOBAL, Log, LogId};
use self::node::{Life, Node};
use self::observation::{Observation, RunStats};
use self::provider::Provider;
use self::queue::Queue;
use self::rng::Rng;
use crate::properties::{self, Violation};

/// The complete state of a simulation.
pub struct World {
    /// The parameters that are constant during the run.
    pub config: Config,
    /// Simulated time in milliseconds since the start, without any clock error.
    pub now_ms: u64,
    /// The global log, and the log of each regional group.
    pub logs: BTreeMap<LogId, Log>,
    /// The nodes. A node keeps its index for the whole run.
    pub nodes: Vec<Node>,
    /// The accounts of all nodes. An account keeps its index for the whole run.
    pub accounts: Vec<Account>,
    /// The regions that are cut off from all others.
    pub partitioned: BTreeSet<usize>,
    /// The provider whose capacity the nodes share, if the run has one.
    pub provider: Option<Provider>,
    /// What actually happened.
    pub truth: GroundTruth,
    /// Event counts.
    pub stats: RunStats,
    /// The number of events that have been processed.
    pub events_handled: u64,
    /// The trace, if tracing is on.
    pub trace: Option<Vec<String>>,

    events: Queue<Event>,
    /// The source of randomness for everything that the scenario does not determine.
    rng: Rng,
    /// What has happened since the scenario last looked.
    observations: Vec<Observation>,
    /// The budgets as the operator has configured them now, in the order of `Config::budgets`.
    budgets: Vec<ConfiguredBudget>,
    /// Whether the operator currently allows regional groups, if the configuration has them.
    allows_groups: bool,
    /// The last adjustment that an operator submitted.
    last_adjustment: Option<Adjustment>,
    /// The last request number that was assigned.
    last_request: u64,
    /// Whether all faults have ended.
    is_healed: bool,
    /// Whether the run is ending, so that each running node begins a graceful stop when it next reads the global state.
    is_shutting_down: bool,
}

impl World {
    /// Creates a cluster that has its budgets, and whose nodes are about to start.
    ///
    /// # Panics
    /// If creating the budgets violates a property.
    pub fn new(config: Config) -> Self {
        let global = Log::new(config.leader_region, Vec::new(), &config);
        let mut world = Self {
            now_ms: 0,
            logs: BTreeMap::from([(GLOBAL, global)]),
            nodes: Vec::new(),
            accounts: Vec::new(),
            partitioned: BTreeSet::new(),
            provider: config.capacity.as_ref().map(Provider::new),
            truth: GroundTruth::new(config.start),
            stats: RunStats::default(),
            events_handled: 0,
            trace: None,
            events: Queue::default(),
            // 2 selects a random stream that is independent of the scenario's.
            rng: Rng::new(config.seed, 2),
            observations: Vec::new(),
            budgets: config.budgets.iter().cloned().map(ConfiguredBudget::new).collect(),
            allows_groups: true,
            last_adjustment: None,
            last_request: 0,
            is_healed: false,
            is_shutting_down: false,
            config,
        };

        for command in world.initial_commands() {
            world.apply_now(GLOBAL, &command).expect("an empty quota state accepts its configuration");
        }
        for region in world.config.node_regions.clone() {
            world.add_node(region);
        }
        world.events.push(0, Event::Tick);
        if world.config.groups.is_some() {
            world.events.push(0, Event::Relay);
        }
        if world.config.detail == Detail::Full {
            world.events.push(1, Event::FollowersCatchUp);
        }
        world
    }

    fn initial_commands(&self) -> Vec<Command> {
        let mut commands: Vec<Command> = self.budgets.iter().map(ConfiguredBudget::command).collect();
        if let Some(capacity) = &self.config.capacity {
            commands.extend(capacity.budgets().map(|budget| Command::SetBudget(Box::new(budget))));
        }
        if self.config.version == Version::Current {
            // Until it gets this command, a quota state follows the rules of data format 3.
            commands.push(RegionCommand::Configure(Rules::default()).into());
        }
        commands
    }

    /// Schedules a request or a fault.
    pub fn schedule(&mut self, at_ms: u64, action: Action) {
        self.events.push(at_ms, Event::Action(Box::new(action)));
    }

    /// Processes all events up to and including `end_ms`. `observer` gets each observation right after its event.
    pub fn run_until(
        &mut self,
        end_ms: u64,
        mut observer: impl FnMut(&Self, Observation) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        while let Some((at_ms, event)) = self.events.pop_due(end_ms) {
            self.now_ms = at_ms;
            self.handle(event)?;
            properties::after_event(self)?;

            let mut observations = std::mem::take(&mut self.observations);
            for observation in observations.drain(..) {
                observer(self, observation)?;
            }
            // The list is empty now. Putting it back reuses its allocation.
            self.observations = observations;
        }
        self.now_ms = end_ms;
        Ok(())
    }

    /// The true time, which no node knows exactly.
    pub const fn true_time(&self) -> Timestamp {
        self.config.start.plus(self.now_ms)
    }

    /// The global quota state.
    pub fn global(&self) -> &QuotaState {
        &self.logs[&GLOBAL].quota_state
    }

    /// Makes every node stop gracefully, including those that start later.
    pub const fn shut_down(&mut self) {
        self.is_shutting_down = true;
    }

    /// Whether all nodes have stopped and all their sessions are closed. A regional group also has a session with the
    /// global quota state, which may remain if the group was lost. So may the session of a machine that was lost.
    pub fn is_settled(&self) -> bool {
        let global = self.global();
        let is_lost_group =
            |session| global.groups().contains_key(&session) && global.is_group_ended(session);
        let is_lost_node = |id| self.nodes.iter().any(|node| node.id == id && node.life == Life::Lost);
        let all_closed =
            global.sessions().all(|(session, node, ..)| is_lost_group(session) || is_lost_node(node));
        all_closed && !self.nodes.iter().any(Node::is_up)
    }

    /// Appends a line to the trace, if tracing is on.
    fn trace(&mut self, text: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>8} {}", self.now_ms, text()));
        }
    }
}
