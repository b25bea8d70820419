//! Tests of archive volumes and budget warnings. The state is restored from a snapshot after each step.

use tollgate_ratelimit::budget::{BucketName, BudgetId, Key};
use tollgate_ratelimit::ledger::command::{Adjustment, Command};
use tollgate_ratelimit::ledger::rows::{self, RowKey};
use tollgate_ratelimit::wire::snapshot::Reader;

use super::*;
use crate::raft::types::Member;
use crate::state::archive::Digest;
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
    let refused = apply(&mut state, 3, &Proposal::Record(Record::Volume(0, Step::Seal)));
    assert!(matches!(refused, Applied::Refused(_)));
    let snapshot = bytes(&state);
    let mut reader = Reader::begin(&*snapshot).unwrap();
    while let Some(chunk) = reader.chunk().unwrap() {
        assert!(chunk.section < VOLUMES);
    }
}

#[test]
fn archiving_never_loses_or_duplicates_rows() {
    let step = |number, step| Proposal::Record(Record::Volume(number, step));
    let offer = |name| {
        Step::Offer(Volume { digest: Digest([name; 32]), bytes: 1, rows: 1, first_hour: 0, end_hour: 1 })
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
        let Archive { volumes, closing } = &state.history.archive;
        let closing = closing.as_ref().map_or(0, |closing| closing.rows.count());
        assert_eq!((state.quota.rows().count(), closing, volumes.len()), want, "{why}");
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
