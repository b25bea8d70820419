//! Simulates three regions from a seed: real wallets, the real global and regional quota states, and the real decisions
//! about groups and clocks. Raft and the network are simulated, in steps of virtual time.
//!
//! ```text
//!  plan ─▶ faults ─▶ node: wallets ── batches ──▶ quota states: group ◀─ reports, notices ─▶ global
//!    └───▶ requests ──▶ │
//!                       ▼
//!                     truth ─▶ properties
//! ```

pub mod campaign;
mod faults;
mod node;
pub mod plan;
mod quota_states;
mod requests;
pub mod small_limits;
mod truth;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use self::plan::Plan;
pub use self::truth::Outcome;
use self::world::World;
use crate::properties::Violation;

/// The behavior to simulate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// The releases with data format 3. They violate most properties, which shows that the simulator detects that.
    Format3,
    /// This version.
    Current,
}

/// Runs a plan until it ends or violates a property.
pub fn run(plan: &Plan, version: Version) -> Result<Outcome, Violation> {
    let result = catch_unwind(AssertUnwindSafe(|| World::new(plan.clone(), version).run()));
    result.unwrap_or_else(|payload| Err(Violation::from_panic(&*payload)))
}
