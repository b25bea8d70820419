//! Tests of archive segments, retention and budget warnings. The state is restored from a snapshot after each step.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tollgate_ratelimit::budget::{BucketName, BudgetId, Key};
use tollgate_ratelimit::quota_state::command::{Adjustment, Command};
use tollgate_ratelimit::quota_state::rows::{self, RowKey};
use tollgate_ratelimit::time::{DAY_MS, HOUR_MS};
use tollgate_ratelimit::wire::snapshot::Reader;

use super::*;
use crate::raft::types::Member;
use crate::state::cluster::{Bootstrap, Change, Secrets, Setting};
use crate::state::{Applied, Proposal, State};

fn bytes(state: &State) -> Vec<u8> {
    state.write(Vec::new(), Vec::new()).unwrap()
}

fn apply(state: &mut State, index: u64, proposal: &Proposal) -> Applied {
    let applied = state.apply(index, proposal).unwrap().applied;
    let restored = State::read(&*bytes(state), 1).unwrap().state;
    assert_eq!((bytes(&restored), restored.quota.rows()), (bytes(state), state.quota.rows()));
    *state = restored;
    applied
}

fn bootstrapped(format: u32) -> State {
    let first = Member { name: "a".to_owned(), address: "a:1".to_owned(), ..Member::default() };
    let founding = Bootstrap { cluster: [1; 16], format, first, voters: 1, secrets: Secrets::default() };
    let mut state = State::new(0);
    apply(&mut state, 2, &Proposal::Bootstrap(Box::new(founding)));
    state
}

fn row(id: &str) -> Proposal {
    let key = RowKey { consumer: "c".into(), model: "m".into(), backend: "b".into(), hour: 0 };
    let rows = vec![(key, rows::Change { requests: 1, ..rows::Change::default() })];
    let entry = Adjustment { id: id.into(), by: "me".into(), reason: "so".into(), buckets: Vec::new(), rows };
    Proposal::Quota { at: Timestamp(1), commands: vec![Command::Adjust(Box::new(entry))] }
}

#[test]
fn format_1_stays_readable_by_older_versions() {
    let mut state = bootstrapped(1);
    let refused = apply(&mut state, 3, &Proposal::Record(Record::Segment(0, Step::Seal)));
    assert!(matches!(refused, Applied::Refused(_)));
    let snapshot = bytes(&state);
    let mut reader = Reader::begin(&*snapshot).unwrap();
    while let Some(chunk) = reader.chunk().unwrap() {
        assert!(chunk.section < SEGMENTS);
    }
}

#[test]
fn archiving_never_loses_or_duplicates_rows() {
    let step = |number, step| Proposal::Record(Record::Segment(number, step));
    let offer = |name| {
        Step::Offer(Segment { digest: Digest([name; 32]), bytes: 1, rows: 1, first_hour: 0, end_hour: 1 })
    };
    let commit = |name| Step::Commit(Digest([name; 32]));
    let raise = Proposal::Change(Box::new(Change { expects: 2, setting: Setting::Format(2) }));
    #[rustfmt::skip]
    let steps = [
        (row("a"),            (1, 0, 0), "recorded in format 1"),
        (raise,               (1, 0, 0), "kept by the upgrade"),
        (step(0, Step::Seal), (0, 1, 0), "sealed"),
        (row("b"),            (1, 1, 0), "a late one is a further row"),
        (step(0, Step::Seal), (1, 1, 0), "repeated"),
        (step(0, commit(1)),  (1, 1, 0), "never offered"),
        (step(0, offer(1)),   (1, 1, 0), "written"),
        (step(0, offer(2)),   (1, 1, 0), "written again by a new leader"),
        (step(0, commit(1)),  (1, 1, 0), "the old leader's file"),
        (step(0, commit(2)),  (1, 0, 1), "closed"),
        (step(0, Step::Seal), (1, 0, 1), "from long ago"),
    ];
    let mut state = bootstrapped(1);
    for (index, (proposal, want, why)) in (3..).zip(steps) {
        apply(&mut state, index, &proposal);
        let Archive { segments, closing, .. } = &state.history.archive;
        let closing = closing.as_ref().map_or(0, |closing| closing.rows.count());
        assert_eq!((state.quota.rows().count(), closing, segments.len()), want, "{why}");
    }
}

#[test]
fn each_threshold_crossing_warns_once() {
    let level = |end, percent, allowed| {
        let bucket = (Timestamp(end), BucketName { budget: BudgetId(1), key: Key::default() });
        Record::Levels(vec![Level { bucket, percent, spent: 1, allowed }])
    };
    #[rustfmt::skip]
    let steps = [
        (level(9, 80, 10),          vec![50, 80],     "two at once"),
        (level(9, 80, 10),          vec![50, 80],     "another node saw it too"),
        (Record::Delivered((3, 0)), vec![80],         "one was delivered"),
        (level(9, 50, 10),          vec![80],         "a node that lags"),
        (level(9, 0, 20),           vec![80],         "the limit was raised"),
        (level(9, 50, 20),          vec![80, 50],     "and crosses again"),
        (level(0, 50, 20),          vec![80, 50],     "a window that is over"),
        (level(19, 50, 20),         vec![80, 50, 50], "the next window"),
    ];
    let mut state = bootstrapped(2);
    for (index, (record, want, why)) in (3..).zip(steps) {
        apply(&mut state, index, &Proposal::Record(record));
        let waiting: Vec<u8> = state.history.warnings.pending.iter().map(|one| one.level.percent).collect();
        assert_eq!(waiting, want, "{why}");
    }
}

fn tick(at_ms: u64) -> Proposal {
    Proposal::Quota { at: Timestamp(at_ms), commands: vec![Command::Tick] }
}

fn retain(days: Option<u32>) -> Proposal {
    let [by, action, resource, detail] = ["me", "changed", "retention", ""].map(str::to_owned);
    Proposal::Record(Record::Retention(days, AuditEntry { at: Timestamp(0), by, action, resource, detail }))
}

/// Commits a segment with this number, which ends at `end_hour`.
fn close(state: &mut State, number: u8, end_hour: u32) -> Segment {
    let segment = Segment { digest: Digest([number; 32]), bytes: 1, rows: 1, first_hour: 0, end_hour };
    for step in [Step::Seal, Step::Offer(segment), Step::Commit(segment.digest)] {
        apply(state, 3, &Proposal::Record(Record::Segment(number.into(), step)));
    }
    segment
}

#[test]
fn retention_needs_format_4_and_a_plausible_value() {
    for (format, days, is_valid) in [
        (3, Some(30), false),
        (3, None, false),
        (4, Some(6), false),
        (4, Some(36_501), false),
        (4, Some(7), true),
    ] {
        let mut state = bootstrapped(format);
        let before = bytes(&state);
        let applied = apply(&mut state, 3, &retain(days));
        assert_eq!((applied == Applied::Nothing, bytes(&state) != before), (is_valid, is_valid), "{days:?}");
    }
}

#[test]
fn the_cutoff_follows_the_clock_slowly() {
    let mut state = bootstrapped(4);
    for day in 0..20 {
        close(&mut state, day, (u32::from(day) + 1) * 24);
    }
    let expire = || Proposal::Record(Record::Expire);
    #[rustfmt::skip]
    let steps = [
        // day  hour  entry             expired
        (20,    0,    expire(),         0,  "everything is kept by default"),
        (20,    0,    retain(Some(10)), 10, "a change applies at once"),
        (20,    23,   expire(),         10, "the same day"),
        (21,    0,    expire(),         11, "the next day"),
        (400,   0,    expire(),         12, "a clock that is far ahead costs one day"),
        (22,    0,    expire(),         12, "and no more after it is corrected"),
        (400,   1,    expire(),         13, "one day per hour if it is not"),
        (400,   1,    retain(None),     13, "expired segments do not return"),
        (500,   0,    expire(),         13, "the others are kept"),
    ];
    for (day, hour, proposal, want, why) in steps {
        apply(&mut state, 3, &tick(day * DAY_MS + hour * HOUR_MS));
        apply(&mut state, 3, &proposal);
        let Archive { segments, expired, retention, .. } = &state.history.archive;
        assert_eq!((expired.len(), segments.len()), (want, 20 - want), "{why}");
        assert_eq!(retention.first_hour as usize, want * 24, "{why}");
    }
}

#[test]
fn random_histories_expire_only_old_segments_and_keep_the_numbering() {
    for seed in 0..30 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut state = bootstrapped(4);
        let mut now = Timestamp(100 * DAY_MS);
        let mut all = Vec::new();
        for _ in 0..80 {
            now = now.plus(random.random_range(0..2 * DAY_MS));
            apply(&mut state, 3, &tick(now.0));
            let before = state.history.archive.clone();
            match random.random_range(0..8_u8) {
                0 => {
                    let drawn = random.random_range(5..40_u32);
                    let days = if drawn < 35 { Some(drawn) } else { None };
                    apply(&mut state, 3, &retain(days));
                }
                // Late rows put segments out of order.
                1..=3 => {
                    let number = u8::try_from(all.len()).unwrap();
                    all.push(close(&mut state, number, now.hour() - random.random_range(0..500_u32)));
                }
                // A step from a deposed leader.
                4 if !all.is_empty() => {
                    let step = Record::Segment(random.random_range(0..all.len()), Step::Seal);
                    apply(&mut state, 3, &Proposal::Record(step));
                }
                _ => {
                    apply(&mut state, 3, &Proposal::Record(Record::Expire));
                }
            }
            let archive = &state.history.archive;
            let (expired, kept): (Vec<Segment>, Vec<Segment>) =
                all.iter().copied().partition(|segment| archive.expired.contains(&segment.digest));
            assert_eq!((&*archive.segments, archive.sealed()), (&kept, all.len()), "seed {seed}");
            assert!(archive.expired.starts_with(&before.expired), "seed {seed}");
            let last_end = expired.iter().map(|segment| segment.end_hour).max().unwrap_or(0);
            assert_eq!(archive.retention.first_hour, last_end, "seed {seed}");
            for segment in expired.iter().filter(|segment| !before.expired.contains(&segment.digest)) {
                assert!(
                    segment.end_hour <= (now.day() - archive.retention.days.unwrap()) * 24,
                    "seed {seed}"
                );
            }
        }
    }
}
