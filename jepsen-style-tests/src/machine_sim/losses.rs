//! A simulator scenario that bounds how much budget a failed node forfeits.
//!
//! Four nodes fail one after another, each in a different way. The limit is huge compared with their traffic, so a
//! lease that was sized by the limit would show up as a huge forfeit. Each node may forfeit only what its own recent
//! traffic explains, and a node that returns with its journal must end up forfeiting nothing.

use std::collections::BTreeMap;

use tollgate_ratelimit::fault::PlantedFault;
use tollgate_ratelimit::quota_state;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::Window;

use super::{daily_window, definition, request};
use crate::properties::loss_is_bounded::{self, RECENT_MS, Sample, Traffic};
use crate::properties::{Violation, no_needless_forfeits};
use crate::world::World;
use crate::world::action::{Action, Behavior, OutputLimit, Request, StreamProfile};
use crate::world::config::{Config, Detail, Groups, Jitter, Network};
use crate::world::fault::{Downtime, Fault, NodeFault};
use crate::world::observation::Observation;
use crate::world::rng::Rng;

/// The region that gets the traffic. Its four nodes keep their group while one of them is absent.
const REGION: usize = 1;
/// The region of each node. The nodes that fail come first.
const NODE_REGIONS: [usize; 6] = [REGION, REGION, REGION, REGION, 0, 2];
/// The max cost of a request in tokens.
const MAX_COST: u64 = 100;
/// Requests begin once the regional group is open.
const FIRST_REQUEST_MS: u64 = 6_000;
/// Within this time, an absent node loses its right to spend, and its leases are forfeited ("written off").
const WRITE_OFF_MS: u64 = 45_000;
/// An absent node returns soon after its loss has been measured.
const ABSENCE_MS: u64 = WRITE_OFF_MS + 2_000;
/// The time in which an absent node returns and reports its usage.
const RETURN_MS: u64 = 30_000;
/// The time in which an operator's command takes effect.
const COMMAND_MS: u64 = 1_000;
/// The faults of a run. A seed determines which of them comes first.
const FAULTS: [NodeFault; 4] = [
    NodeFault::Replace,
    NodeFault::CutOff(ABSENCE_MS),
    NodeFault::PowerLoss(Downtime::For(2_000)),
    NodeFault::Kill(Downtime::For(ABSENCE_MS)),
];
/// A stream of 100 tokens per second.
const STREAM: Behavior =
    Behavior::Streams(StreamProfile { chunk_tokens: 12, interval_ms: 120, output_limit: OutputLimit::Unset });
/// Selects the sequence of random numbers for this scenario, which is independent of the world's sequences.
const SEQUENCE: u64 = 11;

/// Runs a seed until it ends or violates a property. Odd seeds have a regional group. `planted` is a deliberate bug to
/// enable in the code under test.
pub fn run(seed: u64, planted: Option<PlantedFault>) -> Result<(), Violation> {
    crate::planted::plant(planted);
    let result = Run::new(seed).drive();
    crate::planted::plant(None);
    result
}

/// The cluster and its clients.
struct Run {
    world: World,
    rng: Rng,
    /// The time between two requests to a node.
    interval_ms: u64,
    /// What each request may cost at most, which is often far more than it does cost.
    max_tokens: u64,
    /// The behaviors that requests are drawn from.
    behaviors: [Behavior; 2],
    /// The recent traffic of each node.
    traffic: BTreeMap<usize, Traffic>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed, SEQUENCE);
        let has_groups = !seed.is_multiple_of(2);
        let mut config = Config {
            groups: has_groups.then_some(Groups { relay_interval_ms: 100, has_standby: true }),
            network: Network::reliable(1, 20, Jitter::Slight),
            poll_interval_ms: 100,
            uses_shares: true,
            behavior: quota_state::Behavior::CURRENT,
            detail: Detail::Full,
            ..Config::new(seed, NODE_REGIONS.to_vec())
        };
        let window = if rng.chance(1, 2) { Window::Lifetime } else { daily_window(config.start) };
        let limit = rng.pick(&[1_000_000_000_000, 100_000_000_000_000]);
        config.budgets.push(definition("huge", limit, window));

        Self {
            world: World::new(config),
            interval_ms: rng.pick(&[250, 500]),
            max_tokens: rng.pick(&[MAX_COST, 200 * MAX_COST]),
            behaviors: [Behavior::Settles, rng.pick(&[Behavior::Extends, STREAM])],
            traffic: BTreeMap::new(),
            rng,
        }
    }

    /// Warms up, fails each node in turn, and finally has an operator return all forfeits.
    fn drive(&mut self) -> Result<(), Violation> {
        self.world.run_until(FIRST_REQUEST_MS, |_, _| Ok(()))?;
        self.serve(RECENT_MS)?;

        let mut faults = FAULTS;
        faults.rotate_left(self.rng.index(FAULTS.len()));
        for (node, fault) in faults.into_iter().enumerate() {
            self.fail(node, fault)?;
        }

        self.world.inject(Fault::ReturnForfeits)?;
        self.serve(COMMAND_MS)?;
        let rest = self.forfeited();
        if rest > 0 {
            return Err(Violation::new("forfeits are returned", format!("{rest} are still forfeited")));
        }
        crate::sim::finish(&mut self.world)
    }

    /// Injects a fault, and checks what it costs.
    fn fail(&mut self, node: usize, fault: NodeFault) -> Result<(), Violation> {
        // A node with a regional group also has a wallet for the global quota state.
        let leases = if self.world.config.groups.is_some() { 2 } else { 1 };
        let bound = self.traffic.entry(node).or_default().bound(leases);
        let before = self.forfeited();
        let returns_with_journal = matches!(fault, NodeFault::CutOff(_) | NodeFault::Kill(_));
        let is_absent = returns_with_journal || fault == NodeFault::Replace;

        self.world.inject(Fault::Node(node, fault))?;
        if is_absent {
            self.world.inject(Fault::Node(node, NodeFault::RemoveAbsent))?;
        }
        self.serve(WRITE_OFF_MS)?;

        let loss = self.forfeited().saturating_sub(before);
        loss_is_bounded::check(node, loss, &bound)?;
        if is_absent && loss == 0 {
            let detail = format!("node {node} has forfeited nothing {WRITE_OFF_MS} ms after {fault:?}");
            return Err(Violation::new("absent nodes are written off", detail));
        }
        if returns_with_journal {
            self.serve(RETURN_MS)?;
            no_needless_forfeits::check_return(node, before, self.forfeited())?;
        }
        Ok(())
    }

    /// Sends requests to each running node of the region for some time.
    fn serve(&mut self, for_ms: u64) -> Result<(), Violation> {
        let end_ms = self.world.now_ms + for_ms;
        while self.world.now_ms < end_ms {
            let now_ms = self.world.now_ms;
            let nodes: Vec<usize> = self.world.running_in(REGION).collect();
            for node in nodes {
                let at_ms = now_ms + self.rng.below(self.interval_ms);
                let request = self.draw_request(node);
                self.world.schedule(at_ms, Action::Request(request));
            }

            let traffic = &mut self.traffic;
            self.world.run_until(now_ms + self.interval_ms, |world, observation| {
                record(traffic, world, &observation);
                Ok(())
            })?;
        }
        Ok(())
    }

    fn draw_request(&mut self, node: usize) -> Request {
        Request {
            actual: self.rng.between(1, MAX_COST),
            duration_ms: self.rng.between(100, 2_000),
            behavior: self.rng.pick(&self.behaviors),
            ..request(node, self.max_tokens)
        }
    }

    /// The forfeited total in the global quota state.
    fn forfeited(&self) -> Amount {
        self.world.global().buckets().map(|bucket| bucket.forfeited).sum()
    }
}

/// Samples a node's traffic whenever one of its requests begins or ends.
fn record(traffic: &mut BTreeMap<usize, Traffic>, world: &World, observation: &Observation) {
    let mut sample = Sample { at_ms: world.now_ms, ..Sample::default() };
    let node = match observation {
        Observation::Admitted { arrival, .. } => arrival.request.node,
        Observation::Ended { request, .. } => {
            sample.reservation = request.max_tokens;
            sample.cost = request.actual;
            request.node
        }
        Observation::Queued { .. }
        | Observation::Refused(..)
        | Observation::ReachedProvider { .. }
        | Observation::NoCapacity(_)
        | Observation::Applied { .. }
        | Observation::Stopped { .. } => return,
    };
    sample.in_use = world.tokens_in_use(node);
    traffic.entry(node).or_default().record(sample);
}
