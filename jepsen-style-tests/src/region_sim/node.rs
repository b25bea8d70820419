//! A node: its wallets, the choice between them, and how it stops.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_ratelimit::budget::{Budget, BudgetId};
use tollgate_ratelimit::quota_state::command::{LeaseId, NodeId, SessionId};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, ItemResponse};
use tollgate_ratelimit::quota_state::regions::{Phase, RegionCommand};
use tollgate_ratelimit::time::Span;
use tollgate_ratelimit::wallet::{Settings, Wallet};
use tollgate_ratelimit::{Command, Outcome};

use super::Version;
use super::world::{GLOBAL, World};
use crate::properties::Violation;

/// A wallet whose quota state has not responded for this long pays for no new requests.
const FAILOVER_MS: u64 = 2_000;
/// The max time that a node takes to stop.
const STOP_MS: u64 = 10_000;
/// The interval at which a node reads its replica of the global state.
const SYNC_MS: u64 = 250;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Life {
    Running,
    Stopping { since_ms: u64 },
    Down,
    Forgotten,
}

pub(super) struct Node {
    pub(super) region: usize,
    pub(super) life: Life,
    pub(super) is_leaving: bool,
    /// How far the system clock is ahead, and how far the time that the node uses is.
    pub(super) wall_ahead_ms: u64,
    pub(super) cluster_ahead_ms: u64,
    /// By quota state.
    pub(super) purses: BTreeMap<SessionId, Purse>,
    /// The quota state whose wallet pays for new requests.
    pub(super) current: SessionId,
    /// The budget and the region's open group, as of the last contact with the global leader.
    pub(super) budget: Option<(BudgetId, Budget)>,
    group: Option<SessionId>,
    /// Whether the bucket bypassed the groups at that time.
    is_bypassing: bool,
    incarnation: u64,
}

/// A wallet and what the simulator knows about it.
pub(super) struct Purse {
    pub(super) wallet: Arc<Wallet>,
    pub(super) session: SessionId,
    pub(super) windows: BTreeMap<LeaseId, Span>,
    /// The batch in flight, and when it was first sent.
    pending: Option<(u64, u64)>,
}

impl Purse {
    fn is_stalled(&self, now_ms: u64) -> bool {
        self.pending.is_some_and(|(_, at_ms)| at_ms + FAILOVER_MS <= now_ms)
    }
}

impl Node {
    pub(super) const fn new(region: usize) -> Self {
        Self {
            region,
            life: Life::Running,
            is_leaving: false,
            wall_ahead_ms: 0,
            cluster_ahead_ms: 0,
            purses: BTreeMap::new(),
            current: GLOBAL,
            budget: None,
            group: None,
            is_bypassing: false,
            incarnation: 0,
        }
    }

    /// The quota state that pays for a new request.
    pub(super) fn paying_quota_state(&self, now_ms: u64) -> SessionId {
        let responds = self.purses.get(&GLOBAL).is_some_and(|purse| !purse.is_stalled(now_ms));
        if self.is_bypassing && responds { GLOBAL } else { self.current }
    }

    pub(super) const fn is_up(&self) -> bool {
        matches!(self.life, Life::Running | Life::Stopping { .. })
    }
}

impl World {
    pub(super) fn running_in(&self, region: usize) -> impl Iterator<Item = usize> {
        (0..self.nodes.len())
            .filter(move |node| self.nodes[*node].region == region && self.nodes[*node].life == Life::Running)
    }

    pub(super) fn run_node(&mut self, index: usize) -> Result<(), Violation> {
        if !self.nodes[index].is_up() {
            return Ok(());
        }
        if self.now_ms.is_multiple_of(SYNC_MS) {
            self.sync(index);
            self.stop_if_due(index)?;
        }
        let now = self.node_time();
        let now_ms = self.now_ms;
        let node = &mut self.nodes[index];
        let region = node.region;
        let mut batches = Vec::new();
        for (id, purse) in &mut node.purses {
            self.requests.woken.extend(purse.wallet.tick(now).into_iter().map(|result| (index, *id, result)));
            if let Some(batch) = purse.wallet.poll(now) {
                purse.pending = purse
                    .pending
                    .filter(|(sequence, _)| *sequence == batch.sequence)
                    .or(Some((batch.sequence, now_ms)));
                batches.push((*id, batch));
            }
        }
        let is_responsive = |id: &SessionId| {
            node.purses.get(id).is_some_and(|purse| purse.wallet.is_valid(now) && !purse.is_stalled(now_ms))
        };
        node.current = node.group.into_iter().chain([GLOBAL]).find(is_responsive).unwrap_or(node.current);
        for (id, batch) in batches {
            self.propose(region, id, Command::Batches(vec![batch]));
        }
        Ok(())
    }

    pub(super) fn handle_response(&mut self, node: usize, id: SessionId, response: &BatchResponse) {
        let now = self.node_time();
        let Some(purse) = self.nodes[node].purses.get_mut(&id).filter(|own| own.session == response.session)
        else {
            return;
        };
        if purse.pending.take_if(|(sequence, _)| *sequence == response.sequence).is_some() {
            for item in &response.items {
                if let ItemResponse::Lease(state) = item {
                    purse.windows.insert(state.lease, state.window);
                }
            }
        }
        self.requests
            .woken
            .extend(purse.wallet.handle(response, now).into_iter().map(|result| (node, id, result)));
    }

    /// Follows the global state, and opens and closes wallets accordingly.
    fn sync(&mut self, index: usize) {
        let region = self.nodes[index].region;
        let now = self.node_time();
        if !self.is_cut[region] {
            let budget = self.global().budget("budget").filter(|(_, budget)| !budget.is_retired());
            let mut budget = budget.map(|(id, budget)| (id, budget.clone()));
            let own_limit = self.bucket().and_then(|name| self.global().bucket_limit(&name));
            if let Some(((_, budget), limit)) = budget.as_mut().zip(own_limit) {
                limit.apply_to(budget);
            }
            let mut groups = self.global().groups().iter().filter(|(_, group)| group.phase == Phase::Open);
            let group = groups.find(|(id, _)| self.quota_states[id].region == region).map(|(id, _)| *id);
            self.nodes[index].budget = budget;
            self.nodes[index].group = group;
            self.nodes[index].is_bypassing =
                self.bucket().is_some_and(|name| self.global().bypasses_groups(&name));
        }
        let node = &mut self.nodes[index];
        node.purses.retain(|id, purse| self.quota_states.contains_key(id) && !purse.wallet.session_is_lost());
        let is_running = node.life == Life::Running;
        let wanted: Vec<_> = node.group.into_iter().chain([GLOBAL]).filter(|_| is_running).collect();
        for id in wanted.iter().filter(|id| !self.nodes[index].purses.contains_key(id)).collect::<Vec<_>>() {
            self.open_wallet(index, *id);
        }
        let node = &self.nodes[index];
        let cluster_time =
            (self.version == Version::Current).then(|| self.true_time().plus(node.cluster_ahead_ms));
        let mut drained = Vec::new();
        for (id, purse) in &node.purses {
            purse.wallet.use_shares(cluster_time, now);
            purse
                .wallet
                .set_node_count(self.nodes.iter().filter(|node| node.life != Life::Forgotten).count());
            if !wanted.contains(id) && (node.current != *id || !is_running) && !purse.wallet.is_in_use() {
                self.requests
                    .woken
                    .extend(purse.wallet.drain(now).into_iter().map(|result| (index, *id, result)));
                drained.extend(purse.wallet.drained().then_some((*id, purse.session)));
            }
        }
        for (id, session) in drained {
            if self.can_reach(region, id) {
                self.apply(id, &Command::CloseSession { session });
                self.nodes[index].purses.remove(&id);
            }
        }
    }

    fn can_reach(&self, region: usize, id: SessionId) -> bool {
        self.leader_time(id).is_some() && self.latency_ms(region, self.quota_states[&id].region).is_some()
    }

    /// Opens a session. Journals are not simulated, so the leases of earlier sessions are forfeited.
    fn open_wallet(&mut self, index: usize, id: SessionId) {
        if !self.can_reach(self.nodes[index].region, id) {
            return;
        }
        self.nodes[index].incarnation += 1;
        let open =
            Command::OpenSession { node: NodeId(index as u64), incarnation: self.nodes[index].incarnation };
        let Some(Outcome::SessionOpened { session, earlier }) = self.apply(id, &open) else { return };
        for unfinished in earlier {
            self.apply(id, &Command::CloseSession { session: unfinished.session });
        }
        let wallet = Wallet::new(session, Settings::default());
        self.nodes[index]
            .purses
            .insert(id, Purse { wallet, session, windows: BTreeMap::new(), pending: None });
    }

    /// Ends a clean stop once the wallets are closed and the group can do without this node.
    fn stop_if_due(&mut self, index: usize) -> Result<(), Violation> {
        let node = &self.nodes[index];
        let Life::Stopping { since_ms } = node.life else { return Ok(()) };
        let region = node.region;
        let is_leaving = node.is_leaving;
        let mut must_wait = !node.purses.is_empty();
        if let Some((&id, replica)) =
            self.quota_states.iter().find(|(_, replica)| replica.voters.contains(&index))
        {
            let voters: Vec<_> = replica.voters.iter().map(|voter| NodeId(*voter as u64)).collect();
            let is_up = |voter: NodeId| (0..).zip(&self.nodes).any(|(id, own)| id == voter.0 && own.is_up());
            let must_close = self.version == Version::Current
                && !must_wait
                && !replica.quota_state.keeps_quorum(&voters, is_up);
            must_wait |= must_close || is_leaving;
            if must_close {
                self.propose(region, GLOBAL, RegionCommand::Close { group: id }.into());
            }
        }
        let timeout_ms = if is_leaving { 3 * STOP_MS } else { STOP_MS };
        if must_wait && self.now_ms < since_ms + timeout_ms {
            return Ok(());
        }
        if must_wait {
            self.truth.losses += 1;
        }
        self.take_down(index);
        if is_leaving && !must_wait {
            self.forget(index);
        }
        self.check_stopped(region, since_ms)
    }

    pub(super) fn take_down(&mut self, index: usize) {
        self.requests.abort_on(index);
        self.nodes[index].purses.clear();
        self.nodes[index].life = Life::Down;
    }

    pub(super) fn forget(&mut self, index: usize) {
        self.nodes[index].life = Life::Forgotten;
        self.apply(GLOBAL, &Command::ForgetNode { node: NodeId(index as u64) });
    }
}
