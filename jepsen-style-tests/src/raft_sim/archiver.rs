//! A simulated client that moves the quota state's usage rows into segments, replaces segments, and changes their
//! retention (the number of days for which they are kept).
//!
//! Closing a segment takes three log entries. `Seal` freezes the current rows, `Offer` names the file that holds them,
//! and `Commit` removes them from the replicated state. No real files are written here. Every step is retried until it
//! is acknowledged, so the log also has late duplicates of the steps.
//!
//! The functions that return an `Option` return `None` once the run has found a violation.

use tollgate_cluster::state::archive::{Digest, Replacement, Segment, Step};
use tollgate_cluster::state::history::{AuditEntry, Record};
use tollgate_cluster::state::retention::MIN_DAYS;
use tollgate_cluster::state::{Proposal, State};

use super::client::propose;
use super::editor::linearizable_read;
use super::world::{RunningNode, World, sleep};
use crate::properties::Violation;

/// The max age of a segment, and the longest retention. `MIN_DAYS` is the shortest retention that Tollgate allows.
const MAX_DAYS: u32 = 3 * MIN_DAYS;

/// Closes segments until the run ends.
pub(super) async fn run(world: World) {
    for number in 0..=u8::MAX {
        sleep(world.with_rng(|rng| rng.delay_ms(1_000))).await;
        if !world.is_open() || close(&world, number).await.is_none() {
            return;
        }
    }
}

/// Closes the segment with this number. Every second segment is then replaced. At the end, it either expires old
/// segments or sets a new retention.
async fn close(world: &World, number: u8) -> Option<()> {
    let step = |step| Record::Segment(number.into(), step);
    record(world, step(Step::Seal)).await?;

    // Read the frozen rows and the cluster time from the leader.
    let (closing, now) = wait_for_leader(world)
        .await?
        .replica
        .with_state(|state| (state.history().archive.closing.clone(), state.quota().now()));
    let Some(closing) = closing else {
        world.fail(Violation::new("segments are kept", format!("segment {number} is not sealed")));
        return None;
    };

    // A run lasts only seconds, so the segment is backdated to let it expire. Its digest only has to be unique.
    let age_days = random_days(world, 0);
    let end_hour = now.hour().saturating_sub(24 * age_days);
    let segment = Segment { digest: Digest([number; 32]), bytes: 1, rows: 1, first_hour: 0, end_hour };
    world.with(|world| world.truth.archive(segment, &closing.rows));
    record(world, step(Step::Offer(segment))).await?;
    record(world, step(Step::Commit(segment.digest))).await?;
    if number.is_multiple_of(2) {
        replace(world, segment).await?;
    }

    if world.with_rng(|rng| rng.chance(1, 2)) {
        return record(world, Record::Expire).await;
    }
    let entry = AuditEntry {
        at: now,
        by: "operator".to_owned(),
        action: "changed".to_owned(),
        resource: "retention".to_owned(),
        detail: String::new(),
    };
    record(world, Record::Retention(Some(random_days(world, MIN_DAYS)), entry)).await
}

/// Retries a linearizable read until it succeeds, and returns the leader that served it.
async fn wait_for_leader(world: &World) -> Option<RunningNode> {
    loop {
        if let Some(leader) = linearizable_read(world).await {
            return Some(leader);
        }
        if world.has_failed() {
            return None;
        }
        sleep(100).await;
    }
}

/// Replaces the newest segment with a file that has another size and digest. The replacement may have no effect,
/// because a late duplicate of an earlier `Record::Retention` can expire the segment first.
async fn replace(world: &World, old: Segment) -> Option<()> {
    let mut new = Segment { bytes: 2, ..old };
    new.digest.0[0] ^= 1;
    record(world, Record::OfferReplacements(vec![Replacement { old, new }])).await?;
    record(world, Record::Replace(vec![new.digest])).await?;
    world.with(|world| world.truth.replacements.push(Replacement { old, new }));
    Some(())
}

/// Proposes a record, and waits until it is committed.
async fn record(world: &World, record: Record) -> Option<()> {
    propose(world, |_| Proposal::Record(record.clone())).await.map(drop)
}

/// A random number of days in `min..=MAX_DAYS`.
fn random_days(world: &World, min: u32) -> u32 {
    u32::try_from(world.with_rng(|rng| rng.between(min.into(), MAX_DAYS.into()))).unwrap_or(min)
}

/// Checks at the end that each segment is either kept or has expired, and that no recent segment has expired.
pub(super) fn compare(world: &World, state: &State) -> Result<(), Violation> {
    let archive = &state.history().archive;
    let has_expired = |segment: &Segment| archive.expired.contains(&segment.digest);
    let (expired, kept): (Vec<Segment>, Vec<Segment>) = world.with(|world| {
        world.stats.expired = archive.expired.len() as u64;
        // A replacement takes the place of its original, unless the original had already expired.
        let current = world.truth.segments.iter().map(|original| {
            let replacement = world.truth.replacements.iter().find(|one| one.old == *original);
            match replacement {
                Some(replacement) if !has_expired(original) => replacement.new,
                Some(_) | None => *original,
            }
        });
        current.partition(has_expired)
    });

    // Even the shortest retention keeps every segment that ends after this hour.
    let first_kept_hour = 24 * state.quota().now().day().saturating_sub(MIN_DAYS);
    let only_old_expired = expired.iter().all(|segment| segment.end_hour <= first_kept_hour);
    if *archive.segments == kept && archive.expired.len() == expired.len() && only_old_expired {
        return Ok(());
    }
    Err(Violation::new(
        "segments are kept",
        format!("expected {kept:?} and the expired {expired:?}, got {archive:?}"),
    ))
}
