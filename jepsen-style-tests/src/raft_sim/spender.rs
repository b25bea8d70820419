//! A client of the Raft simulation that acts as a node with a minimal wallet: it takes leases, spends from them and
//! reports its usage. It opens a node session and sends one batch at a time. If a batch gets no response, the client
//! resends it unchanged. Occasionally it also resends a batch that did get a response, to check idempotence.
//!
//! The async methods return `None` once the run has found a violation.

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
    /// The sequence number of the last batch.
    sequence: u64,
    leases: BTreeMap<BudgetId, LocalLease>,
    /// Usage since the last batch.
    row: Row,
    /// Cluster time, as of the last response. The client has no clock of its own.
    now: Timestamp,
}

/// The client's lease for one budget.
#[derive(Clone, Copy)]
struct LocalLease {
    /// The lease as the quota state last described it.
    state: LeaseState,
    /// The total that was spent from the lease.
    settled: u64,
    /// The total that was given back unspent.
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
    /// Registers the client as a node of the cluster, and opens its session. `number` makes its name and its
    /// registration unique.
    async fn register(world: World, number: u8) -> Option<Self> {
        let name = format!("client {number}");
        let member = Member { name: name.clone(), address: name.clone(), ..Member::default() };
        let registration = Registration { request: [number; 16], member };
        let (_log_index, applied) =
            propose(&world, |_now| Proposal::Register(Box::new(registration.clone()))).await?;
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

    /// Simulates up to one request for each lease, and records its cost in the ground truth, which checks the limit.
    fn spend(&mut self) {
        for (budget, local) in &mut self.leases {
            let remaining = local.state.granted - local.settled - local.returned;
            let tokens = self.world.with_rng(|rng| rng.between(0, MAX_TOKENS.min(remaining)));
            if tokens == 0 || !local.state.window.contains(self.now) {
                continue;
            }
            local.settled += tokens;
            self.row.requests += 1;
            self.row.usage.total += tokens;
            let bucket = (*budget, local.state.window.start);
            let within_limit = self.world.with(|world| {
                world.stats.requests += 1;
                world.truth.spend(bucket, tokens)
            });
            self.world.check(within_limit);
        }
    }

    /// Builds the next batch, and records its usage row in the ground truth. `keep` is `Keep::Close` for the last
    /// batch, which closes all leases.
    fn batch(&mut self, keep: Keep) -> Batch {
        let budgets: Vec<BudgetId> = self.world.with(|world| world.truth.limits.keys().copied().collect());
        let mut items = Vec::new();
        for budget in budgets {
            // Ask for up to three requests' worth of tokens.
            let want = self.world.with_rng(|rng| rng.between(0, 3 * MAX_TOKENS));
            if let Some(local) = self.leases.get_mut(&budget) {
                // A lease whose window has ended is closed, and the next batch requests a new one.
                let keep = if local.state.window.contains(self.now) { keep } else { Keep::Close };
                items.push(local.next_item(want, keep));
            } else if keep == Keep::Open {
                let target = Target::Current(BucketName { budget, key: Key::default() });
                items.push(item(target, want));
            }
        }

        let row = std::mem::take(&mut self.row);
        self.world.with(|world| world.truth.report(&self.name, &row));
        // No machine has the id 0, so this clock has no skew.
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

    /// Proposes a batch and returns its response. Anything other than "applied" for this very batch is a violation.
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

    /// Updates the client's lease from the response to one item.
    fn apply_response(&mut self, item: &Item, response: &ItemResponse) {
        let budget = match &item.target {
            Target::Current(name) | Target::Next(name) | Target::Ahead { bucket: name, .. } => name.budget,
            Target::Lease(id) | Target::Share { lease: id, .. } => {
                let known = self.leases.iter().find(|(_, local)| local.state.lease == *id);
                *known.expect("batches name only known leases").0
            }
        };
        match response {
            ItemResponse::Lease(lease) => {
                // A known lease keeps its totals, and only its state is updated.
                let new = LocalLease { state: *lease, settled: 0, returned: 0 };
                let local = self.leases.entry(budget).or_insert(new);
                local.state = *lease;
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
        let remaining = self.state.granted - self.settled - self.returned;
        match keep {
            Keep::Close => self.returned += remaining,
            Keep::Open | Keep::Exact { .. } if self.state.recalled => self.returned += remaining / 2,
            Keep::Open | Keep::Exact { .. } => {}
        }
        let settled = self.settled;
        let returned = self.returned;
        Item { settled, returned, keep, ..item(Target::Lease(self.state.lease), want) }
    }
}

/// An item that asks for `want` more tokens, and accepts any grant of at least one token.
fn item(target: Target, want: u64) -> Item {
    Item { want, need: want.min(1), ..empty_item(target) }
}

fn quota_outcome(applied: &Applied) -> Option<&Outcome> {
    if let Applied::Quota(outcomes) = applied { outcomes.first() } else { None }
}

/// Records a violation for a result of the wrong kind, and returns `None`.
fn unexpected<T>(world: &World, applied: &Applied) -> Option<T> {
    world.fail(Violation::new("the result matches the proposal", format!("{applied:?}")));
    None
}
