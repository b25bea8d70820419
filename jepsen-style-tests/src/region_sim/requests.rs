//! Sends requests, and admits them as the gateway does: a request waits for a lease, and retries for a while if other
//! requests hold the rest of the bucket.

use std::collections::BTreeMap;
use std::mem::take;

use tollgate_ratelimit::budget::{BucketName, Key};
use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::wallet::{
    Enqueued, Part, RefusalReason, Refused, Terms, Ticket, WaitResult, WalletReservation,
};
use tollgate_ratelimit::window::Refill;
use tollgate_ratelimit::{Row, RowKey};

use super::Version;
use super::plan::Kind;
use super::world::World;
use crate::properties::Violation;
use crate::sim::rng::Rng;

/// Requests begin once the groups are open.
const FIRST_REQUEST_US: u64 = 6_000_000;
/// How long a request retries while others hold the bucket, and the pause between retries.
const CONTENTION_MS: (u64, u64) = (5_000, 100);

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) node: usize,
    pub(super) arrived_ms: u64,
    /// When the request was first refused for contention.
    contended_ms: Option<u64>,
}

/// All requests that have not ended.
pub(super) struct Requests {
    rng: Rng,
    next_us: u64,
    sent: usize,
    waiting: BTreeMap<(usize, SessionId, Ticket), Request>,
    pub(super) woken: Vec<(usize, SessionId, WaitResult)>,
    /// With the time of the retry.
    retrying: Vec<(u64, Request)>,
    /// With the time of the end.
    pub(super) running: Vec<(u64, Request, WalletReservation)>,
}

impl Requests {
    pub(super) const fn new(seed: u64) -> Self {
        Self {
            rng: Rng::new(seed, 7),
            next_us: FIRST_REQUEST_US,
            sent: 0,
            waiting: BTreeMap::new(),
            woken: Vec::new(),
            retrying: Vec::new(),
            running: Vec::new(),
        }
    }

    pub(super) fn abort_on(&mut self, node: usize) {
        self.waiting.retain(|(own, ..), _| *own != node);
        self.retrying.retain(|(_, request)| request.node != node);
        self.running.retain(|(_, request, _)| request.node != node);
    }
}

impl World {
    pub(super) fn run_requests(&mut self) -> Result<(), Violation> {
        let now_ms = self.now_ms;
        for (node, id, WaitResult { ticket, result }) in take(&mut self.requests.woken) {
            if let Some(request) = self.requests.waiting.remove(&(node, id, ticket)) {
                self.decide(request, id, result)?;
            }
        }
        for (_, _, reservation) in self.requests.running.extract_if(.., |(end_ms, ..)| *end_ms <= now_ms) {
            let key =
                RowKey { consumer: "app".to_owned(), model: String::new(), backend: String::new(), hour: 0 };
            let cost = u64::from(self.plan.kind != Kind::Slots);
            reservation.settle(&[cost], (key, Row { requests: 1, ..Row::default() }));
        }
        let retries: Vec<_> = self.requests.retrying.extract_if(.., |(at_ms, _)| *at_ms <= now_ms).collect();
        retries.into_iter().try_for_each(|(_, request)| self.admit(request))?;
        while self.requests.next_us <= now_ms.min(self.plan.length_ms) * 1_000 {
            if let Some(node) = self.next_node() {
                self.admit(Request { node, arrived_ms: now_ms, contended_ms: None })?;
            }
        }
        Ok(())
    }

    /// Schedules the request after this one, and selects this one's node.
    fn next_node(&mut self) -> Option<usize> {
        let traffic = &self.plan.traffic;
        let nodes: Vec<usize> = traffic.regions.iter().flat_map(|region| self.running_in(*region)).collect();
        let Requests { rng, next_us, sent, .. } = &mut self.requests;
        *next_us += if traffic.is_random { rng.delay_ms(traffic.interval_us) } else { traffic.interval_us };
        *sent += 1;
        nodes
            .get(if traffic.is_random { rng.index(nodes.len()) } else { *sent % nodes.len().max(1) })
            .copied()
    }

    const fn lease_wait_ms(&self) -> u64 {
        250 + 20 * self.plan.latency_ms
    }

    /// The time until a request's final deadline.
    const fn wait_left_ms(&self, request: Request) -> u64 {
        (request.arrived_ms + self.lease_wait_ms() + CONTENTION_MS.0).saturating_sub(self.now_ms)
    }

    fn admit(&mut self, request: Request) -> Result<(), Violation> {
        let node = &self.nodes[request.node];
        let now = self.node_time();
        let quota_state = node.paying_quota_state(self.now_ms);
        let (Some((id, budget)), Some(purse)) = (&node.budget, node.purses.get(&quota_state)) else {
            return Ok(());
        };
        let name = BucketName { budget: *id, key: Key::default() };
        let local_bucket =
            purse.wallet.local_bucket(&name, &Terms::of(budget)).expect("there is one bucket per budget");
        let parts = [Part { local_bucket: &local_bucket, amount: 1 }];
        let timeout_ms = self.lease_wait_ms().min(self.wait_left_ms(request));
        match purse.wallet.enqueue(&parts, now.plus(timeout_ms), now) {
            Enqueued::Pending(ticket) => {
                _ = self.requests.waiting.insert((request.node, quota_state, ticket), request);
            }
            Enqueued::Ready(result) => self.decide(request, quota_state, result)?,
        }
        Ok(())
    }

    fn decide(
        &mut self,
        request: Request,
        quota_state: SessionId,
        result: Result<WalletReservation, Refused>,
    ) -> Result<(), Violation> {
        let node = &self.nodes[request.node];
        let now_ms = self.now_ms;
        let mut reservation = match result {
            Ok(reservation) => reservation,
            Err(Refused { reason, .. }) => {
                let contended_ms = request.contended_ms.unwrap_or(now_ms);
                let is_contended = matches!(reason, RefusalReason::Contended { .. })
                    && now_ms < contended_ms + CONTENTION_MS.0
                    && self.wait_left_ms(request) > CONTENTION_MS.1;
                if !is_contended && node.paying_quota_state(now_ms) == quota_state {
                    return self.check_refusal(request, reason);
                }
                let retry = Request { contended_ms: Some(contended_ms), ..request };
                self.requests.retrying.push((now_ms + CONTENTION_MS.1, retry));
                return Ok(());
            }
        };
        let lease = reservation.reserved_parts().find_map(|part| part.lease);
        let Some(window) =
            lease.and_then(|lease| node.purses.get(&quota_state)?.windows.get(&lease).copied())
        else {
            return Ok(()); // The wallet was closed.
        };
        let is_prepaid = node.budget.as_ref().is_some_and(|(_, budget)| Refill::of(budget).is_fast_rolling());
        if is_prepaid && self.version == Version::Current {
            reservation.prepay(0, 1);
        }
        self.requests.running.push((now_ms + self.plan.traffic.duration_ms, request, reservation));
        self.check_admission(request, window)
    }
}
