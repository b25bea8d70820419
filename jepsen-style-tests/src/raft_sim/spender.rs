//! A client with a minimal wallet. It opens a session and sends one batch at a time. If a batch gets no response, the
//! client resends it unchanged. Occasionally it also resends a batch that did get a response.

use std::collections::BTreeMap;

use tollgate_cluster::raft::types::Member;
use tollgate_cluster::state::nodes::Registration;
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_ratelimit::budget::{BucketName, BudgetId, Key};
use tollgate_ratelimit::quota_state::command::{Batch, Command, Item, Keep, NodeId, SessionId, Target};
use tollgate_ratelimit::quota_state::outcome::{
    BatchResponse, BatchVerdict, ItemResponse, LeaseState, Outcome,
};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::{Row, RowKey};

use super::client::propose;
use super::world::{World, sleep};
use crate::fixtures::empty_item;
use crate::properties::Violation;

/// The maximum cost of a request.
const MAX_TOKENS: u64 = 40;

/// A client that spends from leases.
pub(super) struct Spender {
    world: World,
    name: String,
    session: SessionId,
    sequence: u64,
    leases: BTreeMap<BudgetId, LocalLease>,
    /// Usage since the last batch.
    row: Row,
    now: Timestamp,
}

/// The client's lease for one budget.
#[derive(Clone, Copy)]
struct LocalLease {
    lease: LeaseState,
    settled: u64,
    returned: u64,
}

/// Spends until the run ends. The last batch settles all usage and returns the rest.
pub(super) async fn run(world: World, number: u8) {
    let Some(mut spender) = Spender::register(world, number).await else { return };
    while spender.world.is_open() {
        spender.spend();
        let batch = spender.batch(Keep::Open);
        if spender.send(batch).await.is_none() {
            return;
        }
        let idle_ms = spender.world.with_rng(|rng| rng.delay_ms(40));
        sleep(idle_ms).await;
    }
    let batch = spender.batch(Keep::Close);
    spender.send(batch).await;
}

impl Spender {
    async fn register(world: World, number: u8) -> Option<Self> {
        let name = format!("client {number}");
        let member = Member { name: name.clone(), address: name.clone(), ..Member::default() };
        let registration = Registration { request: [number; 16], member };
        let (_, applied) = propose(&world, |_| Proposal::Register(Box::new(registration.clone()))).await?;
        let Applied::Registered { node } = applied else { return unexpected(&world, &applied) };
        let open = Command::OpenSession { node: NodeId(node), incarnation: 1 };
        let (_, applied) = propose(&world, |at| Proposal::Quota { at, commands: vec![open.clone()] }).await?;
        let Some(Outcome::SessionOpened { session, .. }) = quota_outcome(&applied) else {
            return unexpected(&world, &applied);
        };
        let session = *session;
        let leases = BTreeMap::new();
        let row = Row::default();
        let now = Timestamp(0);
        Some(Self { world, name, session, sequence: 0, leases, row, now })
    }

    /// Simulates up to one request for each lease.
    fn spend(&mut self) {
        for (budget, local) in &mut self.leases {
            let remaining = local.lease.granted - local.settled - local.returned;
            let tokens = self.world.with_rng(|rng| rng.between(0, MAX_TOKENS.min(remaining)));
            if tokens == 0 || !local.lease.window.contains(self.now) {
                continue;
            }
            local.settled += tokens;
            self.row.requests += 1;
            self.row.usage.total += tokens;
            let bucket = (*budget, local.lease.window.start);
            self.world.check(self.world.with(|world| {
                world.stats.requests += 1;
                world.truth.spend(bucket, tokens)
            }));
        }
    }

    /// Builds the next batch.
    fn batch(&mut self, keep: Keep) -> Batch {
        let budgets: Vec<BudgetId> = self.world.with(|world| world.truth.limits.keys().copied().collect());
        let items = budgets.into_iter().filter_map(|budget| {
            let want = self.world.with_rng(|rng| rng.between(0, 3 * MAX_TOKENS));
            let Some(local) = self.leases.get_mut(&budget) else {
                let target = Target::Current(BucketName { budget, key: Key::default() });
                return (keep == Keep::Open).then(|| item(target, want));
            };
            let keep = if local.lease.window.contains(self.now) { keep } else { Keep::Close };
            Some(local.next_item(want, keep))
        });
        let items = items.collect();
        let row = std::mem::take(&mut self.row);
        self.world.with(|world| world.truth.report(&self.name, &row));
        let hour = self.world.clock(0).hour();
        let [consumer, model, backend] = [self.name.as_str(), "model", "backend"].map(str::to_owned);
        self.sequence += 1;
        let rows = vec![(RowKey { consumer, model, backend, hour }, row)];
        Batch { session: self.session, sequence: self.sequence, items, rows }
    }

    /// Sends a batch until it is answered, and applies the response.
    async fn send(&mut self, batch: Batch) -> Option<()> {
        let response = self.submit(&batch).await?;
        if self.world.with_rng(|rng| rng.chance(1, 12)) {
            // A delayed duplicate must get the same response.
            let duplicate = self.submit(&batch).await?;
            if (duplicate.verdict, &duplicate.items) != (response.verdict, &response.items) {
                let detail = format!("the first response was {response:?}, the second {duplicate:?}");
                self.world.fail(Violation::new("batches are idempotent", detail));
            }
        }
        self.now = response.at;
        for (item, response) in batch.items.iter().zip(response.items) {
            self.apply_response(item, &response);
        }
        Some(())
    }

    async fn submit(&self, batch: &Batch) -> Option<BatchResponse> {
        let commands = || vec![Command::Batches(vec![batch.clone()])];
        let (_, applied) = propose(&self.world, |at| Proposal::Quota { at, commands: commands() }).await?;
        let Some(Outcome::Answers(responses)) = quota_outcome(&applied) else {
            return unexpected(&self.world, &applied);
        };
        match responses.as_slice() {
            [response]
                if response.sequence == batch.sequence && response.verdict == BatchVerdict::Applied =>
            {
                Some(response.clone())
            }
            responses => {
                let detail = format!("batch {} of {:?}: {responses:?}", batch.sequence, batch.session);
                self.world.fail(Violation::new("batches apply in order", detail));
                None
            }
        }
    }

    fn apply_response(&mut self, item: &Item, response: &ItemResponse) {
        let budget = match &item.target {
            Target::Current(name) | Target::Next(name) | Target::Ahead { bucket: name, .. } => name.budget,
            Target::Lease(id) | Target::Share { lease: id, .. } => {
                let known = self.leases.iter().find(|(_, local)| local.lease.lease == *id);
                *known.expect("batches name only known leases").0
            }
        };
        match response {
            ItemResponse::Lease(lease) => {
                let new = LocalLease { lease: *lease, settled: 0, returned: 0 };
                self.leases.entry(budget).or_insert(new).lease = *lease;
            }
            ItemResponse::Closed => _ = self.leases.remove(&budget),
            ItemResponse::Rejected(reason) => {
                self.world.fail(Violation::new("valid items are accepted", format!("{item:?}: {reason:?}")));
            }
        }
    }
}

impl LocalLease {
    /// Builds the lease's batch item. The item gives back half of the unspent amount if the quota state has recalled
    /// the lease, and all of it when the lease closes.
    fn next_item(&mut self, want: u64, keep: Keep) -> Item {
        let remaining = self.lease.granted - self.settled - self.returned;
        match keep {
            Keep::Close => self.returned += remaining,
            Keep::Open if self.lease.recalled => self.returned += remaining / 2,
            Keep::Open => {}
        }
        let settled = self.settled;
        let returned = self.returned;
        Item { settled, returned, keep, ..item(Target::Lease(self.lease.lease), want) }
    }
}

fn item(target: Target, want: u64) -> Item {
    Item { want, need: want.min(1), ..empty_item(target) }
}

fn quota_outcome(applied: &Applied) -> Option<&Outcome> {
    if let Applied::Quota(outcomes) = applied { outcomes.first() } else { None }
}

fn unexpected<T>(world: &World, applied: &Applied) -> Option<T> {
    world.fail(Violation::new("the result matches the proposal", format!("{applied:?}")));
    None
}
