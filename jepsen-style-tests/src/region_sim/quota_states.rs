//! The quota states, their leaders and the network. A group commits while a majority of its voters runs. The global quota state
//! commits after one round trip between regions.

use tollgate_ratelimit::quota_state::command::{NodeId, SessionId};
use tollgate_ratelimit::quota_state::outcome::{Applied, BatchResponse, LeaseNotification, Outcome};
use tollgate_ratelimit::quota_state::regions::{
    NodeFacts, NodeState, Notices, Phase, RegionCommand, Report, VOTERS,
};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::{Command, QuotaState};

use super::Version;
use super::node::Life;
use super::world::{GLOBAL, World};

const REGION_NAMES: [&str; 3] = ["0", "1", "2"];
/// A report or notice is sent again if nothing came of it within this time.
const RESEND_MS: u64 = 2_000;

/// A quota state and its Raft group.
pub(super) struct Replica {
    pub(super) quota_state: QuotaState,
    pub(super) region: usize,
    pub(super) voters: Vec<usize>,
    /// The number of the last report and of the last notice that were sent, and when.
    sent_report: (u64, u64),
    sent_notices: (u64, u64),
}

pub(super) enum Message {
    /// A command reaches a leader, which stamps it.
    Proposed(SessionId, Command),
    Committed(SessionId, Command, Timestamp),
    Response(usize, SessionId, BatchResponse),
    Notification(usize, SessionId, LeaseNotification),
}

impl Replica {
    pub(super) fn new(region: usize, voters: Vec<usize>) -> Self {
        Self { quota_state: QuotaState::new(1), region, voters, sent_report: (0, 0), sent_notices: (0, 0) }
    }
}

impl World {
    /// The time on a quota state's leader, or `None` if it has no quorum.
    pub(super) fn leader_time(&self, id: SessionId) -> Option<Timestamp> {
        if id == GLOBAL {
            return Some(self.true_time());
        }
        let voters = &self.quota_states.get(&id)?.voters;
        let mut running = voters.iter().map(|voter| &self.nodes[*voter]).filter(|voter| voter.is_up());
        let leader = running.next()?;
        let _second = running.next()?;
        Some(self.true_time().plus(leader.cluster_ahead_ms))
    }

    /// Sends a command from a region to a quota state.
    pub(super) fn propose(&mut self, from: usize, id: SessionId, command: Command) {
        if let Some(latency_ms) = self.quota_states.get(&id).and_then(|to| self.latency_ms(from, to.region)) {
            self.network.push(self.now_ms + latency_ms, Message::Proposed(id, command));
        }
    }

    /// Applies a command without delay. `None` if the quota state has no quorum.
    pub(super) fn apply(&mut self, id: SessionId, command: &Command) -> Option<Outcome> {
        let at = self.leader_time(id)?;
        self.commit(id, command, at)
    }

    pub(super) fn deliver(&mut self, message: Message) {
        let now = self.node_time();
        match message {
            Message::Proposed(id, command) => {
                let Some(at) = self.leader_time(id) else { return };
                let group_state = self.quota_states[&id].quota_state.group_state();
                if matches!(command, Command::Batches(_))
                    && group_state.is_some_and(|own| own.is_grant_permit_expired(at))
                {
                    return;
                }
                let quorum_ms = if id == GLOBAL { 2 * self.plan.latency_ms } else { 0 };
                self.network.push(self.now_ms + quorum_ms, Message::Committed(id, command, at));
            }
            Message::Committed(id, command, at) => _ = self.commit(id, &command, at),
            Message::Response(node, id, response) => self.handle_response(node, id, &response),
            Message::Notification(node, id, notification) => {
                if let Some(purse) = self.nodes[node].purses.get(&id) {
                    purse.wallet.notify(&notification, now);
                }
            }
        }
    }

    fn commit(&mut self, id: SessionId, command: &Command, at: Timestamp) -> Option<Outcome> {
        let quota_state = &mut self.quota_states.get_mut(&id)?.quota_state;
        if let Command::Batches(batches) = command {
            let is_next = |session, sequence| {
                quota_state.sessions().any(|own| own.0 == session && own.3 + 1 == sequence)
            };
            let new = batches.iter().filter(|batch| is_next(batch.session, batch.sequence));
            self.truth.reported +=
                new.flat_map(|batch| &batch.rows).map(|(_, row)| row.requests).sum::<u64>();
        }
        let Applied { outcome, notifications } = quota_state.apply(command, at);
        if let Outcome::Answers(responses) = &outcome {
            for response in responses {
                self.send_to_node(id, response.session, |node| Message::Response(node, id, response.clone()));
            }
        }
        for notification in notifications {
            self.send_to_node(id, notification.session, |node| Message::Notification(node, id, notification));
        }
        Some(outcome)
    }

    fn send_to_node(&mut self, id: SessionId, session: SessionId, message: impl FnOnce(usize) -> Message) {
        let owner =
            self.nodes.iter().position(|node| node.purses.get(&id).is_some_and(|own| own.session == session));
        if let Some(node) = owner
            && let Some(latency_ms) = self.latency_ms(self.quota_states[&id].region, self.nodes[node].region)
        {
            self.network.push(self.now_ms + latency_ms, message(node));
        }
    }

    fn groups(&self) -> Vec<SessionId> {
        self.quota_states.keys().copied().filter(|id| *id != GLOBAL).collect()
    }

    /// Forwards reports and notices, as each group's leader does.
    pub(super) fn relay(&mut self) {
        for id in self.groups() {
            let Some(at) = self.leader_time(id) else { continue };
            let Replica { quota_state, region, voters, sent_report, sent_notices } = &self.quota_states[&id];
            let group_state = quota_state.group_state().expect("a group is a borrower");
            let region = *region;
            let now_ms = self.now_ms;
            let applied = group_state.notices_applied;
            let is_due = group_state.is_due(at.max(quota_state.now()));
            let is_new =
                |report: &&Report| sent_report.0 < report.sequence || now_ms >= sent_report.1 + RESEND_MS;
            let mut commands = Vec::new();
            if let Some(report) = group_state.report.as_ref().filter(is_new) {
                let voters: Vec<_> = voters.iter().map(|voter| NodeId(*voter as u64)).collect();
                let by = voters[0];
                let sessions = quota_state.last_sequences();
                commands.push(RegionCommand::Report { group: id, voters, report: report.clone() });
                if group_state.has_closed() && self.version == Version::Current {
                    commands.push(RegionCommand::ListSessions { group: id, by, sessions });
                }
            }
            let from =
                if now_ms >= sent_notices.1 + RESEND_MS { applied } else { sent_notices.0.max(applied) };
            let pending = self.global().groups().get(&id).and_then(|group| group.notices(from));
            let sequence = group_state.report.as_ref().map_or(0, |report| report.sequence);
            let replica = self.quota_states.get_mut(&id).expect("the group exists");
            if !commands.is_empty() {
                replica.sent_report = (sequence, now_ms);
            }
            if let Some(pending) = pending.filter(|pending| !pending.notices.is_empty()) {
                let since_ms = if from == applied { now_ms } else { replica.sent_notices.1 };
                replica.sent_notices = (from + pending.notices.len() as u64, since_ms);
                self.propose(0, id, RegionCommand::ApplyNotices(pending).into());
            } else if is_due {
                self.apply(id, &RegionCommand::ApplyNotices(Notices::none(applied)).into());
            }
            for command in commands {
                self.propose(region, GLOBAL, command.into());
            }
        }
    }

    /// The periodic work of all leaders.
    pub(super) fn run_leaders(&mut self) {
        let registered = self.nodes.iter().enumerate().filter(|(_, node)| node.life != Life::Forgotten);
        let facts = registered.map(|(index, node)| NodeFacts {
            id: NodeId(index as u64),
            region: REGION_NAMES[node.region],
            state: match node.life {
                _ if node.is_leaving => NodeState::Ineligible,
                Life::Running if !self.is_cut[node.region] => NodeState::Ready,
                Life::Running | Life::Stopping { .. } | Life::Down | Life::Forgotten => NodeState::Away,
            },
            wants_no_group: !self.plan.has_groups,
        });
        let facts: Vec<_> = facts.collect();
        let regions = facts.iter().map(|node| (node.id, node.region.to_owned())).collect();
        self.quota_states.entry(GLOBAL).and_modify(|global| global.quota_state.set_node_regions(regions));
        for command in self.global().plan_groups(&facts) {
            self.apply(GLOBAL, &command.into());
        }
        self.apply(GLOBAL, &Command::Tick);
        let live = self.global().groups().iter().filter(|(_, group)| group.phase != Phase::Lost);
        let new = live
            .filter(|(id, _)| !self.quota_states.contains_key(id))
            .map(|(id, group)| (*id, group.region.clone()));
        for (id, region) in new.collect::<Vec<_>>() {
            let region = region.parse().expect("a region is named by its index");
            let voters = self.running_in(region).take(VOTERS).collect();
            self.quota_states.insert(id, Replica::new(region, voters));
            self.commit(id, &RegionCommand::ApplyNotices(Notices::none(0)).into(), self.true_time());
        }
        self.groups().into_iter().for_each(|id| self.run_group_leader(id));
    }

    fn run_group_leader(&mut self, id: SessionId) {
        let region = self.quota_states[&id].region;
        if self.global().is_group_ended(id) && !self.is_cut[region] {
            return self.remove_group(id);
        }
        let Some(at) = self.leader_time(id) else { return };
        self.apply(id, &Command::Tick);
        let Replica { quota_state, voters, .. } = &self.quota_states[&id];
        let is_forgotten = |node: NodeId| {
            (0..).zip(&self.nodes).any(|(id, own)| id == node.0 && own.life == Life::Forgotten)
        };
        let forgotten = quota_state.nodes_to_forget(is_forgotten);
        let is_ahead = quota_state.is_ahead_of(at);
        let gone = voters.iter().position(|voter| self.nodes[*voter].life != Life::Running);
        let spare = self.running_in(region).find(|node| !voters.contains(node));
        if let Some((gone, spare)) = gone.zip(spare) {
            self.quota_states.entry(id).and_modify(|replica| replica.voters[gone] = spare);
        }
        for node in forgotten {
            self.apply(id, &Command::ForgetNode { node });
        }
        if is_ahead && self.version == Version::Current {
            self.propose(region, GLOBAL, RegionCommand::Close { group: id }.into());
        }
    }

    /// Removes the quota state of a group that has ended. A surviving voter first submits its rows.
    fn remove_group(&mut self, id: SessionId) {
        let Replica { quota_state, voters, .. } = &self.quota_states[&id];
        let reports = self.global().ended_group(id).map(|ended| ended.reports);
        let rows = reports
            .and_then(|reports| quota_state.group_state()?.unreported_rows(reports))
            .unwrap_or_default();
        let survivor =
            voters.iter().find(|voter| self.nodes[**voter].is_up()).map(|voter| NodeId(*voter as u64));
        let sessions = quota_state.last_sequences();
        if let Some(by) = survivor.filter(|_| reports.is_some()) {
            self.apply(GLOBAL, &RegionCommand::ListSessions { group: id, by, sessions }.into());
            let recover = RegionCommand::RecoverRows { group: id, source: None, part: 0, rows }.into();
            for _retried in 0..2 {
                self.apply(GLOBAL, &recover);
            }
        } else if survivor.is_none() {
            self.truth.reported -= rows.iter().map(|(_, row)| row.requests).sum::<u64>(); // No copy is left.
        }
        self.quota_states.remove(&id);
    }
}
