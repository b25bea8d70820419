//! The plan of a run: a list of actions that is generated in advance, so that a failing run can be minimised by
//! removing actions.

use super::parameters::Parameters;
use super::{combined, faults};
use crate::world::action::{Action, Behavior, Job, OutputLimit, Request, StreamProfile};
use crate::world::config::Config;
use crate::world::fault::Fault;
use crate::world::rng::Rng;

/// A run has one request for this many events.
const EVENTS_PER_REQUEST: u64 = 8;

// Each of these selects an independent sequence of random numbers, among those of the seed. Every optional part of a
// plan has its own, so that it does not change what the other parts draw.
const MAIN_SEQUENCE: u64 = 1;
const STREAM_SEQUENCE: u64 = 4;
const JOB_SEQUENCE: u64 = 5;
const SLOW_DISK_SEQUENCE: u64 = 6;
const COMBINED_CLUSTER_SEQUENCE: u64 = 7;
const COMBINED_ACTION_SEQUENCE: u64 = 8;

/// The kind of cluster that a plan is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cluster {
    /// Two to eight nodes in one region, which lease from the global quota state.
    OneRegion,
    /// Three regions with regional groups and a Capacity, and with the faults of regions and clocks too.
    Combined,
}

/// Everything that determines a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The cluster.
    pub config: Config,
    /// The time at which the load and the faults end.
    pub length_ms: u64,
    /// The load and the faults end before `length_ms` if the world has processed this many events.
    pub max_events: u64,
    /// The external actions, sorted by time.
    pub actions: Vec<Planned>,
}

/// An external action at a point in time.
#[derive(Clone, Debug)]
pub struct Planned {
    /// The simulated time of the action.
    pub at_ms: u64,
    /// The action to execute.
    pub action: Action,
}

impl Planned {
    pub(super) const fn fault(at_ms: u64, fault: Fault) -> Self {
        Self { at_ms, action: Action::Fault(fault) }
    }
}

impl Plan {
    /// Generates the plan for a seed. `events` determines the size of the run.
    pub fn new(cluster: Cluster, seed: u64, events: u64) -> Self {
        let mut rng = Rng::new(seed, MAIN_SEQUENCE);
        let mut parameters = Parameters::new(&mut rng, seed, events);
        if cluster == Cluster::Combined {
            // Spread the cluster over three regions, and give it regional groups and a Capacity.
            combined::widen(&mut Rng::new(seed, COMBINED_CLUSTER_SEQUENCE), &mut parameters);
        }

        let requests = events / EVENTS_PER_REQUEST;
        let mut actions: Vec<Planned> = (0..requests).map(|_| request(&mut rng, &parameters)).collect();
        parameters.fit_limits(&mut rng, requests);
        add_streams(&mut Rng::new(seed, STREAM_SEQUENCE), &mut actions);
        actions.extend(jobs(&mut Rng::new(seed, JOB_SEQUENCE), &parameters));
        actions.extend(faults::draw(&mut rng, &parameters));
        actions.extend(faults::slow_disks(&mut Rng::new(seed, SLOW_DISK_SEQUENCE), &parameters));
        if cluster == Cluster::Combined {
            actions.extend(combined::actions(&mut Rng::new(seed, COMBINED_ACTION_SEQUENCE), &parameters));
        }
        actions.sort_by_key(|planned| planned.at_ms);

        // Only `length_ms` ends a combined run.
        let max_events = match cluster {
            Cluster::OneRegion => events,
            Cluster::Combined => u64::MAX,
        };
        Self { config: parameters.config, length_ms: parameters.length_ms, max_events, actions }
    }
}

/// Draws a request. Most take about 600 ms, and one in 30 takes 5 to 40 seconds.
fn request(rng: &mut Rng, parameters: &Parameters) -> Planned {
    let at_ms = parameters.load.arrival_ms(rng, parameters.length_ms);
    let max_tokens = rng.between(20, 200);
    let mut behavior = match rng.below(100) {
        0..70 => Behavior::Settles,
        70..88 => Behavior::Extends,
        88..98 => Behavior::Aborts,
        _ => Behavior::Overruns(rng.between(1, 50)),
    };
    if parameters.respects_output_limits && matches!(behavior, Behavior::Overruns(_)) {
        behavior = Behavior::Settles;
    }

    let request = Request {
        node: parameters.node(rng),
        user: parameters.load.user(rng),
        max_tokens,
        actual: rng.between(1, max_tokens),
        duration_ms: if rng.chance(1, 30) { rng.between(5_000, 40_000) } else { 1 + rng.delay_ms(600) },
        timeout_ms: rng.between(100, 3_000),
        retry_for_ms: 0,
        behavior,
    };
    Planned { at_ms, action: Action::Request(request) }
}

/// In half of all plans, turns half of the ordinary requests into streams.
fn add_streams(rng: &mut Rng, actions: &mut [Planned]) {
    if rng.chance(1, 2) {
        return;
    }
    for planned in actions {
        if let Action::Request(request) = &mut planned.action
            && matches!(request.behavior, Behavior::Settles | Behavior::Extends)
            && rng.chance(1, 2)
        {
            let chunk_tokens = rng.pick(&[1, 4, 12, 40]);
            // In tokens per second.
            let rate = rng.pick(&[20, 60, 100, 100, 1_000]);
            let output_limit = if rng.chance(1, 6) { OutputLimit::Ignored } else { OutputLimit::Unset };
            let interval_ms = chunk_tokens * 1_000 / rate;
            request.behavior = Behavior::Streams(StreamProfile { chunk_tokens, interval_ms, output_limit });
        }
    }
}

/// Draws the jobs, which are batches that run at a provider. A third of all plans have some.
fn jobs(rng: &mut Rng, parameters: &Parameters) -> Vec<Planned> {
    let count = if rng.chance(1, 3) { rng.between(1, 30) } else { 0 };
    let mut jobs = Vec::new();
    for _ in 0..count {
        let max_tokens = rng.between(20, 1_000);
        let actual = rng.between(1, max_tokens);
        let duration_ms = rng.between(0, 30_000);
        let job = Job { user: parameters.load.user(rng), max_tokens, actual, duration_ms };
        jobs.push(Planned { at_ms: rng.below(parameters.length_ms), action: Action::Job(job) });
    }
    jobs
}
