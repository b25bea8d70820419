//! Deliberate faults of a whole node, for trials of real processes to prove that they can fail. A binary that was built with the
//! feature `planted-faults` has the one that `TOLLGATE_PLANTED_FAULT` names: one of these, or one of the quota core's. Without the
//! feature all of this is the constant `false`.

/// Whether this build contains the faults.
pub const COMPILED_IN: bool = cfg!(feature = "planted-faults");

/// A guard that can be taken away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// A change of settings is acknowledged before it is written.
    AcknowledgedEarly,
    /// A read that is promised to be current is not compared with the leader.
    StaleRead,
}

#[cfg(feature = "planted-faults")]
static NAMED: std::sync::LazyLock<String> =
    std::sync::LazyLock::new(|| std::env::var("TOLLGATE_PLANTED_FAULT").unwrap_or_default());

/// Plants what the environment names in the quota core, if it is a fault of it.
#[cfg(feature = "planted-faults")]
pub(crate) fn plant() {
    use tollgate_ratelimit::fault;
    if let Some(named) = fault::ALL.into_iter().find(|fault| format!("{fault:?}") == *NAMED) {
        fault::plant_everywhere(named);
    }
}

/// Nothing is planted.
#[cfg(not(feature = "planted-faults"))]
pub(crate) const fn plant() {}

/// Whether this guard is taken away.
#[cfg(feature = "planted-faults")]
pub fn planted(fault: Planted) -> bool {
    format!("{fault:?}") == *NAMED
}

/// Whether this guard is taken away: never.
#[cfg(not(feature = "planted-faults"))]
pub const fn planted(_fault: Planted) -> bool {
    false
}
