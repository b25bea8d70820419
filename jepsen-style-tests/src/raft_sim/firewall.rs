//! Tests the property "a connected majority has a leader" under firewalls, which drop calls in one direction only.
//!
//! A run chooses a majority of the voters that can call each other, and blocks other calls at random. Within 15 s each
//! voter of that majority must be able to commit a write through its leader, and that leader must then stay.

use std::collections::BTreeSet;

use openraft::AsyncRuntime;
use openraft::async_runtime::WatchReceiver;
use tollgate_cluster::state::Proposal;

use super::RaftFault;
use super::distance::leader;
use super::network::NetworkEndpoint;
use super::operator::bootstrap;
use super::runtime::SimRuntime;
use super::world::{World, sleep};
use crate::properties::Violation;

const PROPERTY: &str = "a connected majority has a leader";
const RECOVERY_MS: u64 = 15_000;
/// How long the leader must stay after the recovery.
const STABLE_MS: u64 = 20_000;
const WRITE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);

/// Runs a seed. Returns the number of elections that the firewall has caused.
pub fn run(seed: u64, planted: Option<RaftFault>) -> Result<u64, Violation> {
    let world = World::new(seed, planted);
    let no_leader = |when: &str| Violation::new(PROPERTY, format!("no leader {when}"));
    SimRuntime::with_seed(seed).block_on(async {
        let voters = world.with_rng(|rng| rng.pick(&[3, 5]));
        bootstrap(&world, voters).await.ok_or_else(|| no_leader("at the start"))?;
        world.with(|world| world.network.latency_ms = world.rng.pick(&[0, 0, 40, 150]));
        sleep(world.with_rng(|rng| rng.between(2_000, 3_000))).await;
        let (first_term, first_leader) = leader(&world).ok_or_else(|| no_leader("before the fault"))?;

        let majority = block_calls(&world, first_leader);
        sleep(RECOVERY_MS).await;
        let recovered = leader(&world).ok_or_else(|| no_leader("after the fault"))?;
        for voter in &majority {
            write_through_leader(&world, *voter).await?;
        }
        check_no_other_leader(&world, recovered.1)?;
        sleep(STABLE_MS).await;
        if leader(&world) != Some(recovered) {
            let detail = format!("the term and the leader went from {recovered:?} to {:?}", leader(&world));
            return Err(Violation::new(PROPERTY, detail));
        }
        Ok(recovered.0 - first_term)
    })
}

/// Blocks calls from and to a minority of the voters, which includes the leader in most runs. Returns the others.
fn block_calls(world: &World, leader: u64) -> BTreeSet<u64> {
    let mut majority: Vec<u64> = world.all_running().iter().map(|(node, _)| *node).collect();
    let all = majority.clone();
    world.with(|world| {
        for number in 0..all.len() / 2 {
            let hits_leader = number == 0 && world.rng.chance(3, 4);
            let victim = if hits_leader { leader } else { world.rng.pick(&majority) };
            majority.retain(|voter| *voter != victim);
            // The percentages of its inbound and outbound calls that are blocked.
            let (inbound, outbound) = world.rng.pick(&[(100, 0), (100, 0), (0, 100), (100, 50), (50, 50)]);
            for other in all.iter().copied().filter(|other| *other != victim) {
                if world.rng.chance(inbound, 100) {
                    world.network.blocked_calls.insert((other, victim));
                }
                if world.rng.chance(outbound, 100) {
                    world.network.blocked_calls.insert((victim, other));
                }
            }
        }
    });
    majority.into_iter().collect()
}

/// A former leader that can call its successor must know that it no longer leads.
fn check_no_other_leader(world: &World, leader: u64) -> Result<(), Violation> {
    for (node, running) in world.all_running() {
        let claims_to_lead = running.raft.metrics().borrow_watched().current_leader == Some(node);
        if claims_to_lead && node != leader && world.can_call(node, leader) {
            return Err(Violation::new(PROPERTY, format!("node {node} has not noticed that {leader} leads")));
        }
    }
    Ok(())
}

/// Sends one write from `node` to the leader that it knows, as a wallet would.
async fn write_through_leader(world: &World, node: u64) -> Result<(), Violation> {
    let failed = |cause: String| {
        let blocked = world.with(|world| world.network.blocked_calls.clone());
        Violation::new(PROPERTY, format!("node {node} cannot write: {cause}; blocked calls: {blocked:?}"))
    };
    let running = world.running(node).ok_or_else(|| failed("it is down".to_owned()))?;
    let known_leader = running.raft.metrics().borrow_watched().current_leader;
    let known_leader = known_leader.ok_or_else(|| failed("it knows no leader".to_owned()))?;
    let proposal = Proposal::Quota { at: world.clock(known_leader), commands: Vec::new() };
    let link = NetworkEndpoint { world: world.clone(), node, run: running.run }.link_to(known_leader);
    let written = link.call(WRITE_TIMEOUT, |target| async move { target.raft.client_write(proposal).await });
    written.await.map(drop).map_err(|error| failed(format!("leader {known_leader}: {error}")))
}
