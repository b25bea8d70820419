//! The scenario with three regions and steady traffic to one bucket. Because the traffic is known, it can check that
//! the cluster serves what has room, in addition to the properties of every world.
//!
//! ```text
//!  Plan ── requests, faults ──▶ World ── observations ──▶ Service ─▶ Outcome
//! ```

pub mod campaign;
pub mod plan;
mod service;
pub mod small_limits;

use std::panic::{AssertUnwindSafe, catch_unwind};

use self::plan::Plan;
use self::service::Service;
pub use self::service::{Admission, Outcome, Refusal};
use crate::properties::{self, Violation};
use crate::world::World;
use crate::world::action::Action;
use crate::world::config::Version;
use crate::world::rng::Rng;

/// Requests begin once the groups are open.
const FIRST_REQUEST_US: u64 = 6_000_000;
/// The time after the last request in which rows reach the global quota state.
const SETTLE_MS: u64 = 12_000;

/// Runs a plan until it ends or violates a property.
pub fn run(plan: &Plan, version: Version) -> Result<Outcome, Violation> {
    let result = catch_unwind(AssertUnwindSafe(|| drive(plan, version)));
    result.unwrap_or_else(|payload| Err(Violation::from_panic(&*payload)))
}

fn drive(plan: &Plan, version: Version) -> Result<Outcome, Violation> {
    let mut world = World::new(plan.config(version));
    let mut service = Service::new(plan);
    let mut clients = Clients { rng: Rng::new(plan.seed, 7), next_us: FIRST_REQUEST_US, sent: 0 };
    let mut faults = plan.faults.iter().peekable();

    let mut now_ms = 0;
    while now_ms < plan.length_ms + SETTLE_MS {
        world.run_until(now_ms, |world, observation| service.observe(world, &observation))?;
        while let Some(&(_, fault)) = faults.next_if(|(at_ms, _)| *at_ms <= now_ms) {
            service.before_fault(&world, fault)?;
            if plan.allows(fault) {
                world.inject(fault)?;
            }
        }
        clients.send_due(plan, &mut world);
        now_ms += plan.step_ms;
    }

    properties::when_idle(&mut world)?;
    service.finish(&world)
}

/// The senders of a plan's traffic.
struct Clients {
    rng: Rng,
    /// The time of the next request, in microseconds.
    next_us: u64,
    /// The number of requests so far.
    sent: usize,
}

impl Clients {
    /// Sends the requests that are due to nodes that run.
    fn send_due(&mut self, plan: &Plan, world: &mut World) {
        let traffic = &plan.traffic;
        while self.next_us <= world.now_ms.min(plan.length_ms) * 1_000 {
            let nodes: Vec<usize> =
                traffic.regions.iter().flat_map(|region| world.running_in(*region)).collect();
            self.sent += 1;
            let position = if traffic.is_random {
                self.next_us += self.rng.delay_ms(traffic.interval_us);
                self.rng.index(nodes.len())
            } else {
                self.next_us += traffic.interval_us;
                self.sent % nodes.len().max(1)
            };

            if let Some(&node) = nodes.get(position) {
                world.schedule(world.now_ms, Action::Request(plan.request(node, world.config.version)));
            }
        }
    }
}
