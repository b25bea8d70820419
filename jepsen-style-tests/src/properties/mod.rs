//! The properties that the quota simulator checks, one per file. Each compares the quota state with the ground truth.

mod buckets_balance;
mod budget_is_restored;
mod current_window;
mod leases_cover_spend;
mod never_overspent;
mod no_needless_forfeits;
mod quota_state_matches_spend;
mod replicas_agree;
mod rows_are_complete;
pub(crate) mod spend_survives_limit_change;
mod streams_are_charged;
mod time_is_monotonic;
mod totals_are_valid;

use std::any::Any;

use tollgate_ratelimit::quota_state::QuotaState;
use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::Applied;
use tollgate_ratelimit::time::Timestamp;

use crate::sim::ground_truth::GroundTruth;
use crate::sim::world::World;

/// A violation of a property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the property.
    pub property: &'static str,
    /// What was observed.
    pub detail: String,
}

impl Violation {
    /// Creates a violation of the named property.
    pub fn new(property: &'static str, detail: String) -> Self {
        Self { property, detail }
    }

    /// Reports a caught panic, with its message.
    pub(crate) fn from_panic(payload: &(dyn Any + Send)) -> Self {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
        Self::new("no panic", text.unwrap_or_default().to_owned())
    }
}

impl std::fmt::Display for Violation {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}: {}", self.property, self.detail)
    }
}

/// Checks the properties that must hold after each command. `before` is cluster time before the command.
pub fn after_command(
    before: Timestamp,
    command: &Command,
    applied: &Applied,
    world: &World,
) -> Result<(), Violation> {
    let quota_state = &world.cluster.quota_state;
    time_is_monotonic::check(before, quota_state)?;
    current_window::check(command, &applied.outcome)?;
    totals_are_valid::check(command, &applied.outcome)?;
    budget_is_restored::check(command, &applied.outcome, &world.truth, quota_state)?;
    leases_cover_spend::check_command(command, &world.truth, quota_state)?;
    buckets_balance::check(world.cluster.applied, &world.truth, quota_state)
}

/// Checks the properties that must hold after each event.
pub fn after_event(truth: &mut GroundTruth, quota_state: &QuotaState) -> Result<(), Violation> {
    for bucket in std::mem::take(&mut truth.touched) {
        truth.record_use(&bucket, quota_state.now());
        never_overspent::check(&bucket, truth, quota_state.now())?;
        leases_cover_spend::check(&bucket, truth, quota_state)?;
    }
    truth.finished_stream.take().map_or(Ok(()), streams_are_charged::check)
}

/// Checks the properties that must hold once the cluster has recovered from all faults.
pub fn at_end(world: &mut World) -> Result<(), Violation> {
    quota_state_matches_spend::check(world)?;
    no_needless_forfeits::check(world)?;
    rows_are_complete::check(world)?;
    replicas_agree::check(world)
}
