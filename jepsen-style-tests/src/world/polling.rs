//! Drives an account's wallet: advances its time, sends batches and handles responses. The journal records for these
//! steps are written here, in the required order. A batch is the wallet's message to the leader, with usage rows and
//! with items that each request or report on one lease. An account is a node's wallet and journal for one log.

use std::borrow::Cow;

use tollgate_ratelimit::journal::Record;
use tollgate_ratelimit::quota_state::command::{Batch, Command, Target};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, BatchVerdict, ItemResponse};
use tollgate_ratelimit::wallet::WaitResult;

use super::World;
use super::account::{Outgoing, Waiter};
use super::config::Detail;
use super::event::{AccountEvent, LeaderMessage};
use super::spend::Lease;

impl World {
    /// Does an account's periodic work: repeats unanswered session requests, settles earlier sessions, polls the
    /// wallet, and closes the session once it is drained.
    pub(super) fn poll_account(&mut self, account: usize) {
        self.resend_if_due(account);
        if self.accounts[account].serving().is_none() {
            return;
        }
        if self.config.detail == Detail::Full {
            self.maintain_journal(account);
        }
        self.recover(account);
        self.poll(account);
        self.close_if_drained(account);
    }

    /// Flushes and rotates the journal, at random.
    fn maintain_journal(&mut self, account: usize) {
        let own = &mut self.accounts[account];
        // These flushes take no time, so they are skipped on a slow disk.
        if self.rng.chance(1, 3) && self.nodes[own.node].flush_ms == 0 {
            own.disk.flush();
        }
        if self.rng.chance(1, 50) {
            own.disk.rotate(&mut self.rng);
        }
    }

    /// Advances the wallet's time and sends its batches, if it has any. A new batch is journaled first. On a slow disk,
    /// it is sent only once the flush has ended, by `on_flushed`.
    pub(super) fn poll(&mut self, account: usize) {
        let now = self.account_clock(account);
        let Some(wallet) = self.accounts[account].wallet() else { return };
        self.wake(account, wallet.tick(now));
        while let Some(batch) = wallet.poll(now) {
            let position = self.journal_if_new(account, batch);
            self.send_batch(account, position);
        }
        self.poll_soon(account);
    }

    /// Returns the batch's position among those in flight. The wallet returns a batch again to have it resent.
    fn journal_if_new(&mut self, account: usize, batch: Batch) -> usize {
        let own = &mut self.accounts[account];
        if let Some(known) = own.in_flight.iter().position(|known| known.batch.sequence == batch.sequence) {
            return known;
        }

        let durable_ms = self.now_ms + self.nodes[own.node].flush_ms;
        own.disk.append(&Record::Sent { sequence: batch.sequence, rows: Cow::Borrowed(&batch.rows) });
        own.in_flight.push_back(Outgoing { batch, created_ms: self.now_ms, durable_ms, send_count: 0 });
        let position = own.in_flight.len() - 1;
        if durable_ms > self.now_ms {
            self.schedule_in_account(account, durable_ms, AccountEvent::Flushed);
        }
        position
    }

    /// Sends the batches whose slow flush has ended. The newest takes the lease requests that have arisen since.
    pub(super) fn on_flushed(&mut self, account: usize) {
        let now = self.account_clock(account);
        let own = &mut self.accounts[account];
        let Some(wallet) = own.wallet() else { return };
        if let Some(newest) = own.in_flight.back_mut().filter(|newest| newest.send_count == 0)
            && let Some(amended) = wallet.amend(now)
        {
            newest.batch = amended;
        }
        for position in 0..own.in_flight.len() {
            if self.accounts[account].in_flight[position].send_count == 0 {
                self.send_batch(account, position);
            }
        }
    }

    /// Sends a batch that awaits a response, unless it is still being flushed.
    fn send_batch(&mut self, account: usize, position: usize) {
        let own = &mut self.accounts[account];
        let outgoing = &mut own.in_flight[position];
        if outgoing.durable_ms > self.now_ms {
            return;
        }

        let command = Command::Batches(vec![outgoing.batch.clone()]);
        // The first send must follow a flush. Its duration has already passed, so only its effect remains to apply.
        if outgoing.send_count == 0 {
            own.disk.flush();
        }
        outgoing.send_count += 1;
        self.send_to_leader(account, command);
    }

    /// Schedules an early poll if the wallet has urgent work.
    pub(super) fn poll_soon(&mut self, account: usize) {
        let own = &mut self.accounts[account];
        let is_urgent = own.serving().is_some_and(|serving| serving.wallet.is_urgent());
        // A follow-up can wait for the next regular poll.
        if is_urgent && own.in_flight.is_empty() && !own.is_poll_scheduled {
            own.is_poll_scheduled = true;
            self.schedule_in_account(account, self.now_ms + 1, AccountEvent::UrgentPoll);
        }
    }

    pub(super) fn receive_from_leader(&mut self, account: usize, message: LeaderMessage) {
        if self.is_cut_off(self.accounts[account].node) {
            return;
        }
        match message {
            LeaderMessage::Response(response) => self.on_response(account, &response),
            LeaderMessage::Opened { incarnation, outcome } => {
                // Each request for a new session has a higher incarnation, so this ignores late responses to earlier
                // ones.
                if self.accounts[account].incarnation == incarnation {
                    self.on_opened(account, *outcome);
                }
            }
            LeaderMessage::Closed(session) => self.on_closed(account, session),
            LeaderMessage::Notification(notification) => {
                if let Some(serving) = self.accounts[account].serving() {
                    serving.wallet.notify(&notification, self.account_clock(account));
                }
            }
        }
        self.poll_soon(account);
    }

    /// Handles the response to a batch, either of the current session or of an earlier one that is being settled from
    /// its journal.
    fn on_response(&mut self, account: usize, response: &BatchResponse) {
        let own = &self.accounts[account];
        if own.recoveries.front().is_some_and(|recovery| recovery.session == response.session) {
            return self.on_recovery_response(account, response);
        }
        let Some(serving) = own.serving() else { return };
        if serving.session != response.session {
            return;
        }

        let wallet = serving.wallet.clone();
        self.journal_response(account, response);
        self.wake(account, wallet.handle(response, self.account_clock(account)));
        if wallet.session_is_lost() {
            self.lose_session(account);
        }
    }

    /// If this is the response to the oldest batch, ends the wait for it, and journals the leases that it opens and
    /// closes. This must happen before the wallet can spend them.
    fn journal_response(&mut self, account: usize, response: &BatchResponse) {
        let own = &mut self.accounts[account];
        let is_ended = |oldest: &mut Outgoing| {
            oldest.batch.sequence == response.sequence && response.verdict == BatchVerdict::Applied
        };
        let Some(Outgoing { batch, .. }) = own.in_flight.pop_front_if(is_ended) else { return };
        // This level of detail has no journals.
        if self.config.detail == Detail::Light {
            return;
        }

        for (item, item_response) in batch.items.iter().zip(&response.items) {
            match (&item.target, item_response) {
                (Target::Current(bucket), ItemResponse::Lease(state)) => {
                    let offset = own
                        .disk
                        .append(&Record::Leased { bucket: Cow::Borrowed(bucket), lease: state.lease });
                    self.truth.attribute_to_lease(Lease { log: own.log, id: state.lease }, offset);
                }
                (Target::Lease(lease) | Target::Share { lease, .. }, ItemResponse::Closed) => {
                    own.disk.append(&Record::Ended { lease: *lease });
                }
                _ => {}
            }
        }
        own.disk.append(&Record::Reported { sequence: response.sequence });
    }

    /// Hands the wallet's results to whatever waited for them.
    pub(super) fn wake(&mut self, account: usize, results: Vec<WaitResult>) {
        for WaitResult { ticket, result } in results {
            match self.accounts[account].waiters.remove(&ticket) {
                Some(Waiter::Admission(waiting)) => self.finish_admission(account, waiting, result),
                Some(Waiter::Extension(request)) => self.on_extension_result(account, request, result),
                Some(Waiter::Capacity(supplied)) => self.end_draw(account, supplied, result),
                None => {}
            }
        }
    }
}
