//! Draws the random faults that every plan of the quota simulator has: failures of nodes and leaders, and an operator's
//! changes to budgets.

use super::parameters::Parameters;
use super::plan::Planned;
use crate::world::fault::{BudgetChange, CreditedWindow, Downtime, Fault, NodeFault};
use crate::world::rng::Rng;

/// Credits and debits, as percentages of a limit.
const CREDIT_PERCENTS: [i64; 5] = [-40, -10, 10, 50, 100];
/// The offsets of a new leader's clock.
const SKEWS_MS: [i64; 9] = [-4_000, -1_000, -100, 0, 0, 0, 100, 900, 3_000];
/// Selects the sequence of random numbers for gaps: how long a budget stays removed, or a stopped node stays down. It
/// is separate, so that drawing a gap does not change the other choices.
const GAP_SEQUENCE: u64 = 9;

/// Draws up to 30 faults. A budget that is removed is reapplied later.
pub(super) fn draw(rng: &mut Rng, parameters: &Parameters) -> Vec<Planned> {
    let mut gaps = Rng::new(parameters.config.seed, GAP_SEQUENCE);
    let mut faults = Vec::new();
    for _ in 0..rng.between(0, 30) {
        let fault = draw_one(rng, &mut gaps, parameters);
        let at_ms = rng.below(parameters.length_ms);
        faults.push(Planned::fault(at_ms, fault));
        if let Fault::Budget(budget, BudgetChange::Remove) = fault {
            let reapplied_ms = at_ms + gaps.pick(&[400, 20_000]);
            faults.push(Planned::fault(reapplied_ms, Fault::Budget(budget, BudgetChange::Reapply)));
        }
    }
    faults
}

/// Draws one fault. `gaps` draws how long a node stays down after a graceful stop.
fn draw_one(rng: &mut Rng, gaps: &mut Rng, parameters: &Parameters) -> Fault {
    let Parameters { config, load, loses_data, .. } = parameters;
    let node = parameters.node(rng);
    let budget = rng.index(config.budgets.len());
    let credit = |rng: &mut Rng, window| {
        let change =
            BudgetChange::Credit { user: load.user(rng), percent: rng.pick(&CREDIT_PERCENTS), window };
        Fault::Budget(budget, change)
    };

    // The width of a range is the fault's weight. A run that must lose no data gets a harmless fault in place of each
    // one that would: if an arm's guard fails, the next arm that contains the number is taken. The numbers in the
    // faults are milliseconds, except for `SetLimit`, which takes a percentage.
    match rng.below(26) {
        0..4 => Fault::Node(node, NodeFault::Kill(downtime(rng))),
        4..6 if *loses_data => Fault::Node(node, NodeFault::PowerLoss(downtime(rng))),
        4..7 => Fault::Node(node, NodeFault::Suspend(rng.between(100, 45_000))),
        7..10 => Fault::Node(node, NodeFault::CutOff(rng.between(500, 60_000))),
        10 => Fault::Node(node, NodeFault::Stop(Downtime::For(gaps.between(50, 5_000)))),
        11 if *loses_data => Fault::Node(node, NodeFault::Forget),
        12 if *loses_data => Fault::Node(node, NodeFault::ForgetLive(rng.between(100, 60_000))),
        11..15 => {
            Fault::NewLeader { gap_ms: rng.between(50, 6_000), skew_ms: rng.pick(&SKEWS_MS), region: 0 }
        }
        15..17 => Fault::Budget(budget, BudgetChange::SetLimit(rng.between(10, 300))),
        17 if rng.chance(1, 2) => {
            let removals = [
                BudgetChange::Recreate(0),
                BudgetChange::Remove,
                BudgetChange::Recreate(500),
                BudgetChange::Remove,
            ];
            Fault::Budget(budget, rng.pick(&removals))
        }
        17..20 => credit(rng, CreditedWindow::Current),
        20 => credit(rng, CreditedWindow::Previous),
        21..23 => Fault::Correct { user: load.user(rng), tokens: rng.pick(&[-70, -1, 30]) },
        23 => Fault::RepeatAdjustment,
        _ => Fault::RestoreFollowers,
    }
}

fn downtime(rng: &mut Rng) -> Downtime {
    if rng.chance(1, 6) { Downtime::Indefinite } else { Downtime::For(rng.between(50, 20_000)) }
}

/// In a third of all plans, disks slow down and recover.
pub(super) fn slow_disks(rng: &mut Rng, parameters: &Parameters) -> Vec<Planned> {
    let count = if rng.chance(1, 3) { rng.between(1, 10) } else { 0 };
    let mut changes = Vec::new();
    for _ in 0..count {
        let node = parameters.node(rng);
        let flush_ms = rng.pick(&[0, 0, 20, 200, 1_000, 5_000]);
        let at_ms = rng.below(parameters.length_ms);
        changes.push(Planned::fault(at_ms, Fault::Node(node, NodeFault::SlowDisk(flush_ms))));
    }
    changes
}
