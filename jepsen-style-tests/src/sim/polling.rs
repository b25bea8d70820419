//! Drives a node's wallet: advances its time, sends batches and handles responses. The journal records for these steps
//! are written here, in the required order.

use std::borrow::Cow;

use tollgate_ratelimit::journal::Record;
use tollgate_ratelimit::quota_state::command::Target;
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, BatchVerdict, ItemResponse};
use tollgate_ratelimit::wallet::WaitResult;

use super::cluster::ProcessId;
use super::lifecycle::RETRY_MS;
use super::node::ProcessState;
use super::world::{Event, LeaderMessage, NodeMessage, World};

impl World {
    /// Performs a node's periodic work.
    pub(super) fn periodic_poll(&mut self, node: usize) {
        match &self.nodes[node].process {
            ProcessState::Down => {}
            ProcessState::Opening => {
                if self.now_ms % RETRY_MS < self.plan.config.poll_interval_ms {
                    self.send_open(node);
                }
            }
            ProcessState::Closing(session) => {
                let session = *session;
                let process = (node, self.nodes[node].run);
                self.send(node, || Event::ToLeader(process, NodeMessage::Close(session)));
            }
            ProcessState::Serving(serving) => {
                let is_lost = serving.lost.is_some();
                if self.is_draining && !serving.is_draining {
                    self.drain(node);
                }
                if self.nodes[node].cut_off_until <= self.now_ms {
                    self.nodes[node].terms = self.terms();
                }
                if self.rng.chance(1, 3) && self.nodes[node].flush_ms == 0 {
                    self.nodes[node].disk.flush();
                }
                if self.rng.chance(1, 50) {
                    self.nodes[node].disk.rotate(&mut self.rng);
                }
                if is_lost && self.now_ms % RETRY_MS < self.plan.config.poll_interval_ms {
                    self.send_open(node);
                }
                self.recover(node);
                self.poll(node);
                self.leave_if_drained(node);
            }
        }
    }

    /// Advances the wallet's time and sends its batch, if it has one.
    pub(super) fn poll(&mut self, node: usize) {
        let now = self.nodes[node].clock(self.now_ms);
        let Some(serving) = self.nodes[node].serving() else { return };
        let wallet = serving.wallet.clone();
        let results = wallet.tick(now);
        self.wake(node, results);
        let Some(batch) = wallet.poll(now) else { return };
        let host = &mut self.nodes[node];
        if batch.sequence > host.last_sequence {
            host.disk.append(&Record::Sent { sequence: batch.sequence, rows: Cow::Borrowed(&batch.rows) });
            host.last_sequence = batch.sequence;
            host.send_count = 0;
            host.batch_durable_at = self.now_ms + host.flush_ms;
            if host.flush_ms > 0 {
                self.queue.push(host.batch_durable_at, Event::Flushed((node, host.run)));
            }
        }
        host.in_flight = Some(batch);
        self.send_batch(node);
    }

    pub(super) fn flushed(&mut self, process: ProcessId) {
        if !self.is_alive(process) {
            return;
        }
        let host = &mut self.nodes[process.0];
        let now = host.clock(self.now_ms);
        if host.send_count == 0
            && let Some(amended) = host.serving().and_then(|serving| serving.wallet.amend(now))
        {
            host.in_flight = Some(amended);
        }
        self.send_batch(process.0);
    }

    /// Sends the batch that awaits a response, unless it is still being flushed.
    fn send_batch(&mut self, node: usize) {
        let host = &mut self.nodes[node];
        let Some(batch) = host.in_flight.clone().filter(|_| host.batch_durable_at <= self.now_ms) else {
            return;
        };
        if host.send_count == 0 {
            host.disk.flush();
        }
        host.send_count += 1;
        let process = (node, host.run);
        self.send(node, || Event::ToLeader(process, NodeMessage::Batch(batch.clone())));
    }

    /// Schedules an early poll if the wallet has urgent work.
    pub(super) fn poll_soon(&mut self, node: usize) {
        let host = &mut self.nodes[node];
        let urgent = host.serving().is_some_and(|serving| serving.wallet.is_urgent());
        // Only one batch can be in flight.
        if urgent && host.in_flight.is_none() && !host.is_poll_scheduled {
            host.is_poll_scheduled = true;
            self.queue.push(self.now_ms + 1, Event::UrgentPoll((node, host.run)));
        }
    }

    /// Handles a message from the leader.
    pub(super) fn node_receive(&mut self, node: usize, message: LeaderMessage) {
        if self.nodes[node].cut_off_until > self.now_ms {
            return;
        }
        match message {
            LeaderMessage::Response(response) => self.on_response(node, &response),
            LeaderMessage::Opened(incarnation, outcome) => {
                if self.nodes[node].incarnation == incarnation {
                    self.on_opened(node, outcome);
                }
            }
            LeaderMessage::Closed(session) => self.on_closed(node, session),
            LeaderMessage::Notification(notification) => {
                let now = self.nodes[node].clock(self.now_ms);
                if let Some(serving) = self.nodes[node].serving() {
                    serving.wallet.notify(&notification, now);
                }
            }
        }
        self.poll_soon(node);
    }

    fn on_response(&mut self, node: usize, response: &BatchResponse) {
        let now = self.nodes[node].clock(self.now_ms);
        if self.on_recovery_response(node, response) {
            return;
        }
        let Some(serving) = self.nodes[node].serving() else { return };
        if serving.session != response.session {
            return;
        }
        let wallet = serving.wallet.clone();
        self.journal_response(node, response);
        let results = wallet.handle(response, now);
        self.wake(node, results);
        if wallet.session_is_lost() {
            self.lose_session(node);
        }
    }

    /// Writes a response to the journal before its leases can be spent.
    fn journal_response(&mut self, node: usize, response: &BatchResponse) {
        let host = &mut self.nodes[node];
        let ours =
            |batch: &tollgate_ratelimit::quota_state::command::Batch| batch.sequence == response.sequence;
        if response.verdict != BatchVerdict::Applied || !host.in_flight.as_ref().is_some_and(ours) {
            return;
        }
        let Some(batch) = host.in_flight.take() else { return };
        for (item, item_response) in batch.items.iter().zip(&response.items) {
            match (&item.target, item_response) {
                (Target::Current(bucket), ItemResponse::Lease(state)) => {
                    let record = Record::Leased { bucket: Cow::Borrowed(bucket), lease: state.lease };
                    self.truth.attribute_to_lease(state.lease, host.disk.append(&record));
                }
                (Target::Lease(lease), ItemResponse::Closed) => {
                    host.disk.append(&Record::Ended { lease: *lease });
                }
                _ => {}
            }
        }
        host.disk.append(&Record::Reported { sequence: response.sequence });
    }

    /// Handles a response for an earlier session that is being recovered. Returns false for any other response.
    fn on_recovery_response(&mut self, node: usize, response: &BatchResponse) -> bool {
        let host = &mut self.nodes[node];
        let Some(recovery) = host.recoveries.front_mut().filter(|first| first.session == response.session)
        else {
            return false;
        };
        let Some(batch) = recovery.batches.front().filter(|batch| batch.sequence == response.sequence) else {
            return true;
        };
        recovery.retry_at = 0;
        let is_complete =
            response.verdict == BatchVerdict::Applied && response.items.len() == batch.items.len();
        if is_complete {
            recovery.batches.pop_front();
            self.recover(node);
        } else if response.verdict == BatchVerdict::NoSession {
            host.recoveries.pop_front();
        } else {
            host.recoveries.clear();
            self.send_open(node);
        }
        true
    }

    fn wake(&mut self, node: usize, results: Vec<WaitResult>) {
        for WaitResult { ticket, result } in results {
            if let Some(request) = self.nodes[node].waiting.remove(&ticket) {
                self.finish_admission(node, request, result);
            } else if let Some(number) = self.nodes[node].growing.remove(&ticket) {
                self.on_extension_result(node, number, result);
            }
        }
        self.poll_soon(node);
    }
}
