//! The sessions of an account: it opens one, settles earlier ones from their journals, replaces one that the quota
//! state has closed, and eventually drains and closes its own.
//!
//! An account is a node's wallet and journal for one log. Its incarnation is a counter that increases with each session
//! that it requests, which lets the quota state tell a new request from a repeated one.
//!
//! A *recovery* is the settlement of one earlier session. A session is *lost* if the quota state has closed it while
//! the account was still using it. The account then keeps serving with `Serving::lost` set, and *resumes* once it has a
//! new session.

use std::collections::VecDeque;

use tollgate_ratelimit::journal::{LastBatch, Opened, Record, settle_previous_session};
use tollgate_ratelimit::quota_state::command::{Command, SessionId};
use tollgate_ratelimit::quota_state::outcome::{
    BatchResponse, BatchVerdict, Outcome, Rejected, UnfinishedSession,
};
use tollgate_ratelimit::wallet::Wallet;

use super::World;
use super::account::{AccountState, Recovery, Serving};
use super::config::Detail;
use super::fault::Downtime;
use super::log::GLOBAL;

/// The interval at which unanswered messages are resent.
const RESEND_MS: u64 = 400;

impl World {
    /// Requests a session for an account that is closed.
    pub(super) fn open(&mut self, account: usize) {
        if self.accounts[account].is_closed() {
            self.accounts[account].state = AccountState::Opening;
            self.accounts[account].incarnation += 1;
            self.send_open(account);
        }
    }

    fn send_open(&mut self, account: usize) {
        let own = &mut self.accounts[account];
        own.resend_at_ms = self.now_ms + RESEND_MS;
        let command = Command::OpenSession { node: self.nodes[own.node].id, incarnation: own.incarnation };
        self.send_to_leader(account, command);
    }

    fn send_close(&mut self, account: usize, session: SessionId) {
        self.accounts[account].resend_at_ms = self.now_ms + RESEND_MS;
        self.send_to_leader(account, Command::CloseSession { session });
    }

    /// Sends `OpenSession` or `CloseSession` again if its response is overdue.
    pub(super) fn resend_if_due(&mut self, account: usize) {
        if self.now_ms < self.accounts[account].resend_at_ms {
            return;
        }
        match self.accounts[account].state {
            AccountState::Opening | AccountState::Serving(Serving { lost: Some(_), .. }) => {
                self.send_open(account);
            }
            AccountState::Closing(session) => self.send_close(account, session),
            AccountState::Serving(_) | AccountState::Closed => {}
        }
    }

    /// Handles the response to `OpenSession`, which also lists the node's earlier sessions that are not settled yet.
    pub(super) fn on_opened(&mut self, account: usize, outcome: Outcome) {
        let Outcome::SessionOpened { session, earlier } = outcome else {
            if matches!(outcome, Outcome::Rejected(Rejected::OldIncarnation { .. })) {
                self.on_old_incarnation(account);
            }
            return;
        };

        let own = &self.accounts[account];
        match &own.state {
            AccountState::Opening => self.serve(account, session),
            &AccountState::Serving(Serving { lost: Some(last), .. }) => self.resume(account, session, last),
            // `on_recovery_response` dropped the recoveries and repeated the request, to get the earlier sessions
            // again.
            AccountState::Serving(serving) if serving.session == session && own.recoveries.is_empty() => {}
            // A duplicate or late response.
            AccountState::Serving(_) | AccountState::Closed | AccountState::Closing(_) => return,
        }
        self.plan_recoveries(account, &earlier);
    }

    /// Handles an `OpenSession` that was rejected because its incarnation is used up: the quota state opened the
    /// session and closed it again before the account learned of it. The account asks again with the next incarnation.
    fn on_old_incarnation(&mut self, account: usize) {
        let own = &mut self.accounts[account];
        match own.state {
            AccountState::Opening => {
                own.reset(&mut self.rng);
                self.open(account);
            }
            // `resend_if_due` sends the new request.
            AccountState::Serving(Serving { lost: Some(_), .. }) => own.incarnation += 1,
            AccountState::Serving(_) | AccountState::Closed | AccountState::Closing(_) => {}
        }
    }

    /// Starts a journal and an empty wallet for a new session.
    fn serve(&mut self, account: usize, session: SessionId) {
        let opened = self.opened_record(account, session);
        let own = &mut self.accounts[account];
        if self.config.detail == Detail::Full {
            own.disk.flush(); // Earlier journals must be durable before they are reported.
            own.disk.open(opened);
        }
        let wallet = Wallet::new(session);
        own.state = AccountState::Serving(Serving { session, wallet, is_draining: false, lost: None });

        self.configure_shares(account);
        self.trace(|| format!("account {account} serves: {opened:?}"));
    }

    /// The first record of a session's journal.
    fn opened_record(&self, account: usize, session: SessionId) -> Opened {
        let own = &self.accounts[account];
        let host = &self.nodes[own.node];
        Opened { session, incarnation: own.incarnation, node: host.id, boot: host.boot() }
    }

    /// Handles the loss of the current session, which the quota state has closed. The account requests a new one. With
    /// `Detail::Full`, a quarter of the losses kill the process instead, to test a crash at this point.
    pub(super) fn lose_session(&mut self, account: usize) {
        let own = &mut self.accounts[account];
        let AccountState::Serving(serving) = &mut own.state else { return };
        if serving.lost.is_some() {
            return;
        }
        // A batch that was sent only once was certainly refused. If it was resent, an earlier copy may have been
        // applied, so its rows must not be reported again.
        let mut last = LastBatch::Refused;
        for outgoing in own.in_flight.drain(..) {
            if outgoing.send_count > 1 && !outgoing.batch.rows.is_empty() {
                last = LastBatch::Unknown;
                self.truth.abandon_batch(own.log, outgoing.batch);
            }
        }
        serving.lost = Some(last);

        if self.config.detail == Detail::Full && self.rng.chance(1, 4) {
            let node = own.node;
            self.kill(node, Downtime::For(10));
            return;
        }
        own.incarnation += 1;
        self.trace(|| format!("account {account} lost its session, last batch {last:?}"));
        self.send_open(account);
    }

    /// Continues with the same wallet under a new session.
    fn resume(&mut self, account: usize, session: SessionId, last: LastBatch) {
        let opened = self.opened_record(account, session);
        let now = self.account_clock(account);
        let own = &mut self.accounts[account];
        own.disk.flush();
        own.disk.resume(opened, last);
        own.in_flight.clear();

        let AccountState::Serving(serving) = &mut own.state else { return };
        let old = std::mem::replace(&mut serving.session, session);
        serving.lost = None;
        serving.wallet.resume(session, now);

        self.truth.resume_as(own.qualify(old), own.qualify(session));
        self.stats.resumed += 1;
        self.trace(|| format!("account {account} resumes: {opened:?}"));
    }

    /// Replays the journals of earlier sessions, and prepares the batches that settle them.
    fn plan_recoveries(&mut self, account: usize, earlier: &[UnfinishedSession]) {
        let own = &mut self.accounts[account];
        let boot = self.nodes[own.node].boot();
        own.recoveries = VecDeque::new();
        for unfinished in earlier {
            let replayed = own.disk.read(unfinished.session, boot);
            if replayed.as_ref().is_none_or(|replayed| !replayed.complete) {
                self.truth.lost.insert(own.qualify(unfinished.session));
            }
            if replayed.is_some() && own.log != GLOBAL {
                self.stats.replays_in_groups += 1;
            }

            // Only the session's id is needed from `ending`. `recover` closes the session after the last batch.
            let (batches, ending) = settle_previous_session(unfinished, replayed.as_ref())
                .expect("the journal is this session's");
            own.recoveries.push_back(Recovery {
                session: ending.session,
                batches: batches.into(),
                retry_at_ms: 0,
            });
        }
    }

    /// Sends the next message that settles an earlier session.
    pub(super) fn recover(&mut self, account: usize) {
        let Some(recovery) = self.accounts[account].recoveries.front_mut() else { return };
        if self.now_ms < recovery.retry_at_ms {
            return;
        }
        recovery.retry_at_ms = self.now_ms + RESEND_MS;
        let command = match recovery.batches.front() {
            Some(batch) => Command::Batches(vec![batch.clone()]),
            None => Command::CloseSession { session: recovery.session },
        };
        self.send_to_leader(account, command);
    }

    /// Handles a response for the earlier session that is being settled.
    pub(super) fn on_recovery_response(&mut self, account: usize, response: &BatchResponse) {
        let recoveries = &mut self.accounts[account].recoveries;
        let Some(recovery) = recoveries.front_mut() else { return };
        let Some(batch) = recovery.batches.front() else { return };
        if batch.sequence != response.sequence {
            return;
        }

        recovery.retry_at_ms = 0;
        if response.verdict == BatchVerdict::Applied && response.items.len() == batch.items.len() {
            recovery.batches.pop_front();
            self.recover(account);
        } else if response.verdict == BatchVerdict::NoSession {
            // The quota state has already closed the session, so nothing is left to settle.
            recoveries.pop_front();
        } else {
            // The response is unexpected. Repeating `OpenSession` fetches the earlier sessions again, to start over.
            recoveries.clear();
            self.send_open(account);
        }
    }

    /// Makes an account refuse new requests and return its leases.
    pub(super) fn drain(&mut self, account: usize) {
        let now = self.account_clock(account);
        let AccountState::Serving(serving) = &mut self.accounts[account].state else { return };
        if !serving.is_draining {
            serving.is_draining = true;
            let results = serving.wallet.drain(now);
            self.wake(account, results);
        }
    }

    /// Starts closing the session once a draining account has returned all its leases.
    pub(super) fn close_if_drained(&mut self, account: usize) {
        let own = &mut self.accounts[account];
        let Some(serving) = own.serving() else { return };
        let is_idle = serving.lost.is_none()
            && own.recoveries.is_empty()
            && own.running.is_empty()
            && own.settling.is_empty();
        if !(serving.is_draining && is_idle && serving.wallet.drained()) {
            return;
        }

        let session = serving.session;
        // This record marks an orderly end, with nothing left to recover.
        own.disk.append(&Record::Clean);
        own.disk.flush();
        own.state = AccountState::Closing(session);
        self.truth.abandon_unleased(own.qualify(session));
        self.send_close(account, session);
    }

    /// Handles the response to `CloseSession`, which ends either a recovery or the account's own session.
    pub(super) fn on_closed(&mut self, account: usize, session: SessionId) {
        let own = &mut self.accounts[account];
        if own.recoveries.front().is_some_and(|recovery| recovery.session == session) {
            own.recoveries.pop_front();
            own.disk.remove(session);
        }
        if matches!(own.state, AccountState::Closing(closing) if closing == session) {
            own.disk.remove(session);
            own.reset(&mut self.rng);
            self.trace(|| format!("account {account} is closed"));
        }
    }

    /// Closes an account whose group no longer serves it. What the account has not reported is lost.
    pub(super) fn abandon_account(&mut self, account: usize) {
        if let Some(session) = self.accounts[account].session() {
            self.spend_open_reservations(account);
            // No bytes are lost, but the requests that are still open never get an outcome.
            self.truth.truncate_journal(session, usize::MAX);
            self.truth.abandon_unleased(session);
            self.truth.forget(session);
        }
        self.cancel_draws(account);
        self.accounts[account].reset(&mut self.rng);
    }
}
