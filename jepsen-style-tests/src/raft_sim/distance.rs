//! Tests voters with high latency between them, in simulated time: whether the leader stays stable, and how fast
//! failover is.

use openraft::AsyncRuntime;
use openraft::async_runtime::WatchReceiver;

use super::machine::crash;
use super::operator::bootstrap;
use super::runtime::SimRuntime;
use super::world::{World, sleep};

const POLL_INTERVAL_MS: u64 = 10;
/// The longest wait for a new leader. A failover that does not finish is reported with this duration.
const TIMEOUT_MS: u64 = 60_000;

/// The measurements of one run.
#[derive(Clone, Copy, Debug)]
pub struct Failover {
    /// The number of elections while nothing had failed.
    pub spurious_elections: u64,
    /// The time from the leader's crash until a new leader was elected.
    pub duration_ms: u64,
}

/// Bootstraps a cluster at low latency, raises the latency to `one_way_ms`, idles, and crashes the leader. Returns
/// `None` if the cluster had no leader before the crash.
pub fn run(seed: u64, voters: usize, one_way_ms: u64, idle_ms: u64) -> Option<Failover> {
    let world = World::new(seed, None);
    SimRuntime::with_seed(seed).block_on(async {
        bootstrap(&world, voters).await?;
        let (first_term, _) = leader(&world)?;
        world.with(|world| world.network.latency_ms = one_way_ms);
        // Up to a second of extra time varies the moment of the crash relative to the heartbeats.
        sleep(idle_ms + world.with_rng(|rng| rng.below(1_000))).await;
        let (term, node) = leader(&world)?;
        crash(&world, node);
        let mut duration_ms = 0;
        while leader(&world).is_none() && duration_ms < TIMEOUT_MS {
            sleep(POLL_INTERVAL_MS).await;
            duration_ms += POLL_INTERVAL_MS;
        }
        // Every election increments the Raft term.
        Some(Failover { spurious_elections: term - first_term, duration_ms })
    })
}

/// The Raft term and the id of the current leader. If several nodes consider themselves the leader, the one with the
/// highest term counts.
pub(super) fn leader(world: &World) -> Option<(u64, u64)> {
    let leading = world.all_running().into_iter().filter_map(|(node, running)| {
        let metrics = running.raft.metrics().borrow_watched().clone();
        (metrics.current_leader == Some(node)).then_some((metrics.current_term, node))
    });
    leading.max()
}
