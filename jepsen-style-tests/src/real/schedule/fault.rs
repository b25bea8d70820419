//! The kinds of fault, and how a concrete fault is drawn from a seed.

use std::fmt;

use super::Plan;
use super::firewall::Firewall;
use crate::real::regions;
use crate::world::rng::Rng;

/// A kind of fault that `--faults` can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// A network partition between nodes. Clients and the provider still reach every node.
    Partition,
    /// `kill -9`, then a restart with the same data.
    Kill,
    /// A process is suspended and later resumed.
    Pause,
    /// A rolling restart of all nodes.
    Restart,
    /// A wall clock jumps and is later restored.
    Clock,
    /// Latency, jitter and packet loss.
    Link,
    /// Full or failing disks.
    Disk,
    /// Slow flushes.
    Slow,
    /// A file is truncated while its node is down.
    Torn,
    /// A node leaves the cluster permanently, and a new one joins.
    Members,
    /// A rolling upgrade from an older version.
    Upgrade,
    /// A node reboots with its wall clock a day ahead.
    Boot,
    /// A firewall drops one direction, one port or one protocol.
    Firewall,
}

/// Every kind with its command-line name.
pub const KINDS: [(&str, FaultKind); 13] = [
    ("partition", FaultKind::Partition),
    ("kill", FaultKind::Kill),
    ("pause", FaultKind::Pause),
    ("restart", FaultKind::Restart),
    ("clock", FaultKind::Clock),
    ("link", FaultKind::Link),
    ("disk", FaultKind::Disk),
    ("slow", FaultKind::Slow),
    ("torn", FaultKind::Torn),
    ("members", FaultKind::Members),
    ("upgrade", FaultKind::Upgrade),
    ("boot", FaultKind::Boot),
    ("firewall", FaultKind::Firewall),
];

/// The node that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultTarget {
    /// The node that is the leader when the fault starts.
    Leader,
    /// A voter that is not the leader.
    Follower,
    /// A node that does not vote.
    Learner,
    /// The leader of the first region's group.
    GroupLeader,
    /// The node with this index.
    Node(usize),
}

/// A kind of file in a node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataFile {
    /// The Raft log.
    Log,
    /// The journal of reservations and settlements.
    Journal,
    /// A Raft snapshot.
    Snapshot,
}

/// The latency and loss of a network link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkQuality {
    /// The one-way delay.
    pub delay_ms: u64,
    /// The maximum additional delay of each packet.
    pub jitter_ms: u64,
    /// Lost packets per thousand.
    pub loss_per_mille: u64,
}

/// The topology of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionKind {
    /// These nodes are cut off from the others.
    Halves(Vec<usize>),
    /// These nodes, which are a region with a regional group, are cut off from the others.
    Region(Vec<usize>),
    /// One node is cut off in both directions.
    Isolated(FaultTarget),
    /// Packets from one node to the others are dropped.
    DropOutbound(FaultTarget),
    /// Packets from the others to one node are dropped.
    DropInbound(FaultTarget),
    /// Two halves are cut off from each other, but this node reaches both.
    Bridge(FaultTarget),
    /// Each node reaches only its two neighbors.
    Ring,
}

/// A concrete fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InjectedFault {
    /// A network partition.
    Partition(PartitionKind),
    /// A firewall rule.
    Firewall(Firewall),
    /// A node is killed, and restarted when the fault ends.
    Kill(FaultTarget),
    /// A node is suspended.
    Pause(FaultTarget),
    /// A rolling restart of all nodes.
    Restart,
    /// A node's wall clock is ahead by this many seconds.
    ClockJump(FaultTarget, i64),
    /// A node is killed and starts with its wall clock a day ahead. The clock is corrected when the fault ends.
    BootAhead(FaultTarget),
    /// One node's link is degraded.
    DegradedLink(FaultTarget, LinkQuality),
    /// All links are degraded.
    DegradedLinks(LinkQuality),
    /// The disks of these nodes are full.
    DiskFull(Vec<usize>),
    /// A node's disk fails new writes with I/O errors.
    DiskFailure(FaultTarget),
    /// Each flush of one node takes this many milliseconds longer.
    SlowDisk(FaultTarget, u64),
    /// Each flush of every node takes this many milliseconds longer.
    SlowDisks(u64),
    /// A node is killed, one of its files is truncated, and it is restarted. A node that cannot start is replaced.
    Truncate(FaultTarget, DataFile),
    /// A node leaves permanently and is replaced.
    Leave(FaultTarget),
    /// Nodes are upgraded one at a time, until this many run the version under test.
    Upgrade(usize),
}

/// Clock offsets in seconds. They range from a few seconds, as ordinary drift could cause, to a whole day.
const JUMPS_S: [i64; 6] = [-86_400, -3_600, -5, 5, 61, 3_600];

/// Draws a random fault of the given kind. The arms with `rng.chance(1, 2)` as their guard take half of the faults of
/// their kind, and leave the rest to the next arm.
pub(super) fn draw(rng: &mut Rng, plan: &Plan, kind: FaultKind) -> InjectedFault {
    let nodes = plan.nodes;
    let regional_groups = regions::group_count(plan.nodes, plan.distance_ms);
    let target = if rng.chance(1, 2) { FaultTarget::Leader } else { FaultTarget::Node(rng.index(nodes)) };
    match kind {
        FaultKind::Firewall => InjectedFault::Firewall(Firewall::draw(rng, plan)),
        FaultKind::Kill => InjectedFault::Kill(target),
        FaultKind::Pause => InjectedFault::Pause(target),
        FaultKind::Restart => InjectedFault::Restart,
        FaultKind::Clock => InjectedFault::ClockJump(target, rng.pick(&JUMPS_S)),
        FaultKind::Boot => InjectedFault::BootAhead(target),
        FaultKind::Link => {
            let quality = LinkQuality {
                delay_ms: rng.between(2, 60),
                jitter_ms: rng.between(0, 20),
                loss_per_mille: rng.between(0, 30),
            };
            if rng.chance(1, 2) {
                InjectedFault::DegradedLinks(quality)
            } else {
                InjectedFault::DegradedLink(target, quality)
            }
        }
        // Replicas store the same data, so several disks fill up together, whereas a disk fails alone.
        FaultKind::Disk => match rng.below(4) {
            0 => InjectedFault::DiskFull((0..nodes).collect()),
            1 => InjectedFault::DiskFull(random_half(rng, nodes)),
            _ => InjectedFault::DiskFailure(target),
        },
        FaultKind::Slow if rng.chance(1, 2) => InjectedFault::SlowDisks(rng.pick(&[50, 200, 500])),
        FaultKind::Slow => InjectedFault::SlowDisk(target, rng.pick(&[200, 1_000, 10_000])),
        FaultKind::Torn => {
            InjectedFault::Truncate(target, rng.pick(&[DataFile::Log, DataFile::Journal, DataFile::Snapshot]))
        }
        FaultKind::Members => InjectedFault::Leave(target),
        // The 0 is a placeholder. `size_upgrades` sets the number of nodes once the whole schedule is known.
        FaultKind::Upgrade => InjectedFault::Upgrade(0),
        FaultKind::Partition if regional_groups > 0 && rng.chance(1, 2) => {
            // Nodes are assigned to the regions in turn, and the first regions are those with a group. With nine nodes,
            // region 1 has nodes 1, 4 and 7.
            let region = rng.index(regional_groups);
            let members = (region..nodes).step_by(regions::NAMES.len());
            InjectedFault::Partition(PartitionKind::Region(members.collect()))
        }
        FaultKind::Partition => InjectedFault::Partition(match rng.below(6) {
            0 => PartitionKind::Halves(random_half(rng, nodes)),
            1 => PartitionKind::Isolated(FaultTarget::Leader),
            2 => PartitionKind::DropOutbound(target),
            3 => PartitionKind::DropInbound(target),
            // A ring of three nodes is fully connected, so small clusters get a bridge instead.
            4 if nodes > 3 => PartitionKind::Ring,
            _ => PartitionKind::Bridge(FaultTarget::Node(rng.index(nodes))),
        }),
    }
}

/// A random half of the nodes, rounded down.
fn random_half(rng: &mut Rng, nodes: usize) -> Vec<usize> {
    let mut remaining: Vec<usize> = (0..nodes).collect();
    let mut half: Vec<usize> = (0..nodes / 2).map(|_| remaining.remove(rng.index(remaining.len()))).collect();
    half.sort_unstable();
    half
}

impl fmt::Display for InjectedFault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let description = match self {
            Self::Partition(PartitionKind::Halves(_)) => "cut off from the others",
            Self::Partition(PartitionKind::Region(_)) => "region cut off",
            Self::Partition(PartitionKind::Isolated(_)) => "alone, cut off from all other nodes",
            Self::Partition(PartitionKind::DropOutbound(_)) => "outbound packets dropped",
            Self::Partition(PartitionKind::DropInbound(_)) => "inbound packets dropped",
            Self::Partition(PartitionKind::Bridge(_)) => "bridge between two halves",
            Self::Partition(PartitionKind::Ring) => "ring partition",
            Self::Firewall(firewall) => return firewall.fmt(formatter),
            Self::Kill(_) => "killed",
            Self::Pause(_) => "paused",
            Self::Restart => "restarted in turn",
            Self::ClockJump(_, seconds) => return write!(formatter, "clock {seconds:+} s"),
            Self::DegradedLink(_, quality) | Self::DegradedLinks(quality) => return quality.fmt(formatter),
            Self::SlowDisk(_, ms) | Self::SlowDisks(ms) => return write!(formatter, "{ms} ms per flush"),
            Self::BootAhead(_) => "booted a day ahead",
            Self::DiskFull(_) => "disk full",
            Self::DiskFailure(_) => "disk failing",
            Self::Truncate(_, DataFile::Log) => "Raft log truncated (lost its end)",
            Self::Truncate(_, DataFile::Journal) => "journal truncated (lost its end)",
            Self::Truncate(_, DataFile::Snapshot) => "snapshot truncated (lost its end)",
            Self::Leave(_) => "left and was replaced",
            Self::Upgrade(_) => "upgraded",
        };
        formatter.write_str(description)
    }
}

impl fmt::Display for LinkQuality {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { delay_ms, jitter_ms, loss_per_mille } = self;
        write!(
            formatter,
            "{delay_ms} to {} ms away, {}.{} % of packets lost",
            delay_ms + jitter_ms,
            loss_per_mille / 10,
            loss_per_mille % 10
        )
    }
}
