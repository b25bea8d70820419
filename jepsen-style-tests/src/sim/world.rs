//! The simulator's state and event loop. The plan and its seed determine everything that happens.

use std::collections::BTreeMap;

use tollgate_ratelimit::ledger::command::{Adjustment, Batch, Command, SessionId};
use tollgate_ratelimit::ledger::outcome::{Answer, Nudge, Outcome};

use super::cluster::{Asker, Cluster};
use super::dice::Dice;
use super::node::Node;
use super::plan::{Plan, What};
use super::queue::Queue;
use super::truth::Truth;
use crate::properties::Violated;

/// The interval at which the leader advances cluster time.
const TICK_MS: u64 = 500;

/// A scheduled event.
#[derive(Debug)]
pub enum Event {
    /// Executes the plan's action with this index.
    Act(usize),
    /// A node's periodic wallet poll.
    Beat(usize),
    /// An early wallet poll.
    Look(Asker),
    /// A message reaches the leader, if there is one.
    Said(Asker, Saying),
    /// A message reaches a node.
    Told(Asker, Telling),
    /// The leader proposes the batches that it has received.
    Propose,
    /// A proposal is committed.
    Commit(u64),
    /// The leader advances cluster time.
    Tick,
    /// A new leader is elected, with this clock offset.
    Elected(i64),
    /// The follower applies some of its backlog.
    Follow,
    /// A request extends its reservation.
    Extend(Asker, u64),
    /// A chunk of a streamed response arrives.
    Piece(Asker, u64),
    /// A request ends, and its cost is spent in the wallet.
    End(Asker, u64),
    /// A request's cost is written to the journal.
    Settle(Asker, u64),
    /// A request's cost is added to the rows for the next batch.
    Book(Asker, u64),
    /// A process starts.
    Start(usize),
    /// An operator submits a command.
    Operate(Command),
    /// The leader reconciles the ledger without the plan's budget with this index.
    Without(usize),
}

/// A message from a node to the leader.
#[derive(Clone, Debug)]
pub enum Saying {
    /// Opens a session for this incarnation.
    Open(u64),
    /// Reports usage and requests leases.
    Batch(Batch),
    /// Closes a session.
    Close(SessionId),
}

/// A message from the leader to a node.
#[derive(Clone, Debug)]
pub enum Telling {
    /// The response to a batch.
    Answer(Answer),
    /// The response to `Open`, with the incarnation that sent it.
    Opened(u64, Outcome),
    /// The response to `Close`.
    Closed(SessionId),
    /// A best-effort notification about a lease.
    Nudge(Nudge),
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
    pub dice: Dice,
    /// The ledger replicas and the abstract Raft.
    pub cluster: Cluster,
    /// The nodes.
    pub nodes: Vec<Node>,
    /// The node index of each session.
    pub holders: BTreeMap<SessionId, usize>,
    /// What actually happened.
    pub truth: Truth,
    /// The last adjustment that an operator submitted.
    pub last_entry: Option<Adjustment>,
    /// The last request number that was assigned.
    pub next_request: u64,
    /// Whether all faults have ended.
    pub healed: bool,
    /// Whether all nodes are draining.
    pub leaving: bool,
    /// The trace, if tracing is on.
    pub trace: Option<Vec<String>>,
    /// Event counts.
    pub figures: Figures,
}

/// Event counts of one or more runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Requests admitted.
    pub admitted: u64,
    /// Requests refused.
    pub refused: u64,
    /// Requests that waited for a lease, whether admitted or refused.
    pub waited: u64,
    /// Requests sent to a node that was not serving.
    pub unserved: u64,
    /// Reservation extensions granted to streams.
    pub grown: u64,
    /// Streams truncated because no more could be reserved.
    pub cut: u64,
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

impl Figures {
    /// Adds the counts of another run.
    pub fn add(&mut self, more: Self) {
        self.admitted += more.admitted;
        self.refused += more.refused;
        self.waited += more.waited;
        self.unserved += more.unserved;
        self.grown += more.grown;
        self.cut += more.cut;
        self.batches += more.batches;
        self.items += more.items;
        self.deaths += more.deaths;
        self.resumed += more.resumed;
        self.leaders += more.leaders;
    }
}

impl World {
    /// Creates the initial state for a plan.
    ///
    /// # Panics
    /// If the ledger rejects one of the plan's budgets.
    pub fn new(plan: &Plan) -> Self {
        let mut dice = Dice::new(plan.seed, 2);
        let mut world = Self {
            plan: plan.clone(),
            now_ms: 0,
            queue: Queue::default(),
            cluster: Cluster::new(plan.shape.start),
            nodes: (0..plan.shape.nodes as u64).map(|number| Node::new(number, skew(&mut dice))).collect(),
            dice,
            holders: BTreeMap::new(),
            truth: Truth { start: plan.shape.start, ..Truth::default() },
            last_entry: None,
            next_request: 0,
            healed: false,
            leaving: false,
            trace: None,
            figures: Figures::default(),
        };
        for budget in &plan.shape.budgets {
            let command = Command::SetBudget(Box::new(budget.clone()));
            world.apply(command, plan.shape.start).expect("an empty ledger accepts a budget");
        }
        for (number, action) in plan.actions.iter().enumerate() {
            world.queue.push(action.at_ms, Event::Act(number));
        }
        for node in 0..plan.shape.nodes {
            world.queue.push(node as u64, Event::Start(node));
            world.queue.push(node as u64 * 3 + 5, Event::Beat(node));
        }
        world.queue.push(TICK_MS, Event::Tick);
        world.queue.push(1, Event::Follow);
        world
    }

    /// Appends a line to the trace, if tracing is on.
    pub fn note(&mut self, text: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>8} {}", self.now_ms, text()));
        }
    }

    /// Processes the next event. Returns false if the queue is empty.
    pub fn step(&mut self) -> Result<bool, Violated> {
        let Some((at_ms, event)) = self.queue.pop() else { return Ok(false) };
        self.now_ms = at_ms;
        if let Some(until) = self.asleep(&event) {
            self.queue.push(until, event);
            return Ok(true);
        }
        match event {
            Event::Act(number) => {
                if !self.healed {
                    let what = self.plan.actions[number].what.clone();
                    self.act(what)?;
                }
            }
            Event::Beat(node) => {
                self.beat(node);
                self.queue.push(at_ms + self.plan.shape.beat_ms, Event::Beat(node));
            }
            Event::Look(asker) => {
                if self.is_alive(asker) {
                    self.nodes[asker.0].looks_soon = false;
                    self.look(asker.0);
                }
            }
            Event::Said(asker, saying) => self.hear(asker, saying),
            Event::Told(asker, telling) => {
                if self.is_alive(asker) {
                    self.tell(asker.0, telling);
                }
            }
            Event::Propose => self.propose_inbox(),
            Event::Commit(number) => self.commit(number)?,
            Event::Tick => {
                if self.cluster.has_leader {
                    self.propose(Command::Tick, Vec::new());
                    self.extend_calendars();
                }
                self.queue.push(at_ms + TICK_MS, Event::Tick);
            }
            Event::Elected(skew_ms) => {
                self.note(|| format!("leader elected, clock offset {skew_ms} ms"));
                self.cluster.has_leader = true;
                self.cluster.skew_ms = skew_ms;
            }
            Event::Follow => {
                let most = self.dice.index(40);
                self.cluster.catch_up(most);
                self.queue.push(at_ms + 300, Event::Follow);
            }
            Event::Extend(asker, request) => self.go_on(asker, request, Self::extend),
            Event::Piece(asker, request) => self.go_on(asker, request, Self::piece),
            Event::End(asker, request) => self.go_on(asker, request, Self::end),
            Event::Settle(asker, request) => self.go_on(asker, request, Self::settle),
            Event::Book(asker, request) => self.go_on(asker, request, Self::book),
            Event::Start(node) => self.start(node),
            Event::Operate(command) => self.operate(command),
            Event::Without(number) => self.without(number),
        }
        crate::properties::after_event(&mut self.truth, &self.cluster.ledger)?;
        Ok(true)
    }

    /// Runs the next step of a request, unless its process has died.
    fn go_on(&mut self, asker: Asker, request: u64, how: fn(&mut Self, usize, u64)) {
        if self.is_alive(asker) {
            how(self, asker.0, request);
        }
    }

    /// Whether all nodes have stopped and all sessions are closed.
    pub fn is_settled(&self) -> bool {
        let gone = |node: &Node| matches!(node.life, super::node::Life::Down);
        self.nodes.iter().all(gone) && self.cluster.ledger.sessions().next().is_none()
    }

    /// If the event's node is suspended, the time at which it resumes.
    fn asleep(&self, event: &Event) -> Option<u64> {
        let node = match event {
            Event::Beat(node)
            | Event::Start(node)
            | Event::Look((node, _))
            | Event::Told((node, _), _)
            | Event::Extend((node, _), _)
            | Event::Piece((node, _), _)
            | Event::End((node, _), _)
            | Event::Settle((node, _), _)
            | Event::Book((node, _), _) => *node,
            Event::Act(number) => match &self.plan.actions[*number].what {
                What::Request(request) => request.node,
                What::Kill(..)
                | What::PowerLoss(..)
                | What::Suspend(..)
                | What::CutOff(..)
                | What::Drain(_)
                | What::Forget(_)
                | What::GiveUp(..)
                | What::NewLeader(..)
                | What::SetLimit(..)
                | What::Remake(..)
                | What::Miss(..)
                | What::Credit(..)
                | What::LateCredit(..)
                | What::Correct(..)
                | What::Repeat
                | What::Restore => return None,
            },
            Event::Said(..)
            | Event::Propose
            | Event::Commit(_)
            | Event::Tick
            | Event::Elected(_)
            | Event::Operate(_)
            | Event::Without(_)
            | Event::Follow => return None,
        };
        let until = self.nodes[node].sleeps_until;
        (until > self.now_ms).then_some(until)
    }

    /// Whether this run of the node is still the current one.
    pub fn is_alive(&self, (node, run): Asker) -> bool {
        self.nodes[node].run == run
    }

    /// Sends a message, which may be lost, delayed or duplicated.
    pub fn send(&mut self, node: usize, mut event: impl FnMut() -> Event) {
        let shape = &self.plan.shape;
        let (delay_ms, lost, doubled) = (shape.delay_ms, shape.lost, shape.doubled);
        if self.nodes[node].cut_off_until > self.now_ms || !self.healed && self.dice.chance(lost, 1_000) {
            return;
        }
        let copies = if !self.healed && self.dice.chance(doubled, 1_000) { 2 } else { 1 };
        for _ in 0..copies {
            let late_ms = if self.dice.chance(1, 200) { 20 * delay_ms + 100 } else { 0 };
            let at_ms = self.now_ms + 1 + self.dice.delay_ms(delay_ms) + late_ms;
            self.queue.push(at_ms, event());
        }
    }
}

fn skew(dice: &mut Dice) -> i64 {
    i64::try_from(dice.below(300)).expect("small") - 150
}
