//! The leader: collects batches, proposes and commits them, and sends the responses. Also simulates leader changes.

use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::{Applied, Outcome};
use tollgate_ratelimit::time::Timestamp;

use super::cluster::{ProcessId, Proposal};
use super::world::{Event, LeaderMessage, NodeMessage, World};
use crate::properties::{self, Violation, spend_survives_limit_change};

impl World {
    /// Handles a message from a node.
    pub(super) fn leader_receive(&mut self, process: ProcessId, message: NodeMessage) {
        if !self.cluster.has_leader || self.nodes[process.0].cut_off_until > self.now_ms {
            return;
        }
        match message {
            NodeMessage::Batch(batch) => {
                if self.cluster.inbox.is_empty() {
                    let delay_ms = self.rng.between(1, 5);
                    self.queue.push(self.now_ms + delay_ms, Event::Propose);
                }
                self.cluster.inbox.push((process, batch));
            }
            NodeMessage::Open(incarnation) => {
                let node = self.nodes[process.0].id;
                self.propose(Command::OpenSession { node, incarnation }, vec![process]);
            }
            NodeMessage::Close(session) => self.propose(Command::CloseSession { session }, vec![process]),
        }
    }

    /// Proposes all received batches as one command.
    pub(super) fn propose_inbox(&mut self) {
        if self.cluster.inbox.is_empty() {
            return;
        }
        let (senders, batches) = std::mem::take(&mut self.cluster.inbox).into_iter().unzip();
        self.propose(Command::Batches(batches), senders);
    }

    /// Proposes a command and schedules its commit.
    pub(super) fn propose(&mut self, command: Command, senders: Vec<ProcessId>) {
        let latency_ms = 1 + self.rng.delay_ms(self.plan.config.commit_ms);
        let (number, at_ms) = self.cluster.propose(command, senders, self.now_ms, latency_ms);
        self.queue.push(at_ms, Event::Commit(number));
    }

    /// Commits and applies a proposal, and sends the responses.
    pub(super) fn commit(&mut self, number: u64) -> Result<(), Violation> {
        let Some(Proposal { command, timestamp, senders, .. }) = self.cluster.committed(number) else {
            return Ok(());
        };
        let opened = if let Command::OpenSession { incarnation, .. } = &command { *incarnation } else { 0 };
        let closed = if let Command::CloseSession { session } = &command { Some(*session) } else { None };
        let Applied { outcome, notifications } = self.apply(command, timestamp)?;
        if let Outcome::Answers(responses) = outcome {
            for (process, response) in senders.into_iter().zip(responses) {
                self.send(process.0, || Event::ToNode(process, LeaderMessage::Response(response.clone())));
            }
        } else {
            let message = closed.map_or(LeaderMessage::Opened(opened, outcome), LeaderMessage::Closed);
            for process in senders {
                self.send(process.0, || Event::ToNode(process, message.clone()));
            }
        }
        for notification in notifications {
            let Some(node) = self.holders.get(&notification.session).copied() else { continue };
            let process = (node, self.nodes[node].run);
            self.send(node, || Event::ToNode(process, LeaderMessage::Notification(notification)));
        }
        Ok(())
    }

    /// Applies a command to the replicas and checks the properties.
    pub(super) fn apply(&mut self, command: Command, timestamp: Timestamp) -> Result<Applied, Violation> {
        let before = self.cluster.quota_state.now();
        let resized = spend_survives_limit_change::affected(&command, timestamp, &self.cluster.quota_state);
        let applied = self.cluster.quota_state.apply(&command, timestamp);
        self.log(|| super::trace::applied(&command, &applied.outcome));
        self.observe(&command, &applied.outcome);
        properties::after_command(before, &command, &applied, self)?;
        spend_survives_limit_change::check(&resized, &self.truth, &self.cluster.quota_state)?;
        self.cluster.replicate(command, timestamp);
        Ok(applied)
    }

    /// Removes the leader. The proposals that survive in the next leader's log are committed without responses.
    pub(super) fn depose(&mut self, gap_ms: u64, skew_ms: i64) -> Result<(), Violation> {
        let surviving = self.cluster.depose(&mut self.rng);
        self.stats.leaders += 1;
        self.log(|| format!("no leader for {gap_ms} ms; {} proposals survive", surviving.len()));
        for proposal in surviving {
            self.apply(proposal.command, proposal.timestamp)?;
        }
        if self.rng.chance(1, 2) {
            self.cluster.swap_replicas();
        }
        self.queue.push(self.now_ms + gap_ms, Event::Elected(skew_ms));
        Ok(())
    }
}
