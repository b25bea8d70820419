//! What really happened, and the properties that compare the cluster's behavior with it.

use std::collections::BTreeMap;

use tollgate_ratelimit::budget::{BucketName, Key};
use tollgate_ratelimit::quota_state::command::{Batch, NodeId, Target};
use tollgate_ratelimit::quota_state::regions::Phase;
use tollgate_ratelimit::quota_state::rows::Cursor;
use tollgate_ratelimit::time::{Span, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::RefusalReason;
use tollgate_ratelimit::wire::snapshot::Reader;
use tollgate_ratelimit::{Command, Outcome as CommandOutcome, QuotaState};

use super::node::Life;
use super::plan::{Fault, Kind, REGIONS};
use super::requests::Request;
use super::world::{GLOBAL, World};
use crate::fixtures::{empty_item, snapshot};
use crate::properties::Violation;

/// The cluster is calm this long after a change. After a loss, it first has to give up on the silent nodes.
const CALM_MS: u64 = 15_000;
const CALM_AFTER_LOSS_MS: u64 = 50_000;
/// The time in which the slots of a lost node are refilled.
const SLOT_REFILL_MS: u64 = 60_000;
/// A lease may be spent this far outside its window, because a node knows cluster time only within a round trip.
const WINDOW_ERROR_MS: u64 = 1_000;

/// What clients saw.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The arrival time and the wait of each admitted request.
    pub admitted: Vec<(u64, u64)>,
    /// The arrival time, the wait and the reason of each refused request.
    pub refused: Vec<(u64, u64, RefusalReason)>,
}

#[derive(Default)]
pub(super) struct Truth {
    pub(super) outcome: Outcome,
    /// By the start of a window, the spend in each region.
    spent: BTreeMap<Timestamp, [Amount; REGIONS]>,
    /// For a rolling budget, the spend that an ideal bucket has not refilled, times the period, and when that was.
    level: (u64, u64),
    /// The requests in the rows that any quota state has accepted.
    pub(super) reported: u64,
    /// The number of nodes that ended without returning their leases.
    pub(super) losses: u64,
    pub(super) disturbances: Vec<(u64, Fault)>,
}

impl World {
    /// "Never overspent", and "current window": a request is paid from the window in which it is admitted.
    pub(super) fn check_admission(&mut self, request: Request, window: Span) -> Result<(), Violation> {
        let now = self.true_time();
        let now_ms = self.now_ms;
        let limit = self.plan.limit;
        self.truth.outcome.admitted.push((request.arrived_ms, now_ms - request.arrived_ms));
        let spent = self.truth.spent.entry(window.start).or_default();
        spent[self.nodes[request.node].region] += 1;
        let used = match self.plan.kind {
            Kind::Lifetime | Kind::EveryMinute | Kind::EverySecond => spent.iter().sum(),
            Kind::Slots => self.requests.running.len() as u64,
            Kind::Rolling(period_ms) => {
                // A waiting request is admitted up to one step after its reservation.
                let (level, at_ms) = self.truth.level;
                self.truth.level = (level.saturating_sub((now_ms - at_ms) * limit) + period_ms, now_ms);
                self.truth.level.0.saturating_sub(self.plan.step_ms * limit).div_ceil(period_ms)
            }
        };
        if used > limit {
            return Err(self.violation("never overspent", format_args!("{used} of {limit} are used")));
        }
        if now.plus(WINDOW_ERROR_MS) < window.start || window.end.plus(WINDOW_ERROR_MS) < now {
            return Err(self.violation("current window", format_args!("{window:?} paid at {now:?}")));
        }
        Ok(())
    }

    /// "Room is used": a connected cluster does not refuse a request that has room.
    pub(super) fn check_refusal(&mut self, request: Request, reason: RefusalReason) -> Result<(), Violation> {
        self.truth.outcome.refused.push((request.arrived_ms, self.now_ms - request.arrived_ms, reason));
        if self.is_calm_since(request.arrived_ms) && self.has_room(request) {
            let detail = format_args!(
                "node {} refused a request from {} ms: {reason}",
                request.node, request.arrived_ms
            );
            return Err(self.violation("room is used", detail));
        }
        Ok(())
    }

    fn has_room(&self, request: Request) -> bool {
        let traffic = &self.plan.traffic;
        let region = self.nodes[request.node].region;
        let silent = self.global().groups().iter().filter(|(id, _)| !self.global().is_active(**id));
        let advanced: Amount =
            silent.clone().flat_map(|(_, group)| group.advances()).map(|(_, amount)| amount).sum();
        let held: Amount =
            silent.flat_map(|(id, _)| self.global().outstanding(*id)).map(|(_, amount)| amount).sum();
        let unspent = self.limit.saturating_sub(advanced + held);
        // Steady traffic at up to 80 % of a rate.
        let fits =
            |period_ms: u64| !traffic.is_random && period_ms * 1_000 * 5 <= unspent * traffic.interval_us * 4;
        match self.plan.kind {
            Kind::EverySecond => fits(1_000),
            Kind::Rolling(period_ms) => fits(period_ms) && self.calm_ms(request.arrived_ms) >= period_ms,
            Kind::Slots => unspent > 0 && fits(traffic.duration_ms + 12 * self.plan.latency_ms),
            Kind::Lifetime | Kind::EveryMinute => {
                let arrived = Timestamp(self.true_time().0 - (self.now_ms - request.arrived_ms));
                let start =
                    self.plan.budget(1).window.span_at(arrived).map(|span| span.start).unwrap_or_default();
                let spent: Amount = self.truth.spent.get(&start).map_or(0, |spent| spent.iter().sum());
                let reserved = self
                    .bucket()
                    .map_or(0, |name| self.global().reserved_elsewhere(&name, start, &region.to_string()));
                // Waiting requests may take the last units first.
                spent + reserved + self.max_stranded() + self.nodes.len() as u64 / 3 < self.limit
            }
        }
    }

    /// What lost nodes and groups may strand: a multiple of the spend, whatever the limit is.
    fn max_stranded(&self) -> Amount {
        self.truth.losses * (200 + 32 * self.truth.outcome.admitted.len() as u64)
    }

    /// For how long before `at_ms` nothing has changed or been partitioned.
    fn calm_ms(&self, at_ms: u64) -> u64 {
        let last = self.truth.disturbances.last().map_or(0, |(at_ms, _)| *at_ms);
        if self.is_cut.contains(&true) { 0 } else { at_ms.saturating_sub(last) }
    }

    fn is_calm_since(&self, at_ms: u64) -> bool {
        let after_loss = CALM_AFTER_LOSS_MS + if self.plan.kind == Kind::Slots { SLOT_REFILL_MS } else { 0 };
        let was_cut = self.truth.disturbances.iter().any(|(_, fault)| matches!(fault, Fault::Partition(_)));
        let is_lossy = self.truth.losses > 0 || was_cut && self.plan.kind == Kind::Slots;
        self.calm_ms(at_ms) >= if is_lossy { after_loss } else { CALM_MS }
    }

    pub(super) fn bucket(&self) -> Option<BucketName> {
        self.global().budget("budget").map(|(budget, _)| BucketName { budget, key: Key::default() })
    }

    /// "Reserve is local": when a partition begins, the region's group holds what is left of the region's reserve.
    pub(super) fn check_reserve(&self, region: usize) -> Result<(), Violation> {
        let group = self.quota_states.iter().find(|(id, replica)| **id != GLOBAL && replica.region == region);
        let is_open = |id| self.global().groups().get(id).is_some_and(|group| group.phase == Phase::Open);
        let (Some((_, replica)), Some(name)) = (group.filter(|(id, _)| is_open(*id)), self.bucket()) else {
            return Ok(());
        };
        let reserved =
            self.global().reserved(name.budget).and_then(|all| all.get(&region.to_string()).copied());
        let Some(reserved) = reserved
            .filter(|_| self.has_budget && self.truth.losses == 0 && self.calm_ms(self.now_ms) >= 8_000)
        else {
            return Ok(());
        };
        let start =
            self.plan.budget(1).window.span_at(self.true_time()).map(|span| span.start).unwrap_or_default();
        let spent = self.truth.spent.get(&start).copied().unwrap_or_default();
        let due = reserved.saturating_sub(spent[region]).min(self.limit.saturating_sub(spent.iter().sum()));
        let mut probe = replica.quota_state.clone();
        let opened = probe
            .apply(&Command::OpenSession { node: NodeId(u64::MAX - 1), incarnation: 1 }, self.true_time());
        let CommandOutcome::SessionOpened { session, .. } = opened.outcome else { return Ok(()) };
        let items = vec![empty_item(Target::Current(name.clone()))];
        probe.apply(
            &Command::Batches(vec![Batch { session, sequence: 1, items, rows: Vec::new() }]),
            self.true_time(),
        );
        let held =
            probe.bucket(&name, start).map_or(0, |bucket| bucket.free + i128::from(bucket.outstanding));
        if held < i128::from(due) {
            return Err(
                self.violation("reserve is local", format_args!("region {region} holds {held} of {due}"))
            );
        }
        Ok(())
    }

    /// "A clean stop holds nothing": a connected region whose nodes have all stopped has no group.
    pub(super) fn check_stopped(&self, region: usize, since_ms: u64) -> Result<(), Violation> {
        let is_down = self.nodes.iter().filter(|node| node.region == region).all(|node| !node.is_up());
        let has_group = self
            .global()
            .groups()
            .values()
            .any(|group| group.region == region.to_string() && group.phase != Phase::Lost);
        let is_disturbed = self.truth.disturbances.iter().any(|(_, fault)| {
            matches!(fault, Fault::Partition(_) | Fault::Crash(_) | Fault::LoseTwo(_) | Fault::BootAhead(..))
        });
        if is_down && has_group && !is_disturbed {
            return Err(self.violation(
                "a clean stop holds nothing",
                format_args!("region {region} stopped at {since_ms} ms"),
            ));
        }
        Ok(())
    }

    /// The properties that hold once the faults and the requests have ended.
    pub(super) fn check_end(&self) -> Result<(), Violation> {
        let global = self.global();
        let has_quorum = |id| self.leader_time(id).is_some();
        if let Some((id, _)) =
            global.groups().iter().find(|(id, group)| group.phase == Phase::Closing && has_quorum(**id))
        {
            return Err(self.violation("groups finish closing", format_args!("{id:?} is still closing")));
        }
        let rows = global.rows().entries(&mut Cursor::default(), usize::MAX);
        let recorded = rows.iter().map(|entry| entry.row.requests).sum::<u64>();
        let reported = self.truth.reported;
        if recorded > reported || recorded < reported && self.quota_states.keys().all(|id| has_quorum(*id)) {
            return Err(self.violation(
                "rows are complete",
                format_args!("{recorded} of {reported} requests are recorded"),
            ));
        }
        let is_gone =
            |node: NodeId| (0..).zip(&self.nodes).any(|(id, own)| id == node.0 && own.life != Life::Running);
        let silent = global.sessions().filter(|(id, node, ..)| is_gone(*node) || !global.is_active(*id));
        let held: Amount = silent.flat_map(|(id, ..)| global.outstanding(id)).map(|(_, amount)| amount).sum();
        let stranded = held + global.buckets().map(|bucket| bucket.forfeited).sum::<Amount>();
        // A region may also strand its reserve.
        let by_region = self.bucket().and_then(|name| global.reserved(name.budget));
        let lost = global.groups().iter().filter(|(id, _)| !global.is_active(**id));
        let reserved: Amount = lost.filter_map(|(_, group)| by_region?.get(&group.region)).sum();
        if stranded > self.max_stranded() + reserved && self.plan.kind == Kind::Lifetime {
            return Err(
                self.violation("little is stranded", format_args!("{stranded} are held or forfeited"))
            );
        }
        for replica in self.quota_states.values() {
            let bytes = snapshot(&replica.quota_state);
            let restored =
                Reader::begin(&bytes[..]).ok().and_then(|mut reader| QuotaState::read(&mut reader, 2).ok());
            if restored.is_none_or(|restored| snapshot(&restored) != bytes) {
                return Err(
                    self.violation("replicas agree", format_args!("a snapshot restores to another state"))
                );
            }
        }
        Ok(())
    }

    fn violation(&self, property: &'static str, detail: std::fmt::Arguments<'_>) -> Violation {
        Violation::new(property, format!("at {} ms: {detail}", self.now_ms))
    }
}
