//! What `--churn` adds to a plan: a node that is removed for its absence, and an operator who returns forfeits.

use tollgate_ratelimit::quota_state::TimeAhead;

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
        // This is before the node's return in half of the plans, and after it in the others.
        let at_ms = start_ms + rng.between(MIN_ABSENCE_MS, MAX_ABSENCE_MS);
        plan.actions.push(Planned::fault(at_ms, Fault::ReturnForfeits));
    }
    plan.actions.sort_by_key(|planned| planned.at_ms);

    plan.length_ms = plan.length_ms.max(start_ms + MAX_ABSENCE_MS + AFTER_ABSENCE_MS);
    plan.max_events = u64::MAX;
    // Only the current data format has these commands.
    plan.config.version = Version::Current;
    plan.config.time_ahead = TimeAhead::Runs;
}
