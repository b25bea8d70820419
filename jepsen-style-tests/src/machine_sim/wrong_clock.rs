//! A simulator scenario in which a leader's wrong clock moves cluster time days ahead.
//!
//! Cluster time never runs backwards by itself, so it stays ahead under the next leader, whose clock is right. Later an
//! operator *rewinds* it to the true time. Rate limits must keep serving throughout, and the daily budget must not pay
//! out its limit twice on the one real day on which it all happens.

use std::ops::Range;

use tollgate_ratelimit::quota_state::Behavior;
use tollgate_ratelimit::time::DAY_MS;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::{Period, Rolling, Window};

use super::{daily_window, definition, request};
use crate::fixtures::short_window;
use crate::properties::{self, Violation};
use crate::world::World;
use crate::world::action::Action;
use crate::world::config::{Config, Jitter, Network};
use crate::world::fault::Fault;
use crate::world::observation::Observation;
use crate::world::rng::Rng;

const NODES: usize = 3;
/// The cost of every request in tokens.
const COST: Amount = 10;
/// The cluster gets five requests per second.
const INTERVAL_MS: u64 = 200;
/// The rate limits are more than twice the traffic.
const LIMIT_PER_MINUTE: Amount = 700 * COST;
const LIMIT_PER_10_S: Amount = 150 * COST;
/// The daily limit pays for 280 s of traffic, so it runs out some time after the rewind.
const DAILY_LIMIT: Amount = 1_400 * COST;

/// When the leader with the wrong clock takes over, and when it is replaced.
const JUMP_MS: u64 = 30_000;
const CLOCK_FIXED_MS: u64 = 40_000;
/// When the operator rewinds.
const REWIND_MS: u64 = 190_000;
/// When the requests end.
const LENGTH_MS: u64 = 340_000;
/// The time after the last request in which all usage is reported.
const SETTLE_MS: u64 = 40_000;

/// The periods in which requests must be served. The first starts long enough after the jump that a rate limit would be
/// empty if it had stopped refilling.
const WHILE_AHEAD: Range<u64> = 130_000..185_000;
const AFTER_REWIND: Range<u64> = 195_000..215_000;
/// At least this percentage of the requests in those times is admitted.
const SERVED_PERCENT: u64 = 90;
/// Cluster time lags behind true time by up to one tick.
const MAX_LAG_MS: u64 = 1_000;
/// Selects the sequence of random numbers for this scenario, which is independent of the world's sequences.
const SEQUENCE: u64 = 12;

/// Runs a seed until it ends or violates a property.
pub fn run(seed: u64, behavior: Behavior) -> Result<(), Violation> {
    let mut world = World::new(config(seed, behavior));
    schedule(&mut world, &mut Rng::new(seed, SEQUENCE));

    // The arrival time of each admitted request.
    let mut admitted = Vec::new();
    world.run_until(LENGTH_MS + SETTLE_MS, |_, observation| {
        if let Observation::Admitted { arrival, .. } = observation {
            admitted.push(arrival.arrived_ms);
        }
        Ok(())
    })?;

    check_served(&admitted, &WHILE_AHEAD)?;
    check_served(&admitted, &AFTER_REWIND)?;
    let error_ms = world.global().now().0.abs_diff(world.true_time().0);
    if error_ms > MAX_LAG_MS {
        return Err(Violation::new("time is rewound", format!("cluster time is off by {error_ms} ms")));
    }
    // The run begins at midnight, so all of its spend belongs to one real day.
    let spent = admitted.len() as u64 * COST;
    if spent > DAILY_LIMIT {
        let detail = format!("{spent} were spent on one day, expected at most {DAILY_LIMIT}");
        return Err(Violation::new("a rewind reopens nothing", detail));
    }
    properties::when_idle(&mut world)
}

/// One region without a group, because a cluster with groups cannot be rewound.
fn config(seed: u64, behavior: Behavior) -> Config {
    let mut config = Config {
        network: Network::reliable(1, 1, Jitter::Slight),
        poll_interval_ms: 50,
        behavior,
        ..Config::new(seed, vec![0; NODES])
    };
    let rolling = Window::Rolling(Rolling { period_ms: 10_000, burst: LIMIT_PER_10_S });
    config.budgets = vec![
        definition("daily", DAILY_LIMIT, daily_window(config.start)),
        definition("minute", LIMIT_PER_MINUTE, short_window(Period::Minute)),
        definition("rolling", LIMIT_PER_10_S, rolling),
    ];
    config
}

/// Schedules the requests, the wrong clock and the rewind.
fn schedule(world: &mut World, rng: &mut Rng) {
    for number in 1..LENGTH_MS / INTERVAL_MS {
        world.schedule(number * INTERVAL_MS, Action::Request(request(rng.index(NODES), COST)));
    }

    let ahead_ms = rng.pick(&[1_u64, 3, 30]) * DAY_MS;
    let new_leader = |skew_ms| Action::Fault(Fault::NewLeader { gap_ms: 200, skew_ms, region: 0 });
    world.schedule(JUMP_MS, new_leader(ahead_ms.cast_signed()));
    world.schedule(CLOCK_FIXED_MS, new_leader(0));
    world.schedule(REWIND_MS, Action::Fault(Fault::Rewind));
}

/// Checks that nearly all requests that arrived during `period` were admitted.
fn check_served(admitted: &[u64], period: &Range<u64>) -> Result<(), Violation> {
    let sent = (period.end - period.start) / INTERVAL_MS;
    let served = admitted.iter().filter(|arrived_ms| period.contains(*arrived_ms)).count() as u64;
    if 100 * served >= SERVED_PERCENT * sent {
        return Ok(());
    }
    let detail = format!("{served} of {sent} requests were admitted during {period:?} ms");
    Err(Violation::new("rate limits keep serving", detail))
}
