//! The ledgers and the network between them. A leader collects batches into one log entry, which commits one round trip
//! later.

use tollgate_ratelimit::ledger::command::{Batch, Command, NodeId, SessionId};
use tollgate_ratelimit::ledger::regions::{Notices, RegionCommand};
use tollgate_ratelimit::wire::encode_command;

use super::cluster::{Cluster, Committed, START};
use super::world::{Event, World};
use super::{Design, REGIONS, Setting, WINDOW_MS};

/// One-way latency within a data center. Jitter adds 0 or 1 ms, so the mean round trip is 3 ms.
const WAY_MS: u64 = 1;
/// Additional one-way latency to another region.
pub(super) const FAR_MS: u64 = 100;
/// Commit latency: one round trip.
const QUORUM_MS: u64 = 3;
/// The interval at which a leader proposes the batches that it has received.
const GATHER_MS: u64 = 2;
/// The interval at which a leader advances cluster time.
const TICK_MS: u64 = 500;
/// The interval at which a group's leader polls for notices and reports.
const RELAY_MS: u64 = 10;
/// The index of the global ledger. The groups' ledgers precede it.
const WORLD: usize = REGIONS;

/// An event at a ledger. The first field is the ledger's index.
pub(super) enum Step {
    Said(usize, Batch),
    Propose(usize),
    /// The ledger, the command and the time of the proposal.
    Commit(usize, Command, u64),
    Tick,
    Relay(usize),
}

/// The global ledger and the ledgers of the regional groups.
pub(super) struct Ledgers {
    all: [Cluster; REGIONS + 1],
    /// For each group: its id, the number of notices sent to it, and the sequence number of the last report it sent.
    groups: Vec<(SessionId, u64, u64)>,
}

impl Ledgers {
    pub(super) fn new(setting: &Setting) -> Self {
        let mut all: [Cluster; REGIONS + 1] = Default::default();
        all[WORLD] = Cluster::world(setting);
        for region in (0..REGIONS).filter(|_| setting.design() == Design::Groups) {
            let found = RegionCommand::Found { region: region.to_string(), founder: NodeId(region as u64) };
            all[WORLD].commit(found.into(), START);
            all[region].commit(RegionCommand::Hear(Notices::default()).into(), START);
        }
        let groups = all[WORLD].ledger.groups().keys().map(|group| (*group, 0, 0)).collect();
        Self { all, groups }
    }

    pub(super) fn first_steps(&self) -> impl Iterator<Item = Step> {
        (0..self.groups.len()).map(Step::Relay).chain([Step::Tick])
    }

    pub(super) fn open_session(&mut self, node: usize) -> SessionId {
        self.all[self.of(node)].open_session(node)
    }

    /// The total tokens in the global ledger's rows.
    pub(super) fn booked(&self) -> i128 {
        let rows = self.all[WORLD].ledger.rows();
        let all = rows.entries(&mut tollgate_ratelimit::ledger::rows::Cursor::default(), usize::MAX);
        all.iter().map(|entry| i128::from(entry.row.usage.total)).sum()
    }

    const fn of(&self, node: usize) -> usize {
        if self.groups.is_empty() { WORLD } else { node % REGIONS }
    }
}

impl World {
    pub(super) fn step(&mut self, step: Step) {
        let now_ms = self.now_ms;
        match step {
            Step::Said(ledger, batch) => {
                if self.ledgers.all[ledger].inbox.is_empty() {
                    self.plan((now_ms / GATHER_MS + 1) * GATHER_MS, Step::Propose(ledger));
                }
                self.ledgers.all[ledger].inbox.push(batch);
            }
            Step::Propose(ledger) => {
                let batches = std::mem::take(&mut self.ledgers.all[ledger].inbox);
                self.propose(ledger, Command::Batches(batches), now_ms);
            }
            Step::Commit(ledger, command, at_ms) => self.commit(ledger, command, at_ms),
            Step::Tick => {
                for ledger in (0..self.ledgers.groups.len()).chain([WORLD]) {
                    self.propose(ledger, Command::Tick, now_ms);
                }
                self.plan(now_ms + TICK_MS, Step::Tick);
            }
            Step::Relay(region) => {
                self.relay(region);
                self.plan(now_ms + RELAY_MS, Step::Relay(region));
            }
        }
    }

    pub(super) fn send(&mut self, node: usize, batch: Batch) {
        if let Some(at_ms) = self.arrival(node) {
            self.plan(at_ms, Step::Said(self.ledgers.of(node), batch));
        }
    }

    /// Forwards notices from the global ledger to a group, and reports in the other direction.
    fn relay(&mut self, region: usize) {
        let (now_ms, far_ms) = (self.now_ms, self.far_ms(region));
        let (group, told, reported) = self.ledgers.groups[region];
        let borrower = self.ledgers.all[region].ledger.borrower().expect("a group's ledger is a borrower");
        let is_due = borrower.heard == told && borrower.is_due(START.plus(now_ms));
        let report =
            borrower.report.as_ref().filter(|report| report.sequence > reported && far_ms.is_some()).cloned();
        let run = self.ledgers.all[WORLD].ledger.groups()[&group].notices(told).expect("no gap in notices");
        if let Some(far_ms) = far_ms.filter(|_| !run.notices.is_empty()) {
            self.ledgers.groups[region].1 += run.notices.len() as u64;
            self.propose(region, RegionCommand::Hear(run).into(), now_ms + far_ms + WAY_MS);
        } else if is_due {
            self.propose(region, RegionCommand::Hear(Notices::none(told)).into(), now_ms);
        }
        if let Some((report, far_ms)) = report.zip(far_ms) {
            self.ledgers.groups[region].2 = report.sequence;
            let command = RegionCommand::Report { group, voters: Vec::new(), report };
            self.propose(WORLD, command.into(), now_ms + far_ms + WAY_MS);
        }
    }

    fn propose(&mut self, ledger: usize, command: Command, at_ms: u64) {
        let far_ms = if ledger == WORLD && self.setting.regions.is_some() { 2 * FAR_MS } else { 0 };
        self.plan(at_ms + QUORUM_MS + far_ms, Step::Commit(ledger, command, at_ms));
    }

    fn commit(&mut self, ledger: usize, command: Command, at_ms: u64) {
        if let Some(phase) = self.phase(self.now_ms).filter(|_| ledger == WORLD && command != Command::Tick) {
            phase.entries += 1;
            phase.bytes += encode_command(&command).map_or(0, |bytes| bytes.len() as u64);
        }
        let Committed { answers, nudges, items } =
            self.ledgers.all[ledger].commit(command, START.plus(at_ms));
        if let Some(phase) = self.phase(self.now_ms) {
            phase.items.add(items);
        }
        for answer in answers {
            self.tell(ledger, answer.session, |node| Event::Answered(node, answer));
        }
        for nudge in nudges {
            self.tell(ledger, nudge.session, |node| Event::Nudged(node, nudge));
        }
    }

    fn tell(&mut self, ledger: usize, session: SessionId, event: impl FnOnce(usize) -> Event) {
        let node = self.ledgers.all[ledger].holders[&session];
        if let Some(at_ms) = self.arrival(node) {
            self.queue.push(at_ms, event(node));
        }
    }

    /// The arrival time of a message between a node and its ledger, or `None` if the node is cut off.
    fn arrival(&mut self, node: usize) -> Option<u64> {
        let far_ms = if self.ledgers.of(node) == WORLD { self.far_ms(node % REGIONS)? } else { 0 };
        Some(self.now_ms + far_ms + WAY_MS + self.dice.below(2))
    }

    /// One-way latency between a region and the global leader, or `None` while the region is cut off.
    fn far_ms(&self, region: usize) -> Option<u64> {
        let Some(regions) = self.setting.regions.filter(|_| region > 0) else { return Some(0) };
        let is_cut = region == REGIONS - 1 && (1..=regions.cut_windows).contains(&(self.now_ms / WINDOW_MS));
        (!is_cut).then_some(FAR_MS)
    }

    fn plan(&mut self, at_ms: u64, step: Step) {
        self.queue.push(at_ms, Event::AtLedger(step));
    }
}
