//! The properties that the quota simulator (`crate::world`) checks, one per file.
//!
//! Each compares the real quota states with the *ground truth*: the simulator's own record of what was actually spent.
//! The simulated world calls the functions here after each command, after each event, and at the end of a run.

mod buckets_balance;
mod budget_is_restored;
mod current_window;
mod groups_finish_closing;
mod leases_cover_spend;
pub(crate) mod loss_is_bounded;
mod never_overspent;
pub(crate) mod no_needless_forfeits;
mod quota_state_matches_spend;
mod replicas_agree;
mod rows_are_complete;
mod spend_survives_limit_change;
mod streams_are_charged;
mod time_is_monotonic;
mod totals_are_valid;

use std::any::Any;

use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::Outcome;
use tollgate_ratelimit::quota_state::{BucketView, ClosedWindow, QuotaState};
use tollgate_ratelimit::time::Timestamp;

use crate::world::World;
use crate::world::config::Detail;
use crate::world::ground_truth::GroundTruth;
use crate::world::log::{GLOBAL, LogId};
use crate::world::spend::Bucket;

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
        let message = match payload.downcast_ref::<String>() {
            Some(formatted) => formatted.as_str(),
            None => payload.downcast_ref::<&str>().copied().unwrap_or_default(),
        };
        Self::new("no panic", message.to_owned())
    }
}

impl std::fmt::Display for Violation {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}: {}", self.property, self.detail)
    }
}

/// What the properties need to know of a quota state before it applies a command.
pub(crate) struct Before {
    now: Timestamp,
    /// The command's timestamp, which is from the clock of the leader that proposed it.
    stamp: Timestamp,
    /// The rolling buckets whose limit the command sets.
    resized: Vec<BucketView>,
}

/// Captures the state that [`after_command`] compares with.
pub(crate) fn before_command(quota_state: &QuotaState, command: &Command, timestamp: Timestamp) -> Before {
    Before {
        now: quota_state.now(),
        stamp: timestamp,
        resized: spend_survives_limit_change::affected(command, timestamp, quota_state),
    }
}

/// Checks the properties that must hold after the quota state of `log` has applied a command.
pub(crate) fn after_command(
    world: &World,
    log: LogId,
    before: &Before,
    command: &Command,
    outcome: &Outcome,
) -> Result<(), Violation> {
    let quota_state = &world.logs[&log].quota_state;
    time_is_monotonic::check(before, command, quota_state)?;
    current_window::check(command, outcome)?;
    totals_are_valid::check(command, outcome)?;
    // The remaining checks scan the whole quota state, which is too slow for runs with many requests.
    if world.config.detail == Detail::Light {
        return Ok(());
    }

    buckets_balance::check(world, log)?;
    if log == GLOBAL {
        budget_is_restored::check(command, outcome, &world.truth, quota_state)?;
        leases_cover_spend::check_command(command, &world.truth, quota_state)?;
        spend_survives_limit_change::check(&before.resized, &world.truth, quota_state)?;
    }
    Ok(())
}

/// Checks the properties that must hold after each event.
pub(crate) fn after_event(world: &mut World) -> Result<(), Violation> {
    // `touched` lists the buckets in which the event has spent something.
    while let Some(bucket) = world.truth.touched.pop() {
        let now = world.global().now();
        world.truth.record_use(&bucket, now);
        never_overspent::check(&bucket, &world.truth, now)?;
        if world.config.detail == Detail::Full {
            leases_cover_spend::check(&bucket, &world.truth, world.global())?;
        }
    }
    match world.truth.finished_stream.take() {
        Some(stream) => streams_are_charged::check(stream),
        None => Ok(()),
    }
}

/// Checks the properties that must hold some time after the last fault and the last request, while nodes still run.
pub fn when_idle(world: &mut World) -> Result<(), Violation> {
    buckets_balance::check_invariants(world.global())?;
    groups_finish_closing::check(world)?;
    rows_are_complete::check_accepted(world)?;
    replicas_agree::check(world)
}

/// Checks the properties that must hold once a cluster with journals has recovered from all faults and shut down.
pub fn after_shutdown(world: &mut World) -> Result<(), Violation> {
    quota_state_matches_spend::check(world)?;
    no_needless_forfeits::check(world)?;
    rows_are_complete::check_sent(world)?;
    when_idle(world)
}

/// The totals with which a bucket was closed, if it may have been opened again since.
///
/// A regional group can report spend for a window that the global quota state has already closed. That reopens the
/// bucket with empty totals, while its earlier spend stays in the record of the closed window.
fn closed_before_reopening(
    bucket: &Bucket,
    truth: &GroundTruth,
    global: &QuotaState,
) -> Option<ClosedWindow> {
    if !truth.had_groups {
        return None;
    }
    let (_oldest, recent) = global.closed(bucket.name.budget);
    recent.into_iter().find(|closed| closed.window.start == bucket.start && closed.window.end <= global.now())
}
