//! Adds the faults of `--churn` to a plan of the quota simulator.
//!
//! One node is down or unreachable for so long that the cluster removes it. The quota state then marks the node's
//! sessions as inactive (*fences* them) and forfeits their leases (*writes them off*). In half of the plans, an
//! operator also returns the forfeited amounts to their budgets.

use tollgate_ratelimit::quota_state::Behavior;

use super::plan::{Plan, Planned};
use crate::world::config::Version;
use crate::world::fault::{Downtime, Fault, NodeFault};
use crate::world::rng::Rng;

/// No absence begins before the regional groups are open.
const FIRST_ABSENCE_MS: u64 = 8_000;
/// An absence of this length is enough for a node to be fenced and written off.
const MIN_ABSENCE_MS: u64 = 35_000;
const MAX_ABSENCE_MS: u64 = 45_000;
/// The faults end this long after the longest absence.
const AFTER_ABSENCE_MS: u64 = 5_000;
/// Selects the sequence of random numbers, among those of the plan's seed.
const SEQUENCE: u64 = 10;

/// Adds one absence to a plan. With two, a regional group could lose its quorum for good.
pub(super) fn add(plan: &mut Plan) {
    let mut rng = Rng::new(plan.config.seed, SEQUENCE);
    let node = rng.index(plan.config.node_regions.len());
    let start_ms = FIRST_ABSENCE_MS + rng.below(plan.length_ms / 4);
    let absence_ms = rng.between(MIN_ABSENCE_MS, MAX_ABSENCE_MS);
    let cause = rng.pick(&[
        NodeFault::CutOff(absence_ms),
        NodeFault::Kill(Downtime::For(absence_ms)),
        NodeFault::PowerLoss(Downtime::For(absence_ms)),
        NodeFault::Replace,
    ]);

    plan.actions.push(Planned::fault(start_ms, Fault::Node(node, cause)));
    plan.actions.push(Planned::fault(start_ms + 1, Fault::Node(node, NodeFault::RemoveAbsent)));
    if rng.chance(1, 2) {
        // The time is drawn like the end of the absence, so it is as likely to be before the node's return as after it.
        let at_ms = start_ms + rng.between(MIN_ABSENCE_MS, MAX_ABSENCE_MS);
        plan.actions.push(Planned::fault(at_ms, Fault::ReturnForfeits));
    }
    plan.actions.sort_by_key(|planned| planned.at_ms);

    // Extend the run, so that neither its length nor its event count ends it during the absence.
    plan.length_ms = plan.length_ms.max(start_ms + MAX_ABSENCE_MS + AFTER_ABSENCE_MS);
    plan.max_events = u64::MAX;
    // Write-offs exist only in the current data format. In that format, cluster time also keeps running while it is
    // ahead of the leader's clock.
    plan.config.version = Version::Current;
    plan.config.behavior = Behavior::CURRENT;
}
