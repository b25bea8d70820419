//! Extends a plan of the quota simulator for `--combined`, which tests several features in one run.
//!
//! An ordinary plan has a single region. `widen` spreads its cluster over three regions with regional groups, and adds
//! a Capacity, the resource that queues requests under a provider's rate limits. `actions` adds the requests for that
//! Capacity, and faults of regions and clocks.

use std::sync::Arc;

use tollgate_mock_provider::rate_limit::{Demand, RateLimit, Vendor};
use tollgate_ratelimit::capacity::{Class, Counting, Settings};
use tollgate_ratelimit::time::DAY_MS;

use super::parameters::Parameters;
use super::plan::Planned;
use crate::world::action::{Action, ProviderRequest};
use crate::world::config::{Groups, Version};
use crate::world::fault::{Downtime, Fault, NodeFault, RegionFault};
use crate::world::provider::CapacityConfig;
use crate::world::rng::Rng;

/// The duration of the load.
const LENGTH_MS: u64 = 60_000;
/// The region that always has enough nodes for a group. The overlapping faults of [`storm`] hit it.
const STORM_REGION: usize = 1;
/// The provider's limits. Clients send twice as many requests.
const REQUESTS_PER_MINUTE: u64 = 300;
const TOKENS_PER_MINUTE: u64 = 300_000;

/// Spreads the cluster over three regions, and gives it regional groups and a Capacity.
pub(super) fn widen(rng: &mut Rng, parameters: &mut Parameters) {
    let nodes_per_region = [rng.pick(&[1, 3]), rng.pick(&[3, 4]), rng.pick(&[1, 2, 3])];
    let remote_ms = rng.pick(&[20, 75]);

    let config = &mut parameters.config;
    config.node_regions.clear();
    for (region, nodes) in nodes_per_region.into_iter().enumerate() {
        config.node_regions.extend(vec![region; nodes]);
    }
    config.network.remote_ms = remote_ms;
    // A global commit needs a round trip to another region.
    config.commit.global_ms = 2 * remote_ms;
    config.groups = Some(Groups { relay_interval_ms: 50, has_standby: true });
    config.capacity = Some(capacity(rng));
    config.uses_shares = true;
    config.version = Version::Current;

    parameters.length_ms = LENGTH_MS;
    parameters.loses_data = rng.chance(1, 2);
}

/// Draws a Capacity that declares exactly the provider's limits, and has two classes with different priorities.
fn capacity(rng: &mut Rng) -> CapacityConfig {
    let class = |priority| Class { name: "".into(), priority, weight: 1, min_share: 0.0 };
    let counting = Counting::OpenAi;
    let settings = Settings {
        // The last two entries would limit input and output tokens separately.
        per_minute: [Some(REQUESTS_PER_MINUTE), Some(TOKENS_PER_MINUTE), None, None],
        concurrency: rng.pick(&[None, None, Some(16)]),
        burst_ms: counting.default_burst_ms(),
        max_bytes: 4_096,
        classes: vec![class(0), class(10)],
    };
    let per_minute = [Some(REQUESTS_PER_MINUTE), Some(TOKENS_PER_MINUTE), None];
    CapacityConfig {
        provider: RateLimit::new(Vendor::OpenAi, per_minute),
        counting,
        settings: Some(Arc::new(settings)),
    }
}

/// Draws the requests for provider capacity, a storm, and up to three more faults of regions.
pub(super) fn actions(rng: &mut Rng, parameters: &Parameters) -> Vec<Planned> {
    let requests = 2 * REQUESTS_PER_MINUTE * LENGTH_MS / 60_000;
    let mut actions: Vec<Planned> = (0..requests).map(|_| provider_request(rng, parameters)).collect();
    actions.extend(storm(rng, parameters));
    for _ in 0..rng.between(0, 3) {
        actions.extend(region_fault(rng));
    }
    actions
}

/// Draws a request in one of the two classes. A token has 4 characters, and a response takes 200 ms plus 10 ms for each
/// output token.
fn provider_request(rng: &mut Rng, parameters: &Parameters) -> Planned {
    let input = rng.between(50, 1_000);
    let output = rng.between(1, 200);
    let demand = Demand {
        characters: 4 * input,
        input,
        cached: 0,
        max_tokens: Some(200),
        output,
        duration_ms: 200 + 10 * output,
    };
    let request = ProviderRequest { node: parameters.node(rng), class: rng.index(2), demand, patience: None };
    Planned { at_ms: rng.below(LENGTH_MS), action: Action::ProviderRequest(request) }
}

/// Faults that overlap: while a region with a group is partitioned, one of its nodes dies and returns, and another
/// restarts with its clock ahead.
fn storm(rng: &mut Rng, parameters: &Parameters) -> Vec<Planned> {
    let start_ms = rng.between(8_000, 30_000);
    let end_ms = start_ms + rng.between(10_000, 25_000);
    let regions = &parameters.config.node_regions;
    let victim = regions.iter().rposition(|region| *region == STORM_REGION).expect("the region has nodes");
    let downtime = Downtime::For(rng.between(50, 3_000));
    let death =
        if parameters.loses_data { NodeFault::PowerLoss(downtime) } else { NodeFault::Kill(downtime) };
    let boot_ahead = RegionFault::BootAhead(rng.pick(&[90_000, DAY_MS]));

    vec![
        Planned::fault(start_ms, Fault::Region(STORM_REGION, RegionFault::Partition)),
        Planned::fault(start_ms + rng.below(5_000), Fault::Node(victim, death)),
        Planned::fault(start_ms + rng.below(10_000), Fault::Region(STORM_REGION, boot_ahead)),
        Planned::fault(end_ms, Fault::Region(STORM_REGION, RegionFault::Heal)),
        Planned::fault(end_ms, Fault::FixClocks),
    ]
}

/// A fault outside the global leader's region, and its repair if it has one.
fn region_fault(rng: &mut Rng) -> Vec<Planned> {
    // The global leader is in region 0.
    let region = 1 + rng.index(2);
    let in_region = |fault| Fault::Region(region, fault);
    let (fault, repair) = match rng.below(8) {
        0 | 1 => (in_region(RegionFault::Partition), Some(in_region(RegionFault::Heal))),
        2 | 3 => (in_region(RegionFault::NewLeader(rng.between(50, 6_000))), None),
        4 => (in_region(RegionFault::Stop), Some(in_region(RegionFault::Start))),
        5 => (in_region(RegionFault::Leave), None),
        6 => (in_region(RegionFault::Join), None),
        _ => (Fault::ToggleGroups, Some(Fault::ToggleGroups)),
    };

    let at_ms = rng.below(LENGTH_MS);
    let mut faults = vec![Planned::fault(at_ms, fault)];
    if let Some(repair) = repair {
        faults.push(Planned::fault(at_ms + rng.pick(&[1_000, 6_000, 20_000]), repair));
    }
    faults
}
