//! A deterministic, single-threaded simulation of the quota core. Real wallets, journals and quota state run on a simulated
//! network, machines and Raft, with faults drawn from a seed.
//!
//! ```text
//!  Plan ─▶ World ─▶ step … step ─▶ heal ─▶ step … ─▶ settled?
//!            │ after each step: properties          │ at the end: properties
//!            ▼                                      ▼
//!          Violation ────────────▶ minimise ─▶ the shortest plan that still fails
//! ```

mod adjustments;
pub mod campaign;
mod chaos;
pub mod cluster;
pub mod config;
mod cost;
pub mod ground_truth;
mod jobs;
mod journal;
mod leader;
mod lifecycle;
pub mod minimise;
pub mod node;
mod observe;
pub mod plan;
mod polling;
pub(crate) mod queue;
pub mod requests;
pub mod rng;
pub mod settlement;
pub mod streams;
mod trace;
pub mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use tollgate_ratelimit::fault::PlantedFault;

use self::plan::Plan;
use self::world::{RunStats, World};
use crate::properties::{self, Violation};

/// After the faults end, everything must be settled within this time.
const MAX_RECOVERY_MS: u64 = 400_000;
/// The time after the faults end during which in-flight requests finish. The nodes then drain.
const QUIET_MS: u64 = 45_000;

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

/// Runs a plan to completion or to the first violation. A panic counts as a violation.
pub fn run(plan: &Plan, planted: Option<PlantedFault>, tracing: Tracing) -> Report {
    crate::planted::plant(None);
    let mut world = World::new(plan);
    if tracing == Tracing::On {
        world.trace = Some(Vec::new());
    }
    crate::planted::plant(planted);
    let mut events = 0;
    let outcome = catch_unwind(AssertUnwindSafe(|| drive(&mut world, &mut events)));
    let violation = match outcome {
        Ok(result) => result.err(),
        Err(panic) => Some(Violation::from_panic(&*panic)),
    };
    crate::planted::plant(None);
    Report { events, violation, stats: world.stats, trace: world.trace.take().unwrap_or_default() }
}

fn drive(world: &mut World, events: &mut u64) -> Result<(), Violation> {
    let max_events = world.plan.events;
    while *events < max_events && world.now_ms < world.plan.config.length_ms {
        *events += 1;
        if !world.step()? {
            break;
        }
    }
    world.heal();
    let healed_at = world.now_ms;
    while world.now_ms < healed_at + MAX_RECOVERY_MS && !(world.is_draining && world.is_settled()) {
        *events += 1;
        world.step()?;
        world.is_draining |= world.now_ms > healed_at + QUIET_MS;
    }
    properties::at_end(world)
}
