//! The quota states and the network between them. A leader collects batches into one log entry, which commits one round trip
//! later.

use tollgate_ratelimit::quota_state::command::{Batch, Command, NodeId, SessionId};
use tollgate_ratelimit::quota_state::regions::{Notices, RegionCommand};
use tollgate_ratelimit::wire::encode_command;

use super::cluster::{Cluster, Committed, START};
use super::world::{Event, World};
use super::{Design, REGIONS, Scenario, WINDOW_MS};

/// One-way latency within a data center. Jitter adds 0 or 1 ms, so the mean round trip is 3 ms.
const LOCAL_LATENCY_MS: u64 = 1;
/// Additional one-way latency to another region.
pub(super) const REGION_LATENCY_MS: u64 = 100;
/// Commit latency: one round trip.
const QUORUM_MS: u64 = 3;
/// The interval at which a leader proposes the batches that it has received.
const BATCH_INTERVAL_MS: u64 = 2;
/// The interval at which a leader advances cluster time.
const TICK_MS: u64 = 500;
/// The interval at which `relay` forwards messages between a regional group and the global quota state.
const RELAY_MS: u64 = 10;
/// The index of the global quota state. The groups' quota states precede it.
const GLOBAL: usize = REGIONS;

/// An event at a quota state. The first field is the quota state's index.
pub(super) enum QuotaStateEvent {
    BatchReceived(usize, Batch),
    Propose(usize),
    /// The quota state, the command and the time of the proposal.
    Commit(usize, Command, u64),
    Tick,
    Relay(usize),
}

/// The global quota state and the quota states of the regional groups.
pub(super) struct QuotaStates {
    all: [Cluster; REGIONS + 1],
    /// For each group: its id, the number of notices sent to it, and the sequence number of the last report it sent.
    groups: Vec<(SessionId, u64, u64)>,
}

impl QuotaStates {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let mut all: [Cluster; REGIONS + 1] = Default::default();
        all[GLOBAL] = Cluster::global(scenario);
        for region in (0..REGIONS).filter(|_| scenario.design() == Design::Groups) {
            let create =
                RegionCommand::CreateGroup { region: region.to_string(), first_voter: NodeId(region as u64) };
            all[GLOBAL].commit(create.into(), START);
            all[region].commit(RegionCommand::ApplyNotices(Notices::default()).into(), START);
        }
        let groups = all[GLOBAL].quota_state.groups().keys().map(|group| (*group, 0, 0)).collect();
        Self { all, groups }
    }

    pub(super) fn initial_events(&self) -> impl Iterator<Item = QuotaStateEvent> {
        (0..self.groups.len()).map(QuotaStateEvent::Relay).chain([QuotaStateEvent::Tick])
    }

    pub(super) fn open_session(&mut self, node: usize) -> SessionId {
        self.all[self.quota_state_of(node)].open_session(node)
    }

    /// The total tokens in the global quota state's rows.
    pub(super) fn recorded_tokens(&self) -> i128 {
        let rows = self.all[GLOBAL].quota_state.rows();
        let all = rows.entries(&mut tollgate_ratelimit::quota_state::rows::Cursor::default(), usize::MAX);
        all.iter().map(|entry| i128::from(entry.row.usage.total)).sum()
    }

    const fn quota_state_of(&self, node: usize) -> usize {
        if self.groups.is_empty() { GLOBAL } else { node % REGIONS }
    }
}

impl World {
    pub(super) fn handle_quota_state_event(&mut self, event: QuotaStateEvent) {
        let now_ms = self.now_ms;
        match event {
            QuotaStateEvent::BatchReceived(quota_state, batch) => {
                if self.quota_states.all[quota_state].inbox.is_empty() {
                    self.schedule(
                        (now_ms / BATCH_INTERVAL_MS + 1) * BATCH_INTERVAL_MS,
                        QuotaStateEvent::Propose(quota_state),
                    );
                }
                self.quota_states.all[quota_state].inbox.push(batch);
            }
            QuotaStateEvent::Propose(quota_state) => {
                let batches = std::mem::take(&mut self.quota_states.all[quota_state].inbox);
                self.propose(quota_state, Command::Batches(batches), now_ms);
            }
            QuotaStateEvent::Commit(quota_state, command, at_ms) => self.commit(quota_state, command, at_ms),
            QuotaStateEvent::Tick => {
                for quota_state in (0..self.quota_states.groups.len()).chain([GLOBAL]) {
                    self.propose(quota_state, Command::Tick, now_ms);
                }
                self.schedule(now_ms + TICK_MS, QuotaStateEvent::Tick);
            }
            QuotaStateEvent::Relay(region) => {
                self.relay(region);
                self.schedule(now_ms + RELAY_MS, QuotaStateEvent::Relay(region));
            }
        }
    }

    pub(super) fn send(&mut self, node: usize, batch: Batch) {
        if let Some(at_ms) = self.arrival_ms(node) {
            self.schedule(
                at_ms,
                QuotaStateEvent::BatchReceived(self.quota_states.quota_state_of(node), batch),
            );
        }
    }

    /// Forwards notices from the global quota state to a group, and reports in the other direction.
    fn relay(&mut self, region: usize) {
        let now_ms = self.now_ms;
        let latency_ms = self.latency_ms(region);
        let (group, notices_sent, reported) = self.quota_states.groups[region];
        let group_state =
            self.quota_states.all[region].quota_state.group_state().expect("a group's ledger is a borrower");
        let is_due = group_state.notices_applied == notices_sent && group_state.is_due(START.plus(now_ms));
        let report = group_state
            .report
            .as_ref()
            .filter(|report| report.sequence > reported && latency_ms.is_some())
            .cloned();
        let pending = self.quota_states.all[GLOBAL].quota_state.groups()[&group]
            .notices(notices_sent)
            .expect("no gap in notices");
        if let Some(latency_ms) = latency_ms.filter(|_| !pending.notices.is_empty()) {
            self.quota_states.groups[region].1 += pending.notices.len() as u64;
            self.propose(
                region,
                RegionCommand::ApplyNotices(pending).into(),
                now_ms + latency_ms + LOCAL_LATENCY_MS,
            );
        } else if is_due {
            self.propose(region, RegionCommand::ApplyNotices(Notices::none(notices_sent)).into(), now_ms);
        }
        if let Some((report, latency_ms)) = report.zip(latency_ms) {
            self.quota_states.groups[region].2 = report.sequence;
            let command = RegionCommand::Report { group, voters: Vec::new(), report };
            self.propose(GLOBAL, command.into(), now_ms + latency_ms + LOCAL_LATENCY_MS);
        }
    }

    fn propose(&mut self, quota_state: usize, command: Command, at_ms: u64) {
        let latency_ms =
            if quota_state == GLOBAL && self.scenario.regions.is_some() { 2 * REGION_LATENCY_MS } else { 0 };
        self.schedule(at_ms + QUORUM_MS + latency_ms, QuotaStateEvent::Commit(quota_state, command, at_ms));
    }

    fn commit(&mut self, quota_state: usize, command: Command, at_ms: u64) {
        if let Some(phase) =
            self.phase(self.now_ms).filter(|_| quota_state == GLOBAL && command != Command::Tick)
        {
            phase.entries += 1;
            phase.bytes += encode_command(&command).map_or(0, |bytes| bytes.len() as u64);
        }
        let Committed { responses, notifications, items } =
            self.quota_states.all[quota_state].commit(command, START.plus(at_ms));
        if let Some(phase) = self.phase(self.now_ms) {
            phase.items.add(items);
        }
        for response in responses {
            self.send_to_node(quota_state, response.session, |node| Event::Response(node, response));
        }
        for notification in notifications {
            self.send_to_node(quota_state, notification.session, |node| {
                Event::Notification(node, notification)
            });
        }
    }

    fn send_to_node(&mut self, quota_state: usize, session: SessionId, event: impl FnOnce(usize) -> Event) {
        let node = self.quota_states.all[quota_state].holders[&session];
        if let Some(at_ms) = self.arrival_ms(node) {
            self.queue.push(at_ms, event(node));
        }
    }

    /// The arrival time of a message between a node and its quota state, or `None` if the node is cut off.
    fn arrival_ms(&mut self, node: usize) -> Option<u64> {
        let latency_ms = if self.quota_states.quota_state_of(node) == GLOBAL {
            self.latency_ms(node % REGIONS)?
        } else {
            0
        };
        Some(self.now_ms + latency_ms + LOCAL_LATENCY_MS + self.rng.below(2))
    }

    /// One-way latency between a region and the global leader, or `None` while the region is cut off.
    fn latency_ms(&self, region: usize) -> Option<u64> {
        let Some(regions) = self.scenario.regions.filter(|_| region > 0) else { return Some(0) };
        let is_cut = region == REGIONS - 1 && (1..=regions.cut_windows).contains(&(self.now_ms / WINDOW_MS));
        (!is_cut).then_some(REGION_LATENCY_MS)
    }

    fn schedule(&mut self, at_ms: u64, event: QuotaStateEvent) {
        self.queue.push(at_ms, Event::QuotaState(event));
    }
}
