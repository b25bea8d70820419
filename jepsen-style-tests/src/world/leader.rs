//! The leader of a log: it collects batches, proposes and commits commands, and sends the responses. Also simulates
//! leader changes. A log is a simulated Raft log with its quota state: the global one, or a regional group's.

use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::{Applied, LeaseNotification, Outcome};
use tollgate_ratelimit::quota_state::regions::{PAIR_VOTERS, RegionCommand};
use tollgate_ratelimit::time::Timestamp;

use super::World;
use super::account::AccountRun;
use super::event::{Event, LeaderMessage, LogEvent};
use super::log::{Entry, GLOBAL, Log, LogId, Proposal};
use super::observation::Observation;
use crate::properties::{self, Violation};

impl World {
    /// The clock of a log's leader, or `None` if the log has no leader. A regional group has one while two of its
    /// voters are available, and the first of them leads. A sealed pair needs only one.
    pub fn leader_time(&self, id: LogId) -> Option<Timestamp> {
        let log = self.logs.get(&id)?;
        if log.is_electing {
            return None;
        }
        if id == GLOBAL {
            let Timestamp(true_ms) = self.true_time();
            return Some(Timestamp(true_ms.saturating_add_signed(log.skew_ms)));
        }

        let mut available = log.voters.iter().filter(|voter| self.is_available(**voter));
        let leader = available.next()?;
        let is_split = log.pair.is_split && log.voters.len() == PAIR_VOTERS;
        let has_quorum = log.pair.is_sealed || (available.next().is_some() && !is_split);
        has_quorum.then(|| self.cluster_time(*leader))
    }

    pub(super) fn log_mut(&mut self, id: LogId) -> &mut Log {
        self.logs.get_mut(&id).expect("events of a removed log are dropped")
    }

    /// The global leader's periodic work on time, absent nodes, budgets and jobs.
    pub(super) fn tick_global_leader(&mut self) {
        if self.leader_time(GLOBAL).is_none() {
            return;
        }
        self.propose(GLOBAL, Command::Tick);
        self.write_off_absent(GLOBAL);
        self.retire_removed_budgets();
        self.extend_calendars();
        self.settle_jobs();
    }

    /// Handles a command that has reached a leader. `sender` awaits the response. A batch, which is a wallet's usage
    /// reports and lease requests, is collected with others. Any other command is proposed at once.
    pub(super) fn receive_at_leader(&mut self, id: LogId, command: Command, sender: Option<AccountRun>) {
        let Some(now) = self.leader_time(id) else { return };
        let Some(sender) = sender else { return self.propose(id, command) };
        // The message is lost if its sender was cut off while it was in transit.
        if self.is_cut_off(self.accounts[sender.account].node) {
            return;
        }
        let Command::Batches(batches) = command else {
            return self.propose_for(id, command, vec![sender]);
        };

        let log = self.log_mut(id);
        // A regional group may renew leases only for a limited time after it last heard from the global quota state.
        // After that, it drops batches without a response.
        if log.quota_state.borrower().is_some_and(|group| group.is_grant_permit_expired(now)) {
            return;
        }
        let is_first = log.inbox.is_empty();
        log.inbox.extend(batches.into_iter().map(|batch| (sender, batch)));

        let interval_ms = self.config.commit.batch_interval_ms;
        if interval_ms == 0 {
            self.propose_batches(id);
        } else if is_first {
            let at_ms = (self.now_ms + 1).next_multiple_of(interval_ms);
            self.events.push(at_ms, Event::Log(id, LogEvent::ProposeBatches));
        }
    }

    /// Proposes all received batches as one command.
    pub(super) fn propose_batches(&mut self, id: LogId) {
        let inbox = std::mem::take(&mut self.log_mut(id).inbox);
        if !inbox.is_empty() {
            let (senders, batches) = inbox.into_iter().unzip();
            self.propose_for(id, Command::Batches(batches), senders);
        }
    }

    /// Proposes a command whose outcome nobody awaits. Without a leader the command is lost.
    pub(super) fn propose(&mut self, id: LogId, command: Command) {
        self.propose_for(id, command, Vec::new());
    }

    /// Proposes a command. `senders` get the responses.
    fn propose_for(&mut self, id: LogId, command: Command, senders: Vec<AccountRun>) {
        self.propose_entry(id, Entry { preceding: None, command }, senders);
    }

    /// Proposes an entry and schedules its commit. `senders` get the responses.
    pub(super) fn propose_entry(&mut self, id: LogId, entry: Entry, senders: Vec<AccountRun>) {
        let Some(timestamp) = self.leader_time(id) else { return };
        let commit = self.config.commit;
        let quorum_ms = if id == GLOBAL { commit.global_ms } else { commit.group_ms };
        let earliest_ms = self.now_ms + quorum_ms + commit.jitter.draw_ms(&mut self.rng);

        let &Proposal { number, commits_at_ms, .. } =
            self.log_mut(id).propose(entry, senders, timestamp, earliest_ms);
        self.events.push(commits_at_ms, Event::Log(id, LogEvent::Commit(number)));
    }

    /// Commits and applies a proposal, and sends the responses.
    pub(super) fn commit(&mut self, id: LogId, number: u64) -> Result<(), Violation> {
        let Some(Proposal { entry, timestamp, senders, .. }) = self.log_mut(id).take_committed(number) else {
            return Ok(());
        };
        let Applied { outcome, notifications } = self.apply_entry(id, &entry, timestamp)?;
        let command = entry.command;

        for (sender, response) in senders.into_iter().zip(responses(&command, &outcome)) {
            self.send_to_account(sender, response);
        }
        self.notify(id, notifications);
        self.observations.push(Observation::Applied { log: id, command, outcome });
        Ok(())
    }

    /// Sends each notification to the account that holds its session.
    fn notify(&mut self, id: LogId, notifications: Vec<LeaseNotification>) {
        for notification in notifications {
            if let Some(&account) = self.logs[&id].holders.get(&notification.session) {
                self.send_to_account(self.account_run(account), LeaderMessage::Notification(notification));
            }
        }
    }

    /// Applies a command at the true time, without a proposal and without responses.
    pub(super) fn apply_now(&mut self, id: LogId, command: &Command) -> Result<(), Violation> {
        let applied = self.apply(id, command, self.true_time())?;
        self.notify(id, applied.notifications);
        Ok(())
    }

    /// Applies an entry's commands in order. Returns the outcome of the last, and the notifications of all.
    fn apply_entry(&mut self, id: LogId, entry: &Entry, timestamp: Timestamp) -> Result<Applied, Violation> {
        let mut notifications = Vec::new();
        if let Some(preceding) = &entry.preceding {
            notifications = self.apply(id, preceding, timestamp)?.notifications;
        }
        let applied = self.apply(id, &entry.command, timestamp)?;
        notifications.extend(applied.notifications);
        Ok(Applied { outcome: applied.outcome, notifications })
    }

    /// Applies a command to the replicas, updates the ground truth and checks the properties.
    fn apply(&mut self, id: LogId, command: &Command, timestamp: Timestamp) -> Result<Applied, Violation> {
        let before = properties::before_command(&self.logs[&id].quota_state, command, timestamp);
        if let Command::ReturnForfeits { budget } = command {
            self.observe_return_of_forfeits(*budget);
        }
        let applied = self.log_mut(id).apply(command, timestamp);
        self.trace(|| super::trace::applied(id, command, &applied.outcome));
        self.observe(id, command, &applied.outcome);
        if let (Command::Region(region_command), Outcome::Done) = (command, &applied.outcome)
            && let RegionCommand::Seal { group, by } = **region_command
        {
            self.observe_seal(group, by)?;
        }
        properties::after_command(self, id, &before, command, &applied.outcome)?;
        Ok(applied)
    }

    /// Removes a leader. The proposals that survive in the next leader's log are committed without responses. The next
    /// leader is elected after `gap_ms`, and its clock is off by `skew_ms`.
    pub(super) fn depose(&mut self, id: LogId, gap_ms: u64, skew_ms: i64) -> Result<(), Violation> {
        let Some(log) = self.logs.get_mut(&id) else { return Ok(()) };
        let surviving = log.depose(&mut self.rng);
        self.stats.leaders += 1;
        self.trace(|| format!("no leader for {gap_ms} ms; {} proposals survive", surviving.len()));

        for proposal in surviving {
            self.apply_entry(id, &proposal.entry, proposal.timestamp)?;
        }
        // Half of the time, the follower's replica becomes the leader's.
        if self.rng.chance(1, 2) {
            self.log_mut(id).swap_replicas();
        }
        self.events.push(self.now_ms + gap_ms, Event::Log(id, LogEvent::Elected { skew_ms }));
        Ok(())
    }

    /// Ends the election that `depose` began.
    pub(super) fn elect(&mut self, id: LogId, skew_ms: i64) {
        self.trace(|| format!("leader elected, clock offset {skew_ms} ms"));
        let log = self.log_mut(id);
        log.is_electing = false;
        log.skew_ms = skew_ms;
    }
}

/// The messages for the senders of a command, in their order.
fn responses(command: &Command, outcome: &Outcome) -> Vec<LeaderMessage> {
    match (command, outcome) {
        (_, Outcome::Answers(responses)) => responses.iter().cloned().map(LeaderMessage::Response).collect(),
        (Command::OpenSession { incarnation, .. }, _) => {
            vec![LeaderMessage::Opened { incarnation: *incarnation, outcome: Box::new(outcome.clone()) }]
        }
        (Command::CloseSession { session }, _) => vec![LeaderMessage::Closed(*session)],
        _ => Vec::new(),
    }
}
