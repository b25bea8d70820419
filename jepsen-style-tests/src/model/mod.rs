//! A model check of the quota core: an exhaustive search of small clusters against the real quota state. Nodes spend
//! and crash, and the network drops, duplicates and reorders messages.
//!
//! ```text
//!  node ── batch ──▶ network ── any time, any order, any number of times ──▶ QuotaState::apply
//!    ◀── response, or none ◀─────────────────────────────────────────────────────┘
//! ```
//!
//! The network may deliver a batch at any time and repeatedly. A batch that is never delivered is lost.
//!
//! Two things need no steps of their own. Recalls are covered because a node may return part of a lease at any time. A
//! log entry with many batches is covered because it is equivalent to many entries with the same timestamp.
//!
//! [`groups`] is a second model, of a cluster with a regional group.

pub mod groups;
mod node;
mod properties;
pub mod scopes;
pub mod search;
mod shared_quota_state;
mod world;

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::Serialize;
use stateright::{Model, Property};
use tollgate_ratelimit::Command;
use tollgate_ratelimit::fault::PlantedFault;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Amount;

use self::node::Node;
pub use self::node::{BatchKind, LeaseRequest};
pub use self::properties::LIMITS_HOLD;
pub use self::scopes::{Duplicates, Journals, Scope};
pub use self::world::{TransitionError, World};

/// The model to check.
pub struct QuotaModel {
    /// The bounds of the search.
    pub scope: Scope,
    /// The planted fault (a deliberate bug that the check must find), if any.
    pub fault: Option<PlantedFault>,
}

/// A model state. Two states are equal exactly when their serialized bytes are equal.
#[derive(Clone)]
pub struct State<W = World> {
    pub(crate) world: Arc<W>,
    bytes: Arc<[u8]>,
}

/// A state transition. The first `usize` is the index of a node, except in `Deliver`. A second `usize` is the index of
/// one of that node's responses (in `Receive`) or leases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A node sends a batch.
    Send(usize, BatchKind),
    /// The network delivers its batch with this index, and the leader timestamps it.
    Deliver(usize, Stamp),
    /// A node receives a response.
    Receive(usize, usize),
    /// A node reserves part of a lease for a request.
    Start(usize, usize),
    /// A request extends its reservation because its response grows.
    Grow(usize, usize),
    /// A request ends with the given cost.
    Finish(usize, usize, Amount),
    /// The leader's clock advances to the next time in `Scope::times_ms`.
    Advance,
    /// The leader commits its current time.
    Tick,
    /// A process crashes.
    Crash(usize),
    /// A node's process restarts.
    Restart(usize),
    /// A restarted node performs one step of settling its previous session.
    Settle(usize),
    /// A restarted node has lost its journal, so the outstanding leases of its previous session count as spent.
    Forfeit(usize),
    /// An operator removes a node from the cluster, whether or not it still runs. Its leases count as spent.
    Forget(usize),
    /// An operator changes the limit.
    SetLimit(Amount),
}

/// The clock that timestamps a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stamp {
    /// The current leader's clock.
    Now,
    /// The clock of a new leader, which still shows the previous time in `Scope::times_ms`.
    Behind,
}

impl<W: Serialize> State<W> {
    fn new(world: W) -> Self {
        Self { bytes: serialize(&world), world: Arc::new(world) }
    }
}

/// Serializes a value into a new `Vec<u8>` or `Arc<[u8]>`. A search spends much of its time here, so the bytes are
/// collected on the stack and then allocated once.
fn serialize<B: for<'a> From<&'a [u8]>>(value: &impl Serialize) -> B {
    B::from(postcard::to_slice(value, &mut [0; 4_096]).expect("a model's state fits in 4 KiB"))
}

impl<W> PartialEq for State<W> {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl<W> Eq for State<W> {}

impl<W> Hash for State<W> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bytes.hash(state);
    }
}

impl Model for QuotaModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::new(World::new(&self.scope, self.time_at(0)))]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let world = &state.world;
        if world.violation.is_some() {
            return;
        }
        for (index, node) in world.nodes.iter().enumerate() {
            // All nodes are alike, so it does not matter which of them acts first. Letting them start only in the order
            // of their indexes avoids states that differ in nothing but the numbering of the nodes.
            if index == 0 || has_started(&world.nodes[index - 1]) {
                self.node_actions(world, index, node, actions);
            }
        }
        for index in 0..world.network.len() {
            actions.push(Action::Deliver(index, Stamp::Now));
            if self.scope.late_stamps && world.clock > 0 {
                actions.push(Action::Deliver(index, Stamp::Behind));
            }
        }
        if world.clock + 1 < self.scope.times_ms.len() {
            actions.push(Action::Advance);
        }
        if world.clock > 0 {
            actions.push(Action::Tick);
        }
        if let Some(next_limit) = self.scope.limits.get(world.counts.limits) {
            actions.push(Action::SetLimit(*next_limit));
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut world = World::clone(&last.world);
        let now = self.time_at(world.clock);
        let fault = self.fault;
        match action {
            Action::Send(node, kind) => {
                let run = world.nodes[node].run.as_mut()?;
                let batch = run.send(kind, self.scope.lease_request, fault);
                world.network.push(batch);
            }
            Action::Deliver(index, Stamp::Now) => world.deliver(index, now, fault),
            Action::Deliver(index, Stamp::Behind) => {
                world.deliver(index, self.time_at(world.clock - 1), fault);
            }
            Action::Receive(node, response) => world.receive(node, response, self.scope.duplicates),
            Action::Start(node, lease) => {
                world.nodes[node].run.as_mut()?.leases[lease].start(self.scope.reservation);
            }
            Action::Grow(node, lease) => {
                world.nodes[node].run.as_mut()?.leases[lease].grow(self.scope.reservation, fault);
            }
            Action::Finish(node, lease, cost) => world.finish(node, lease, cost),
            Action::Advance => world.clock += 1,
            Action::Tick => {
                world.apply(&Command::Tick, now, fault);
            }
            Action::Crash(node) => world.crash(node),
            Action::Restart(node) => world.restart(node, now, fault),
            Action::Settle(node) => world.settle(node, now, fault),
            Action::Forfeit(node) => world.forfeit(node, now, fault),
            Action::Forget(node) => world.forget(node, now, fault),
            Action::SetLimit(limit) => world.set_limit(limit, now, fault),
        }
        Some(State::new(world))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all()
    }
}

/// Whether a node has left its initial state, in which its first process runs and has sent no batch.
fn has_started(node: &Node) -> bool {
    let Some(run) = &node.run else { return true };
    let has_restarted = node.incarnation > 1 || node.journal.is_some();
    has_restarted || run.sequence > 0
}

impl QuotaModel {
    /// The time that the leader's clock shows after it has advanced `clock` times.
    fn time_at(&self, clock: usize) -> Timestamp {
        Timestamp(self.scope.times_ms[clock])
    }

    /// Adds the actions that are possible for the node with this index.
    fn node_actions(&self, world: &World, index: usize, node: &Node, actions: &mut Vec<Action>) {
        let scope = &self.scope;
        let Some(run) = &node.run else {
            actions.push(Action::Restart(index));
            return;
        };

        // The node sends a batch or receives a response.
        if run.sequence < scope.batches {
            let window =
                usize::try_from(scope.times_ms[world.clock] / world::WINDOW_MS).unwrap_or(usize::MAX);
            let wanted = scope.batch_kinds.iter().filter(|kind| run.should_send(**kind, window));
            actions.extend(wanted.map(|kind| Action::Send(index, *kind)));
        }
        actions.extend((0..run.replies.len()).map(|response| Action::Receive(index, response)));

        // A request starts, grows or ends. Each lease pays for one request at a time, and a request grows at most once.
        for (lease_index, lease) in run.leases.iter().enumerate() {
            if lease.reserved == 0 && lease.available() > 0 {
                actions.push(Action::Start(index, lease_index));
            }
            if scope.grows && lease.reserved > 0 && lease.grown == 0 && lease.available() > 0 {
                actions.push(Action::Grow(index, lease_index));
            }
            if lease.reserved > 0 {
                let costs = scope.costs.iter().filter(|cost| scope.overruns || **cost <= lease.reserved);
                actions.extend(costs.map(|cost| Action::Finish(index, lease_index, *cost)));
            }
        }

        // The node fails or recovers. It has a `journal` from a crash until the crashed process's session is closed.
        let started = has_started(node);
        if started && node.journal.is_none() && world.counts.crashes < scope.crashes {
            actions.push(Action::Crash(index));
        }
        if node.journal.is_some() {
            match scope.journals {
                Journals::Kept => actions.push(Action::Settle(index)),
                Journals::Lost => actions.push(Action::Forfeit(index)),
                Journals::Either => actions.extend([Action::Settle(index), Action::Forfeit(index)]),
            }
        }
        if started && world.counts.forgotten < scope.forgotten {
            actions.push(Action::Forget(index));
        }
    }
}
