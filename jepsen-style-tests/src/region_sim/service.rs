//! Checks the properties of the region simulator, which rely on its steady traffic to one bucket. No admission may
//! exceed the limit, no request may be refused while the budget has room, and lost nodes may strand only a little.
//!
//! Every request costs one unit, so all amounts here are numbers of requests. An amount is *stranded* if nobody can
//! spend it, because a lost node or group still holds it or has forfeited it.

use std::collections::BTreeMap;

use tollgate_ratelimit::budget::{BucketName, Key};
use tollgate_ratelimit::quota_state::command::{Batch, NodeId, SessionId, Target};
use tollgate_ratelimit::quota_state::regions::Phase;
use tollgate_ratelimit::time::{Span, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::RefusalReason;
use tollgate_ratelimit::window::is_divisible;
use tollgate_ratelimit::{Command, Outcome as CommandOutcome};

use super::plan::{BUDGET, Kind, Plan, REGIONS};
use crate::fixtures::empty_item;
use crate::properties::Violation;
use crate::world::World;
use crate::world::fault::{Fault, RegionFault};
use crate::world::node::Life;
use crate::world::observation::{Arrival, Observation};

/// The time that the cluster may take to recover from a fault. Until then, it may refuse requests that have room.
const RECOVERY_MS: u64 = 15_000;
/// The recovery time once a process has died. It is longer, because the cluster first waits for the node to return.
const RECOVERY_AFTER_LOSS_MS: u64 = 50_000;
/// Under a concurrency limit, the time until the slots that a lost node held are available again.
const SLOT_REFILL_MS: u64 = 60_000;
/// The time in which a region's reserve reaches its group.
const RESERVE_MS: u64 = 8_000;
/// A lease may be spent this far outside its window, because a node knows cluster time only within a round trip.
const WINDOW_ERROR_MS: u64 = 1_000;
/// A rate limit must serve all evenly spaced traffic up to this percentage of its rate.
const SERVED_LOAD_PERCENT: u64 = 80;
/// The round trips between regions that the check allows for a freed slot to reach the node that needs it.
const SLOT_HANDOVER_ROUND_TRIPS: u64 = 6;
/// Each process that dies may strand a fixed amount, plus an amount for each request admitted so far. Both are
/// tolerances of this test. What matters is that they do not grow with the budget's limit.
const STRANDED_PER_DEATH: Amount = 200;
const STRANDED_PER_DEATH_AND_ADMISSION: Amount = 32;
/// The check allows for one request that is waiting for a lease per this many nodes.
const NODES_PER_WAITING_REQUEST: u64 = 3;
/// A node ID that no simulated node has.
const UNUSED_NODE_ID: NodeId = NodeId(u64::MAX - 1);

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
    /// The region of its node.
    pub region: usize,
    /// Why it was refused.
    pub reason: RefusalReason,
}

/// Records the service that clients get during a run, and checks it against the plan.
pub(super) struct Service<'a> {
    plan: &'a Plan,
    outcome: Outcome,
    /// By the start of a window, the requests admitted in each region.
    admitted_by_window: BTreeMap<Timestamp, [Amount; REGIONS]>,
    ideal_bucket: IdealBucket,
    /// All faults so far, and the time of the last one.
    faults: Vec<Fault>,
    last_fault_ms: u64,
}

/// A leaky bucket without leases or delays, against which admissions under a rolling budget are checked.
#[derive(Default)]
struct IdealBucket {
    /// The spend that has not been refilled, multiplied by the period in milliseconds to avoid rounding. On this scale,
    /// a request adds `period_ms`, and each millisecond refills `limit`.
    level: u64,
    updated_ms: u64,
}

impl IdealBucket {
    /// Adds one request under a rate of `limit` per `period_ms`.
    const fn admit(&mut self, now_ms: u64, limit: Amount, period_ms: u64) {
        let refilled = (now_ms - self.updated_ms) * limit;
        self.level = self.level.saturating_sub(refilled) + period_ms;
        self.updated_ms = now_ms;
    }

    /// The number of requests that will not have been refilled after `delay_ms`, rounded up.
    const fn used_after(&self, delay_ms: u64, limit: Amount, period_ms: u64) -> Amount {
        self.level.saturating_sub(delay_ms * limit).div_ceil(period_ms)
    }
}

impl<'a> Service<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        Self {
            plan,
            outcome: Outcome::default(),
            admitted_by_window: BTreeMap::new(),
            ideal_bucket: IdealBucket::default(),
            faults: Vec::new(),
            last_fault_ms: 0,
        }
    }

    /// Checks one event of the run.
    pub(super) fn observe(&mut self, world: &World, observation: &Observation) -> Result<(), Violation> {
        match *observation {
            Observation::Admitted { arrival, window: Some(window) } => {
                self.check_admission(world, &arrival, window)
            }
            Observation::Refused(arrival, refused) => self.check_refusal(world, &arrival, refused.reason),
            Observation::Stopped { node, since_ms } => {
                self.check_stopped(world, world.nodes[node].region, since_ms)
            }
            // A request has no window while the budget is removed, so there is no limit to check.
            Observation::Admitted { window: None, .. }
            | Observation::Queued { .. }
            | Observation::Ended { .. }
            | Observation::ReachedProvider { .. }
            | Observation::NoCapacity(_)
            | Observation::Applied { .. } => Ok(()),
        }
    }

    /// Records a fault that is about to be injected. Before a partition, it also checks the region's reserve.
    pub(super) fn before_fault(&mut self, world: &World, fault: Fault) -> Result<(), Violation> {
        if let Fault::Region(region, RegionFault::Partition) = fault {
            self.check_reserve(world, region)?;
        }
        self.faults.push(fault);
        self.last_fault_ms = world.now_ms;
        Ok(())
    }

    /// Records an admission and checks two properties. "Never overspent": the admitted requests stay within the limit.
    /// "Current window": `window`, from which the request is paid, contains the time of admission.
    fn check_admission(&mut self, world: &World, arrival: &Arrival, window: Span) -> Result<(), Violation> {
        let limit = self.plan.limit;
        let arrived_ms = arrival.arrived_ms;
        self.outcome.admitted.push(Admission { arrived_ms, wait_ms: world.now_ms - arrived_ms });
        let region = world.nodes[arrival.request.node].region;
        let admitted_by_region = self.admitted_by_window.entry(window.start).or_default();
        admitted_by_region[region] += 1;

        let used = match self.plan.kind {
            Kind::Lifetime | Kind::EveryMinute | Kind::EverySecond => admitted_by_region.iter().sum(),
            Kind::Slots => world.running_requests() as u64,
            Kind::Rolling(period_ms) => {
                self.ideal_bucket.admit(world.now_ms, limit, period_ms);
                // A wallet may refill its shares up to one simulation step earlier than the ideal bucket. The leader
                // counts the requests of a small limit itself, and its decision reaches a distant node later.
                let is_counted_by_leader = !is_divisible(limit, world.nodes.len() as u64);
                let latency_ms = if is_counted_by_leader { self.plan.latency_ms } else { 0 };
                self.ideal_bucket.used_after(self.plan.step_ms + latency_ms, limit, period_ms)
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

    /// Records a refusal and checks "room is used": a cluster that has recovered from all faults does not refuse a
    /// request that has room.
    fn check_refusal(
        &mut self,
        world: &World,
        arrival: &Arrival,
        reason: RefusalReason,
    ) -> Result<(), Violation> {
        let arrived_ms = arrival.arrived_ms;
        let wait_ms = world.now_ms - arrived_ms;
        let region = world.nodes[arrival.request.node].region;
        self.outcome.refused.push(Refusal { arrived_ms, wait_ms, region, reason });
        if self.has_recovered_at(world, arrived_ms) && self.has_room(world, arrival) {
            let detail =
                format!("node {} refused a request from {arrived_ms} ms: {reason}", arrival.request.node);
            return Err(violation(world, "room is used", &detail));
        }
        Ok(())
    }

    /// Whether the budget had so much room that the cluster must admit the request. In case of doubt, it is false.
    fn has_room(&self, world: &World, arrival: &Arrival) -> bool {
        let limit = world.configured_limit(BUDGET);
        let available = limit.saturating_sub(held_by_inactive_groups(world));

        match self.plan.kind {
            Kind::EverySecond => self.is_traffic_within(available, 1_000),
            Kind::Rolling(period_ms) => {
                // A fault may have emptied the bucket, which takes one period to refill.
                let has_refilled = self.fault_free_ms(world, arrival.arrived_ms) >= period_ms;
                has_refilled && self.is_traffic_within(available, period_ms)
            }
            Kind::Slots => {
                // A slot serves one request, and then may have to move to another node.
                let handover_ms = SLOT_HANDOVER_ROUND_TRIPS * 2 * self.plan.latency_ms;
                let slot_cycle_ms = self.plan.traffic.duration_ms + handover_ms;
                available > 0 && self.is_traffic_within(available, slot_cycle_ms)
            }
            Kind::Lifetime | Kind::EveryMinute => self.max_unavailable(world, arrival) < limit,
        }
    }

    /// Whether the traffic is evenly spaced, and at most `SERVED_LOAD_PERCENT` of `limit` requests per `period_ms`.
    /// For example, a limit of 20 per second must serve 16 per second, which is one request every 62.5 ms.
    fn is_traffic_within(&self, limit: Amount, period_ms: u64) -> bool {
        let traffic = &self.plan.traffic;
        if traffic.is_random {
            return false;
        }
        // The traffic takes this long to send `limit` requests. At a load of 80 %, the period is 80 % of that time.
        let time_to_limit_us = limit * traffic.interval_us;
        let window_us = period_ms * 1_000;
        window_us <= time_to_limit_us * SERVED_LOAD_PERCENT / 100
    }

    /// An upper bound on the part of a fixed window's limit that a request cannot use.
    fn max_unavailable(&self, world: &World, arrival: &Arrival) -> Amount {
        let window_start = self.window_start(world.config.start.plus(arrival.arrived_ms));
        let spent: Amount = self.admitted_in(window_start).iter().sum();
        let region = world.nodes[arrival.request.node].region.to_string();
        let reserved_elsewhere = match bucket_name(world) {
            Some(name) => world.global().reserved_elsewhere(&name, window_start, &region),
            None => 0,
        };
        // Requests that are already waiting at other nodes may take the last units first.
        let waiting = world.nodes.len() as u64 / NODES_PER_WAITING_REQUEST;
        spent + reserved_elsewhere + self.max_stranded(world) + waiting
    }

    /// The start of the budget's window that contains `at`.
    fn window_start(&self, at: Timestamp) -> Timestamp {
        let window = self.plan.budget(self.plan.limit).window;
        window.span_at(at).map_or_default(|span| span.start)
    }

    /// The number of requests that each region admitted in a window.
    fn admitted_in(&self, window_start: Timestamp) -> [Amount; REGIONS] {
        self.admitted_by_window.get(&window_start).copied().unwrap_or_default()
    }

    /// The most that the processes that have died so far may strand.
    fn max_stranded(&self, world: &World) -> Amount {
        let admissions = self.outcome.admitted.len() as u64;
        world.stats.deaths * (STRANDED_PER_DEATH + STRANDED_PER_DEATH_AND_ADMISSION * admissions)
    }

    /// The time from the last fault or repair to `at_ms`. It is 0 while a region is partitioned.
    fn fault_free_ms(&self, world: &World, at_ms: u64) -> u64 {
        if world.partitioned.is_empty() { at_ms.saturating_sub(self.last_fault_ms) } else { 0 }
    }

    /// Whether the cluster has had enough time by `at_ms` to recover from all faults.
    fn has_recovered_at(&self, world: &World, at_ms: u64) -> bool {
        let has_deaths = world.stats.deaths > 0;
        let had_partition =
            self.faults.iter().any(|fault| matches!(fault, Fault::Region(_, RegionFault::Partition)));
        let needed_ms = if self.plan.kind == Kind::Slots && (has_deaths || had_partition) {
            RECOVERY_AFTER_LOSS_MS + SLOT_REFILL_MS
        } else if has_deaths {
            RECOVERY_AFTER_LOSS_MS
        } else {
            RECOVERY_MS
        };
        self.fault_free_ms(world, at_ms) >= needed_ms
    }

    /// "Reserve is local": when a partition begins, the region's group holds what is left of the region's reserve.
    fn check_reserve(&self, world: &World, region: usize) -> Result<(), Violation> {
        // The property applies only if no process has died, and the reserve has had time to reach the group.
        if !world.is_configured(BUDGET)
            || world.stats.deaths > 0
            || self.fault_free_ms(world, world.now_ms) < RESERVE_MS
        {
            return Ok(());
        }
        let Some(group) = world.open_group(region) else { return Ok(()) };
        let Some(name) = bucket_name(world) else { return Ok(()) };
        let Some(reserves) = world.global().reserved(name.budget) else { return Ok(()) };
        let Some(reserve) = reserves.get(&region.to_string()) else { return Ok(()) };

        let now = world.true_time();
        let start = self.window_start(now);
        let admitted = self.admitted_in(start);
        let left_of_limit = world.configured_limit(BUDGET).saturating_sub(admitted.iter().sum());
        let left_of_reserve = reserve.saturating_sub(admitted[region]).min(left_of_limit);

        // A group opens a bucket only when a node asks for it. To see what the group holds without changing the run,
        // copy its quota state, and let a made-up node ask the copy for an amount of zero.
        let mut copy = world.logs[&group].quota_state.clone();
        let opened = copy.apply(&Command::OpenSession { node: UNUSED_NODE_ID, incarnation: 1 }, now);
        let CommandOutcome::SessionOpened { session, .. } = opened.outcome else { return Ok(()) };
        let items = vec![empty_item(Target::Current(name.clone()))];
        copy.apply(&Command::Batches(vec![Batch { session, sequence: 1, items, rows: Vec::new() }]), now);

        // The region holds both what the group has left and what the group has leased to its nodes.
        let held = copy.bucket(&name, start).map_or(0, |bucket| bucket.free + i128::from(bucket.outstanding));
        if held < i128::from(left_of_reserve) {
            let detail = format!("region {region} holds {held} of {left_of_reserve}");
            return Err(violation(world, "reserve is local", &detail));
        }
        Ok(())
    }

    /// "A clean stop holds nothing": once all nodes of a region have stopped gracefully, its group must be gone, and
    /// with it the group's leases and advances. The check is skipped after a fault that can prevent a clean stop.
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
        // Every other kind of budget resets or refills, so nothing stays stranded.
        if self.plan.kind != Kind::Lifetime {
            return Ok(self.outcome);
        }

        let global = world.global();
        let mut stranded: Amount = global.buckets().map(|bucket| bucket.forfeited).sum();
        // Add the leases of the sessions that can no longer spend or return them.
        for (session, node, ..) in global.sessions() {
            let is_gone = world.nodes.iter().any(|host| host.id == node && host.life != Life::Running);
            if is_gone || !global.is_active(session) {
                stranded += outstanding(world, session);
            }
        }

        // A region whose group no longer reports may also strand its reserve.
        let mut allowed = self.max_stranded(world);
        if let Some(reserves) = bucket_name(world).and_then(|name| global.reserved(name.budget)) {
            let inactive_groups = global.groups().iter().filter(|(id, _)| !global.is_active(**id));
            allowed += inactive_groups.filter_map(|(_, group)| reserves.get(&group.region)).sum::<Amount>();
        }

        if stranded > allowed {
            return Err(violation(world, "little is stranded", &format!("{stranded} are held or forfeited")));
        }
        Ok(self.outcome)
    }
}

/// The name of the bucket that all requests use, or `None` if the global quota state lacks the budget.
fn bucket_name(world: &World) -> Option<BucketName> {
    let (budget, _) = world.global().budget(&world.config.budgets[BUDGET].budget.name)?;
    Some(BucketName { budget, key: Key::default() })
}

/// What a session has leased from the global quota state and not reported.
fn outstanding(world: &World, session: SessionId) -> Amount {
    world.global().outstanding(session).map(|(_, amount)| amount).sum()
}

/// The advances and leases of the groups that no longer report.
fn held_by_inactive_groups(world: &World) -> Amount {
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
