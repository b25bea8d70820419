//! Drives an account's wallet: advances its time, sends batches and handles responses. The journal records for these
//! steps are written here, in the required order. A batch is the wallet's message to the leader, with usage rows and
//! with items that each request or report on one lease. An account is a node's wallet and journal for one log.

use std::borrow::Cow;

use tollgate_ratelimit::journal::Record;
use tollgate_ratelimit::quota_state::command::{Command, Target};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, BatchVerdict, ItemResponse};
use tollgate_ratelimit::wallet::WaitResult;

use super::World;
use super::account::Waiter;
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

    /// Advances the wallet's time and sends its batch, if it has one. A new batch is journaled first. On a slow disk,
    /// it is sent only once the flush has ended, by `on_flushed`.
    pub(super) fn poll(&mut self, account: usize) {
        let now = self.account_clock(account);
        let Some(wallet) = self.accounts[account].wallet() else { return };
        self.wake(account, wallet.tick(now));
        let Some(batch) = wallet.poll(now) else { return self.poll_soon(account) };

        let own = &mut self.accounts[account];
        let flush_ms = self.nodes[own.node].flush_ms;
        // The wallet returns the same batch again when it is time to resend it.
        let is_new = batch.sequence > own.last_sequence;
        if is_new {
            own.disk.append(&Record::Sent { sequence: batch.sequence, rows: Cow::Borrowed(&batch.rows) });
            own.last_sequence = batch.sequence;
            own.send_count = 0;
            own.batch_created_ms = self.now_ms;
            own.batch_durable_ms = self.now_ms + flush_ms;
        }
        own.in_flight = Some(batch);

        if is_new && flush_ms > 0 {
            self.schedule_in_account(account, self.now_ms + flush_ms, AccountEvent::Flushed);
        }
        self.send_batch(account);
    }

    /// Sends a batch whose slow flush has ended, together with the lease requests that have arisen since.
    pub(super) fn on_flushed(&mut self, account: usize) {
        let now = self.account_clock(account);
        let own = &mut self.accounts[account];
        if own.send_count == 0
            && let Some(amended) = own.serving().and_then(|serving| serving.wallet.amend(now))
        {
            own.in_flight = Some(amended);
        }
        self.send_batch(account);
    }

    /// Sends the batch that awaits a response, unless it is still being flushed.
    fn send_batch(&mut self, account: usize) {
        let own = &mut self.accounts[account];
        let Some(batch) = &own.in_flight else { return };
        if own.batch_durable_ms > self.now_ms {
            return;
        }

        let command = Command::Batches(vec![batch.clone()]);
        // The first send must follow a flush. Its duration has already passed, so only its effect remains to apply.
        if own.send_count == 0 {
            own.disk.flush();
        }
        own.send_count += 1;
        self.send_to_leader(account, command);
    }

    /// Schedules an early poll if the wallet has urgent work.
    pub(super) fn poll_soon(&mut self, account: usize) {
        let own = &mut self.accounts[account];
        let is_urgent = own.serving().is_some_and(|serving| serving.wallet.is_urgent());
        // Only one batch can be in flight.
        if is_urgent && own.in_flight.is_none() && !own.is_poll_scheduled {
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

    /// If this is the response to the batch in flight, ends the wait for it, and journals the leases that it opens and
    /// closes. This must happen before the wallet can spend them.
    fn journal_response(&mut self, account: usize, response: &BatchResponse) {
        let own = &mut self.accounts[account];
        let is_awaited = own.in_flight.as_ref().is_some_and(|batch| batch.sequence == response.sequence);
        if response.verdict != BatchVerdict::Applied || !is_awaited {
            return;
        }
        let Some(batch) = own.in_flight.take() else { return };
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
