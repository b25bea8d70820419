//! The cluster that the model check explores: a global quota state, the quota state of one regional group, and two
//! nodes. The *member* leases from the group, and the *direct* node leases from the global quota state.
//!
//! The group sends numbered *reports* of its spend, and the global quota state sends back *notices*, which carry
//! budgets, advances and confirmations of reports. The cluster also records what the nodes really spent, by *true
//! time*, which is the time on a correct clock.
//!
//! A budget that is removed from the configuration is first *retired*: it matches no request, but keeps its spend.

use std::sync::Arc;

use serde::Serialize;
use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId, Key};
use tollgate_ratelimit::quota_state::command::{Batch, Item, Keep, NodeId, SessionId, Target};
use tollgate_ratelimit::quota_state::outcome::{ItemResponse, LeaseState, Rejected};
use tollgate_ratelimit::quota_state::regions::{Notices, Phase, RegionCommand, Rules};
use tollgate_ratelimit::time::{DAY_MS, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::{Fixed, Period, Rolling, Window};
use tollgate_ratelimit::{Command, Outcome, QuotaState};

use super::Bug;
use super::scopes::{Event, GroupScope, Kind, LIMIT, REFILL_MS};
use crate::fixtures::{empty_item, strict_budget};

/// The name of the only budget.
const BUDGET: &str = "b";
/// The regions of the member and of the direct node.
const REGIONS: [&str; 2] = ["eu", "us"];
/// The group's ID, which is the ID of its session with the global quota state. Session IDs count up from 1, and the
/// group is created before any node opens a session.
const GROUP: SessionId = SessionId(1);
/// The members of a pair.
const PAIR: [NodeId; 2] = [NodeId(0), NodeId(2)];
/// The group's clock advances by this much with each batch of notices, so that its next report is due.
const RELAY_MS: u64 = 1_000;
/// The number of round trips between the quota states after which a healed cluster must be at rest.
const HEAL_ROUNDS: usize = 5;
/// The number of round trips within which a request that has room must be granted.
const WAIT_ROUNDS: usize = 8;

/// One of the two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The node in the group's region.
    Member,
    /// The node in a region without a group.
    Direct,
}

/// A kind of message between the quota states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Message {
    /// From the group to the global quota state.
    Report,
    /// From the global quota state to the group.
    Notices,
}

/// One of the two quota states.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize)]
enum Level {
    #[default]
    Global,
    Regional,
}

/// A node, which spends each grant in full as soon as it gets it.
#[derive(Clone, Copy, Default, Serialize)]
struct Node {
    /// The quota state that it leases from.
    level: Level,
    session: SessionId,
    /// The sequence number of its last batch.
    sequence: u64,
    /// The lease that its last request opened, until the node settles it. A denied request also opens a lease, with
    /// nothing granted, and the quota state then treats the node as waiting for budget.
    lease: Option<LeaseState>,
    /// Its total spend on all days.
    spent: Amount,
}

/// The state of the cluster. The search clones it at every step, so clones share a quota state until it changes.
#[derive(Clone, Serialize)]
pub(super) struct Cluster {
    #[serde(serialize_with = "as_snapshot")]
    global: Arc<QuotaState>,
    #[serde(serialize_with = "as_snapshot")]
    regional: Arc<QuotaState>,
    /// Indexed by `Role`.
    nodes: [Node; 2],
    /// The true time, which is also the global leader's.
    now: Timestamp,
    /// How far the clock of the group's leader is ahead of true time. It is the sum of whole days from
    /// `Event::ClockAhead` and of `RELAY_MS` for each delivery of notices.
    ahead_ms: u64,
    /// The budget's configured limit.
    limit: Amount,
    /// The reserve of the group's region.
    reserve: Amount,
    /// The actual spend of the current day.
    spent_today: Amount,
    /// The most that may be spent in a day. A lowered limit applies only once the cluster has healed.
    allowed_spend: Amount,
    /// Whether the global quota state has declared the group lost, through `Event::GiveUp`.
    is_lost: bool,
    /// Whether a member of the pair continues alone.
    is_sealed: bool,
    /// What the other member could grant, if it continues alone as well.
    granted_twice: Amount,
    #[serde(skip)]
    kind: Kind,
    #[serde(skip)]
    bug: Option<Bug>,
}

impl Role {
    pub(super) const ALL: [Self; 2] = [Self::Member, Self::Direct];
}

impl Cluster {
    /// A cluster with an open group that has its advance. The confirmation of its last report is in transit.
    pub(super) fn new(scope: &GroupScope, bug: Option<Bug>) -> Self {
        // The argument of `QuotaState::new` only seeds a hash index.
        let mut global = QuotaState::new(0);
        global.set_node_regions((0..).map(NodeId).zip(REGIONS.map(str::to_owned)).collect());
        let mut cluster = Self {
            global: Arc::new(global),
            regional: Arc::new(QuotaState::new(0)),
            nodes: [Node::default(); 2],
            now: scope.start,
            ahead_ms: 0,
            limit: LIMIT,
            reserve: 0,
            spent_today: 0,
            allowed_spend: LIMIT,
            is_lost: false,
            is_sealed: false,
            granted_twice: 0,
            kind: scope.kind,
            bug,
        };
        // Until the first `Configure`, a quota state follows the rules of data format 3, which have this bug.
        if bug != Some(Bug::UnboundedGroupTime) {
            cluster.apply(Level::Global, RegionCommand::Configure(Rules::default()));
        }
        cluster.reconcile(vec![budget(scope.kind, LIMIT)]);
        let region = REGIONS[0].to_owned();
        cluster.apply(Level::Global, RegionCommand::CreateGroup { region, first_voter: NodeId(0) });
        // The first notices that a quota state gets, even empty ones, make it a regional one.
        cluster.apply(Level::Regional, RegionCommand::ApplyNotices(Notices::none(0)));
        for message in [Message::Report, Message::Notices, Message::Report] {
            cluster.relay(message);
        }
        assert!(cluster.is_group_open(), "a group opens with its second report");
        cluster.open_session(Role::Member, Level::Regional);
        cluster.open_session(Role::Direct, Level::Global);
        cluster
    }

    /// Settles a node's previous lease and requests `need`. Returns whether that was granted, and so spent.
    pub(super) fn request(&mut self, role: Role, need: Amount) -> bool {
        // A node knows the budgets that its own quota state knows. If that has none, the node only settles.
        let quota_state = self.quota_state(self.nodes[role as usize].level);
        let budget = quota_state.budgets().find(|(_, budget)| !budget.is_retired()).map(|(id, _)| id);
        let lease_request = budget.map(|budget| {
            let bucket = BucketName { budget, key: Key::default() };
            Item { want: need, need, ..empty_item(Target::Current(bucket)) }
        });
        self.send(role, lease_request);

        let node = &mut self.nodes[role as usize];
        let granted = node.lease.map_or(0, |lease| lease.granted);
        node.spent += granted;
        self.spent_today += granted;
        granted > 0
    }

    /// Reports a node's spend and closes its lease.
    pub(super) fn settle(&mut self, role: Role) {
        self.send(role, None);
    }

    /// The message of this kind that its receiver has not applied yet, if any.
    pub(super) fn pending(&self, message: Message) -> Option<RegionCommand> {
        let group = self.global.groups().get(&GROUP)?;
        if group.phase == Phase::Lost {
            return None;
        }
        // `group` is the global quota state's record of the group, and `borrower` is the group's own.
        // `group.reports` counts the reports that the global quota state has applied.
        let borrower = self.regional.borrower()?;
        match message {
            Message::Report => {
                let report = borrower.pending_reports().find(|report| report.sequence > group.reports)?;
                let voters = if self.kind == Kind::Pair { PAIR.to_vec() } else { Vec::new() };
                Some(borrower.report_command(GROUP, voters, report))
            }
            Message::Notices => {
                let batch = group.notices(borrower.notices_applied)?;
                (!batch.notices.is_empty()).then_some(RegionCommand::ApplyNotices(batch))
            }
        }
    }

    /// Delivers the pending message of this kind, if any.
    pub(super) fn relay(&mut self, message: Message) {
        if let Some(command) = self.pending(message) {
            self.deliver(message, command);
        }
    }

    /// Delivers a message to its receiver. The message may be a late copy of an earlier one.
    pub(super) fn deliver(&mut self, message: Message, command: RegionCommand) {
        let receiver = match message {
            Message::Report => Level::Global,
            Message::Notices => {
                self.ahead_ms += RELAY_MS;
                Level::Regional
            }
        };
        self.apply(receiver, command);
    }

    /// Makes an event happen. With `Bug::EarlyDeletion`, a retired budget is deleted too early.
    pub(super) fn apply_event(&mut self, event: Event) {
        match event {
            Event::Wait(ms) => self.wait(ms),
            Event::ClockAhead => {
                self.ahead_ms += DAY_MS;
                self.apply(Level::Regional, Command::Tick);
            }
            Event::Apply(limit) => {
                self.limit = limit;
                self.allowed_spend = self.allowed_spend.max(limit);
                self.reconcile(vec![budget(self.kind, limit)]);
            }
            Event::Remove if self.bug == Some(Bug::EarlyDeletion) && self.is_retired_without_buckets() => {
                self.apply(Level::Global, Command::DeleteBudget { name: BUDGET.to_owned() });
            }
            Event::Remove => self.reconcile(Vec::new()),
            Event::Reserve(amount) => {
                self.reserve = amount;
                let reserved = [(REGIONS[0].to_owned(), amount)].into();
                self.apply(Level::Global, RegionCommand::Reserve { name: BUDGET.to_owned(), reserved });
            }
            Event::Close => {
                self.apply(Level::Global, RegionCommand::Close { group: GROUP });
            }
            Event::Move => self.move_member(),
            Event::GiveUp => {
                self.is_lost = true;
                self.apply(Level::Global, RegionCommand::GiveUp { group: GROUP });
            }
            Event::Seal(by) => self.seal(NodeId(by)),
        }
    }

    /// Each member whose seal is accepted continues with its own copy of the regional quota state.
    fn seal(&mut self, by: NodeId) {
        let is_accepted =
            self.apply(Level::Global, RegionCommand::Seal { group: GROUP, by }) == Outcome::Done;
        if is_accepted && self.is_sealed {
            let mut copy = self.clone();
            copy.take_all(Role::Member);
            self.granted_twice = copy.spent_today - self.spent_today;
        }
        self.is_sealed |= is_accepted;
    }

    /// Whether the properties of a cluster at rest apply. A group that was given up keeps its advance and never reports
    /// its spend, and a rate has no fixed room.
    pub(super) fn can_heal(&self) -> bool {
        !self.is_lost && self.kind != Kind::Rate
    }

    /// Brings the cluster to rest: corrects the group's clock, settles all leases and delivers all messages.
    pub(super) fn heal(&mut self) {
        self.align_clocks();
        // A quota state's time never runs backwards, so correcting the clock does not repair a group whose time is far
        // ahead. Real nodes close such a group.
        if self.regional.is_ahead_of(self.now) {
            self.apply(Level::Global, RegionCommand::Close { group: GROUP });
        }
        for role in Role::ALL {
            self.settle(role);
        }
        if !self.is_group_open() {
            self.move_member();
        }
        for _ in 0..HEAL_ROUNDS {
            self.round_trip();
        }
        // A lowered limit is in force from now on, but cannot undo what was already spent.
        self.allowed_spend = self.limit.max(self.spent_today);
    }

    /// The node's *room*: the unspent amount that it must be able to get. The direct node's room excludes the whole
    /// reserve, even if the member has spent something, because spend from before the reserve existed does not use it
    /// up.
    pub(super) fn room(&self, role: Role) -> Amount {
        let withheld = if role == Role::Direct { self.reserve } else { 0 };
        self.limit.saturating_sub(self.spent_today + withheld)
    }

    /// Requests all of a node's room, and retries while messages are delivered. Returns whether it was granted.
    pub(super) fn request_room(&mut self, role: Role) -> bool {
        let room = self.room(role);
        for _ in 0..WAIT_ROUNDS {
            if self.request(role, room) {
                return true;
            }
            self.round_trip();
        }
        false
    }

    /// Whether the day's spend stays within the limit if both nodes now take all that they can get.
    pub(super) fn cannot_overspend(&self) -> bool {
        let mut greedy = self.clone();
        for role in Role::ALL {
            greedy.take_all(role);
        }
        greedy.spent_today + self.granted_twice <= greedy.allowed_spend
    }

    fn take_all(&mut self, role: Role) {
        while self.spent_today <= self.allowed_spend && self.request(role, 1) {}
    }

    pub(super) fn invariants_hold(&self) -> bool {
        self.global.check().is_ok() && self.regional.check().is_ok()
    }

    /// Whether the global quota state has exactly the actual spend, over all windows and deleted budgets.
    pub(super) fn has_all_spend(&self) -> bool {
        // Budget IDs count up from 1. A budget that is deleted and applied again has a new ID.
        let budgets = (1..=u32::MAX).map(BudgetId).take_while(|id| self.global.budget_by_id(*id).is_some());
        let recorded: Amount = budgets.map(|id| self.global.total_spent(id)).sum();
        recorded == self.nodes.iter().map(|node| node.spent).sum::<Amount>()
    }

    pub(super) fn has_spent(&self, role: Role) -> bool {
        self.nodes[role as usize].spent > 0
    }

    pub(super) const fn is_exhausted(&self) -> bool {
        self.spent_today >= self.limit
    }

    /// Delivers the pending notices, and then the group's report.
    fn round_trip(&mut self) {
        self.align_clocks();
        self.relay(Message::Notices);
        self.relay(Message::Report);
    }

    /// Makes the group's clock equal to true time. The whole days by which it is ahead are a clock error, and are
    /// dropped. The remainder is the time that deliveries of notices took, so true time advances by that much.
    fn align_clocks(&mut self) {
        let relayed_ms = std::mem::take(&mut self.ahead_ms) % DAY_MS;
        self.wait(relayed_ms);
    }

    /// Advances true time, and tells both quota states.
    fn wait(&mut self, ms: u64) {
        let later = self.now.plus(ms);
        if later.day() > self.now.day() || self.kind == Kind::Rate {
            self.spent_today = 0;
        }
        self.now = later;
        self.apply(Level::Global, Command::Tick);
        self.apply(Level::Regional, Command::Tick);
    }

    /// Applies a configuration with the `desired` budgets, as the global leader would.
    fn reconcile(&mut self, desired: Vec<Budget>) {
        for command in self.global.reconcile(desired, self.now) {
            self.apply(Level::Global, command);
        }
    }

    fn is_retired_without_buckets(&self) -> bool {
        self.global.budget(BUDGET).is_some_and(|(id, budget)| {
            budget.is_retired() && self.global.buckets().all(|bucket| bucket.name.budget != id)
        })
    }

    fn is_group_open(&self) -> bool {
        self.global.groups().get(&GROUP).is_some_and(|group| group.phase == Phase::Open)
    }

    /// Makes the member leave its group and lease from the global quota state, unless it already does.
    fn move_member(&mut self) {
        let Node { level, session, .. } = self.nodes[Role::Member as usize];
        if level == Level::Regional {
            self.settle(Role::Member);
            self.apply(Level::Regional, Command::CloseSession { session });
            self.open_session(Role::Member, Level::Global);
        }
    }

    fn open_session(&mut self, role: Role, level: Level) {
        let outcome = self.apply(level, Command::OpenSession { node: NodeId(role as u64), incarnation: 1 });
        let Outcome::SessionOpened { session, .. } = outcome else { panic!("no session: {outcome:?}") };
        let node = &mut self.nodes[role as usize];
        node.level = level;
        node.session = session;
        node.sequence = 0;
    }

    /// Sends a batch that closes the node's lease, if it has one, followed by `request`.
    fn send(&mut self, role: Role, request: Option<Item>) {
        let node = &mut self.nodes[role as usize];
        let closing = node.lease.take().map(|LeaseState { lease, granted, .. }| Item {
            settled: granted,
            keep: Keep::Close,
            ..empty_item(Target::Lease(lease))
        });
        let items: Vec<Item> = closing.into_iter().chain(request).collect();
        if items.is_empty() {
            return;
        }
        node.sequence += 1;
        let Node { level, session, sequence, .. } = *node;
        let batch = Batch { session, sequence, items, rows: Vec::new() };
        let outcome = self.apply(level, Command::Batches(vec![batch]));
        let Outcome::Answers(responses) = outcome else { panic!("no response: {outcome:?}") };
        // The response has one item for the lease that was closed, if any, and then one for the request, if any.
        self.nodes[role as usize].lease = match responses[0].items[..] {
            [ItemResponse::Closed] => None,
            [ItemResponse::Lease(lease)] | [ItemResponse::Closed, ItemResponse::Lease(lease)] => Some(lease),
            // A silent node loses its lease on a rate.
            [ItemResponse::Rejected(Rejected::UnknownLease), ref rest @ ..] if self.kind == Kind::Rate => {
                if let [ItemResponse::Lease(lease)] = rest {
                    Some(*lease)
                } else {
                    None
                }
            }
            _ => panic!("a valid batch was rejected: {responses:?}"),
        };
    }

    fn quota_state(&self, level: Level) -> &QuotaState {
        match level {
            Level::Global => &self.global,
            Level::Regional => &self.regional,
        }
    }

    /// Applies a command to a quota state, at the time that the clock of its leader shows.
    fn apply(&mut self, level: Level, command: impl Into<Command>) -> Outcome {
        let (quota_state, stamp) = match level {
            Level::Global => (&mut self.global, self.now),
            Level::Regional => (&mut self.regional, self.now.plus(self.ahead_ms)),
        };
        crate::planted::plant(if let Some(Bug::Planted(fault)) = self.bug { Some(fault) } else { None });
        Arc::make_mut(quota_state).apply(&command.into(), stamp).outcome
    }
}

fn budget(kind: Kind, limit: Amount) -> Budget {
    if kind == Kind::Rate {
        return strict_budget(BUDGET, limit, Window::Rolling(Rolling { period_ms: REFILL_MS, burst: limit }));
    }
    // The calendar has four days, which is more than any search reaches.
    let boundaries = (0..=4).map(|day| Timestamp(day * DAY_MS)).collect();
    let calendar = Fixed { every: Period::Day, zone: "UTC".to_owned(), boundaries };
    strict_budget(BUDGET, limit, Window::Fixed(calendar))
}

/// Serializes a quota state as its snapshot. The search compares states by their serialized bytes.
fn as_snapshot<S: serde::Serializer>(quota_state: &QuotaState, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(&crate::fixtures::snapshot(quota_state))
}
