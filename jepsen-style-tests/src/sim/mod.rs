//! The scenario with random faults. A seed determines a plan of budgets, requests and faults, which runs in the
//! simulated world with full detail. The cluster then recovers and shuts down, and its records must match what
//! happened.
//!
//! ```text
//!  Plan ─▶ World ─▶ step … step ─▶ heal ─▶ step … ─▶ settled?
//!            │ after each step: properties          │ at the end: properties
//!            ▼                                      ▼
//!          Violation ────────────▶ minimise ─▶ the shortest plan that still fails
//! ```

pub mod campaign;
mod churn;
mod combined;
mod faults;
pub mod minimise;
mod parameters;
pub mod plan;

use std::panic::{AssertUnwindSafe, catch_unwind};

use tollgate_ratelimit::fault::PlantedFault;

use self::plan::Plan;
use crate::properties::{self, Violation};
use crate::world::World;
use crate::world::observation::RunStats;

/// After the faults end, everything must be settled within this time.
const MAX_RECOVERY_MS: u64 = 400_000;
/// The time after the faults end during which in-flight requests finish. The nodes then stop.
const QUIET_MS: u64 = 45_000;
/// The interval at which a run checks whether its current phase is over.
const PHASE_CHECK_MS: u64 = 100;

/// The result of one run.
#[derive(Debug)]
pub struct Report {
    /// The number of events.
    pub events: u64,
    /// The first violation, if any.
    pub violation: Option<Violation>,
    /// Event counts.
    pub stats: RunStats,
    /// The trace, if tracing was on.
    pub trace: Vec<String>,
}

/// Whether a run records a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tracing {
    /// Record a trace.
    On,
    /// Do not record a trace.
    Off,
}

/// Runs a plan to completion or to the first violation. A panic counts as a violation. `planted` is a deliberate bug to
/// enable in the code under test. It is enabled only after the world is set up.
pub fn run(plan: &Plan, planted: Option<PlantedFault>, tracing: Tracing) -> Report {
    crate::planted::plant(None);
    let mut world = World::new(plan.config.clone());
    for planned in &plan.actions {
        world.schedule(planned.at_ms, planned.action.clone());
    }
    if tracing == Tracing::On {
        world.trace = Some(Vec::new());
    }
    crate::planted::plant(planted);

    let outcome = catch_unwind(AssertUnwindSafe(|| drive(&mut world, plan)));
    let violation = match outcome {
        Ok(result) => result.err(),
        Err(panic) => Some(Violation::from_panic(&*panic)),
    };
    crate::planted::plant(None);
    Report {
        events: world.events_handled,
        violation,
        stats: world.stats,
        trace: world.trace.take().unwrap_or_default(),
    }
}

/// Runs the load with its faults, and then ends the run.
fn drive(world: &mut World, plan: &Plan) -> Result<(), Violation> {
    while world.events_handled < plan.max_events && world.now_ms < plan.length_ms {
        advance(world, PHASE_CHECK_MS)?;
    }
    finish(world)
}

/// Ends all faults, runs a quiet time without load, and shuts the cluster down. Then checks the final properties.
pub(crate) fn finish(world: &mut World) -> Result<(), Violation> {
    world.heal();
    let deadline_ms = world.now_ms + MAX_RECOVERY_MS;
    advance(world, QUIET_MS)?;

    world.shut_down();
    while world.now_ms < deadline_ms && !world.is_settled() {
        advance(world, PHASE_CHECK_MS)?;
    }
    properties::after_shutdown(world)
}

fn advance(world: &mut World, by_ms: u64) -> Result<(), Violation> {
    world.run_until(world.now_ms + by_ms, |_, _| Ok(()))
}
