//! The events in the world's queue, and the code that each one runs.
//!
//! A *log* is a simulated Raft log with its quota state: the global one, or a regional group's. An *account* is a
//! node's wallet and journal for one log. An `AccountRun` identifies an account from its opening until it is closed.

use tollgate_ratelimit::capacity::Report;
use tollgate_ratelimit::quota_state::command::{Command, SessionId};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, LeaseNotification, Outcome};

use super::World;
use super::account::AccountRun;
use super::action::Action;
use super::log::{Entry, LogId};
use super::node::Process;
use super::observation::Arrival;
use super::provider::ProviderResponse;
use crate::properties::Violation;

/// The interval at which leaders advance cluster time and do their other periodic work.
const TICK_MS: u64 = 500;
/// The interval at which followers apply some of their backlog.
const CATCH_UP_MS: u64 = 300;
/// The max number of commands that a follower applies each time.
const MAX_CATCH_UP: usize = 40;

/// A scheduled event.
pub(super) enum Event {
    /// Something that the scenario has scheduled.
    Action(Box<Action>),
    /// The node with this index starts, if it is down.
    Start(usize),
    /// The node with this index does its periodic work.
    PeriodicPoll(usize),
    /// An event in a node's process. It is dropped if that process has ended.
    Process(Process, ProcessEvent),
    /// An event of an account. It is dropped if the account has been closed since.
    Account(AccountRun, AccountEvent),
    /// An event at a log. It is dropped if the log's group has ended.
    Log(LogId, LogEvent),
    /// All leaders do their periodic work.
    Tick,
    /// The leaders of regional groups forward reports and notices.
    Relay,
    /// All followers apply some of their backlog.
    FollowersCatchUp,
}

/// An event in a node's process.
pub(super) enum ProcessEvent {
    /// A refused request tries again, or a request reaches its home.
    Retry(Box<Arrival>),
    /// The report of another node's capacity queue arrives.
    CapacityReport { from: usize, report: Box<Report> },
    /// A response of the provider ends.
    ProviderResponse(Box<ProviderResponse>),
}

/// An event of an account. A number identifies a request.
pub(super) enum AccountEvent {
    /// The wallet is polled early.
    UrgentPoll,
    /// A slow journal flush ends, so the batch that waited for it can be sent.
    Flushed,
    /// A message from the leader arrives.
    Message(LeaderMessage),
    /// A request extends its reservation.
    Extend(u64),
    /// A chunk of a streamed response arrives.
    Chunk(u64),
    /// A request ends, and its cost is spent in the wallet.
    End(u64),
    /// A request's cost is written to the journal.
    Settle(u64),
    /// A request's cost is added to the rows for the next batch.
    RecordRow(u64),
}

/// An event at a log.
pub(super) enum LogEvent {
    /// A command reaches the leader, if there is one. `sender` awaits the response.
    Received { command: Command, sender: Option<AccountRun> },
    /// A whole log entry reaches the leader, if there is one. Nobody awaits the response.
    ReceivedEntry(Box<Entry>),
    /// The leader proposes the batches that it has received.
    ProposeBatches,
    /// The proposal with this number is committed.
    Commit(u64),
    /// A new leader is elected, with this clock offset.
    Elected { skew_ms: i64 },
}

/// A message from a leader to a node.
#[derive(Clone, Debug)]
pub(super) enum LeaderMessage {
    /// The response to a batch.
    Response(BatchResponse),
    /// The response to `OpenSession`, with the incarnation that sent it.
    Opened { incarnation: u64, outcome: Box<Outcome> },
    /// The response to `CloseSession`.
    Closed(SessionId),
    /// A best-effort notification about a lease.
    Notification(LeaseNotification),
}

impl World {
    /// Processes one event, or postpones it while its node is suspended.
    pub(super) fn handle(&mut self, event: Event) -> Result<(), Violation> {
        if let Some(node) = self.node_of(&event)
            && self.nodes[node].suspended_until > self.now_ms
        {
            self.events.push(self.nodes[node].suspended_until, event);
            return Ok(());
        }

        self.events_handled += 1;
        match event {
            Event::Action(action) => self.execute(&action)?,
            Event::Start(node) => self.start(node),
            Event::PeriodicPoll(node) => {
                self.periodic_poll(node);
                self.events.push(self.now_ms + self.config.poll_interval_ms, Event::PeriodicPoll(node));
            }
            Event::Process(process, event) => self.handle_in_process(process, event),
            Event::Account(run, event) => self.handle_in_account(run, event),
            Event::Log(log, event) => self.handle_at_log(log, event)?,
            Event::Tick => {
                self.tick_global_leader();
                self.tick_groups()?;
                self.events.push(self.now_ms + TICK_MS, Event::Tick);
            }
            Event::Relay => self.relay(),
            Event::FollowersCatchUp => {
                for log in self.logs.values_mut() {
                    log.catch_up(self.rng.index(MAX_CATCH_UP));
                }
                self.events.push(self.now_ms + CATCH_UP_MS, Event::FollowersCatchUp);
            }
        }
        Ok(())
    }

    /// The node at which an event happens, if it happens at one.
    fn node_of(&self, event: &Event) -> Option<usize> {
        match event {
            Event::Start(node) | Event::PeriodicPoll(node) => Some(*node),
            Event::Process(process, _) => Some(process.node),
            Event::Account(run, _) => Some(self.accounts[run.account].node),
            Event::Action(action) => match &**action {
                Action::Request(request) => Some(request.node),
                Action::ProviderRequest(request) => Some(request.node),
                Action::Job(_) | Action::Bypass(_) | Action::Fault(_) => None,
            },
            Event::Log(..) | Event::Tick | Event::Relay | Event::FollowersCatchUp => None,
        }
    }

    fn execute(&mut self, action: &Action) -> Result<(), Violation> {
        // Once all faults have ended, the remaining requests and faults are dropped, so that the cluster comes to rest.
        if self.is_healed {
            return Ok(());
        }
        match *action {
            Action::Request(request) => self.receive_request(request),
            Action::Job(job) => self.start_job(job),
            Action::ProviderRequest(request) => self.receive_provider_request(request),
            Action::Bypass(demand) => self.bypass_gateway(demand),
            Action::Fault(fault) => self.inject(fault)?,
        }
        Ok(())
    }

    fn handle_in_process(&mut self, process: Process, event: ProcessEvent) {
        let node = process.node;
        if process != self.process(node) {
            return;
        }
        match event {
            ProcessEvent::Retry(arrival) => self.admit(*arrival),
            ProcessEvent::CapacityReport { from, report } => self.receive_report(node, from, *report),
            ProcessEvent::ProviderResponse(response) => self.end_provider_call(*response),
        }
    }

    fn handle_in_account(&mut self, run: AccountRun, event: AccountEvent) {
        let account = run.account;
        if run != self.account_run(account) {
            return;
        }
        match event {
            AccountEvent::UrgentPoll => {
                self.accounts[account].is_poll_scheduled = false;
                self.poll(account);
            }
            AccountEvent::Flushed => self.on_flushed(account),
            AccountEvent::Message(message) => self.receive_from_leader(account, message),
            AccountEvent::Extend(request) => self.extend(account, request),
            AccountEvent::Chunk(request) => self.receive_chunk(account, request),
            AccountEvent::End(request) => self.end(account, request),
            AccountEvent::Settle(request) => self.settle(account, request),
            AccountEvent::RecordRow(request) => self.record_row(account, request),
        }
    }

    fn handle_at_log(&mut self, log: LogId, event: LogEvent) -> Result<(), Violation> {
        if !self.logs.contains_key(&log) {
            return Ok(());
        }
        match event {
            LogEvent::Received { command, sender } => self.receive_at_leader(log, command, sender),
            LogEvent::ReceivedEntry(entry) => self.propose_entry(log, *entry, Vec::new()),
            LogEvent::ProposeBatches => self.propose_batches(log),
            LogEvent::Commit(number) => self.commit(log, number)?,
            LogEvent::Elected { skew_ms } => self.elect(log, skew_ms),
        }
        Ok(())
    }

    /// Schedules an event for the current run of an account.
    pub(super) fn schedule_in_account(&mut self, account: usize, at_ms: u64, event: AccountEvent) {
        self.events.push(at_ms, Event::Account(self.account_run(account), event));
    }
}
