//! Replay trusts a journal only up to its first bad byte.

use std::borrow::Cow;

use super::*;
use crate::budget::{BucketName, BudgetId, Key};
use crate::journal::frame::Writer;
use crate::journal::record::{FundingSource, Intent, Portion, Spent};
use crate::journal::sums::{RowsByKey, sorted};
use crate::quota_state::command::{LeaseId, NodeId, SessionId};
use crate::quota_state::limits::MAX_BATCH_ROWS;
use crate::quota_state::rows::{Row, RowKey};
use crate::usage::Usage;

const BOOT: BootId = BootId([7; 16]);
const OTHER_BOOT: BootId = BootId([8; 16]);

fn opened() -> Record<'static> {
    Record::Opened(Opened { session: SessionId(3), incarnation: 9, node: NodeId(2), boot: BOOT })
}

fn lease(index: u32) -> FundingSource {
    FundingSource::Lease(LeaseId { index, generation: 1 })
}

fn bucket() -> BucketName {
    BucketName { budget: BudgetId(4), key: Key("bob".into()) }
}

fn key(model: &str) -> RowKey {
    let name = str::to_owned;
    RowKey { consumer: name("alice"), model: name(model), backend: name("default/openai"), hour: 20_000 }
}

fn portion(place: FundingSource, leased: u64, overrun: u64) -> Portion {
    Portion { source: place, spent: Spent { leased, overrun } }
}

fn reserved(hold: u64, portions: &[Portion], model: &str) -> Record<'static> {
    let usage = Usage { input: 10, output: 20, total: 30, ..Usage::default() };
    let intent = Intent { key: key(model).into(), usage, cost_nano_usd: 5, prices: 1 };
    Record::Reserved { hold, portions: Cow::Owned(portions.to_vec()), intent: Cow::Owned(intent) }
}

fn settled(hold: u64, portions: &[Portion], output: u64) -> Record<'static> {
    let usage = Usage { output, total: output, ..Usage::default() };
    let row = Row { requests: 1, usage, ..Row::default() };
    Record::Settled { hold, portions: Cow::Owned(portions.to_vec()), key: None, row }
}

/// A batch of rows: model, requests, output tokens.
fn sent(sequence: u64, rows: &[(&str, u64, u64)]) -> Record<'static> {
    let row = |requests, output| {
        let usage = Usage { output, total: output, ..Usage::default() };
        Row { requests, usage, ..Row::default() }
    };
    let rows = rows.iter().map(|&(model, requests, output)| (key(model), row(requests, output))).collect();
    Record::Sent { sequence, rows: Cow::Owned(rows) }
}

/// The rows in the form that `sent` takes.
fn row_tuples(rows: &RowsByKey) -> Vec<(&str, u64, u64)> {
    let rows = sorted(rows).into_iter();
    rows.map(|(key, row)| (key.model.as_str(), row.requests, row.usage.output)).collect()
}

/// A session with one record of every kind.
fn session_records() -> Vec<Record<'static>> {
    vec![
        opened(),
        reserved(1, &[portion(lease(1), 100, 0), portion(lease(2), 3, 0)], "a"),
        reserved(2, &[portion(FundingSource::Bucket(bucket()), 0, 40)], "b"),
        settled(1, &[portion(lease(1), 60, 0), portion(lease(2), 3, 0)], 6),
        sent(1, &[("a", 1, 6)]),
        reserved(3, &[portion(lease(1), 30, 0)], "a"),
        settled(2, &[portion(FundingSource::Bucket(bucket()), 0, 35)], 7),
        Record::Reported { sequence: 1 },
        Record::Leased { bucket: Cow::Owned(bucket()), lease: LeaseId { index: 5, generation: 2 } },
        Record::Extended {
            hold: 3,
            portions: Cow::Owned(vec![portion(lease(1), 12, 0), portion(lease(9), 1, 1)]),
            usage: Usage { output: 4, total: 4, ..Usage::default() },
            cost_nano_usd: 2,
        },
        reserved(4, &[portion(lease(6), 8, 0)], "a"),
        settled(4, &[portion(lease(6), 8, 0)], 2),
        Record::Ended { lease: LeaseId { index: 6, generation: 1 } },
        reserved(4, &[portion(lease(2), 8, 0)], "a"),
        Record::Released { hold: 4 },
        reserved(5, &[portion(lease(2), 8, 0)], "a"),
        settled(5, &[portion(lease(2), 1, 0)], 1),
        sent(2, &[("a", 2, 3)]),
    ]
}

fn written(records: &[Record<'_>]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::begin(1, &mut out);
    for record in records {
        writer.append(record, &mut out).expect("short");
    }
    out
}

fn state_of(records: &[Record<'_>]) -> JournalState {
    let mut state = JournalState::default();
    for record in records {
        state.apply(record.clone()).expect("in order");
    }
    state
}

#[test]
fn replay_restores_written_state() {
    let records = session_records();
    let replayed = replay(&written(&records), BOOT).expect("whole");
    assert_eq!(replayed, Replayed { state: state_of(&records), file: 1, complete: true, truncation: None });

    let state = replayed.state;
    let spent: Vec<_> = sorted(&state.spent)
        .into_iter()
        .map(|(place, one)| (place.clone(), one.leased, one.overrun))
        .collect();
    let later = FundingSource::Lease(LeaseId { index: 5, generation: 2 });
    assert_eq!(
        spent,
        [(lease(1), 60, 0), (lease(2), 4, 0), (later, 0, 35)],
        "the bucket's share is its lease's, and 6 has ended"
    );
    let hold = &state.open[&3];
    assert_eq!(state.open.len(), 1, "settled and released ones are gone");
    assert_eq!(hold.portions, [portion(lease(1), 42, 0), portion(lease(9), 1, 1)]);
    assert_eq!((hold.intent.usage.output, hold.intent.usage.total, hold.intent.cost_nano_usd), (24, 34, 7));
    assert_eq!((state.sent, state.reported), (2, 1));
    assert_eq!(row_tuples(&state.in_flight), [("a", 2, 3)], "what was answered is gone");
    assert_eq!(row_tuples(&state.rows), [("b", 1, 7)], "b is in no batch");
}

#[test]
fn truncation_keeps_preceding_complete_records() {
    let records = session_records();
    let mut ends = vec![written(&[]).len()];
    ends.extend((1..=records.len()).map(|count| written(&records[..count]).len()));
    let bytes = written(&records);
    for length in 0..=bytes.len() {
        let got = replay(&bytes[..length], BOOT);
        if length < ends[0] {
            assert_eq!(got, Err(JournalError::TooShort { bytes: length }));
            continue;
        }
        let whole = ends.iter().rposition(|end| *end <= length).expect("the header is whole");
        if whole == 0 {
            assert!(matches!(got, Err(JournalError::NotStarted { .. })), "cut at {length}: {got:?}");
            continue;
        }
        let got = got.expect("begun");
        assert_eq!(got.state, state_of(&records[..whole]), "cut at {length}");
        // A few zero bytes of a length field look the same as preallocated space.
        if let Some(cut) = &got.truncation {
            assert_eq!((cut.at_byte, got.complete), (ends[whole], false), "cut at {length}: {cut:?}");
        } else {
            assert_eq!(length, ends[whole], "a cut within a frame is seen");
        }
    }
}

#[test]
fn a_flipped_bit_anywhere_cuts_at_its_frame() {
    let mut records = session_records();
    records.push(Record::Clean);
    let bytes = written(&records);
    let mut ends = vec![written(&[]).len()];
    ends.extend((1..=records.len()).map(|count| written(&records[..count]).len()));
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let got = replay(&flipped, BOOT);
        let whole = ends.iter().rposition(|end| *end <= bit / 8);
        let Some(whole @ 1..) = whole else {
            got.expect_err("no header or no opening");
            continue;
        };
        let got = got.expect("begun");
        assert_eq!(got.state, state_of(&records[..whole]), "bit {bit}");
        assert_eq!(got.truncation.map(|cut| cut.at_byte), Some(ends[whole]), "bit {bit}");
        assert!(!got.complete, "bit {bit}");
    }
}

#[test]
fn complete_only_if_no_record_can_be_missing() {
    let open = session_records();
    let mut clean = session_records();
    clean.push(Record::Clean);
    let padded = |mut bytes: Vec<u8>, more: &[u8]| {
        bytes.resize(bytes.len() + 300, 0);
        bytes.extend_from_slice(more);
        bytes
    };
    let torn = |bytes: Vec<u8>| bytes[..bytes.len() - 1].to_vec();
    #[rustfmt::skip]
    let cases = [
        // bytes                       boot        complete  cut    why
        (written(&open),               BOOT,       true,     false), // killed: what was written is there
        (written(&open),               OTHER_BOOT, false,    false), // lost power: what was not flushed left no trace
        (written(&clean),              OTHER_BOOT, true,     false), // the end was flushed: nothing can be behind it
        (padded(written(&open), &[]),    BOOT,       true,     false), // room that was made ahead is no damage
        (padded(written(&open), &[1]),   BOOT,       false,    true),  // but something behind it is
        (padded(written(&clean), &[1]),  BOOT,       true,     true),  // behind the end nothing matters
        (torn(written(&open)),         BOOT,       false,    true),  // can't be told from damage
        (torn(written(&clean)),        BOOT,       false,    true),  // the end is not there
    ];
    for (row, (bytes, boot, complete, cut)) in cases.into_iter().enumerate() {
        let got = replay(&bytes, boot).expect("begun");
        assert_eq!((got.complete, got.truncation.is_some()), (complete, cut), "row {row}");
    }
}

#[test]
fn rotation_preserves_state() {
    let records = session_records();
    for at in 1..=records.len() {
        let before = state_of(&records[..at]);
        let mut bytes = Vec::new();
        let mut writer = Writer::begin(2, &mut bytes);
        writer.checkpoint(&before, &mut bytes).expect("short");
        for record in &records[at..] {
            writer.append(record, &mut bytes).expect("short");
        }
        let got = replay(&bytes, BOOT).expect("whole");
        assert_eq!(got.state, state_of(&records), "rotated after record {at}");
        assert_eq!(got.file, 2);
    }
}

#[test]
fn checkpoint_requires_all_chunks() {
    let mut many = state_of(&[opened()]);
    for hold in 0..1_000 {
        many.apply(reserved(hold, &[portion(lease(1), hold, 0)], "a")).expect("in order");
    }
    let mut bytes = Vec::new();
    Writer::begin(2, &mut bytes).checkpoint(&many, &mut bytes).expect("short");
    assert_eq!(replay(&bytes, BOOT).map(|got| got.state), Ok(many));
    let refused = replay(&bytes[..bytes.len() - 1], BOOT).expect_err("a piece is missing");
    assert!(matches!(refused, JournalError::NotStarted { cut: Some(_) }), "{refused:?}");
}

#[test]
fn frame_from_another_file_fails_checksum() {
    let records = session_records();
    let old = written(&records);
    let mut new = Vec::new();
    let mut writer = Writer::begin(2, &mut new);
    let mut at = new.len();
    for record in &records[..5] {
        writer.append(record, &mut new).expect("short");
        at = new.len();
    }
    new.extend_from_slice(&old[at..]);
    let got = replay(&new, BOOT).expect("begun");
    assert_eq!(
        got.truncation,
        Some(Truncation { at_byte: at, reason: FrameError::Checksum }),
        "at the very place, and in order"
    );
}

#[test]
fn records_that_cannot_follow_are_refused_and_change_nothing() {
    let many: Vec<_> = (0..65).map(|index| portion(lease(index), 1, 0)).collect();
    #[rustfmt::skip]
    let cases = [
        (opened(),                                       RecordOrderError::OpenedAgain),
        (reserved(3, &[], "a"),                          RecordOrderError::DuplicateReservation { hold: 3 }),
        (reserved(8, &many, "a"),                        RecordOrderError::TooManyPortions { hold: 8 }),
        (settled(1, &[], 1),                             RecordOrderError::UnknownReservation { hold: 1 }), // settled before
        (Record::Released { hold: 4 },                   RecordOrderError::UnknownReservation { hold: 4 }), // released before
        (sent(1, &[]),                                   RecordOrderError::Sequence { expected: 3, got: 1 }), // answered
        (sent(4, &[]),                                   RecordOrderError::Sequence { expected: 3, got: 4 }),
        (sent(3, &[("b", 1, 8)]),                        RecordOrderError::NotSettled { sequence: 3 }), // 7 tokens were
        (sent(3, &[("b", 1, 7), ("a", 1, 1)]),           RecordOrderError::NotSettled { sequence: 3 }), // a went with batch 2
        (sent(2, &[("a", 2, 4)]),                        RecordOrderError::NotSettled { sequence: 2 }), // nor in its place
        (sent(3, &vec![("b", 0, 0); MAX_BATCH_ROWS + 1]),             RecordOrderError::TooManyRows { sequence: 3 }),
        (Record::Reported { sequence: 3 },               RecordOrderError::Sequence { expected: 2, got: 3 }),
        (Record::Checkpoint { chunks_left: 0, entries: vec![] }, RecordOrderError::OpenedAgain),
    ];
    let records = session_records();
    for (record, expected) in cases {
        let mut state = state_of(&records);
        let before = state.clone();
        assert_eq!(state.apply(record.clone()), Err(expected), "{record:?}");
        assert_eq!(state, before, "{record:?}");

        let at_byte = written(&records).len();
        let got = replay(&written(&[&records[..], &[record]].concat()), BOOT).expect("begun");
        assert_eq!(
            (got.truncation, got.complete),
            (Some(Truncation { at_byte, reason: FrameError::OutOfOrder(expected) }), false)
        );
    }
    assert_eq!(JournalState::default().apply(Record::Clean), Err(RecordOrderError::NotOpened));
    let mut ended = state_of(&[opened(), Record::Clean]);
    assert_eq!(ended.apply(Record::Released { hold: 1 }), Err(RecordOrderError::AfterEnd));
    let piece = |pieces_left| Record::Checkpoint { chunks_left: pieces_left, entries: vec![] };
    let mut restoring = state_of(&[piece(2)]);
    assert_eq!(restoring.apply(piece(0)), Err(RecordOrderError::Unfinished { missing_chunks: 2 }));
    assert_eq!(restoring.apply(piece(u32::MAX)), Err(RecordOrderError::Unfinished { missing_chunks: 2 }));
}

#[test]
fn resent_batch_replaces_the_original() {
    type Said = &'static [(&'static str, u64, u64)];
    #[rustfmt::skip]
    let cases: [(Said, Said, Said); 3] = [
        // its rows                    in flight                     in no batch                why
        (&[("a", 2, 3)],               &[("a", 2, 3)],               &[("b", 1, 7)]),           // the answer was lost
        (&[("a", 1, 1)],               &[("a", 1, 1)],               &[("a", 1, 2), ("b", 1, 7)]), // too large: smaller now
        (&[("a", 2, 3), ("b", 1, 7)],  &[("a", 2, 3), ("b", 1, 7)],  &[]),                      // or with what came since
    ];
    for (rows, in_flight, in_none) in cases {
        let mut state = state_of(&session_records());
        state.apply(sent(2, rows)).expect("it was not answered");
        assert_eq!((state.sent, row_tuples(&state.in_flight)), (2, in_flight.to_vec()), "{rows:?}");
        assert_eq!(row_tuples(&state.rows), in_none, "{rows:?}");
    }
}

#[test]
fn a_full_batch_of_long_names_is_one_record() {
    let names: Vec<String> = (0..MAX_BATCH_ROWS).map(|number| format!("{number:02000}")).collect();
    let mut records = vec![opened()];
    for (hold, name) in (0..).zip(&names) {
        records.push(reserved(hold, &[], name));
        records.push(settled(hold, &[], 1));
    }
    let rows: Vec<_> = names.iter().map(|name| (name.as_str(), 1, 1)).collect();
    records.push(sent(1, &rows));
    let got = replay(&written(&records), BOOT).expect("whole");
    assert_eq!((got.state.sent, got.state.in_flight.len(), got.state.rows.len()), (1, MAX_BATCH_ROWS, 0));
}

#[test]
fn invalid_journal_errors_name_the_expected_value() {
    let good = written(&session_records());
    let with = |at: usize, byte: u8| {
        let mut bad = good.clone();
        bad[at] = byte;
        replay(&bad, BOOT).expect_err("bad").to_string()
    };
    assert!(with(0, b'x').contains("got [78, 6f, 6c, 6c, 6a, 72, 6e, 6c]"), "{}", with(0, b'x'));
    assert_eq!(with(8, 2), "unsupported journal version 2, expected 1");
    assert_eq!(with(10, 2), "journal header checksum mismatch");
    let none = replay(&written(&[]), BOOT).expect_err("nothing in it").to_string();
    assert_eq!(none, "expected an opening record or a checkpoint, got end of file");
}

#[test]
fn a_record_that_is_too_long_is_not_written() {
    let mut out = Vec::new();
    let mut writer = Writer::begin(1, &mut out);
    writer.append(&opened(), &mut out).expect("short");
    let before = out.clone();
    let refused = writer.append(&reserved(1, &[], &"x".repeat(20_000)), &mut out).expect_err("long");
    assert_eq!(refused.max, 16 << 10);
    assert_eq!(out, before);
    writer.append(&reserved(1, &[], "a"), &mut out).expect("the writer goes on");
    assert_eq!(replay(&out, BOOT).expect("whole").state.open.len(), 1);
}

#[test]
fn huge_amounts_saturate_and_huge_frames_are_rejected() {
    let max = [portion(lease(1), u64::MAX, u64::MAX)];
    let records =
        [opened(), reserved(1, &max, "a"), settled(1, &max, 1), reserved(2, &max, "a"), settled(2, &max, 1)];
    let spent = state_of(&records).spent[&lease(1)];
    assert_eq!((spent.leased, spent.overrun), (u64::MAX, u64::MAX), "saturates instead of wrapping");

    let mut bytes = written(&records);
    let at_byte = bytes.len();
    bytes.extend_from_slice(&[0xff; 8]);
    let cut = replay(&bytes, BOOT).expect("begun").truncation;
    assert_eq!(cut, Some(Truncation { at_byte, reason: FrameError::TooLong { bytes: u32::MAX as usize } }));
}

#[test]
fn a_first_lease_visits_only_the_reservations_that_await_one() {
    let unleased = [portion(FundingSource::Bucket(bucket()), 0, 5)];
    let mut records = vec![
        opened(),
        reserved(1, &[portion(lease(1), 5, 0)], "m"),
        reserved(2, &unleased, "m"),
        reserved(3, &unleased, "m"),
        Record::Released { hold: 3 },
    ];
    assert_eq!(Vec::from_iter(state_of(&records).unleased), [2]);

    let FundingSource::Lease(first) = lease(2) else { unreachable!() };
    records.push(Record::Leased { bucket: Cow::Owned(bucket()), lease: first });
    let state = state_of(&records);
    assert_eq!((&state.open[&2].portions, state.unleased.len()), (&vec![portion(lease(2), 0, 5)], 0));
}
