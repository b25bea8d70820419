//! A simulated node: its queue, its wallet, and what the gateway does to connect them.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::budget::{BucketName, Key};
use tollgate_ratelimit::capacity::{
    self, Admission, Draw, DrawResult, Event, Meter, Queue, Settings, Source, Supply,
};
use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::wallet::{
    self, Enqueued, LocalBucket, Part, Refused, Terms, WaitResult, Wallet, WalletReservation,
};

use super::world::Call;

pub(super) const CAPACITY: &str = "default/provider";

pub(super) struct Node {
    pub(super) queue: Queue,
    pub(super) wallet: Arc<Wallet>,
    pub(super) waiting: BTreeMap<capacity::Ticket, Call>,
    pub(super) is_dead: bool,
    /// By meter, and then the slots.
    local_buckets: Vec<Option<Arc<LocalBucket>>>,
    /// The draws that wait for a lease. `None` stands for a slot.
    draws: BTreeMap<wallet::Ticket, Option<Draw>>,
    slots: Vec<WalletReservation>,
    latency_ms: u64,
}

/// What a request holds while it runs.
pub(super) struct Turn {
    pub(super) admission: Admission,
    _slot: Option<WalletReservation>,
}

impl Node {
    pub(super) fn new(
        quota_state: &QuotaState,
        session: SessionId,
        settings: &Arc<Settings>,
        latency_ms: u64,
    ) -> Self {
        let wallet = Wallet::new(session, wallet::Settings::default());
        let buckets =
            Meter::ALL.map(|meter| (meter.source(), meter.name())).into_iter().chain([(Source::Slots, "")]);
        let local_buckets = buckets.map(|(source, key)| {
            let (id, budget) = quota_state.budget(&source.budget_name(CAPACITY))?;
            wallet.local_bucket(&BucketName { budget: id, key: Key(key.into()) }, &Terms::of(budget)).ok()
        });
        Self {
            queue: Queue::new(Arc::clone(settings), NodeTime(0)),
            local_buckets: local_buckets.collect(),
            wallet,
            waiting: BTreeMap::new(),
            is_dead: false,
            draws: BTreeMap::new(),
            slots: Vec::new(),
            latency_ms,
        }
    }

    /// Returns the calls that have left the queue, each with its turn unless it was refused.
    pub(super) fn poll(&mut self, now: NodeTime) -> Vec<(Call, Option<Turn>)> {
        let mut decided = Vec::new();
        let supply = Supply { slots: self.slots.len() as u64, headroom: None, latency_ms: self.latency_ms };
        for event in self.queue.poll(supply, now) {
            match event {
                Event::Admit(ticket, admission) => {
                    let turn = Turn { admission, _slot: self.slots.pop() };
                    decided.extend(self.waiting.remove(&ticket).map(|call| (call, Some(turn))));
                }
                Event::Evict(ticket) => decided.extend(self.waiting.remove(&ticket).map(|call| (call, None))),
                Event::Draw(draw) => self.draw(Some(draw), now),
            }
        }
        self.slots.clear();
        if self.queue.wants_slot() && self.draws.values().all(Option::is_some) {
            self.draw(None, now);
        }
        decided
    }

    pub(super) fn wake(&mut self, results: Vec<WaitResult>, now: NodeTime) {
        for WaitResult { ticket, result } in results {
            if let Some(draw) = self.draws.remove(&ticket) {
                self.end_draw(draw, result, now);
            }
        }
    }

    fn draw(&mut self, draw: Option<Draw>, now: NodeTime) {
        let (index, amount) = draw.map_or((Meter::ALL.len(), 1), |draw| (draw.meter as usize, draw.amount));
        let local_bucket = self.local_buckets[index].as_ref().expect("the ledger has the budget");
        let deadline = now.plus(Draw::timeout_ms(self.latency_ms));
        match self.wallet.enqueue(&[Part { local_bucket, amount }], deadline, now) {
            Enqueued::Pending(ticket) => _ = self.draws.insert(ticket, draw),
            Enqueued::Ready(result) => self.end_draw(draw, result, now),
        }
    }

    fn end_draw(&mut self, draw: Option<Draw>, result: Result<WalletReservation, Refused>, now: NodeTime) {
        let outcome = DrawResult::of(&result);
        if let Some(draw) = draw {
            drop(result.map(|reservation| reservation.spend(&[])));
            self.queue.end_draw(draw, outcome, now);
        } else {
            self.queue.end_slot_draw(outcome, now);
            self.slots.extend(result.ok());
        }
    }
}
