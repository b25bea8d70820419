//! The event loop that drives nodes and clients.

use std::sync::Arc;

use tollgate_ratelimit::budget::{BucketName, BudgetId, Enforcement, Key};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, LeaseNotification};
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::wallet::{
    Enqueued, LocalBucket, Part, RefusalReason, Refused, Terms, WaitResult, WalletReservation,
};
use tollgate_ratelimit::window::Refill;
use tollgate_ratelimit::{Row, RowKey, Usage};

use super::cluster::{ORGANISATION, START, USER};
use super::ground_truth::{BucketKey, BucketUsage, Buckets, Refusal};
use super::load::{Load, Request};
use super::metrics::{Metrics, Phase};
use super::node::{Node, Running, Waiting};
use super::quota_states::{QuotaStateEvent, QuotaStates, REGION_LATENCY_MS};
use super::{Design, REGIONS, Scenario, WINDOW_MS};
use crate::sim::queue::Queue;
use crate::sim::rng::Rng;

/// The extra simulated time in which the last requests end and are reported: a fixed time, and a time that is added for
/// each window before the measured one.
const DRAIN_MS: (u64, u64) = (30_000, 2_000);
/// The interval at which nodes poll their wallets. An urgent wallet is also polled after 1 ms.
const POLL_INTERVAL_MS: u64 = 10;
/// The maximum time that a request waits for a lease.
const ADMISSION_TIMEOUT_MS: u64 = 250;

pub(super) enum Event {
    Arrive,
    PeriodicPoll(usize),
    UrgentPoll(usize),
    QuotaState(QuotaStateEvent),
    Response(usize, BatchResponse),
    Notification(usize, LeaseNotification),
    End(usize, Box<Running>),
}

/// The complete state of an efficiency run.
pub(super) struct World {
    pub(super) scenario: Scenario,
    pub(super) now_ms: u64,
    pub(super) queue: Queue<Event>,
    pub(super) rng: Rng,
    load: Load,
    pub(super) quota_states: QuotaStates,
    nodes: Vec<Node>,
    buckets: Buckets,
    metrics: Metrics,
    /// The time at which only a tenth of the measured window's limit was left.
    tail_since_ms: Option<u64>,
}

impl World {
    pub(super) fn new(scenario: Scenario) -> Self {
        let mut quota_states = QuotaStates::new(&scenario);
        let mut queue = Queue::default();
        for node in 0..scenario.nodes {
            queue.push(node as u64 % POLL_INTERVAL_MS, Event::PeriodicPoll(node));
        }
        quota_states
            .initial_events()
            .for_each(|quota_state_event| queue.push(0, Event::QuotaState(quota_state_event)));
        let mut load = Load::new(&scenario, (scenario.measured_window() + 1) * WINDOW_MS);
        if let Some(at_ms) = load.next_arrival_ms() {
            queue.push(at_ms, Event::Arrive);
        }
        Self {
            scenario,
            now_ms: 0,
            queue,
            rng: Rng::new(scenario.seed, 5),
            load,
            nodes: (0..scenario.nodes).map(|node| Node::new(quota_states.open_session(node))).collect(),
            quota_states,
            buckets: Buckets::new(),
            metrics: Metrics::default(),
            tail_since_ms: None,
        }
    }

    pub(super) fn run(mut self) -> Metrics {
        let last = self.scenario.measured_window();
        let length_ms = (last + 1) * WINDOW_MS;
        while let Some((at_ms, event)) = self.queue.pop() {
            self.now_ms = at_ms;
            if at_ms > length_ms + DRAIN_MS.0 + last * DRAIN_MS.1 {
                break;
            }
            self.handle(event);
        }
        let starts_ms = last * WINDOW_MS;
        let tail_since_ms = self.tail_since_ms.unwrap_or(length_ms);
        self.metrics.steady.length_ms = tail_since_ms - starts_ms;
        self.metrics.tail.length_ms = length_ms - tail_since_ms;
        self.metrics.organisation = self.bucket((last, None)).unused();
        let measured = self.buckets.range((last, Some(0))..(last + 1, None));
        let refused = measured.map(|(_, bucket)| bucket).filter(|bucket| bucket.was_refused());
        self.metrics.users = refused.map(BucketUsage::unused).collect();
        self.metrics.unrecorded -= self.quota_states.recorded_tokens();
        self.metrics
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Arrive => {
                let mut request = self.load.request();
                if self.scenario.design() == Design::HomeNode {
                    let home = request.user as usize % (self.scenario.nodes / REGIONS);
                    request.node = home * REGIONS + request.node % REGIONS;
                }
                self.arrive(request);
                if let Some(at_ms) = self.load.next_arrival_ms() {
                    self.queue.push(at_ms, Event::Arrive);
                }
            }
            Event::PeriodicPoll(node) => {
                self.poll(node);
                self.queue.push(self.now_ms + POLL_INTERVAL_MS, Event::PeriodicPoll(node));
            }
            Event::UrgentPoll(node) => {
                self.nodes[node].is_poll_scheduled = false;
                self.poll(node);
            }
            Event::QuotaState(quota_state_event) => self.handle_quota_state_event(quota_state_event),
            Event::Response(node, response) => {
                self.nodes[node].has_batch_in_flight = false;
                let woken = self.nodes[node].wallet.handle(&response, self.clock());
                self.wake(node, woken);
            }
            Event::Notification(node, notification) => {
                self.nodes[node].wallet.notify(&notification, self.clock());
                self.poll_soon(node);
            }
            Event::End(node, running) => self.end(node, *running),
        }
    }

    /// All nodes share one clock. Clock faults are tested in `sim`.
    const fn clock(&self) -> NodeTime {
        NodeTime(1 + self.now_ms)
    }

    /// The admission timeout. As in the gateway, it is ten round trips longer when the voters are in different regions.
    fn timeout_ms(&self) -> u64 {
        ADMISSION_TIMEOUT_MS + self.scenario.regions.map_or(0, |_| 20 * REGION_LATENCY_MS)
    }

    fn poll(&mut self, node: usize) {
        let cluster_time = (self.scenario.design() == Design::Groups).then(|| START.plus(self.now_ms));
        self.nodes[node].wallet.use_shares(cluster_time, self.clock());
        let now = self.clock();
        let woken = self.nodes[node].wallet.tick(now);
        if let Some(batch) = self.nodes[node].wallet.poll(now) {
            self.nodes[node].has_batch_in_flight = true;
            self.send(node, batch);
        }
        self.wake(node, woken);
    }

    fn poll_soon(&mut self, node: usize) {
        let host = &mut self.nodes[node];
        if host.wallet.is_urgent() && !host.has_batch_in_flight && !host.is_poll_scheduled {
            host.is_poll_scheduled = true;
            self.queue.push(self.now_ms + 1, Event::UrgentPoll(node));
        }
    }

    fn arrive(&mut self, request: Request) {
        if let Some(phase) = self.phase(self.now_ms) {
            phase.requests += 1;
        }
        let node = request.node;
        let now = self.clock();
        let wallet = Arc::clone(&self.nodes[node].wallet);
        let [user, organisation] = self.local_buckets(&request);
        let parts = [&user, &organisation].map(|local_bucket| Part { local_bucket, amount: request.bound });
        let result = match wallet.reserve(&parts, now) {
            Err(refused) if refused.reason.needs_lease() => {
                match wallet.enqueue(&parts, now.plus(self.timeout_ms()), now) {
                    Enqueued::Pending(ticket) => {
                        self.nodes[node].waiting.insert(ticket, Waiting { request, since_ms: self.now_ms });
                        let lacks = u64::from(organisation.avail(now) < request.bound);
                        if let Some(phase) = self.phase(self.now_ms) {
                            phase.waited_for_organisation += lacks;
                        }
                        self.poll_soon(node);
                        return;
                    }
                    Enqueued::Ready(result) => result,
                }
            }
            known @ (Ok(_) | Err(_)) => known,
        };
        self.decide(request, self.now_ms, result);
        self.poll_soon(node);
    }

    fn local_buckets(&self, request: &Request) -> [Arc<LocalBucket>; 2] {
        let user = (USER, format!("u{}", request.user), self.scenario.user_limit());
        let organisation = (ORGANISATION, String::new(), self.scenario.limit());
        [user, organisation].map(|(budget, key, limit): (BudgetId, String, u64)| {
            let name = BucketName { budget, key: Key(key.into()) };
            // The wallet caps its first lease at a fraction of this limit.
            let limit = if self.scenario.design() == Design::LongLeases { 10 * limit } else { limit };
            let terms = Terms {
                unit: Unit::TotalTokens,
                enforcement: Enforcement::Strict,
                limit,
                refill: Refill::EveryMinute,
                idle_ms: None,
            };
            self.nodes[request.node].wallet.local_bucket(&name, &terms).expect("fewer users than allotments")
        })
    }

    fn wake(&mut self, node: usize, woken: Vec<WaitResult>) {
        for WaitResult { ticket, result } in woken {
            let Some(Waiting { request, since_ms }) = self.nodes[node].waiting.remove(&ticket) else {
                continue;
            };
            let waited_ms = self.now_ms - since_ms;
            let refused = u64::from(result.is_err());
            if let Some(phase) = self.phase(since_ms) {
                phase.waits_ms.push(waited_ms);
                phase.refused_after_waiting += refused;
            }
            self.decide(request, since_ms, result);
        }
        self.poll_soon(node);
    }

    fn decide(&mut self, request: Request, since_ms: u64, result: Result<WalletReservation, Refused>) {
        // An admitted request is charged to the current window. A refusal counts for the window in which the request
        // arrived.
        let window = if result.is_ok() { self.now_ms } else { since_ms } / WINDOW_MS;
        let names = [(window, Some(request.user)), (window, None)];
        let is_admitted = result.is_ok();
        match result {
            Ok(reservation) => {
                for name in names {
                    self.bucket(name).reserve(request.bound);
                }
                let running = Box::new(Running { reservation, request, window });
                self.queue.push(self.now_ms + request.duration_ms, Event::End(request.node, running));
            }
            Err(Refused { part, reason }) => {
                let refusal = if let RefusalReason::Exhausted { .. } = reason {
                    Refusal::Final
                } else {
                    Refusal::Temporary
                };
                // A timeout reports only the first part that lacked a lease. The next part may have lacked one too.
                let timed_out = refusal == Refusal::Temporary && self.now_ms - since_ms >= self.timeout_ms();
                let lacked = if timed_out { &names[part..] } else { &names[part..=part] };
                let name =
                    *lacked.iter().min_by_key(|name| self.free(**name)).expect("at least the first part");
                self.bucket(name).refuse(request.bound, refusal);
            }
        }
        if let Some(phase) = self.phase(since_ms) {
            phase.admitted += u64::from(is_admitted);
            phase.refused += u64::from(!is_admitted);
        }
        let organisation = self.bucket((window, None));
        let is_tail = organisation.free() <= organisation.limit() / 10;
        if window == self.scenario.measured_window() && is_tail {
            self.tail_since_ms.get_or_insert(self.now_ms);
        }
    }

    fn end(&mut self, node: usize, running: Running) {
        let Running { reservation, request, window } = running;
        let Request { actual, bound, user, .. } = request;
        for name in [(window, Some(user)), (window, None)] {
            self.bucket(name).settle(bound, actual);
        }
        self.metrics.unrecorded += i128::from(actual);
        if window == self.scenario.measured_window() {
            self.metrics.spent[node % REGIONS] += actual;
        }
        let usage = Usage { total: actual, ..Usage::default() };
        let row = Row { requests: 1, usage, ..Row::default() };
        let key = RowKey {
            consumer: format!("u{user}"),
            model: "model".to_owned(),
            backend: "backend".to_owned(),
            hour: START.hour(),
        };
        reservation.settle(&[actual, actual], (key, row));
        self.poll_soon(node);
    }

    fn free(&self, name: BucketKey) -> u64 {
        self.buckets.get(&name).map_or(u64::MAX, BucketUsage::free)
    }

    fn bucket(&mut self, name: BucketKey) -> &mut BucketUsage {
        let limit = if name.1.is_some() { self.scenario.user_limit() } else { self.scenario.limit() };
        self.buckets.entry(name).or_insert_with(|| BucketUsage::new(limit))
    }

    /// The phase that contains `at_ms`, or `None` outside the measured window.
    pub(super) fn phase(&mut self, at_ms: u64) -> Option<&mut Phase> {
        if at_ms / WINDOW_MS != self.scenario.measured_window() {
            return None;
        }
        let is_tail = self.tail_since_ms.is_some_and(|since_ms| since_ms <= at_ms);
        Some(if is_tail { &mut self.metrics.tail } else { &mut self.metrics.steady })
    }
}
