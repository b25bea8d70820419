//! The faults and operator actions that any scenario can inject. Nodes, regions and budgets are named by their index.

/// A fault, or a change by an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Something happens to the node with this index.
    Node(usize, NodeFault),
    /// Something happens to the region with this index.
    Region(usize, RegionFault),
    /// An operator changes the budget with this index in `Config::budgets`.
    Budget(usize, BudgetChange),
    /// The global leader fails.
    NewLeader {
        /// The time without a leader.
        gap_ms: u64,
        /// The offset of the next leader's clock.
        skew_ms: i64,
        /// The next leader's region.
        region: usize,
    },
    /// The follower of each log is restored from a snapshot.
    RestoreFollowers,
    /// All system clocks are set right.
    FixClocks,
    /// Regional groups are turned off, or on again.
    ToggleGroups,
    /// An operator corrects a user's usage row.
    Correct {
        /// The user.
        user: u64,
        /// The tokens to add.
        tokens: i64,
    },
    /// The last adjustment is resubmitted with the same id and different amounts.
    RepeatAdjustment,
    /// An operator returns the forfeited amounts of all budgets.
    ReturnForfeits,
    /// An operator sets cluster time back to the global leader's clock.
    Rewind,
}

/// A fault of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeFault {
    /// The process is killed. Its files survive.
    Kill(Downtime),
    /// The machine loses power, and with it unflushed data.
    PowerLoss(Downtime),
    /// The node stops gracefully.
    Stop(Downtime),
    /// The node is suspended for this many milliseconds. Its clock keeps running.
    Suspend(u64),
    /// From now on, each flush of the node's journals takes this many milliseconds.
    SlowDisk(u64),
    /// The node reaches only the provider for this many milliseconds.
    CutOff(u64),
    /// The operator forgets the node, if it is down or unreachable. It may still return.
    Forget,
    /// The node is cut off for this many milliseconds, and the operator forgets it although it is alive.
    ForgetLive(u64),
    /// The cluster removes the node for its absence, if it is down or unreachable. Its leases are written off once its
    /// sessions are fenced. It may still return.
    RemoveAbsent,
    /// The machine is lost with its disk and removed for its absence, and a new one joins its region.
    Replace,
}

/// A fault of a region, or of whichever of its nodes run at the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegionFault {
    /// The region is cut off from the others.
    Partition,
    /// The region is connected again.
    Heal,
    /// If the region's group is a pair, its members no longer reach each other.
    Split,
    /// The region's last running node dies.
    Crash,
    /// The region's first two running nodes die for good, and the operator forgets them.
    LoseTwo,
    /// All of the region's nodes stop gracefully.
    Stop,
    /// The region's stopped and dead nodes start.
    Start,
    /// The region's last running node leaves the cluster.
    Leave,
    /// A new node joins the region.
    Join,
    /// The region's first running node, which leads its group, restarts with its clock this many milliseconds ahead.
    BootAhead(u64),
    /// The region's group has no leader for this many milliseconds.
    NewLeader(u64),
}

/// An operator's change to one budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BudgetChange {
    /// The limit becomes this percentage of the initial limit.
    SetLimit(u64),
    /// The budget is deleted, and one with the same name is created after this many milliseconds.
    Recreate(u64),
    /// The budget is removed from the configuration.
    Remove,
    /// The budget is configured again.
    Reapply,
    /// A third of the limit is reserved for the region with this index.
    Reserve(usize),
    /// A user's bucket gets a credit or a debit.
    Credit {
        /// The user.
        user: u64,
        /// The amount, as a percentage of the initial limit.
        percent: i64,
        /// The window that gets it.
        window: CreditedWindow,
    },
}

/// The window that a credit applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreditedWindow {
    /// The current window.
    Current,
    /// The previous window, if that is still open.
    Previous,
}

/// How long a node stays down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Downtime {
    /// For this many milliseconds.
    For(u64),
    /// Until its region is started or all faults end.
    Indefinite,
}
