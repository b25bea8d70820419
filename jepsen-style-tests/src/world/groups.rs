//! Regional groups. The real code decides when a group is created and closed. This file carries those decisions out,
//! and forwards each group's reports and notices. A report goes from a group to the global quota state, with the
//! group's usage. Notices are the numbered messages in the other direction. Each group has a simulated Raft log, whose
//! `LogId` is also the group's id.

use tollgate_ratelimit::Command;
use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::quota_state::regions::{
    Borrower, NodeFacts, NodeState, Notices, Phase, RegionCommand, Report, VOTERS,
};

use super::World;
use super::config::Version;
use super::event::{Event, LogEvent};
use super::log::{Entry, GLOBAL, Log, LogId};
use super::network::Endpoint;
use super::node::{Life, Node};
use crate::properties::Violation;

/// A report or notice is sent again if nothing came of it within this time.
const RESEND_MS: u64 = 2_000;

/// What a group's leader has forwarded.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RelayProgress {
    /// The sequence number of the last report that was sent.
    report_sequence: u64,
    /// The sequence number of the oldest unapplied report, and since when it has been waited for.
    oldest_report: u64,
    oldest_report_since_ms: u64,
    /// The number of notices that were sent.
    notices_sent: u64,
    /// When the oldest notice that is not applied yet was sent.
    notices_sent_ms: u64,
}

impl World {
    /// The logs of all regional groups.
    pub fn group_ids(&self) -> Vec<LogId> {
        self.logs.keys().copied().filter(|id| *id != GLOBAL).collect()
    }

    /// The group of a region, if it has one that is open.
    pub fn open_group(&self, region: usize) -> Option<LogId> {
        let is_open = |id| self.global().groups().get(id).is_some_and(|group| group.phase == Phase::Open);
        let (id, _) = self.logs.iter().find(|(id, log)| log.region == region && is_open(*id))?;
        Some(*id)
    }

    /// The periodic work of the global leader on groups, and of each group's leader.
    pub(super) fn tick_groups(&mut self) -> Result<(), Violation> {
        self.plan_groups();
        self.create_group_logs()?;

        for id in self.group_ids() {
            let hears_global = self.latency_ms(Endpoint::Leader(id), Endpoint::Leader(GLOBAL)).is_some();
            if self.global().is_group_ended(id) && hears_global {
                self.remove_group(id)?;
            } else {
                self.tick_pair(id);
                self.tick_group_leader(id);
            }
        }
        Ok(())
    }

    /// Proposes the commands that give each region the group that it should have.
    fn plan_groups(&mut self) {
        let region_names: Vec<String> = self.nodes.iter().map(|node| node.region.to_string()).collect();
        let registered = (0..self.nodes.len()).filter(|node| self.nodes[*node].is_registered());
        let facts: Vec<NodeFacts<'_>> = registered
            .map(|node| NodeFacts {
                id: self.nodes[node].id,
                region: &region_names[node],
                state: self.state_as_voter(node),
                wants_no_group: !self.allows_groups || self.config.groups.is_none(),
            })
            .collect();

        let node_regions = facts.iter().map(|node| (node.id, node.region.to_owned())).collect();
        self.log_mut(GLOBAL).set_node_regions(node_regions);
        for command in self.global().plan_groups(&facts) {
            self.propose(GLOBAL, command.into());
        }
    }

    /// Whether a node could vote in its region's group now (`Ready`), later (`Away`), or never (`Ineligible`).
    fn state_as_voter(&self, node: usize) -> NodeState {
        if self.nodes[node].is_leaving {
            NodeState::Ineligible
        } else if self.nodes[node].life == Life::Running && self.reaches_global(node) {
            NodeState::Ready
        } else {
            NodeState::Away
        }
    }

    /// Starts a log for each group that the global quota state has created.
    fn create_group_logs(&mut self) -> Result<(), Violation> {
        let mut created = Vec::new();
        for (id, group) in self.global().groups() {
            if group.phase != Phase::Lost && !self.logs.contains_key(id) {
                let region: usize = group.region.parse().expect("a region is named by its index");
                created.push((*id, region));
            }
        }

        for (id, region) in created {
            let voters = self.running_in(region).take(VOTERS).collect();
            self.logs.insert(id, Log::new(region, voters, &self.config));
            self.truth.had_groups = true;
            // The first list of notices, although empty, turns the new quota state into a regional one.
            self.apply_now(id, &RegionCommand::ApplyNotices(Notices::none(0)).into())?;
        }
        Ok(())
    }

    /// The periodic work of a group's leader: advances the group's time, gives up the sessions of forgotten nodes, asks
    /// to close the group if its time is wrong, and replaces a voter if necessary.
    fn tick_group_leader(&mut self, id: LogId) {
        let Some(now) = self.leader_time(id) else { return };
        self.propose(id, Command::Tick);
        self.write_off_absent(id);

        let quota_state = &self.logs[&id].quota_state;
        let is_forgotten = |node: NodeId| self.node_by_id(node).life == Life::Forgotten;
        let forgotten = quota_state.nodes_to_forget(is_forgotten);
        let is_ahead = quota_state.is_ahead_of(now);
        for node in forgotten {
            self.propose(id, Command::ForgetNode { node });
        }
        // The group's time is ahead of its leader's clock, as after a leader with a wrong clock. Time cannot run
        // backwards in a quota state, so the group asks to be closed.
        if is_ahead && self.config.version == Version::Current {
            self.send_command(Endpoint::Leader(id), GLOBAL, RegionCommand::Close { group: id }.into());
        }

        self.replace_voter(id);
    }

    /// If the region has a spare node, adds it as a missing voter, or in place of one that does not run.
    fn replace_voter(&mut self, id: LogId) {
        let Log { region, voters, pair, .. } = &self.logs[&id];
        let gone = voters.iter().position(|voter| self.nodes[*voter].life != Life::Running);
        let spare = self.running_in(*region).find(|node| !voters.contains(node));
        let Some(spare) = spare.filter(|_| !pair.is_sealed) else { return };
        if let Some(gone) = gone {
            self.log_mut(id).voters[gone] = spare;
        } else if voters.len() < VOTERS {
            self.log_mut(id).voters.push(spare);
        }
    }

    /// Removes the log of a group that has ended, and closes the nodes' accounts with it. A surviving voter first
    /// submits the rows that the group never reported. Without a survivor, those rows are lost.
    fn remove_group(&mut self, id: LogId) -> Result<(), Violation> {
        let Log { quota_state, voters, .. } = &self.logs[&id];
        // `None` if the global quota state expects no more rows from this group.
        let ended = self.global().ended_group(id);
        let rows = match (ended, quota_state.borrower()) {
            (Some(ended), Some(group)) => group.unreported_rows(ended.reports).unwrap_or_default(),
            _ => Vec::new(),
        };
        let survivor = voters.iter().map(|voter| &self.nodes[*voter]).find(|voter| voter.is_up());
        let has_closed = quota_state.borrower().is_some_and(Borrower::has_closed);

        match survivor {
            Some(&Node { id: by, .. }) if ended.is_some() => {
                let sessions = quota_state.last_sequences();
                self.apply_now(GLOBAL, &RegionCommand::ListSessions { group: id, by, sessions }.into())?;
                // `source: None` means that the rows come from the group's log, and they all go into part 0. The
                // command is applied twice: the second copy is a retry, which must change nothing.
                let recover = RegionCommand::RecoverRows { group: id, source: None, chunk: 0, rows }.into();
                self.apply_now(GLOBAL, &recover)?;
                self.apply_now(GLOBAL, &recover)?;
            }
            // A voter has survived, but there are no rows to recover.
            Some(_) => {}
            None => self.truth.lose_rows(rows),
        }

        let log = self.logs.remove(&id).expect("the group exists");
        // The group ended without an orderly close, so its sessions can never report again.
        if !has_closed {
            self.truth.lose_group(id, log.holders.keys().copied());
        }
        for account in 0..self.accounts.len() {
            if self.accounts[account].log == id {
                self.abandon_account(account);
            }
        }
        Ok(())
    }

    /// Forwards reports and notices, as the leader of each group does.
    pub(super) fn relay(&mut self) {
        let Some(groups) = self.config.groups else { return };
        for id in self.group_ids() {
            if self.leader_time(id).is_some() {
                self.forward_notices(id);
                self.forward_report(id);
            }
        }
        self.events.push(self.now_ms + groups.relay_interval_ms, Event::Relay);
    }

    /// Sends a group the notices that it lacks. If there are none, lets the group draft a report when one is due.
    fn forward_notices(&mut self, id: LogId) {
        let now_ms = self.now_ms;
        let Some(now) = self.leader_time(id) else { return };
        let Log { quota_state, relay, .. } = &self.logs[&id];
        let group = quota_state.borrower().expect("a group's quota state is regional");
        let applied = group.notices_applied;
        let is_overdue = now_ms >= relay.notices_sent_ms + RESEND_MS;
        // Normally, continue after the notices that were sent. If those went unanswered, start again after the last one
        // that the group has applied.
        let first = if is_overdue { applied } else { relay.notices_sent.max(applied) };

        let pending = self.global().groups().get(&id).and_then(|group| group.notices(first));
        if let Some(pending) = pending
            && !pending.notices.is_empty()
        {
            let relay = &mut self.log_mut(id).relay;
            relay.notices_sent = first + pending.notices.len() as u64;
            // The resend timer belongs to the oldest unapplied notice, so later notices do not restart it.
            if first == applied {
                relay.notices_sent_ms = now_ms;
            }
            self.send_command(Endpoint::Leader(GLOBAL), id, RegionCommand::ApplyNotices(pending).into());
        } else if group.is_due(now.max(quota_state.now())) {
            // A group drafts its report when it applies notices, so an empty list triggers one.
            self.propose(id, RegionCommand::ApplyNotices(Notices::none(applied)).into());
        }
    }

    /// Whether a group's oldest unapplied report has gone unanswered. If so, its timer starts again. Follow-ups have no
    /// effect on that timer, or they would keep a lost report from being sent again.
    fn take_report_timeout(&mut self, id: LogId) -> bool {
        let now_ms = self.now_ms;
        let applied = self.global().groups().get(&id).map_or(0, |group| group.reports);
        let Log { quota_state, relay, .. } = self.log_mut(id);
        let group = quota_state.borrower().expect("a group's quota state is regional");
        let Some(oldest) = group.pending_reports().find(|report| report.sequence > applied) else {
            return false;
        };
        let is_new = oldest.sequence != relay.oldest_report;
        let is_overdue = !is_new && now_ms >= relay.oldest_report_since_ms + RESEND_MS;
        if is_new || is_overdue {
            relay.oldest_report = oldest.sequence;
            relay.oldest_report_since_ms = now_ms;
        }
        is_overdue
    }

    /// Sends a group's next report to the global quota state, or starts again with the oldest if it went unanswered.
    fn forward_report(&mut self, id: LogId) {
        let is_overdue = self.take_report_timeout(id);
        let log = &self.logs[&id];
        let group = log.quota_state.borrower().expect("a group's quota state is regional");
        let is_next = |report: &&Report| is_overdue || report.sequence > log.relay.report_sequence;
        let Some(report) = group.pending_reports().find(is_next) else { return };

        let sequence = report.sequence;
        let voters = log.voter_ids();
        let by = voters[0];
        let entry = Entry {
            // If the group has undone forfeits since its last report, a command for them precedes this one.
            preceding: log.quota_state.command_before_report(id, sequence).map(Command::from),
            command: group.report_command(id, voters, report).into(),
        };
        // A closed group also tells the global quota state the last batch that it applied of each session.
        let lists_sessions = group.has_closed() && self.config.version == Version::Current;
        let sessions = lists_sessions.then(|| log.quota_state.last_sequences());

        self.log_mut(id).relay.report_sequence = sequence;
        self.send(Endpoint::Leader(id), Endpoint::Leader(GLOBAL), Box::new(entry), |entry| {
            Event::Log(GLOBAL, LogEvent::ReceivedEntry(entry))
        });
        if let Some(sessions) = sessions {
            let command = RegionCommand::ListSessions { group: id, by, sessions };
            self.send_command(Endpoint::Leader(id), GLOBAL, command.into());
        }
    }
}
