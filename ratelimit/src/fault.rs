//! Planted faults: deliberate bugs that prove that the simulator detects violations. Each fault disables one safeguard.
//! Without the `planted-faults` feature, every check is the constant `false`.

/// A deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedFault {
    /// A batch that was applied before is applied again.
    SequenceUnchecked,
    /// An amount that a lease returns is freed twice.
    ReturnedTwice,
    /// The leases of an unresponsive node are granted to other nodes.
    ReclaimedByTimeout,
    /// A restarted node treats its open reservations as unspent.
    JournalForgotten,
    /// A window continues briefly after its end.
    WindowOffByOne,
    /// A grant does not reduce the free amount.
    GrantUncounted,
    /// A node reports an amount as returned and still spends it.
    ReturnStillSpendable,
    /// A closed session's leases are freed rather than forfeited.
    ForfeitFreed,
    /// Cluster time follows a leader whose clock went back.
    TimeRunsBack,
    /// An overrun is not recorded.
    OverrunForgotten,
    /// The rows of a batch whose response was lost are sent again with the next batch.
    RowsSentTwice,
    /// Raising a limit frees the whole new limit instead of the difference.
    RaiseGivesAll,
    /// A reservation is extended without deducting from the lease.
    GrowthUntaken,
    /// The journal ignores reservation extensions.
    GrowthForgotten,
    /// A response is truncated as if its provider stopped immediately.
    EndedTooLate,
    /// A node spends up to the whole limit of a strict budget without a lease.
    LimitByHearsay,
    /// A lease is sized by the budget's limit instead of the node's traffic.
    LeaseSizedByLimit,
    /// A batch is applied although the one before it has not arrived.
    GapIgnored,
    /// A disconnected group keeps the stock of a rate after it has expired.
    StockNeverExpires,
    /// Both members of a pair may seal its log.
    SealedTwice,
}

/// The faults that show within one region, for campaigns that test each one.
pub const ALL: [PlantedFault; 17] = [
    PlantedFault::SequenceUnchecked,
    PlantedFault::ReturnedTwice,
    PlantedFault::ReclaimedByTimeout,
    PlantedFault::JournalForgotten,
    PlantedFault::WindowOffByOne,
    PlantedFault::GrantUncounted,
    PlantedFault::ReturnStillSpendable,
    PlantedFault::ForfeitFreed,
    PlantedFault::TimeRunsBack,
    PlantedFault::OverrunForgotten,
    PlantedFault::RowsSentTwice,
    PlantedFault::RaiseGivesAll,
    PlantedFault::GrowthUntaken,
    PlantedFault::GrowthForgotten,
    PlantedFault::EndedTooLate,
    PlantedFault::LimitByHearsay,
    PlantedFault::LeaseSizedByLimit,
];

std::thread_local! {
    static PLANTED: std::cell::Cell<Option<PlantedFault>> = const { std::cell::Cell::new(None) };
}

/// Like `PLANTED`, but for all threads of the process.
static EVERYWHERE: std::sync::OnceLock<PlantedFault> = std::sync::OnceLock::new();

/// Plants a fault in the whole process, permanently.
pub fn plant_everywhere(fault: PlantedFault) {
    EVERYWHERE.get_or_init(|| fault);
}

/// Plants a fault on this thread. `None` removes it.
pub fn plant(fault: Option<PlantedFault>) {
    PLANTED.set(fault);
}

/// Whether `fault` is planted.
#[inline]
pub(crate) fn planted(fault: PlantedFault) -> bool {
    if !cfg!(feature = "planted-faults") {
        return false;
    }
    let planted = PLANTED.get().or_else(|| EVERYWHERE.get().copied());
    planted == Some(fault)
}
