//! Deliberate node-level faults, used to prove that the multi-process tests can fail. A binary built with the
//! `planted-faults` feature enables the fault named by `TOLLGATE_PLANTED_FAULT`, from this module or from
//! `tollgate_ratelimit::fault`. Without the feature, every check is the constant `false`.

/// Whether this build contains the faults.
pub const COMPILED_IN: bool = cfg!(feature = "planted-faults");

/// A fault that disables one safeguard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// A configuration change is acknowledged before it is written.
    AcknowledgedEarly,
    /// A linearizable read skips the check with the leader.
    StaleRead,
    /// The absences of nodes count ten times as fast, so that a test need not wait for the shortest removal time.
    FastAbsences,
}

static NAMED: std::sync::LazyLock<String> =
    std::sync::LazyLock::new(|| std::env::var("TOLLGATE_PLANTED_FAULT").unwrap_or_default());

/// Enables the fault named by the environment, if it is defined in `tollgate_ratelimit::fault`.
pub(crate) fn plant() {
    use tollgate_ratelimit::fault;
    if COMPILED_IN && let Some(named) = fault::ALL.into_iter().find(|fault| format!("{fault:?}") == *NAMED) {
        fault::plant_everywhere(named);
    }
}

/// Whether this fault is enabled.
#[inline]
pub fn planted(fault: Planted) -> bool {
    COMPILED_IN && format!("{fault:?}") == *NAMED
}

/// Whether the background task with this name should panic, as `PanicIn:wallet` asks of the wallet's task.
pub(crate) fn panics_in(task: &str) -> bool {
    COMPILED_IN && NAMED.strip_prefix("PanicIn:") == Some(task)
}
