//! A deterministic, single-threaded simulation of the quota core. Real wallets, journals and ledger run on a simulated
//! network, machines and Raft, with faults drawn from a seed.
//!
//! ```text
//!  Plan ─▶ World ─▶ step … step ─▶ heal ─▶ step … ─▶ settled?
//!            │ after each step: properties          │ at the end: properties
//!            ▼                                      ▼
//!          Violation ────────────▶ minimise ─▶ the shortest plan that still fails
//! ```

pub mod answers;
pub mod campaign;
mod chaos;
pub mod cluster;
mod cost;
pub mod dice;
pub mod ends;
mod entries;
mod journal;
mod leader;
mod learn;
mod lives;
mod looks;
pub mod minimise;
pub mod node;
pub mod plan;
pub(crate) mod queue;
pub mod requests;
pub mod shape;
mod trace;
pub mod truth;
pub mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use tollgate_ratelimit::fault::Fault;

use self::plan::Plan;
use self::world::{Figures, World};
use crate::properties::{self, Violated};

/// After the faults end, everything must be settled within this time.
const MOST_HEALING_MS: u64 = 400_000;
/// The first part of that time, in which in-flight requests end before the nodes drain.
const QUIET_MS: u64 = 45_000;

/// The result of one run.
#[derive(Debug)]
pub struct Report {
    /// The number of events.
    pub events: u64,
    /// The first violation, if any.
    pub violated: Option<Violated>,
    /// Event counts.
    pub figures: Figures,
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
pub fn run(plan: &Plan, planted: Option<Fault>, tracing: Tracing) -> Report {
    crate::planted::plant(None);
    let mut world = World::new(plan);
    if tracing == Tracing::On {
        world.trace = Some(Vec::new());
    }
    crate::planted::plant(planted);
    let mut events = 0;
    let ran = catch_unwind(AssertUnwindSafe(|| drive(&mut world, &mut events)));
    let violated = match ran {
        Ok(result) => result.err(),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            Some(Violated::new("no panic", text.unwrap_or_default()))
        }
    };
    crate::planted::plant(None);
    Report { events, violated, figures: world.figures, trace: world.trace.take().unwrap_or_default() }
}

fn drive(world: &mut World, events: &mut u64) -> Result<(), Violated> {
    let most = world.plan.events;
    while *events < most && world.now_ms < world.plan.shape.length_ms {
        *events += 1;
        if !world.step()? {
            break;
        }
    }
    world.heal();
    let healed_at = world.now_ms;
    while world.now_ms < healed_at + MOST_HEALING_MS && !(world.leaving && world.is_settled()) {
        *events += 1;
        world.step()?;
        world.leaving |= world.now_ms > healed_at + QUIET_MS;
    }
    properties::at_the_end(world)
}
