//! Runs the gateway's real capacity queue in a simulated node, and connects it to the wallet and to the other nodes.
//!
//! A Capacity describes a provider's rate and concurrency limits, which are enforced as budgets. A request waits in its
//! node's queue until the queue has *drawn* enough from those budgets through the wallet: requests, tokens, and a slot.
//! The request then goes to the simulated `provider`. As in the gateway, draws are not journaled.
//!
//! An *account* is a node's wallet and journal for one Raft log, and `account` is its index in `World::accounts`.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_ratelimit::budget::{BucketName, Key};
use tollgate_ratelimit::capacity::{
    Admission, Draw, DrawResult, Event as QueueEvent, Flow, LimitId, Queue, Report, Request, Size, Source,
    Supply, Ticket, Timing,
};
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::wallet::{
    Enqueued, LocalBucket, Portion, RefusalReason, Refused, Terms, WalletReservation,
};

use super::World;
use super::account::Waiter;
use super::action::ProviderRequest;
use super::event::{Event, ProcessEvent};
use super::log::{GLOBAL, LogId};
use super::network::Endpoint;
use super::observation::Observation;
use super::provider::{CAPACITY, CapacityConfig};
use super::spend::{Lease, SpendSource, Spent};

/// The interval at which a queue reports to the other nodes.
const REPORT_MS: u64 = 100;
/// A request that has waited this long is refused.
const MAX_WAIT_MS: u64 = 30_000;

/// A request on its way through a capacity queue to the provider.
#[derive(Clone, Copy, Debug)]
pub struct ProviderCall {
    /// The request.
    pub request: ProviderRequest,
    /// When it reached its node.
    pub arrived_ms: u64,
    /// How often it was queued again after a 429.
    pub(super) retries: u32,
    /// When it reached its node, on the node's clock.
    arrived_at: NodeTime,
}

impl ProviderCall {
    /// When its client leaves, if it has no response by then.
    pub fn leaves_at_ms(&self) -> u64 {
        self.request.patience.map_or(u64::MAX, |patience| self.arrived_ms + patience.timeout_ms)
    }

    /// All simulated requests have the same owner, so only their class separates them in the queue.
    pub(super) fn flow(&self) -> Flow {
        Flow { class: self.request.class, owner: "team".into() }
    }
}

/// A process's capacity queue, and the requests in it.
pub(super) struct CapacityQueue {
    pub(super) queue: Queue,
    waiting: BTreeMap<Ticket, ProviderCall>,
    /// Slots that the wallet has granted since the queue was last polled.
    slots: Vec<WalletReservation>,
    /// Whether the wallet has been asked for a slot and has not decided yet.
    is_drawing_slot: bool,
    next_report_ms: u64,
}

/// What a request holds while it runs.
pub(super) struct Clearance {
    pub(super) admission: Admission,
    /// Dropping this frees the slot.
    _slot: Option<WalletReservation>,
}

/// What a capacity queue asks a wallet to supply.
#[derive(Clone, Copy, Debug)]
pub(super) enum Supplied {
    /// Requests or tokens.
    Metered(Draw),
    /// One slot of a concurrency limit.
    Slot,
}

/// What one poll of a capacity queue asks its node to do.
#[derive(Default)]
struct Decisions {
    /// What to request from the wallet.
    draws: Vec<Supplied>,
    /// The requests to send to the provider.
    admitted: Vec<(ProviderCall, Clearance)>,
    /// The requests that the queue has dismissed, or whose clients have left.
    refused: Vec<ProviderCall>,
}

impl CapacityQueue {
    /// An empty queue, or `None` if the gateway has no Capacity.
    pub(super) fn new(config: &CapacityConfig, now: NodeTime) -> Option<Self> {
        Some(Self {
            queue: Queue::new(Arc::clone(config.settings.as_ref()?), now),
            waiting: BTreeMap::new(),
            slots: Vec::new(),
            is_drawing_slot: false,
            next_report_ms: 0,
        })
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Polls the real queue. `latency_ms` is how long a lease is expected to take. `now_ms` is the simulated time, and
    /// `now` is the node's clock.
    fn poll(&mut self, latency_ms: u64, now_ms: u64, now: NodeTime) -> Decisions {
        let mut decisions = Decisions::default();
        // Only a pool of model servers reports `headroom`, and the simulated provider is not one.
        let supply = Supply { slots: self.slots.len() as u64, headroom: None, latency_ms };
        for event in self.queue.poll(supply, now) {
            match event {
                QueueEvent::Admit(ticket, admission) => {
                    let clearance = Clearance { admission, _slot: self.slots.pop() };
                    if let Some(call) = self.waiting.remove(&ticket) {
                        decisions.admitted.push((call, clearance));
                    }
                }
                QueueEvent::Dismiss(ticket, _) => decisions.refused.extend(self.waiting.remove(&ticket)),
                QueueEvent::Draw(draw) => decisions.draws.push(Supplied::Metered(draw)),
            }
        }

        // Dropping the slots that no request took returns them to the wallet.
        self.slots.clear();
        if self.queue.wants_slot() && !self.is_drawing_slot {
            self.is_drawing_slot = true;
            decisions.draws.push(Supplied::Slot);
        }
        decisions.refused.extend(self.take_departed(now_ms, now));
        decisions
    }

    /// Removes the requests whose clients have left.
    fn take_departed(&mut self, now_ms: u64, now: NodeTime) -> Vec<ProviderCall> {
        let mut departed = Vec::new();
        while let Some(first) = self.waiting.first_entry()
            && first.get().leaves_at_ms() <= now_ms
        {
            self.queue.cancel(*first.key());
            let call = first.remove();
            self.queue.record_departure(&call.flow(), now_ms - call.arrived_ms, now);
            departed.push(call);
        }
        departed
    }
}

impl World {
    pub(super) fn receive_provider_request(&mut self, request: ProviderRequest) {
        if !self.nodes[request.node].is_up() {
            self.stats.unserved += 1;
            return;
        }
        let arrived_at = self.clock(request.node);
        self.enqueue_call(ProviderCall { request, arrived_ms: self.now_ms, retries: 0, arrived_at }, 0);
    }

    /// Puts a request into its node's capacity queue, or sends it at once if there is no Capacity. It stays in the
    /// queue for at least `delay_ms`.
    pub(super) fn enqueue_call(&mut self, call: ProviderCall, delay_ms: u64) {
        let ProviderRequest { node, class, demand, patience } = call.request;
        let now = self.clock(node);
        let Some(config) = &self.config.capacity else { return };
        let (Some(settings), Some(capacity)) = (&config.settings, &mut self.nodes[node].capacity) else {
            return self.call_provider(call, None);
        };

        let states_timeout = patience.is_some_and(|patience| patience.is_stated);
        let timing = Timing {
            arrived_at: call.arrived_at,
            delay_ms,
            max_wait_ms: MAX_WAIT_MS.saturating_sub(self.now_ms - call.arrived_ms),
            timeout_ms: states_timeout.then(|| call.leaves_at_ms().saturating_sub(self.now_ms)),
            is_streamed: false,
        };
        let request = Request {
            flow: call.flow(),
            priority: settings.classes[class].priority,
            counting: config.counting,
            // The input is estimated at four characters per token.
            size: Size { input: demand.characters / 4, max_output: demand.max_tokens },
            // The memory that the request takes in the queue. With 1, the queue's `max_bytes` is a number of requests.
            bytes: 1,
            limit: LimitId::default(),
            timing,
        };
        let ticket = capacity.queue.enqueue(request, now);
        capacity.waiting.insert(ticket, call);
        self.poll_capacity(node);
    }

    /// Polls a node's capacity queue and carries out its decisions: draws from the paying account's wallet, sends the
    /// admitted requests to the provider, and refuses those that were dismissed.
    pub(super) fn poll_capacity(&mut self, node: usize) {
        if self.nodes[node].capacity.is_none() {
            return;
        }
        let Some(account) = self.paying_account(node) else { return };
        let now = self.clock(node);
        let latency_ms = self.lease_latency_ms(account);
        let Some(capacity) = &mut self.nodes[node].capacity else { return };

        let Decisions { draws, admitted, refused } = capacity.poll(latency_ms, self.now_ms, now);
        for supplied in draws {
            self.draw(account, supplied);
        }
        for (call, clearance) in admitted {
            self.call_provider(call, Some(clearance));
        }
        self.observations.extend(refused.into_iter().map(Observation::NoCapacity));
    }

    /// The time that an account expects a lease to take: a round trip to the leader, a commit and a poll.
    fn lease_latency_ms(&self, account: usize) -> u64 {
        let own = &self.accounts[account];
        let network = self.config.network;
        let is_local = self.logs[&own.log].region == self.nodes[own.node].region;
        let one_way_ms = if is_local { network.local_ms } else { network.remote_ms };
        let commit = self.config.commit;
        let commit_ms = if own.log == GLOBAL { commit.global_ms } else { commit.group_ms };
        2 * one_way_ms + commit_ms + self.config.poll_interval_ms
    }

    /// Asks the wallet for what the queue needs. The result goes to `end_draw`, at once or when a lease arrives.
    fn draw(&mut self, account: usize, supplied: Supplied) {
        let now = self.account_clock(account);
        let deadline = now.plus(Draw::timeout_ms(self.lease_latency_ms(account)));
        let wallet = self.accounts[account].wallet().expect("the paying account is serving");
        let (local_bucket, amount) = match supplied {
            Supplied::Metered(Draw { meter, amount }) => {
                (self.capacity_bucket(account, meter.source(), meter.name()), amount)
            }
            Supplied::Slot => (self.capacity_bucket(account, Source::Slots, ""), 1),
        };

        match wallet.enqueue(&[Portion { local_bucket: &local_bucket, amount }], deadline, now) {
            Enqueued::Ready(result) => self.end_draw(account, supplied, result),
            Enqueued::Pending(ticket) => {
                self.accounts[account].waiters.insert(ticket, Waiter::Capacity(supplied));
            }
        }
    }

    /// The local bucket with this key in the Capacity's budget for `source`. The key is the name of a meter, such as
    /// requests or tokens, and is empty for slots.
    fn capacity_bucket(&mut self, account: usize, source: Source, key: &'static str) -> Arc<LocalBucket> {
        if let Some(known) = self.accounts[account].capacity_buckets.get(key) {
            return Arc::clone(known);
        }
        let (id, budget) =
            self.global().budget(&source.budget_name(CAPACITY)).expect("the Capacity has this budget");
        let name = BucketName { budget: id, key: Key(key.into()) };
        let wallet = self.accounts[account].wallet().expect("the paying account is serving");
        let local_bucket = wallet.local_bucket(&name, &Terms::of(budget)).expect("the wallet is not full");
        self.accounts[account].capacity_buckets.insert(key, Arc::clone(&local_bucket));
        local_bucket
    }

    /// Gives the wallet's decision about a draw to the queue. A granted slot is kept for the next poll. Granted
    /// requests or tokens are spent at once, and recorded in the ground truth.
    pub(super) fn end_draw(
        &mut self,
        account: usize,
        supplied: Supplied,
        result: Result<WalletReservation, Refused>,
    ) {
        let now = self.account_clock(account);
        let log = self.accounts[account].log;
        let Some(capacity) = &mut self.nodes[self.accounts[account].node].capacity else { return };
        let outcome = DrawResult::of(&result);
        if result.is_ok() && log != GLOBAL {
            self.stats.draws_from_groups += 1;
        }

        match supplied {
            Supplied::Slot => {
                capacity.is_drawing_slot = false;
                capacity.queue.end_slot_draw(outcome, now);
                capacity.slots.extend(result.ok());
            }
            Supplied::Metered(draw) => {
                capacity.queue.end_draw(draw, outcome, now);
                if let Ok(reservation) = result {
                    self.spend_draw(log, reservation);
                }
            }
        }
    }

    /// Spends a granted draw of requests or tokens, and records it in the ground truth.
    fn spend_draw(&mut self, log: LogId, reservation: WalletReservation) {
        // Without actual costs, each portion is spent in full. The queue now owns the amount.
        for portion in reservation.spend(&[]).portions() {
            if let Some(id) = portion.lease {
                let spent = Spent { leased: portion.paid.leased, ..Spent::default() };
                self.truth.spend(&SpendSource::Lease(Lease { log, id }), spent);
            }
        }
    }

    /// Fails the draws that wait for an account which is about to be closed.
    pub(super) fn cancel_draws(&mut self, account: usize) {
        for waiter in std::mem::take(&mut self.accounts[account].waiters).into_values() {
            if let Waiter::Capacity(supplied) = waiter {
                self.end_draw(
                    account,
                    supplied,
                    Err(Refused { portion: 0, reason: RefusalReason::Draining }),
                );
            }
        }
    }

    /// Sends the state of a node's capacity queue to all other nodes.
    pub(super) fn report_capacity_if_due(&mut self, from: usize) {
        let now = self.clock(from);
        let Some(capacity) = &mut self.nodes[from].capacity else { return };
        if self.now_ms < capacity.next_report_ms {
            return;
        }
        capacity.next_report_ms = self.now_ms + REPORT_MS;
        let report = Box::new(capacity.queue.report(now));

        for to in (0..self.nodes.len()).filter(|to| *to != from) {
            let process = self.process(to);
            self.send(Endpoint::Node(from), Endpoint::Node(to), report.clone(), |report| {
                Event::Process(process, ProcessEvent::CapacityReport { from, report })
            });
        }
    }

    /// Gives another node's report to this node's queue. The report is dropped if the nodes are now disconnected.
    pub(super) fn receive_report(&mut self, node: usize, from: usize, report: Report) {
        let now = self.clock(node);
        let Some(one_way_ms) = self.latency_ms(Endpoint::Node(from), Endpoint::Node(node)) else { return };
        // The queue needs an upper bound on the time that the report took to arrive.
        let delay_ms = 2 * one_way_ms + self.config.poll_interval_ms;
        if let Some(capacity) = &mut self.nodes[node].capacity {
            capacity.queue.receive(from as u64, report, delay_ms, now);
        }
    }
}
