//! The kinds of fault, and how a concrete fault is drawn from a seed.

use std::fmt;

use crate::sim::dice::Dice;

/// A kind of fault that `--faults` can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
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
    /// A file is truncated while its node is down.
    Torn,
    /// A node leaves the cluster permanently, and a new one joins.
    Members,
    /// A rolling upgrade from an older version.
    Upgrade,
}

/// Every kind with its command-line name.
pub const KINDS: [(&str, Kind); 10] = [
    ("partition", Kind::Partition),
    ("kill", Kind::Kill),
    ("pause", Kind::Pause),
    ("restart", Kind::Restart),
    ("clock", Kind::Clock),
    ("link", Kind::Link),
    ("disk", Kind::Disk),
    ("torn", Kind::Torn),
    ("members", Kind::Members),
    ("upgrade", Kind::Upgrade),
];

/// The node that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whom {
    /// The node that is the leader when the fault starts.
    Leader,
    /// The node with this index.
    Node(usize),
}

/// A kind of file in a node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The Raft log.
    Log,
    /// The journal of reservations and settlements.
    Journal,
    /// A Raft snapshot.
    Snapshot,
}

/// The latency and loss of a network link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line {
    /// The one-way delay.
    pub delay_ms: u64,
    /// The maximum additional delay of each packet.
    pub jitter_ms: u64,
    /// Lost packets per thousand.
    pub lost: u64,
}

/// The topology of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cut {
    /// These nodes are cut off from the others.
    Halves(Vec<usize>),
    /// One node is cut off in both directions.
    Alone(Whom),
    /// Packets from one node to the others are dropped.
    Mute(Whom),
    /// Packets from the others to one node are dropped.
    Deaf(Whom),
    /// Two halves are cut off from each other, but this node reaches both.
    Bridge(Whom),
    /// Each node reaches only its two neighbors.
    Ring,
}

/// A concrete fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A network partition.
    Partition(Cut),
    /// A node is killed, and restarted when the fault ends.
    Kill(Whom),
    /// A node is suspended.
    Pause(Whom),
    /// A rolling restart of all nodes.
    Restart,
    /// A node's wall clock is ahead by this many seconds.
    Clock(Whom, i64),
    /// One node's link is degraded.
    Far(Whom, Line),
    /// All links are degraded.
    AllFar(Line),
    /// The disks of these nodes are full.
    Full(Vec<usize>),
    /// A node's disk fails new writes with I/O errors.
    Failing(Whom),
    /// A node is killed, one of its files is truncated, and it is restarted. A node that cannot start is replaced.
    Torn(Whom, Part),
    /// A node leaves permanently and is replaced.
    Leave(Whom),
    /// The next node that runs the older version is upgraded.
    Upgrade,
}

/// Clock offsets in seconds, from ones that count as drift to ones far beyond that.
const JUMPS_S: [i64; 6] = [-86_400, -3_600, -5, 5, 61, 3_600];

/// Draws a random fault of the given kind.
pub(super) fn draw(dice: &mut Dice, nodes: usize, kind: Kind) -> Fault {
    let whom = if dice.chance(1, 2) { Whom::Leader } else { Whom::Node(dice.index(nodes)) };
    match kind {
        Kind::Kill => Fault::Kill(whom),
        Kind::Pause => Fault::Pause(whom),
        Kind::Restart => Fault::Restart,
        Kind::Clock => Fault::Clock(whom, dice.pick(&JUMPS_S)),
        Kind::Link => {
            let line = Line {
                delay_ms: dice.between(2, 60),
                jitter_ms: dice.between(0, 20),
                lost: dice.between(0, 30),
            };
            if dice.chance(1, 2) { Fault::AllFar(line) } else { Fault::Far(whom, line) }
        }
        // Replicas store the same data, so their disks fill up together.
        Kind::Disk => match dice.below(4) {
            0 => Fault::Full((0..nodes).collect()),
            1 => Fault::Full(half(dice, nodes)),
            _ => Fault::Failing(whom),
        },
        Kind::Torn => Fault::Torn(whom, dice.pick(&[Part::Log, Part::Journal, Part::Snapshot])),
        Kind::Members => Fault::Leave(whom),
        Kind::Upgrade => Fault::Upgrade,
        // With nine nodes, each of the three regions has a regional group. Cut off one region.
        Kind::Partition if nodes >= 9 && dice.chance(1, 2) => {
            Fault::Partition(Cut::Halves((dice.index(3)..nodes).step_by(3).collect()))
        }
        Kind::Partition => Fault::Partition(match dice.below(6) {
            0 => Cut::Halves(half(dice, nodes)),
            1 => Cut::Alone(Whom::Leader),
            2 => Cut::Mute(whom),
            3 => Cut::Deaf(whom),
            // A ring of three nodes is fully connected.
            4 if nodes > 3 => Cut::Ring,
            _ => Cut::Bridge(Whom::Node(dice.index(nodes))),
        }),
    }
}

/// A random half of the nodes, rounded down.
fn half(dice: &mut Dice, nodes: usize) -> Vec<usize> {
    let mut left: Vec<usize> = (0..nodes).collect();
    let mut half: Vec<usize> = (0..nodes / 2).map(|_| left.remove(dice.index(left.len()))).collect();
    half.sort_unstable();
    half
}

impl fmt::Display for Fault {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self {
            Self::Partition(Cut::Halves(_)) => "cut off from the others",
            Self::Partition(Cut::Alone(_)) => "alone",
            Self::Partition(Cut::Mute(_)) => "outbound packets dropped",
            Self::Partition(Cut::Deaf(_)) => "inbound packets dropped",
            Self::Partition(Cut::Bridge(_)) => "bridge between two halves",
            Self::Partition(Cut::Ring) => "ring partition",
            Self::Kill(_) => "killed",
            Self::Pause(_) => "paused",
            Self::Restart => "restarted in turn",
            Self::Clock(_, seconds) => return write!(to, "clock {seconds:+} s"),
            Self::Far(_, line) | Self::AllFar(line) => return line.fmt(to),
            Self::Full(_) => "disk full",
            Self::Failing(_) => "disk failing",
            Self::Torn(_, Part::Log) => "its log lost its end",
            Self::Torn(_, Part::Journal) => "its journal lost its end",
            Self::Torn(_, Part::Snapshot) => "its snapshot lost its end",
            Self::Leave(_) => "left and was replaced",
            Self::Upgrade => "upgraded",
        };
        to.write_str(what)
    }
}

impl fmt::Display for Line {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { delay_ms, jitter_ms, lost } = self;
        write!(to, "{delay_ms} to {} ms away, {}.{} % lost", delay_ms + jitter_ms, lost / 10, lost % 10)
    }
}
