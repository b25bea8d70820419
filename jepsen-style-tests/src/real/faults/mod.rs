//! Injects and repairs the scheduled faults. Each fault is a separate future, so faults can overlap.

mod firewall;
mod links;
mod machines;
mod processes;

use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep_until};

use super::fleet::Fleet;
use super::history::{FaultRecord, FirewallRecord};
use super::hosts::Testbed;
use super::schedule::{FaultTarget, Firewall, InjectedFault, PartitionKind, ScheduledFault};

/// Measures time since the start of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock(Instant);

impl Clock {
    pub(super) fn start() -> Self {
        Self(Instant::now())
    }

    pub(super) fn now_ms(self) -> u64 {
        u64::try_from(self.0.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub(super) async fn wait_until(self, at_ms: u64) {
        sleep_until(self.0 + Duration::from_millis(at_ms)).await;
    }
}

/// The time at which a fault ends.
#[derive(Clone, Copy, Debug)]
struct Deadline {
    clock: Clock,
    at_ms: u64,
}

impl Deadline {
    async fn wait(self) {
        self.clock.wait_until(self.at_ms).await;
    }

    /// Whether the deadline has passed. It can pass while this fault waits for another fault to unlock the node.
    fn has_passed(self) -> bool {
        self.clock.now_ms() >= self.at_ms
    }
}

/// The outcome of a fault.
#[derive(Clone, Debug)]
struct FaultOutcome {
    /// A node lost data that was not replicated yet.
    lost_data: bool,
    firewall: Option<FirewallRecord>,
}

/// `Ok(None)` means that the fault was skipped. An error means that the test itself failed, and ends the run.
type FaultResult = Result<Option<FaultOutcome>, String>;

/// The result of a fault that was injected and repaired without losing data.
const DONE: FaultResult = Ok(Some(FaultOutcome { lost_data: false, firewall: None }));
/// The same with a loss of data.
const LOST_DATA: FaultResult = Ok(Some(FaultOutcome { lost_data: true, firewall: None }));

/// Runs all scheduled faults and returns their records, sorted by start time.
pub(super) async fn run_schedule(
    fleet: &Fleet,
    planned: Vec<ScheduledFault>,
    clock: Clock,
) -> Result<Vec<FaultRecord>, String> {
    let injections = planned.into_iter().map(|fault| inject(fleet, fault, clock));
    let mut records: Vec<FaultRecord> = try_join_all(injections).await?.into_iter().flatten().collect();
    records.sort_by_key(|record| record.from_ms);
    Ok(records)
}

/// Injects one fault and repairs it. Returns `None` if the fault was skipped.
async fn inject(fleet: &Fleet, planned: ScheduledFault, clock: Clock) -> Result<Option<FaultRecord>, String> {
    let ScheduledFault { from_ms: planned_from_ms, until_ms: planned_until_ms, fault } = planned;
    clock.wait_until(planned_from_ms).await;
    let nodes = resolve_targets(fleet, &fault).await;
    // The record gets the actual times, which can differ from the planned ones.
    let from_ms = clock.now_ms();
    let deadline = Deadline { clock, at_ms: planned_until_ms };
    println!("{:>6.1} s  {fault}: {}", seconds(from_ms), node_names(&nodes));
    let outcome = match &fault {
        InjectedFault::Partition(kind) => links::partition(fleet, kind, &nodes, deadline).await,
        InjectedFault::Firewall(rule) => firewall::block(fleet, rule.blocks, &nodes, deadline).await,
        InjectedFault::DegradedLink(_, quality) | InjectedFault::DegradedLinks(quality) => {
            links::degrade(fleet, *quality, &nodes, deadline).await
        }
        InjectedFault::Kill(_) => processes::kill(fleet, &nodes, deadline).await,
        InjectedFault::Pause(_) => processes::pause(fleet, &nodes, deadline).await,
        InjectedFault::Restart => processes::restart(fleet).await,
        InjectedFault::Leave(_) => processes::leave(fleet, &nodes, deadline).await,
        InjectedFault::Upgrade(count) => processes::upgrade(fleet, *count).await,
        InjectedFault::BootAhead(_) => machines::boot_ahead(fleet, &nodes, deadline).await,
        InjectedFault::ClockJump(_, ahead_s) => {
            machines::shift_clocks(fleet, *ahead_s, &nodes, deadline).await
        }
        InjectedFault::DiskFull(_) => machines::fill_disks(fleet, &nodes, deadline).await,
        InjectedFault::DiskFailure(_) => machines::fail_disks(fleet, &nodes, deadline).await,
        InjectedFault::SlowDisk(_, ms) | InjectedFault::SlowDisks(ms) => {
            machines::slow_down_disks(fleet, Duration::from_millis(*ms), &nodes, deadline).await
        }
        InjectedFault::Truncate(_, file) => {
            machines::corrupt_and_restart(fleet, *file, &nodes, deadline).await
        }
    };
    let Some(FaultOutcome { lost_data, firewall }) = outcome? else { return Ok(None) };
    let until_ms = clock.now_ms();
    println!("{:>6.1} s  ended ({fault}): {}", seconds(until_ms), node_names(&nodes));
    let what = fault.to_string();
    let stops = stops_process(&fault);
    let partitions = matches!(fault, InjectedFault::Partition(_))
        || firewall.as_ref().is_some_and(|rule| !rule.blocked_calls.is_empty());
    Ok(Some(FaultRecord { from_ms, until_ms, what, nodes, stops, lost_data, partitions, firewall }))
}

/// The indexes of the nodes that a fault affects. If it targets the leader, the cluster is asked who that is now.
async fn resolve_targets(fleet: &Fleet, fault: &InjectedFault) -> Vec<usize> {
    match fault {
        InjectedFault::Partition(PartitionKind::Halves(nodes) | PartitionKind::Region(nodes))
        | InjectedFault::DiskFull(nodes) => nodes.clone(),
        InjectedFault::Partition(PartitionKind::Ring)
        | InjectedFault::Firewall(Firewall { target: None, .. })
        | InjectedFault::Restart
        | InjectedFault::DegradedLinks(_)
        | InjectedFault::SlowDisks(_)
        | InjectedFault::Upgrade(_) => (0..fleet.testbed.nodes).collect(),
        InjectedFault::Partition(
            PartitionKind::Isolated(target)
            | PartitionKind::DropOutbound(target)
            | PartitionKind::DropInbound(target)
            | PartitionKind::Bridge(target),
        )
        | InjectedFault::Firewall(Firewall { target: Some(target), .. })
        | InjectedFault::Kill(target)
        | InjectedFault::Pause(target)
        | InjectedFault::ClockJump(target, _)
        | InjectedFault::BootAhead(target)
        | InjectedFault::DegradedLink(target, _)
        | InjectedFault::DiskFailure(target)
        | InjectedFault::SlowDisk(target, _)
        | InjectedFault::Truncate(target, _)
        | InjectedFault::Leave(target) => vec![resolve_target(&fleet.testbed, *target).await],
    }
}

/// If no node has the role, the fault hits the last node.
async fn resolve_target(testbed: &Testbed, target: FaultTarget) -> usize {
    let found = match target {
        FaultTarget::Node(index) => Some(index),
        FaultTarget::Leader => Some(testbed.leader().await),
        FaultTarget::Follower => {
            let leader = testbed.leader().await;
            testbed.voters().await.into_iter().find(|voter| *voter != leader)
        }
        FaultTarget::Learner => {
            let voters = testbed.voters().await;
            (0..testbed.nodes).find(|node| !voters.contains(node))
        }
        FaultTarget::GroupLeader => testbed.group_leader().await,
    };
    found.unwrap_or(testbed.nodes - 1)
}

/// Whether the fault pauses or stops the process, so that clients get no responses.
fn stops_process(fault: &InjectedFault) -> bool {
    match fault {
        InjectedFault::Kill(_)
        | InjectedFault::Pause(_)
        | InjectedFault::Restart
        | InjectedFault::Leave(_)
        | InjectedFault::Upgrade(_)
        | InjectedFault::BootAhead(_)
        | InjectedFault::DiskFailure(_)
        | InjectedFault::Truncate(..)
        // A node restarts itself after its disk was full.
        | InjectedFault::DiskFull(_) => true,
        InjectedFault::Partition(_)
        | InjectedFault::Firewall(_)
        | InjectedFault::ClockJump(..)
        | InjectedFault::DegradedLink(..)
        | InjectedFault::DegradedLinks(_)
        | InjectedFault::SlowDisk(..)
        | InjectedFault::SlowDisks(_) => false,
    }
}

fn node_names(indexes: &[usize]) -> String {
    indexes.iter().map(|index| format!("node-{index}")).collect::<Vec<_>>().join(", ")
}

#[expect(clippy::cast_precision_loss, reason = "only for display")]
fn seconds(ms: u64) -> f64 {
    ms as f64 / 1_000.0
}
