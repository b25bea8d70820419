//! The lifecycle of a process: it starts, opens a session, settles earlier sessions, and eventually leaves or dies.

use std::collections::VecDeque;

use tollgate_ratelimit::journal::{LastBatch, Record, settle_previous_session};
use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::quota_state::outcome::{Outcome, Rejected, UnfinishedSession};
use tollgate_ratelimit::wallet::{Settings, Wallet};

use super::node::{ProcessState, Recovery, Serving};
use super::plan::Downtime;
use super::world::{Event, NodeMessage, World};

/// The interval at which unanswered messages are resent.
pub(super) const RETRY_MS: u64 = 400;

/// How a process dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Death {
    /// The process is killed, and its files survive.
    Killed,
    /// The machine loses power, and unflushed data may be lost.
    PowerLost,
}

impl World {
    /// Starts a process, which requests a session.
    pub(super) fn start(&mut self, node: usize) {
        if matches!(self.nodes[node].process, ProcessState::Down) {
            self.nodes[node].process = ProcessState::Opening;
            self.nodes[node].incarnation += 1;
            self.send_open(node);
        }
    }

    pub(super) fn send_open(&mut self, node: usize) {
        let process = (node, self.nodes[node].run);
        let incarnation = self.nodes[node].incarnation;
        self.send(node, || Event::ToLeader(process, NodeMessage::Open(incarnation)));
    }

    /// Handles the response to `OpenSession`.
    pub(super) fn on_opened(&mut self, node: usize, outcome: Outcome) {
        let Outcome::SessionOpened { session, earlier } = outcome else {
            self.on_open_rejected(node, &outcome);
            return;
        };
        let terms = self.terms();
        let host = &mut self.nodes[node];
        match &host.process {
            ProcessState::Opening => {
                let opened = host.opened_record(session);
                host.disk.flush(); // Earlier journals must be durable before they are reported.
                host.disk.open(opened);
                let wallet = Wallet::new(session, Settings::default());
                host.process =
                    ProcessState::Serving(Serving { session, wallet, is_draining: false, lost: None });
                host.terms = terms;
                self.plan_recoveries(node, &earlier);
                self.log(|| format!("node {node} serves as session {}", session.0));
            }
            ProcessState::Serving(Serving { lost: Some(last), .. }) => {
                let last = *last;
                self.resume(node, session, last);
                self.plan_recoveries(node, &earlier);
            }
            // The node repeated the request because a recovery batch got an unexpected response.
            ProcessState::Serving(serving) if serving.session == session && host.recoveries.is_empty() => {
                self.plan_recoveries(node, &earlier);
            }
            ProcessState::Serving(_) | ProcessState::Down | ProcessState::Closing(_) => {}
        }
    }

    /// If the quota state closed the new session before the process learned that it was open, retries with a new
    /// incarnation.
    fn on_open_rejected(&mut self, node: usize, outcome: &Outcome) {
        let is_old = matches!(outcome, Outcome::Rejected(Rejected::OldIncarnation { .. }));
        let host = &mut self.nodes[node];
        match &host.process {
            ProcessState::Opening if is_old => {
                host.reset_process(&mut self.rng);
                self.start(node);
            }
            ProcessState::Serving(Serving { lost: Some(_), .. }) if is_old => host.incarnation += 1,
            ProcessState::Opening
            | ProcessState::Serving(_)
            | ProcessState::Down
            | ProcessState::Closing(_) => {}
        }
    }

    /// Handles a session that the quota state has closed. The process either opens a new session or is killed and restarted.
    pub(super) fn lose_session(&mut self, node: usize) {
        let host = &mut self.nodes[node];
        let ProcessState::Serving(serving) = &mut host.process else { return };
        if serving.lost.is_some() {
            return;
        }
        let last = if host.send_count == 1 { LastBatch::Refused } else { LastBatch::Unknown };
        serving.lost = Some(last);
        let session = serving.session;
        let flight = host.in_flight.take();
        if let (LastBatch::Unknown, Some(batch)) = (last, flight) {
            self.truth.abandon_batch(batch);
        }
        if self.rng.chance(1, 4) {
            self.die(node, Death::Killed, Downtime::For(10));
            return;
        }
        self.log(|| format!("node {node} lost session {}, last batch {last:?}", session.0));
        self.nodes[node].incarnation += 1;
        self.send_open(node);
    }

    fn resume(&mut self, node: usize, session: SessionId, last: LastBatch) {
        let host = &mut self.nodes[node];
        let opened = host.opened_record(session);
        host.disk.flush();
        host.disk.resume(opened, last);
        host.last_sequence = 0;
        host.send_count = 0;
        host.in_flight = None;
        let now = host.clock(self.now_ms);
        let ProcessState::Serving(serving) = &mut host.process else { return };
        let old = std::mem::replace(&mut serving.session, session);
        serving.lost = None;
        serving.wallet.resume(session, now);
        self.truth.resume_as(old, session);
        self.stats.resumed += 1;
        self.log(|| format!("node {node} resumes as session {}", session.0));
    }

    fn plan_recoveries(&mut self, node: usize, earlier: &[UnfinishedSession]) {
        let host = &self.nodes[node];
        let mut recoveries = VecDeque::new();
        for unfinished in earlier {
            let replayed = host.disk.read(unfinished.session, host.boot());
            if replayed.as_ref().is_none_or(|replayed| !replayed.complete) {
                self.truth.lost.insert(unfinished.session);
            }
            let (batches, ending) = settle_previous_session(unfinished, replayed.as_ref())
                .expect("the journal is this session's");
            recoveries.push_back(Recovery { session: ending.session, batches: batches.into(), retry_at: 0 });
        }
        self.nodes[node].recoveries = recoveries;
    }

    /// Sends the next message that settles an earlier session.
    pub(super) fn recover(&mut self, node: usize) {
        let now_ms = self.now_ms;
        let process = (node, self.nodes[node].run);
        let Some(recovery) = self.nodes[node].recoveries.front_mut() else { return };
        if now_ms < recovery.retry_at {
            return;
        }
        recovery.retry_at = now_ms + RETRY_MS;
        let message = match recovery.batches.front() {
            Some(batch) => NodeMessage::Batch(batch.clone()),
            None => NodeMessage::Close(recovery.session),
        };
        self.send(node, || Event::ToLeader(process, message.clone()));
    }

    /// Handles the response to `CloseSession`.
    pub(super) fn on_closed(&mut self, node: usize, session: SessionId) {
        let host = &mut self.nodes[node];
        if host.recoveries.front().is_some_and(|recovery| recovery.session == session) {
            host.recoveries.pop_front();
            host.disk.remove(session);
        }
        if matches!(host.process, ProcessState::Closing(closing) if closing == session) {
            host.disk.remove(session);
            host.reset_process(&mut self.rng);
            if !self.healed {
                let restart_ms = self.rng.between(50, 5_000);
                self.queue.push(self.now_ms + restart_ms, Event::Start(node));
            }
            self.log(|| format!("node {node} left"));
        }
    }

    /// Starts closing the session once a draining node has returned all its leases.
    pub(super) fn leave_if_drained(&mut self, node: usize) {
        let host = &mut self.nodes[node];
        let Some(serving) = host.serving() else { return };
        let session = serving.session;
        let is_idle = serving.lost.is_none()
            && host.recoveries.is_empty()
            && host.running.is_empty()
            && host.settling.is_empty();
        if serving.is_draining && serving.wallet.drained() && is_idle {
            host.disk.append(&Record::Clean);
            host.disk.flush();
            host.process = ProcessState::Closing(session);
            self.truth.abandon_unleased(session);
        }
    }

    /// Kills a process, which loses everything in its memory.
    pub(super) fn die(&mut self, node: usize, cause: Death, down: Downtime) {
        if !matches!(self.nodes[node].process, ProcessState::Down) {
            self.stats.deaths += 1;
            self.log(|| format!("node {node} dies: {cause:?}, down {down:?}"));
            if let Some(session) = self.nodes[node].serving().map(|serving| serving.session) {
                self.spend_open_reservations(node);
                if cause == Death::Killed {
                    self.truth.truncate_journal(session, usize::MAX);
                    self.truth.abandon_unleased(session);
                }
            }
            self.nodes[node].reset_process(&mut self.rng);
            if let Downtime::For(down_ms) = down {
                self.queue.push(self.now_ms + down_ms, Event::Start(node));
            }
        }
        if cause == Death::PowerLost {
            let host = &mut self.nodes[node];
            host.boots += 1;
            let rng = &mut self.rng;
            for (session, kept) in host.disk.lose_power(rng) {
                self.truth.truncate_journal(session, kept);
                self.truth.abandon_unleased(session);
                self.truth.lost.insert(session);
            }
        }
    }
}
