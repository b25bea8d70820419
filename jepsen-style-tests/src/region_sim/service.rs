//! The properties that need a plan's steady traffic to one bucket: exact limits at each admission, no refusal while
//! there is room, and bounds on what stopped and lost nodes hold.

use std::collections::BTreeMap;

use tollgate_ratelimit::budget::{BucketName, Key};
use tollgate_ratelimit::quota_state::command::{Batch, NodeId, SessionId, Target};
use tollgate_ratelimit::quota_state::regions::Phase;
use tollgate_ratelimit::time::{Span, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::RefusalReason;
use tollgate_ratelimit::{Command, Outcome as CommandOutcome};

use super::plan::{BUDGET, BUDGET_NAME, Kind, Plan, REGIONS};
use crate::fixtures::empty_item;
use crate::properties::Violation;
use crate::world::World;
use crate::world::fault::{Fault, RegionFault};
use crate::world::node::Life;
use crate::world::observation::{Arrival, Observation};

/// The cluster is calm this long after a change.
const CALM_MS: u64 = 15_000;
/// After a loss, the cluster first has to give up on the silent nodes.
const CALM_AFTER_LOSS_MS: u64 = 50_000;
/// The time in which the slots of a lost node are refilled.
const SLOT_REFILL_MS: u64 = 60_000;
/// The time in which a region's reserve reaches its group.
const RESERVE_MS: u64 = 8_000;
/// A lease may be spent this far outside its window, because a node knows cluster time only within a round trip.
const WINDOW_ERROR_MS: u64 = 1_000;

/// What clients saw.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The admitted requests.
    pub admitted: Vec<Admission>,
    /// The refused requests.
    pub refused: Vec<Refusal>,
}

/// A request that was admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admission {
    /// When it arrived.
    pub arrived_ms: u64,
    /// How long it waited.
    pub wait_ms: u64,
}

/// A request that was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// When it arrived.
    pub arrived_ms: u64,
    /// How long it waited.
    pub wait_ms: u64,
    /// Why it was refused.
    pub reason: RefusalReason,
}

/// Follows a run from the clients' side.
pub(super) struct Service<'a> {
    plan: &'a Plan,
    outcome: Outcome,
    /// By the start of a window, the requests admitted in each region.
    admitted: BTreeMap<Timestamp, [Amount; REGIONS]>,
    ideal_bucket: IdealBucket,
    /// All faults so far, and the time of the last one.
    faults: Vec<Fault>,
    last_fault_ms: u64,
}

/// A rolling bucket without leases or delays.
#[derive(Default)]
struct IdealBucket {
    /// The spend that has not been refilled, multiplied by the period to avoid rounding.
    level: u64,
    updated_ms: u64,
}

impl<'a> Service<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        Self {
            plan,
            outcome: Outcome::default(),
            admitted: BTreeMap::new(),
            ideal_bucket: IdealBucket::default(),
            faults: Vec::new(),
            last_fault_ms: 0,
        }
    }

    pub(super) fn observe(&mut self, world: &World, observation: &Observation) -> Result<(), Violation> {
        match *observation {
            // A request has no window if the budget is not configured.
            Observation::Admitted { arrival, window: Some(window) } => {
                self.check_admission(world, &arrival, window)
            }
            Observation::Refused(arrival, refused) => self.check_refusal(world, &arrival, refused.reason),
            Observation::Stopped { node, since_ms } => {
                self.check_stopped(world, world.nodes[node].region, since_ms)
            }
            Observation::Admitted { window: None, .. }
            | Observation::Queued { .. }
            | Observation::Ended { .. }
            | Observation::ReachedProvider { .. }
            | Observation::NoCapacity(_)
            | Observation::Applied { .. } => Ok(()),
        }
    }

    pub(super) fn before_fault(&mut self, world: &World, fault: Fault) -> Result<(), Violation> {
        if let Fault::Region(region, RegionFault::Partition) = fault {
            self.check_reserve(world, region)?;
        }
        self.faults.push(fault);
        self.last_fault_ms = world.now_ms;
        Ok(())
    }

    /// "Never overspent", and "current window": a request is paid from the window in which it is admitted.
    fn check_admission(&mut self, world: &World, arrival: &Arrival, window: Span) -> Result<(), Violation> {
        let limit = self.plan.limit;
        let arrived_ms = arrival.arrived_ms;
        self.outcome.admitted.push(Admission { arrived_ms, wait_ms: world.now_ms - arrived_ms });
        let admitted = self.admitted.entry(window.start).or_default();
        admitted[world.nodes[arrival.request.node].region] += 1;

        let used = match self.plan.kind {
            Kind::Lifetime | Kind::EveryMinute | Kind::EverySecond => admitted.iter().sum(),
            Kind::Slots => world.running_requests() as u64,
            Kind::Rolling(period_ms) => {
                let bucket = &mut self.ideal_bucket;
                let refilled = (world.now_ms - bucket.updated_ms) * limit;
                bucket.level = bucket.level.saturating_sub(refilled) + period_ms;
                bucket.updated_ms = world.now_ms;
                // A wallet refills its shares up to one step away from the ideal bucket.
                bucket.level.saturating_sub(self.plan.step_ms * limit).div_ceil(period_ms)
            }
        };
        if used > limit {
            return Err(violation(world, "never overspent", &format!("{used} of {limit} are used")));
        }

        let now = world.true_time();
        if now.plus(WINDOW_ERROR_MS) < window.start || window.end.plus(WINDOW_ERROR_MS) < now {
            return Err(violation(world, "current window", &format!("{window:?} paid at {now:?}")));
        }
        Ok(())
    }

    /// "Room is used": a connected cluster does not refuse a request that has room.
    fn check_refusal(
        &mut self,
        world: &World,
        arrival: &Arrival,
        reason: RefusalReason,
    ) -> Result<(), Violation> {
        let arrived_ms = arrival.arrived_ms;
        self.outcome.refused.push(Refusal { arrived_ms, wait_ms: world.now_ms - arrived_ms, reason });
        if self.is_calm_at(world, arrived_ms) && self.has_room(world, arrival) {
            let detail =
                format!("node {} refused a request from {arrived_ms} ms: {reason}", arrival.request.node);
            return Err(violation(world, "room is used", &detail));
        }
        Ok(())
    }

    fn has_room(&self, world: &World, arrival: &Arrival) -> bool {
        let limit = world.configured_limit(BUDGET);
        let available = limit.saturating_sub(held_by_silent_groups(world));
        // Whether the traffic is steady, and at most 80 % of a rate of `available` per `period_ms`.
        let traffic = &self.plan.traffic;
        let fits = |period_ms: u64| {
            !traffic.is_random && period_ms * 1_000 * 5 <= available * traffic.interval_us * 4
        };

        match self.plan.kind {
            Kind::EverySecond => fits(1_000),
            Kind::Rolling(period_ms) => {
                fits(period_ms) && self.calm_ms(world, arrival.arrived_ms) >= period_ms
            }
            Kind::Slots => available > 0 && fits(traffic.duration_ms + 12 * self.plan.latency_ms),
            Kind::Lifetime | Kind::EveryMinute => {
                let start = self.window_start(world.config.start.plus(arrival.arrived_ms));
                let spent: Amount = self.admitted_in(start).iter().sum();
                let region = world.nodes[arrival.request.node].region.to_string();
                let reserved =
                    bucket(world).map_or(0, |name| world.global().reserved_elsewhere(&name, start, &region));
                // Waiting requests may take the last units first.
                let waiting = world.nodes.len() as u64 / 3;
                spent + reserved + self.max_stranded(world) + waiting < limit
            }
        }
    }

    fn window_start(&self, at: Timestamp) -> Timestamp {
        self.plan.budget(1).window.span_at(at).map(|span| span.start).unwrap_or_default()
    }

    fn admitted_in(&self, window_start: Timestamp) -> [Amount; REGIONS] {
        self.admitted.get(&window_start).copied().unwrap_or_default()
    }

    /// What lost nodes and groups may strand: a multiple of the spend, whatever the limit is.
    fn max_stranded(&self, world: &World) -> Amount {
        world.stats.deaths * (200 + 32 * self.outcome.admitted.len() as u64)
    }

    /// For how long before `at_ms` nothing has changed or been partitioned.
    fn calm_ms(&self, world: &World, at_ms: u64) -> u64 {
        if world.partitioned.is_empty() { at_ms.saturating_sub(self.last_fault_ms) } else { 0 }
    }

    fn is_calm_at(&self, world: &World, at_ms: u64) -> bool {
        let has_deaths = world.stats.deaths > 0;
        let had_partition =
            self.faults.iter().any(|fault| matches!(fault, Fault::Region(_, RegionFault::Partition)));
        let needed_ms = if self.plan.kind == Kind::Slots && (has_deaths || had_partition) {
            CALM_AFTER_LOSS_MS + SLOT_REFILL_MS
        } else if has_deaths {
            CALM_AFTER_LOSS_MS
        } else {
            CALM_MS
        };
        self.calm_ms(world, at_ms) >= needed_ms
    }

    /// "Reserve is local": when a partition begins, the region's group holds what is left of the region's reserve.
    fn check_reserve(&self, world: &World, region: usize) -> Result<(), Violation> {
        if !world.is_configured(BUDGET)
            || world.stats.deaths > 0
            || self.calm_ms(world, world.now_ms) < RESERVE_MS
        {
            return Ok(());
        }
        let Some(group) = world.open_group(region) else { return Ok(()) };
        let Some(name) = bucket(world) else { return Ok(()) };
        let Some(reserves) = world.global().reserved(name.budget) else { return Ok(()) };
        let Some(reserve) = reserves.get(&region.to_string()) else { return Ok(()) };

        let now = world.true_time();
        let start = self.window_start(now);
        let admitted = self.admitted_in(start);
        let left_of_limit = world.configured_limit(BUDGET).saturating_sub(admitted.iter().sum());
        let due = reserve.saturating_sub(admitted[region]).min(left_of_limit);

        // A group opens a bucket only when it is asked for it, so a new node asks a copy of its quota state.
        let mut probe = world.logs[&group].quota_state.clone();
        let opened = probe.apply(&Command::OpenSession { node: NodeId(u64::MAX - 1), incarnation: 1 }, now);
        let CommandOutcome::SessionOpened { session, .. } = opened.outcome else { return Ok(()) };
        let items = vec![empty_item(Target::Current(name.clone()))];
        probe.apply(&Command::Batches(vec![Batch { session, sequence: 1, items, rows: Vec::new() }]), now);

        let held =
            probe.bucket(&name, start).map_or(0, |bucket| bucket.free + i128::from(bucket.outstanding));
        if held < i128::from(due) {
            return Err(violation(
                world,
                "reserve is local",
                &format!("region {region} holds {held} of {due}"),
            ));
        }
        Ok(())
    }

    /// "A clean stop holds nothing": a connected region whose nodes have all stopped has no group.
    fn check_stopped(&self, world: &World, region: usize, since_ms: u64) -> Result<(), Violation> {
        let is_down = !world.nodes.iter().any(|node| node.region == region && node.is_up());
        let name = region.to_string();
        let has_group =
            world.global().groups().values().any(|group| group.region == name && group.phase != Phase::Lost);
        let was_disturbed = self.faults.iter().any(|fault| {
            use RegionFault::{BootAhead, Crash, LoseTwo, Partition};
            matches!(fault, Fault::Region(_, Partition | Crash | LoseTwo | BootAhead(_)))
        });

        if is_down && has_group && !was_disturbed {
            let detail = format!("region {region} stopped at {since_ms} ms");
            return Err(violation(world, "a clean stop holds nothing", &detail));
        }
        Ok(())
    }

    /// Checks "little is stranded" once the faults and the requests have ended, and returns what the clients saw.
    pub(super) fn finish(self, world: &World) -> Result<Outcome, Violation> {
        if self.plan.kind != Kind::Lifetime {
            return Ok(self.outcome);
        }

        let global = world.global();
        let mut stranded: Amount = global.buckets().map(|bucket| bucket.forfeited).sum();
        for (session, node, ..) in global.sessions() {
            let is_gone = world.nodes.iter().any(|own| own.id == node && own.life != Life::Running);
            if is_gone || !global.is_active(session) {
                stranded += outstanding(world, session);
            }
        }

        // A region whose group is silent may also strand its reserve.
        let mut allowed = self.max_stranded(world);
        if let Some(reserves) = bucket(world).and_then(|name| global.reserved(name.budget)) {
            let silent = global.groups().iter().filter(|(id, _)| !global.is_active(**id));
            allowed += silent.filter_map(|(_, group)| reserves.get(&group.region)).sum::<Amount>();
        }

        if stranded > allowed {
            return Err(violation(world, "little is stranded", &format!("{stranded} are held or forfeited")));
        }
        Ok(self.outcome)
    }
}

/// The bucket that all requests use, if the budget exists.
fn bucket(world: &World) -> Option<BucketName> {
    let (budget, _) = world.global().budget(BUDGET_NAME)?;
    Some(BucketName { budget, key: Key::default() })
}

/// What a session has leased from the global quota state and not reported.
fn outstanding(world: &World, session: SessionId) -> Amount {
    world.global().outstanding(session).map(|(_, amount)| amount).sum()
}

/// The advances and leases of the groups that no longer report.
fn held_by_silent_groups(world: &World) -> Amount {
    let mut held = 0;
    for (&id, group) in world.global().groups() {
        if !world.global().is_active(id) {
            let advanced: Amount = group.advances().map(|(_, amount)| amount).sum();
            held += advanced + outstanding(world, id);
        }
    }
    held
}

fn violation(world: &World, property: &'static str, detail: &str) -> Violation {
    Violation::new(property, format!("at {} ms: {detail}", world.now_ms))
}
