//! A global quota state, regional groups and one node per region. Messages between quota states are delivered only by
//! the test.

use std::collections::BTreeMap;

use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId, Enforcement, Key, OnExhausted};
use tollgate_ratelimit::overrides::{BucketLimit, Definition};
use tollgate_ratelimit::quota_state::command::{Batch, Item, Keep, NodeId, SessionId, Target};
use tollgate_ratelimit::quota_state::outcome::{ItemResponse, LeaseState, Verdict};
use tollgate_ratelimit::quota_state::regions::{Notices, RegionCommand};
use tollgate_ratelimit::selector::{BudgetSelector, Dimension};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::{Fixed, Period, Rolling, Window};
use tollgate_ratelimit::wire::encode_command;
use tollgate_ratelimit::wire::snapshot::{Reader, Writer};
use tollgate_ratelimit::{Command, Outcome, QuotaState};

pub(crate) const LIMIT: u64 = 600;
pub(crate) const REGIONS: [&str; 3] = ["ap", "eu", "us"];
/// Refills the whole limit every minute.
pub(crate) const ROLLING: Window = Window::Rolling(Rolling { period_ms: 60_000, burst: LIMIT });
/// The key of the global quota state among the regional ones.
pub(crate) const GLOBAL: SessionId = SessionId(0);

/// A node's session in one quota state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) quota_state: SessionId,
    pub(crate) session: SessionId,
}

pub(crate) struct Harness {
    pub(crate) now: Timestamp,
    pub(crate) quota_states: BTreeMap<SessionId, QuotaState>,
    pub(crate) budget: Budget,
    /// One node per region that leases directly from the global quota state.
    pub(crate) direct: Vec<Node>,
    /// The voters that each group reports.
    pub(crate) voters: Vec<NodeId>,
    /// The encoded region commands, as stored in the log.
    pub(crate) log: Vec<Vec<u8>>,
}

pub(crate) fn minutes() -> Window {
    Window::Fixed(Fixed { every: Period::Minute, zone: "UTC".to_owned(), boundaries: vec![] })
}

pub(crate) fn bucket(user: &str) -> BucketName {
    BucketName { budget: BudgetId(1), key: Key(user.into()) }
}

fn node_regions() -> BTreeMap<NodeId, String> {
    (0..).map(NodeId).zip(REGIONS.map(str::to_owned)).collect()
}

impl Harness {
    pub(crate) fn new(window: Window) -> Self {
        Self::with_unit(window, Unit::TotalTokens)
    }

    pub(crate) fn with_unit(window: Window, unit: Unit) -> Self {
        let budget = Budget {
            name: "b".to_owned(),
            covers: BudgetSelector::default(),
            per: vec![Dimension::User],
            unit,
            limit: LIMIT,
            window,
            enforcement: Enforcement::Strict,
            on_exhausted: OnExhausted::Refuse,
        };
        let mut world = QuotaState::new(1);
        world.set_node_regions(node_regions());
        let mut bench = Self {
            now: Timestamp(6_000_000_000),
            quota_states: [(GLOBAL, world)].into(),
            budget,
            direct: vec![],
            voters: vec![],
            log: vec![],
        };
        bench.limit(LIMIT);
        bench.direct = (0..REGIONS.len()).map(|region| bench.open(GLOBAL, region)).collect();
        bench
    }

    pub(crate) fn global(&self) -> &QuotaState {
        &self.quota_states[&GLOBAL]
    }

    pub(crate) fn global_mut(&mut self) -> &mut QuotaState {
        self.quota_states.entry(GLOBAL).or_default()
    }

    pub(crate) fn apply(&mut self, quota_state: SessionId, command: impl Into<Command>) -> Outcome {
        let command = command.into();
        self.log.extend(encode_command(&command).ok().filter(|_| matches!(command, Command::Region(_))));
        self.quota_states.entry(quota_state).or_default().apply(&command, self.now).outcome
    }

    pub(crate) fn limit(&mut self, limit: u64) {
        self.apply(GLOBAL, Command::SetBudget(Box::new(Budget { limit, ..self.budget.clone() })));
    }

    /// Replaces the overrides with limits for these users.
    pub(crate) fn set_overrides(&mut self, limits: &[(&str, u64)]) {
        let entry = |&(user, limit): &(&str, u64)| (bucket(user).key, BucketLimit { limit, capacity: limit });
        let definition =
            Definition { budget: self.budget.clone(), overrides: limits.iter().map(entry).collect() };
        for command in self.global().reconcile_definitions(vec![definition], self.now) {
            let outcome = self.apply(GLOBAL, command);
            assert!(matches!(outcome, Outcome::BudgetSet { .. }), "{outcome:?}");
        }
    }

    pub(crate) fn reserve(&mut self, amounts: [u64; 3]) {
        let reserved =
            REGIONS.map(str::to_owned).into_iter().zip(amounts).filter(|(_, amount)| *amount > 0).collect();
        self.apply(GLOBAL, RegionCommand::Reserve { name: "b".to_owned(), reserved });
    }

    /// Creates and opens a group for the region and returns a node in it. `None` if the region already has a group.
    pub(crate) fn create_group(&mut self, region: usize) -> Option<Node> {
        self.apply(
            GLOBAL,
            RegionCommand::CreateGroup { region: REGIONS[region].to_owned(), first_voter: NodeId(0) },
        );
        let group = *self.global().groups().keys().find(|group| !self.quota_states.contains_key(group))?;
        self.apply(group, RegionCommand::ApplyNotices(Notices::none(0)));
        self.deliver_report(group);
        self.advance(1_000);
        self.deliver_notices(group);
        self.deliver_report(group);
        Some(self.open(group, region))
    }

    fn open(&mut self, quota_state: SessionId, region: usize) -> Node {
        let opened =
            self.apply(quota_state, Command::OpenSession { node: NodeId(region as u64), incarnation: 1 });
        let Outcome::SessionOpened { session, .. } = opened else { panic!("{opened:?}") };
        Node { quota_state, session }
    }

    /// The commands that deliver a group's pending reports, oldest first.
    pub(crate) fn reports(&self, group: SessionId) -> Vec<RegionCommand> {
        let Some(borrower) = self.quota_states[&group].borrower() else { return Vec::new() };
        borrower
            .pending_reports()
            .map(|report| borrower.report_command(group, self.voters.clone(), report))
            .collect()
    }

    pub(crate) fn notices(&self, group: SessionId) -> Option<RegionCommand> {
        let heard = self.quota_states[&group].borrower()?.notices_applied;
        self.global().groups().get(&group)?.notices(heard).map(RegionCommand::ApplyNotices)
    }

    pub(crate) fn deliver_report(&mut self, group: SessionId) {
        for command in self.reports(group) {
            if let RegionCommand::Report { report, .. } | RegionCommand::FollowUp { report, .. } = &command
                && let Some(before) = self.quota_states[&group].command_before_report(group, report.sequence)
            {
                self.apply(GLOBAL, before);
            }
            self.apply(GLOBAL, command);
        }
    }

    pub(crate) fn deliver_notices(&mut self, group: SessionId) {
        self.notices(group).map(|notices| self.apply(group, notices));
    }

    pub(crate) fn advance(&mut self, ms: u64) {
        self.now = self.now.plus(ms);
        for quota_state in self.quota_states.values_mut() {
            quota_state.apply(&Command::Tick, self.now);
        }
    }

    /// Runs for `seconds`, during which only the groups of `nodes` can reach the global quota state.
    pub(crate) fn sync(&mut self, nodes: &[Node], seconds: u64) {
        for _ in 0..2 * seconds {
            self.advance(500);
            for (group, quota_state) in self
                .quota_states
                .iter()
                .map(|(id, one)| (*id, one.borrower().map(|own| own.notices_applied)))
                .collect::<Vec<_>>()
            {
                if nodes.iter().any(|node| node.quota_state == group) {
                    self.deliver_notices(group);
                    self.deliver_report(group);
                } else if let Some(heard) = quota_state {
                    self.apply(group, RegionCommand::ApplyNotices(Notices::none(heard)));
                }
            }
        }
    }

    /// Requests a new lease.
    pub(crate) fn ask(&mut self, node: Node, user: &str, need: u64) -> Option<LeaseState> {
        self.send(node, Item { need, ..item(Target::Current(bucket(user))) })
    }

    /// Ends a lease.
    pub(crate) fn settle(&mut self, node: Node, lease: &LeaseState, (settled, overrun): (u64, u64)) {
        self.send(node, Item { settled, overrun, keep: Keep::Close, ..item(Target::Lease(lease.lease)) });
    }

    /// Spends `need` if it is granted, at once or after the groups of `talking` have synchronized.
    pub(crate) fn spend(&mut self, node: Node, user: &str, need: u64, talking: &[Node]) -> Verdict {
        let mut lease = self.ask(node, user, need).expect("the budget is known");
        for _ in 0..if talking.is_empty() { 0 } else { 12 } {
            if lease.granted == 0 {
                self.sync(talking, 1);
                lease =
                    self.send(node, Item { need, ..item(Target::Lease(lease.lease)) }).expect("it is open");
            }
        }
        self.settle(node, &lease, (lease.granted, 0));
        lease.verdict
    }

    pub(crate) fn send(&mut self, Node { quota_state, session }: Node, item: Item) -> Option<LeaseState> {
        let (.., last, _) = self.quota_states[&quota_state].sessions().find(|(id, ..)| *id == session)?;
        let batch = Batch { session, sequence: last + 1, items: vec![item], rows: vec![] };
        let Outcome::Answers(responses) = self.apply(quota_state, Command::Batches(vec![batch])) else {
            return None;
        };
        if let ItemResponse::Lease(state) = responses[0].items[0] { Some(state) } else { None }
    }

    /// Restores all quota states from snapshots and returns the snapshots.
    pub(crate) fn restart(&mut self) -> Vec<Vec<u8>> {
        let restarted = self.quota_states.values_mut().map(|quota_state| {
            let mut out = Writer::begin([0; 16], Vec::new()).expect("memory");
            quota_state.write(&mut out).expect("memory");
            let bytes = out.finish().expect("memory");
            *quota_state =
                QuotaState::read(&mut Reader::begin(&bytes[..]).expect("whole"), 2).expect("whole");
            quota_state.set_node_regions(node_regions());
            bytes
        });
        restarted.collect()
    }
}

pub(crate) const fn item(target: Target) -> Item {
    Item { target, want: 0, need: 0, settled: 0, overrun: 0, returned: 0, idle: 0, keep: Keep::Open }
}
