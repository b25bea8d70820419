//! What can happen to nodes, by name, and what a seed makes of a name.

use std::fmt;

use crate::sim::dice::Dice;

/// What may be asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Nodes that don't hear each other. Clients and the provider reach all of them.
    Partition,
    /// `kill -9`, and a new start with the same data.
    Kill,
    /// A process that stands still, and goes on.
    Pause,
    /// All nodes are stopped and started in turn, as an operator does it.
    Restart,
    /// Wall clocks that jump, and jump back.
    Clock,
    /// Lines that are far, uneven and lossy.
    Link,
    /// Disks that are full, or fail.
    Disk,
    /// Files that lost their end while their node was down.
    Torn,
    /// Nodes that leave the cluster for good, and new ones.
    Members,
    /// Nodes of an older version that are replaced by newer ones, one after the other.
    Upgrade,
}

/// Every kind, by the name that it is asked for.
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

/// To whom it happens. Who leads is known only when it happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whom {
    /// Whoever leads then.
    Leader,
    /// The node of this place.
    Node(usize),
}

/// A part of a node's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// What consensus has written.
    Log,
    /// What requests spent.
    Journal,
    /// A copy of the cluster's state.
    Snapshot,
}

/// How a line is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line {
    /// One way.
    pub delay_ms: u64,
    /// Up to so much more, for each packet.
    pub jitter_ms: u64,
    /// Of a thousand packets.
    pub lost: u64,
}

/// Who does not hear whom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cut {
    /// These nodes and the others don't hear each other.
    Halves(Vec<usize>),
    /// One neither hears the others nor is heard.
    Alone(Whom),
    /// What one sends to the others is lost.
    Mute(Whom),
    /// What the others send to one is lost.
    Deaf(Whom),
    /// Two halves don't hear each other, but this one hears both and is heard.
    Bridge(Whom),
    /// Each hears the two nodes beside it alone.
    Ring,
}

/// What happens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Some nodes don't hear others.
    Partition(Cut),
    /// One is killed, and started again in the end.
    Kill(Whom),
    /// One stands still.
    Pause(Whom),
    /// All are stopped and started, one after the other.
    Restart,
    /// One's wall clock is ahead by so many seconds.
    Clock(Whom, i64),
    /// One's line to everybody is like this.
    Far(Whom, Line),
    /// All lines are like this.
    AllFar(Line),
    /// The disks of these are full.
    Full(Vec<usize>),
    /// One's disk takes nothing new and says that it is broken.
    Failing(Whom),
    /// One is killed, a file loses its end, and it is started again. Who can't start is replaced.
    Torn(Whom, Part),
    /// One leaves for good, and a new node comes in its place.
    Leave(Whom),
    /// The next node of the older version gets the newer one.
    Upgrade,
}

/// Seconds by which clocks jump: within what is taken for drift, and far over it.
const JUMPS_S: [i64; 6] = [-86_400, -3_600, -5, 5, 61, 3_600];

/// Draws a fault of a kind.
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
        // Replicas are alike, so their disks fill together.
        Kind::Disk => match dice.below(4) {
            0 => Fault::Full((0..nodes).collect()),
            1 => Fault::Full(half(dice, nodes)),
            _ => Fault::Failing(whom),
        },
        Kind::Torn => Fault::Torn(whom, dice.pick(&[Part::Log, Part::Journal, Part::Snapshot])),
        Kind::Members => Fault::Leave(whom),
        Kind::Upgrade => Fault::Upgrade,
        // Three regions with a quota of their own: one is cut off.
        Kind::Partition if nodes >= 9 && dice.chance(1, 2) => {
            Fault::Partition(Cut::Halves((dice.index(3)..nodes).step_by(3).collect()))
        }
        Kind::Partition => Fault::Partition(match dice.below(6) {
            0 => Cut::Halves(half(dice, nodes)),
            1 => Cut::Alone(Whom::Leader),
            2 => Cut::Mute(whom),
            3 => Cut::Deaf(whom),
            // A ring of three is whole.
            4 if nodes > 3 => Cut::Ring,
            _ => Cut::Bridge(Whom::Node(dice.index(nodes))),
        }),
    }
}

/// The smaller half, of nodes by chance.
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
            Self::Partition(Cut::Mute(_)) => "not heard by the others",
            Self::Partition(Cut::Deaf(_)) => "does not hear the others",
            Self::Partition(Cut::Bridge(_)) => "the only one that hears all",
            Self::Partition(Cut::Ring) => "hears its neighbours alone",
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
            Self::Leave(_) => "left, another one came",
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
