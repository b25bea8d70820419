//! The simulator's state and event loop. The plan and its seed determine everything that happens.

use std::collections::BTreeMap;

use tollgate_ratelimit::quota_state::command::{Adjustment, Batch, Command, SessionId};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, LeaseNotification, Outcome};

use super::cluster::{Cluster, ProcessId};
use super::ground_truth::GroundTruth;
use super::node::Node;
use super::plan::{ActionKind, Plan};
use super::queue::Queue;
use super::rng::Rng;
use crate::properties::Violation;

/// The interval at which the leader advances cluster time.
const TICK_MS: u64 = 500;

/// A scheduled event.
#[derive(Debug)]
pub enum Event {
    /// Executes the plan's action with this index.
    Action(usize),
    /// A node's periodic wallet poll.
    PeriodicPoll(usize),
    /// An early wallet poll.
    UrgentPoll(ProcessId),
    /// A slow flush of a batch ends.
    Flushed(ProcessId),
    /// A message reaches the leader, if there is one.
    ToLeader(ProcessId, NodeMessage),
    /// A message reaches a node.
    ToNode(ProcessId, LeaderMessage),
    /// The leader proposes the batches that it has received.
    Propose,
    /// A proposal is committed.
    Commit(u64),
    /// The leader advances cluster time.
    Tick,
    /// A new leader is elected, with this clock offset.
    Elected(i64),
    /// The follower applies some of its backlog.
    FollowerCatchUp,
    /// A request extends its reservation.
    Extend(ProcessId, u64),
    /// A chunk of a streamed response arrives.
    Chunk(ProcessId, u64),
    /// A request ends, and its cost is spent in the wallet.
    End(ProcessId, u64),
    /// A request's cost is written to the journal.
    Settle(ProcessId, u64),
    /// A request's cost is added to the rows for the next batch.
    RecordRow(ProcessId, u64),
    /// A process starts.
    Start(usize),
    /// An operator submits a command.
    OperatorCommand(Command),
    /// The leader reconciles the quota state with a configuration that omits the budget at this index of the plan.
    ReconcileWithout(usize),
}

/// A message from a node to the leader.
#[derive(Clone, Debug)]
pub enum NodeMessage {
    /// Opens a session for this incarnation.
    Open(u64),
    /// Reports usage and requests leases.
    Batch(Batch),
    /// Closes a session.
    Close(SessionId),
}

/// A message from the leader to a node.
#[derive(Clone, Debug)]
pub enum LeaderMessage {
    /// The response to a batch.
    Response(BatchResponse),
    /// The response to `Open`, with the incarnation that sent it.
    Opened(u64, Outcome),
    /// The response to `Close`.
    Closed(SessionId),
    /// A best-effort notification about a lease.
    Notification(LeaseNotification),
}

/// The complete state of a simulation.
pub struct World {
    /// The plan that is being run.
    pub plan: Plan,
    /// Simulated time in milliseconds since the start, without any clock drift.
    pub now_ms: u64,
    /// Pending events.
    pub queue: Queue<Event>,
    /// The source of randomness for everything outside the plan.
    pub rng: Rng,
    /// The quota state replicas and the abstract Raft.
    pub cluster: Cluster,
    /// The nodes.
    pub nodes: Vec<Node>,
    /// The node index of each session.
    pub holders: BTreeMap<SessionId, usize>,
    /// What actually happened.
    pub truth: GroundTruth,
    /// The last adjustment that an operator submitted.
    pub last_adjustment: Option<Adjustment>,
    /// The last request number that was assigned.
    pub next_request: u64,
    /// Whether all faults have ended.
    pub healed: bool,
    /// Whether all nodes are draining.
    pub is_draining: bool,
    /// The trace, if tracing is on.
    pub trace: Option<Vec<String>>,
    /// Event counts.
    pub stats: RunStats,
}

/// Event counts of one or more runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunStats {
    /// Requests admitted.
    pub admitted: u64,
    /// Requests refused.
    pub refused: u64,
    /// Requests that waited for a lease, whether admitted or refused.
    pub waited: u64,
    /// Requests sent to a node that was not serving.
    pub unserved: u64,
    /// Reservation extensions granted to streams.
    pub extensions: u64,
    /// Streams truncated because no more could be reserved.
    pub truncated: u64,
    /// Batches applied.
    pub batches: u64,
    /// Items in those batches.
    pub items: u64,
    /// Processes that died.
    pub deaths: u64,
    /// Processes that resumed with a new session.
    pub resumed: u64,
    /// Leader failures.
    pub leaders: u64,
}

impl RunStats {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: Self) {
        self.admitted += other.admitted;
        self.refused += other.refused;
        self.waited += other.waited;
        self.unserved += other.unserved;
        self.extensions += other.extensions;
        self.truncated += other.truncated;
        self.batches += other.batches;
        self.items += other.items;
        self.deaths += other.deaths;
        self.resumed += other.resumed;
        self.leaders += other.leaders;
    }
}

impl World {
    /// Creates the initial state for a plan.
    ///
    /// # Panics
    /// If the quota state rejects one of the plan's budgets.
    pub fn new(plan: &Plan) -> Self {
        let mut rng = Rng::new(plan.seed, 2);
        let mut world = Self {
            plan: plan.clone(),
            now_ms: 0,
            queue: Queue::default(),
            cluster: Cluster::new(plan.config.start),
            nodes: (0..plan.config.nodes as u64)
                .map(|number| Node::new(number, random_drift_ppm(&mut rng)))
                .collect(),
            rng,
            holders: BTreeMap::new(),
            truth: GroundTruth { start: plan.config.start, ..GroundTruth::default() },
            last_adjustment: None,
            next_request: 0,
            healed: false,
            is_draining: false,
            trace: None,
            stats: RunStats::default(),
        };
        for budget in &plan.config.budgets {
            let command = Command::SetBudget(Box::new(budget.clone()));
            world.apply(command, plan.config.start).expect("an empty ledger accepts a budget");
        }
        for (number, action) in plan.actions.iter().enumerate() {
            world.queue.push(action.at_ms, Event::Action(number));
        }
        for node in 0..plan.config.nodes {
            world.queue.push(node as u64, Event::Start(node));
            world.queue.push(node as u64 * 3 + 5, Event::PeriodicPoll(node));
        }
        world.queue.push(TICK_MS, Event::Tick);
        world.queue.push(1, Event::FollowerCatchUp);
        world
    }

    /// Appends a line to the trace, if tracing is on.
    pub fn log(&mut self, text: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>8} {}", self.now_ms, text()));
        }
    }

    /// Processes the next event. Returns false if the queue is empty.
    pub fn step(&mut self) -> Result<bool, Violation> {
        let Some((at_ms, event)) = self.queue.pop() else { return Ok(false) };
        self.now_ms = at_ms;
        if let Some(until) = self.suspended_until(&event) {
            self.queue.push(until, event);
            return Ok(true);
        }
        match event {
            Event::Action(number) => {
                if !self.healed {
                    let kind = self.plan.actions[number].kind.clone();
                    self.execute(kind)?;
                }
            }
            Event::PeriodicPoll(node) => {
                self.periodic_poll(node);
                self.queue.push(at_ms + self.plan.config.poll_interval_ms, Event::PeriodicPoll(node));
            }
            Event::UrgentPoll(process) => {
                if self.is_alive(process) {
                    self.nodes[process.0].is_poll_scheduled = false;
                    self.poll(process.0);
                }
            }
            Event::Flushed(process) => self.flushed(process),
            Event::ToLeader(process, message) => self.leader_receive(process, message),
            Event::ToNode(process, message) => {
                if self.is_alive(process) {
                    self.node_receive(process.0, message);
                }
            }
            Event::Propose => self.propose_inbox(),
            Event::Commit(number) => self.commit(number)?,
            Event::Tick => {
                if self.cluster.has_leader {
                    self.propose(Command::Tick, Vec::new());
                    self.extend_calendars();
                    self.settle_jobs();
                }
                self.queue.push(at_ms + TICK_MS, Event::Tick);
            }
            Event::Elected(skew_ms) => {
                self.log(|| format!("leader elected, clock offset {skew_ms} ms"));
                self.cluster.has_leader = true;
                self.cluster.skew_ms = skew_ms;
            }
            Event::FollowerCatchUp => {
                let max = self.rng.index(40);
                self.cluster.catch_up(max);
                self.queue.push(at_ms + 300, Event::FollowerCatchUp);
            }
            Event::Extend(process, request) => self.continue_request(process, request, Self::extend),
            Event::Chunk(process, request) => self.continue_request(process, request, Self::receive_chunk),
            Event::End(process, request) => self.continue_request(process, request, Self::end),
            Event::Settle(process, request) => self.continue_request(process, request, Self::settle),
            Event::RecordRow(process, request) => self.continue_request(process, request, Self::record_row),
            Event::Start(node) => self.start(node),
            Event::OperatorCommand(command) => self.operator_command(command),
            Event::ReconcileWithout(number) => self.reconcile_without(number),
        }
        crate::properties::after_event(&mut self.truth, &self.cluster.quota_state)?;
        Ok(true)
    }

    /// Runs the next step of a request, unless its process has died.
    fn continue_request(&mut self, process: ProcessId, request: u64, action: fn(&mut Self, usize, u64)) {
        if self.is_alive(process) {
            action(self, process.0, request);
        }
    }

    /// Whether all nodes have stopped and all sessions are closed.
    pub fn is_settled(&self) -> bool {
        let is_down = |node: &Node| matches!(node.process, super::node::ProcessState::Down);
        self.nodes.iter().all(is_down) && self.cluster.quota_state.sessions().next().is_none()
    }

    /// If the event's node is suspended, the time at which it resumes.
    fn suspended_until(&self, event: &Event) -> Option<u64> {
        let node = match event {
            Event::PeriodicPoll(node)
            | Event::Start(node)
            | Event::UrgentPoll((node, _))
            | Event::Flushed((node, _))
            | Event::ToNode((node, _), _)
            | Event::Extend((node, _), _)
            | Event::Chunk((node, _), _)
            | Event::End((node, _), _)
            | Event::Settle((node, _), _)
            | Event::RecordRow((node, _), _) => *node,
            Event::Action(number) => {
                let ActionKind::Request(request) = &self.plan.actions[*number].kind else { return None };
                request.node
            }
            Event::ToLeader(..)
            | Event::Propose
            | Event::Commit(_)
            | Event::Tick
            | Event::Elected(_)
            | Event::OperatorCommand(_)
            | Event::ReconcileWithout(_)
            | Event::FollowerCatchUp => return None,
        };
        let until = self.nodes[node].suspended_until;
        (until > self.now_ms).then_some(until)
    }

    /// Whether this run of the node is still the current one.
    pub fn is_alive(&self, (node, run): ProcessId) -> bool {
        self.nodes[node].run == run
    }

    /// Sends a message, which may be lost, delayed or duplicated.
    pub fn send(&mut self, node: usize, mut event: impl FnMut() -> Event) {
        let config = &self.plan.config;
        let delay_ms = config.delay_ms;
        let lost_per_mille = config.lost_per_mille;
        let duplicated_per_mille = config.duplicated_per_mille;
        if self.nodes[node].cut_off_until > self.now_ms
            || !self.healed && self.rng.chance(lost_per_mille, 1_000)
        {
            return;
        }
        let copies = if !self.healed && self.rng.chance(duplicated_per_mille, 1_000) { 2 } else { 1 };
        for _ in 0..copies {
            let late_ms = if self.rng.chance(1, 200) { 20 * delay_ms + 100 } else { 0 };
            let at_ms = self.now_ms + 1 + self.rng.delay_ms(delay_ms) + late_ms;
            self.queue.push(at_ms, event());
        }
    }
}

fn random_drift_ppm(rng: &mut Rng) -> i64 {
    i64::try_from(rng.below(300)).expect("small") - 150
}
