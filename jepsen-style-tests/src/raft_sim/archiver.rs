//! A client that moves the quota state's rows into segments, replaces them and changes their retention. Its steps are
//! retried, so the log also has late duplicates of them.

use tollgate_cluster::state::archive::{Digest, Replacement, Segment, Step};
use tollgate_cluster::state::history::{AuditEntry, Record};
use tollgate_cluster::state::retention::MIN_DAYS;
use tollgate_cluster::state::{Proposal, State};

use super::client::propose;
use super::editor::linearizable_read;
use super::world::{World, sleep};
use crate::properties::Violation;

/// The max age of a segment, and the longest retention.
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

/// Closes one segment, and then sets or advances the retention. Returns `None` once the run has found a violation.
async fn close(world: &World, number: u8) -> Option<()> {
    let step = |step| Record::Segment(number.into(), step);
    record(world, step(Step::Seal)).await?;
    let (closing, now) = loop {
        if let Some(leader) = linearizable_read(world).await {
            break leader
                .replica
                .with_state(|state| (state.history().archive.closing.clone(), state.quota().now()));
        }
        if world.has_failed() {
            return None;
        }
        sleep(100).await;
    };
    let Some(closing) = closing else {
        world.fail(Violation::new("segments are kept", format!("segment {number} is not sealed")));
        return None;
    };
    let end_hour = now.hour().saturating_sub(24 * random_days(world, 0));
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
    let [by, action, resource, detail] = ["operator", "changed", "retention", ""].map(str::to_owned);
    let entry = AuditEntry { at: now, by, action, resource, detail };
    record(world, Record::Retention(Some(random_days(world, MIN_DAYS)), entry)).await
}

/// Replaces the newest segment. A late duplicate of a retention may make it expire first.
async fn replace(world: &World, old: Segment) -> Option<()> {
    let mut new = Segment { bytes: 2, ..old };
    new.digest.0[0] ^= 1;
    record(world, Record::OfferReplacements(vec![Replacement { old, new }])).await?;
    record(world, Record::Replace(vec![new.digest])).await?;
    world.with(|world| world.truth.replacements.push(Replacement { old, new }));
    Some(())
}

async fn record(world: &World, record: Record) -> Option<()> {
    propose(world, |_| Proposal::Record(record.clone())).await.map(drop)
}

fn random_days(world: &World, min: u32) -> u32 {
    u32::try_from(world.with_rng(|rng| rng.between(min.into(), MAX_DAYS.into()))).unwrap_or(min)
}

/// Checks at the end that each segment is either kept or has expired, and that no recent segment has expired.
pub(super) fn compare(world: &World, state: &State) -> Result<(), Violation> {
    let archive = &state.history().archive;
    let (expired, kept): (Vec<Segment>, Vec<Segment>) = world.with(|world| {
        world.stats.expired = archive.expired.len() as u64;
        let current = world.truth.segments.iter().map(|segment| {
            let replacement = world.truth.replacements.iter().find(|one| one.old == *segment);
            replacement.filter(|_| !archive.expired.contains(&segment.digest)).map_or(*segment, |one| one.new)
        });
        current.partition(|segment| archive.expired.contains(&segment.digest))
    });
    let first_kept_hour = 24 * state.quota().now().day().saturating_sub(MIN_DAYS);
    let are_old = expired.iter().all(|segment| segment.end_hour <= first_kept_hour);
    if *archive.segments == kept && archive.expired.len() == expired.len() && are_old {
        return Ok(());
    }
    Err(Violation::new(
        "segments are kept",
        format!("expected {kept:?} and the expired {expired:?}, got {archive:?}"),
    ))
}
