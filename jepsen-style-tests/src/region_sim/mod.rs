//! The scenario with three regions and steady traffic to one bucket. Because the traffic is known, it can check that
//! no request is refused while its budget has room, in addition to the properties that every simulated `World` checks.
//! A `Plan` describes a run, and `Service` checks how its requests are served.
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

/// Requests begin once the regional groups are open.
const FIRST_REQUEST_US: u64 = 6_000_000;
/// The time after the last request in which all usage reaches the global quota state.
const SETTLE_MS: u64 = 12_000;
/// Selects the sequence of random numbers for the traffic, among those of the plan's seed.
const TRAFFIC_SEQUENCE: u64 = 7;

/// Runs a plan until it ends or violates a property. `version` selects the current rules or those of an older release.
pub fn run(plan: &Plan, version: Version) -> Result<Outcome, Violation> {
    let result = catch_unwind(AssertUnwindSafe(|| drive(plan, version)));
    result.unwrap_or_else(|payload| Err(Violation::from_panic(&*payload)))
}

/// Advances the world one step at a time. Each step injects the faults and sends the requests that are due.
fn drive(plan: &Plan, version: Version) -> Result<Outcome, Violation> {
    let mut world = World::new(plan.config(version));
    let mut service = Service::new(plan);
    let mut clients =
        Clients { rng: Rng::new(plan.seed, TRAFFIC_SEQUENCE), next_us: FIRST_REQUEST_US, sent: 0 };
    let mut faults = plan.faults.iter().peekable();
    for burst in &plan.bursts {
        for _ in 0..burst.requests {
            world.schedule(burst.at_ms, Action::Request(plan.request(burst.node, version)));
        }
    }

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

    // Some properties hold only once no request is running.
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
    /// Sends each request that is due to a running node in the traffic's regions. If no such node runs, the request is
    /// dropped.
    fn send_due(&mut self, plan: &Plan, world: &mut World) {
        let traffic = &plan.traffic;
        let due_until_us = world.now_ms.min(plan.length_ms) * 1_000;
        while self.next_us <= due_until_us {
            let nodes: Vec<usize> =
                traffic.regions.iter().flat_map(|region| world.running_in(*region)).collect();
            self.sent += 1;
            let position = if traffic.is_random {
                // `delay_ms` works in any unit: a mean in microseconds gives a delay in microseconds.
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
