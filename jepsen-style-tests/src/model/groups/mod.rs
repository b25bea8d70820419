//! A model check of regional quota, against a real global quota state and a real regional one.
//!
//! ```text
//!  member ── batches ──▶ regional quota state ── reports ──▶ global quota state ◀── batches ── direct node
//!                                        ◀── notices ──
//! ```
//!
//! The *member* is a node that leases from a regional group, and the *direct node* leases from the global quota state.
//! The group sends *reports* of its spend, and gets *notices* with budgets and advances. A *scope* lists the requests
//! and events of one search, which tries them in every possible order.
//!
//! A node's batch of lease requests and its response are one step, because the parent module's model covers that
//! protocol. Reports and notices are delivered at any time or never, and a copy can arrive late or as a duplicate.
//!
//! The model also checks that no budget gets stuck. After the scope's last request and event, the cluster may *heal*:
//! all faults end and all messages are delivered. One of the nodes then requests its *room*, which is all the unspent
//! budget that it is entitled to. That request must be granted within a fixed number of round trips.

mod cluster;
pub mod scopes;

use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;
use stateright::{Model, Property};
use tollgate_ratelimit::fault::PlantedFault;
use tollgate_ratelimit::quota_state::regions::RegionCommand;
use tollgate_ratelimit::unit::Amount;

use self::cluster::Cluster;
pub use self::cluster::{Message, Role};
use self::scopes::{Event, GroupScope, Settlement};
use super::{LIMITS_HOLD, State};

/// The model to check.
pub struct GroupModel {
    /// The bounds of the search.
    pub scope: GroupScope,
    /// The bug that the check must find, if any.
    pub bug: Option<Bug>,
}

/// A behavior that overspends, which the check must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// The rules of data format 3: a group grants leases for whichever window its own clock shows.
    UnboundedGroupTime,
    /// As in an early release, a retired budget is deleted once the global quota state has no open bucket of it.
    EarlyDeletion,
    /// A deliberate bug in the quota state's code.
    Planted(PlantedFault),
}

/// The complete state of the model.
#[derive(Clone, Serialize)]
pub struct GroupWorld {
    cluster: Cluster,
    /// The copy of a message that the network still holds.
    delayed: Option<(Message, RegionCommand)>,
    counts: StepCounts,
    stage: Stage,
}

/// How many steps of each kind have happened.
#[derive(Clone, Copy, Default, Serialize)]
struct StepCounts {
    /// The requests of each node, indexed by `Role`.
    requests: [usize; 2],
    events: usize,
    messages: usize,
    delays: usize,
}

/// How far a path of the search has come. It goes from `Running` to `Healed`, and then to `Granted` or `Refused`.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
enum Stage {
    /// The scope's requests, events and messages are happening.
    Running,
    /// The cluster is at rest, and a node may now request its room.
    Healed,
    /// The request for all the room was granted.
    Granted,
    /// The request for all the room was still denied after its last retry.
    Refused,
    /// An assertion failed in the step that led here.
    Panicked,
}

/// A state transition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupAction {
    /// A node requests this amount, and spends it if it is granted.
    Request(Role, Amount),
    /// The scope's next event happens.
    Event(Event),
    /// The pending message of this kind is delivered.
    Deliver(Message),
    /// The network keeps a copy of the pending message of this kind.
    Delay(Message),
    /// The network delivers its copy.
    DeliverDelayed,
    /// All faults end, and the cluster comes to rest.
    Heal,
    /// A node requests all the room that is left.
    RequestRoom(Role),
}

type Borrower = State<GroupWorld>;

impl Model for GroupModel {
    type State = State<GroupWorld>;
    type Action = GroupAction;

    fn init_states(&self) -> Vec<Borrower> {
        let cluster = Cluster::new(&self.scope, self.bug);
        let counts = StepCounts::default();
        vec![State::new(GroupWorld { cluster, delayed: None, counts, stage: Stage::Running })]
    }

    fn actions(&self, state: &Borrower, actions: &mut Vec<GroupAction>) {
        let world = &state.world;
        match world.stage {
            Stage::Running => self.running_actions(world, actions),
            Stage::Healed => {
                let with_room = Role::ALL.into_iter().filter(|role| world.cluster.room(*role) > 0);
                actions.extend(with_room.map(GroupAction::RequestRoom));
            }
            Stage::Granted | Stage::Refused | Stage::Panicked => {}
        }
    }

    fn next_state(&self, last: &Borrower, action: GroupAction) -> Option<Borrower> {
        let mut world = GroupWorld::clone(&last.world);
        // A panic may leave the copy half changed, so record it on a fresh copy. A property then reports it.
        if catch_unwind(AssertUnwindSafe(|| self.step(&mut world, action))).is_err() {
            world = GroupWorld { stage: Stage::Panicked, ..GroupWorld::clone(&last.world) };
        }
        Some(State::new(world))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(LIMITS_HOLD, |_, state: &Borrower| state.world.cluster.cannot_overspend()),
            Property::always("both quota states' invariants hold", |_, state: &Borrower| {
                state.world.stage != Stage::Panicked && state.world.cluster.invariants_hold()
            }),
            Property::always("at rest, the global quota state has all spend", |_, state: &Borrower| {
                state.world.stage != Stage::Healed || state.world.cluster.has_all_spend()
            }),
            Property::always("at rest, a request that has room is granted", |_, state: &Borrower| {
                state.world.stage != Stage::Refused
            }),
            // A `sometimes` property must hold in at least one state. It shows that the scope is not trivial.
            Property::sometimes("both nodes spend before the cluster heals", |_, state: &Borrower| {
                let GroupWorld { cluster, stage, .. } = &*state.world;
                *stage == Stage::Running && Role::ALL.into_iter().all(|role| cluster.has_spent(role))
            }),
            Property::sometimes("a full limit is spent in the end", |_, state: &Borrower| {
                let GroupWorld { cluster, stage, .. } = &*state.world;
                cluster.is_exhausted() && (*stage == Stage::Granted || !cluster.can_heal())
            }),
        ]
    }
}

impl GroupModel {
    /// Adds the actions that are possible before the cluster heals.
    fn running_actions(&self, world: &GroupWorld, actions: &mut Vec<GroupAction>) {
        let scope = &self.scope;
        let counts = &world.counts;

        // These steps must all happen before the cluster may heal.
        let mut remaining = Vec::new();
        for (role, requests) in [(Role::Member, scope.member), (Role::Direct, scope.direct)] {
            if let Some(need) = requests.get(counts.requests[role as usize]) {
                remaining.push(GroupAction::Request(role, *need));
            }
        }
        if let Some(event) = scope.events.get(counts.events) {
            remaining.push(GroupAction::Event(*event));
        }
        if world.delayed.is_some() {
            remaining.push(GroupAction::DeliverDelayed);
        }

        if remaining.is_empty() && world.cluster.can_heal() {
            actions.push(GroupAction::Heal);
        }
        actions.extend(remaining);

        for message in [Message::Report, Message::Notices] {
            if world.cluster.pending(message).is_none() {
                continue;
            }
            if counts.messages < scope.messages {
                actions.push(GroupAction::Deliver(message));
            }
            if counts.delays < scope.delays && world.delayed.is_none() {
                actions.push(GroupAction::Delay(message));
            }
        }
    }

    fn step(&self, world: &mut GroupWorld, action: GroupAction) {
        let GroupWorld { cluster, delayed, counts, stage } = world;
        match action {
            GroupAction::Request(role, need) => {
                counts.requests[role as usize] += 1;
                let is_granted = cluster.request(role, need);
                if is_granted && self.scope.settlement == Settlement::AtOnce {
                    cluster.settle(role);
                }
            }
            GroupAction::Event(event) => {
                counts.events += 1;
                cluster.apply_event(event);
            }
            GroupAction::Deliver(message) => {
                counts.messages += 1;
                cluster.relay(message);
            }
            GroupAction::Delay(message) => {
                counts.delays += 1;
                *delayed = cluster.pending(message).map(|command| (message, command));
            }
            GroupAction::DeliverDelayed => {
                if let Some((message, command)) = delayed.take() {
                    cluster.deliver(message, command);
                }
            }
            GroupAction::Heal => {
                cluster.heal();
                // The counts no longer matter. Resetting them merges states that differ in nothing else.
                *counts = StepCounts::default();
                *stage = Stage::Healed;
            }
            GroupAction::RequestRoom(role) => {
                *stage = if cluster.request_room(role) { Stage::Granted } else { Stage::Refused };
            }
        }
    }
}
