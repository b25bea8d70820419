//! Crashes a session after every event, with every outcome of the in-flight batch. In each case the ledger must record
//! each request once and recover the unspent amount.

use std::borrow::Cow;

use super::*;
use crate::budget::{BucketName, BudgetId, Key};
use crate::journal::frame::Writer;
use crate::journal::record::{BootId, Intent, Opened, Portion, Record};
use crate::journal::replay::replay;
use crate::journal::sums::RowsByKey;
use crate::quota_state::command::NodeId;
use crate::quota_state::rows::{Row, RowKey};
use crate::usage::Usage;

const SESSION: SessionId = SessionId(3);
const BOOT: BootId = BootId([7; 16]);
const OTHER_BOOT: BootId = BootId([8; 16]);
const FIRST: LeaseId = LeaseId { index: 1, generation: 1 };
const SECOND: LeaseId = LeaseId { index: 2, generation: 1 };

/// What happens to a session, in order.
#[derive(Clone)]
enum Event {
    Writes(Box<Record<'static>>),
    /// The batch is journaled, flushed and sent.
    Sends(Batch),
    /// The quota state applies the in-flight batch.
    Applies,
    /// The response arrives and is journaled.
    Acknowledges,
}

fn writes(record: Record<'static>) -> Event {
    Event::Writes(Box::new(record))
}

fn key(model: &str) -> RowKey {
    RowKey { consumer: "alice".into(), model: model.into(), backend: "default/openai".into(), hour: 20_000 }
}

fn usage(tokens: u64) -> Usage {
    Usage { output: tokens, total: tokens, ..Usage::default() }
}

fn row(tokens: u64) -> Row {
    Row { requests: 1, usage: usage(tokens), ..Row::default() }
}

fn portions(lease: LeaseId, leased: u64) -> Cow<'static, [Portion]> {
    Cow::Owned(vec![Portion { source: FundingSource::Lease(lease), spent: Spent { leased, overrun: 0 } }])
}

fn reserves(hold: u64, lease: LeaseId, tokens: u64) -> Event {
    let intent = Intent { key: key("a").into(), usage: usage(tokens), cost_nano_usd: 0, prices: 0 };
    writes(Record::Reserved { hold, portions: portions(lease, tokens), intent: Cow::Owned(intent) })
}

fn settles(hold: u64, lease: LeaseId, tokens: u64) -> Event {
    writes(Record::Settled { hold, portions: portions(lease, tokens), key: None, row: row(tokens) })
}

fn sends(sequence: u64, totals: &[(LeaseId, u64, u64)], rows: &[u64]) -> Event {
    let items = totals.iter().map(|&(lease, settled, returned)| Item {
        target: Target::Lease(lease),
        want: 10,
        need: 0,
        idle: 0,
        settled,
        overrun: 0,
        returned,
        keep: Keep::Open,
    });
    let mut sum = Row::default();
    for tokens in rows {
        sum.merge(&row(*tokens));
    }
    let rows = if rows.is_empty() { Vec::new() } else { vec![(key("a"), sum)] };
    Event::Sends(Batch { session: SESSION, sequence, items: items.collect(), rows })
}

fn session_events() -> Vec<Event> {
    let opened = Opened { session: SESSION, incarnation: 9, node: NodeId(2), boot: BOOT };
    vec![
        writes(Record::Opened(opened)),
        reserves(1, FIRST, 20),
        reserves(2, FIRST, 15),
        settles(1, FIRST, 12),
        sends(1, &[(FIRST, 12, 0)], &[12]),
        settles(2, FIRST, 9),
        reserves(3, FIRST, 7),
        Event::Applies,
        reserves(4, SECOND, 5),
        Event::Acknowledges,
        settles(4, SECOND, 3),
        writes(Record::Released { hold: 3 }),
        sends(2, &[(FIRST, 21, 30), (SECOND, 3, 0)], &[9, 3]),
        Event::Applies,
        Event::Acknowledges,
        reserves(5, FIRST, 6),
        sends(3, &[(SECOND, 3, 0)], &[]),
        settles(5, FIRST, 6),
        Event::Applies,
        Event::Acknowledges,
        reserves(6, SECOND, 2),
    ]
}

/// The part of a quota state that a session can observe.
#[derive(Clone)]
struct QuotaState {
    state: UnfinishedSession,
    rows: RowsByKey,
    answered: usize,
}

impl QuotaState {
    fn new() -> Self {
        let lease = |lease, granted| LeaseRecord { lease, granted, settled: 0, overrun: 0, returned: 0 };
        let leases = vec![lease(FIRST, 100), lease(SECOND, 40)];
        let state = UnfinishedSession { session: SESSION, incarnation: 9, last_sequence: 0, leases };
        Self { state, rows: RowsByKey::default(), answered: 0 }
    }

    /// Returns the number of items in the response. Panics where a real quota state would reject the batch.
    fn apply(&mut self, batch: &Batch) -> usize {
        if batch.sequence == self.state.last_sequence {
            return self.answered;
        }
        assert_eq!((batch.session, batch.sequence), (SESSION, self.state.last_sequence + 1), "{batch:?}");
        for item in &batch.items {
            let Target::Lease(lease) = item.target else { continue };
            let known = self.state.leases.iter_mut().find(|known| known.lease == lease).expect("a lease");
            known.granted += item.want;
            known.settled = known.settled.max(item.settled);
            known.overrun = known.overrun.max(item.overrun);
            known.returned = known.returned.max(item.returned);
            assert!(known.settled + known.returned <= known.granted, "{item:?} of {known:?}");
            if item.keep == Keep::Close {
                known.returned = known.granted - known.settled;
            }
        }
        for (key, row) in &batch.rows {
            self.rows.entry(key.clone().into()).or_default().merge(row);
        }
        self.state.last_sequence = batch.sequence;
        self.answered = batch.items.len();
        self.answered
    }

    fn free(&self) -> u64 {
        self.state.leases.iter().filter_map(remainder).map(|(_, amount)| amount).sum()
    }
}

/// The state left by a crashed session.
struct Crash {
    quota_state: QuotaState,
    records: Vec<Record<'static>>,
    /// How many of the records are flushed.
    flushed: usize,
    in_flight: Option<Batch>,
    /// Total spend, counting open reservations in full.
    spent: u64,
    requests: u64,
}

fn crash(events: &[Event]) -> Crash {
    let mut left = Crash {
        quota_state: QuotaState::new(),
        records: Vec::new(),
        flushed: 1,
        in_flight: None,
        spent: 0,
        requests: 0,
    };
    let mut applied = 0;
    for event in events {
        match event {
            Event::Writes(record) => left.records.push(Record::clone(record)),
            Event::Sends(batch) => {
                left.records
                    .push(Record::Sent { sequence: batch.sequence, rows: Cow::Owned(batch.rows.clone()) });
                left.flushed = left.records.len();
                left.in_flight = Some(batch.clone());
            }
            Event::Applies => {
                let batch = left.in_flight.take().expect("the script sends before");
                left.quota_state.apply(&batch);
                applied = batch.sequence;
            }
            Event::Acknowledges => left.records.push(Record::Reported { sequence: applied }),
        }
    }
    let mut state = crate::journal::JournalState::default();
    left.records.iter().for_each(|record| state.apply(record.clone()).expect("in order"));
    let open = state.open.values().flat_map(|open| &open.portions).map(|portion| portion.spent.leased);
    left.spent = open.chain(state.spent.values().map(|spent| spent.leased)).sum();
    let count = |of: fn(&Record<'_>) -> bool| left.records.iter().filter(|record| of(record)).count() as u64;
    left.requests = count(|record| matches!(record, Record::Reserved { .. }))
        - count(|record| matches!(record, Record::Released { .. }));
    left
}

/// When the in-flight batch reaches the quota state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BatchArrival {
    Lost,
    BeforeTheRestartAsks,
    BeforeTheFirstBatch,
    AfterTheFirstBatch,
}

const ARRIVALS: [BatchArrival; 4] = [
    BatchArrival::Lost,
    BatchArrival::BeforeTheRestartAsks,
    BatchArrival::BeforeTheFirstBatch,
    BatchArrival::AfterTheFirstBatch,
];

/// Restarts, and gives what closing the session would forfeit.
fn restart(left: &Crash, kept: usize, boot: BootId, arrival: BatchArrival) -> (QuotaState, u64) {
    let mut bytes = Vec::new();
    let mut writer = Writer::begin(1, &mut bytes);
    for record in &left.records[..kept] {
        writer.append(record, &mut bytes).expect("short");
    }
    let replayed = replay(&bytes, boot).expect("begun");
    let mut quota_state = left.quota_state.clone();
    let mut late = left.in_flight.clone();
    let mut arrives = |quota_state: &mut QuotaState, now: BatchArrival| {
        if now == arrival
            && let Some(batch) = late.take()
            && batch.sequence == quota_state.state.last_sequence + 1
        {
            quota_state.apply(&batch);
        }
    };
    arrives(&mut quota_state, BatchArrival::BeforeTheRestartAsks);
    'asks: for _ in 0..3 {
        let (batches, ending) =
            settle_previous_session(&quota_state.state, Some(&replayed)).expect("its journal");
        arrives(&mut quota_state, BatchArrival::BeforeTheFirstBatch);
        for batch in &batches {
            let answered = quota_state.apply(batch);
            arrives(&mut quota_state, BatchArrival::AfterTheFirstBatch);
            if answered != batch.items.len() {
                continue 'asks;
            }
        }
        assert_eq!(ending.session, SESSION);
        let forfeited = ending.forfeited.iter().map(|(_, amount)| amount).sum();
        assert_eq!(quota_state.free(), forfeited, "what is left is what was said to be forfeited");
        return (quota_state, forfeited);
    }
    panic!("one batch under way can only once be in the way");
}

#[test]
fn crash_records_each_request_once_and_returns_the_rest() {
    let events = session_events();
    for point in 1..=events.len() {
        let left = crash(&events[..point]);
        for arrival in ARRIVALS {
            let (quota_state, forfeited) = restart(&left, left.records.len(), BOOT, arrival);
            let case = format!("killed after event {point}, the batch under way: {arrival:?}");
            let total = |of: fn(&Row) -> u64| quota_state.rows.values().map(of).sum::<u64>();
            assert_eq!(total(|row| row.requests), left.requests, "{case}");
            assert_eq!(total(|row| row.usage.output), left.spent, "{case}");
            let settled: u64 = quota_state.state.leases.iter().map(|lease| lease.settled).sum();
            assert_eq!((settled, forfeited), (left.spent, 0), "{case}");
        }
    }
}

/// The restarted node crashes too, after some of its batches were applied, and restarts again.
#[test]
fn crash_during_recovery_records_each_request_once() {
    let events = session_events();
    for point in 1..=events.len() {
        let left = crash(&events[..point]);
        let mut bytes = Vec::new();
        let mut writer = Writer::begin(1, &mut bytes);
        left.records.iter().for_each(|record| writer.append(record, &mut bytes).expect("short"));
        let journal = replay(&bytes, BOOT).expect("begun");
        for applied in 0..4 {
            let mut quota_state = left.quota_state.clone();
            let (batches, _) =
                settle_previous_session(&quota_state.state, Some(&journal)).expect("its journal");
            for batch in batches.iter().take(applied) {
                quota_state.apply(batch);
            }
            let (batches, ending) =
                settle_previous_session(&quota_state.state, Some(&journal)).expect("its journal");
            for batch in &batches {
                quota_state.apply(batch);
            }
            let case = format!("killed after event {point}, and again after {applied} batches");
            let requests: u64 = quota_state.rows.values().map(|row| row.requests).sum();
            assert_eq!((requests, ending.forfeited), (left.requests, vec![]), "{case}");
        }
    }
}

#[test]
fn power_loss_neither_double_counts_nor_refunds_spend() {
    let events = session_events();
    for point in 1..=events.len() {
        let left = crash(&events[..point]);
        for kept in left.flushed..=left.records.len() {
            for arrival in ARRIVALS {
                let (quota_state, forfeited) = restart(&left, kept, OTHER_BOOT, arrival);
                let case =
                    format!("after event {point} with {kept} records, the batch under way: {arrival:?}");
                let requests: u64 = quota_state.rows.values().map(|row| row.requests).sum();
                // Requests whose release record was lost count as unknown. Nothing else may add to the count.
                let max =
                    left.records.iter().filter(|record| matches!(record, Record::Reserved { .. })).count();
                assert!(requests <= max as u64, "{case}: {requests} of {max}");
                let settled: u64 = quota_state.state.leases.iter().map(|lease| lease.settled).sum();
                assert!(
                    settled + forfeited >= left.spent,
                    "{case}: {settled} + {forfeited} of {}",
                    left.spent
                );
            }
        }
    }
}

#[test]
fn losing_flushed_records_does_not_double_count() {
    let events = session_events();
    for point in 2..=events.len() {
        let left = crash(&events[..point]);
        let mut bytes = Vec::new();
        let mut writer = Writer::begin(1, &mut bytes);
        for record in &left.records {
            writer.append(record, &mut bytes).expect("short");
            let Ok(torn) = replay(&bytes[..bytes.len() - 1], BOOT) else { continue };
            let mut quota_state = left.quota_state.clone();
            for batch in settle_previous_session(&quota_state.state, Some(&torn)).expect("its journal").0 {
                quota_state.apply(&batch);
            }
            let booked: u64 = quota_state.rows.values().map(|row| row.requests - row.unknown_requests).sum();
            let settled =
                left.records.iter().filter(|record| matches!(record, Record::Settled { .. })).count();
            assert!(
                booked <= settled as u64,
                "after event {point}, torn in {record:?}: {booked} of {settled}"
            );
        }
    }
}

fn unfinished(last_sequence: u64, lease: LeaseRecord) -> UnfinishedSession {
    UnfinishedSession { session: SESSION, incarnation: 9, last_sequence, leases: vec![lease] }
}

fn replayed(records: &[Record<'_>], boot: BootId) -> Replayed {
    let opened = Opened { session: SESSION, incarnation: 9, node: NodeId(2), boot: BOOT };
    let mut bytes = Vec::new();
    let mut writer = Writer::begin(1, &mut bytes);
    writer.append(&Record::Opened(opened), &mut bytes).expect("short");
    for record in records {
        writer.append(record, &mut bytes).expect("short");
    }
    replay(&bytes, boot).expect("begun")
}

fn written(event: Event) -> Record<'static> {
    match event {
        Event::Writes(record) => *record,
        Event::Sends(_) | Event::Applies | Event::Acknowledges => panic!("no record"),
    }
}

#[test]
fn only_provably_unspent_amounts_are_returned() {
    let spent = || vec![written(reserves(1, FIRST, 20)), written(settles(1, FIRST, 12))];
    let all =
        [spent(), vec![Record::Sent { sequence: 1, rows: Cow::Owned(vec![(key("a"), row(12))]) }]].concat();
    let lease = LeaseRecord { lease: FIRST, granted: 100, settled: 0, overrun: 0, returned: 0 };
    let journal = |records: &[Record<'_>]| Some(replayed(records, BOOT));
    #[rustfmt::skip]
    let cases = [
        // journal                          last  what the quota state knows                   settled overrun returned keep   forfeited why
        (journal(&all),                     1, lease,                                          Some((12,  0, 88, Keep::Close)),  0), // all of it
        (journal(&[]),                      0, lease,                                          Some(( 0,  0, 100, Keep::Close)), 0), // never used
        (journal(&all[..1]),                0, lease,                                          Some((20,  0, 80, Keep::Close)),  0), // open: in full
        (Some(replayed(&all, OTHER_BOOT)),  1, lease,                                          Some((12,  0,  0, Keep::Open)),  88), // more may have been spent
        (Some(replayed(&all, OTHER_BOOT)),  1, LeaseRecord { settled: 12, ..lease },           None,                            88), // nothing new to tell
        (None,                              1, LeaseRecord { settled: 5, returned: 30, ..lease }, None,                         65), // the disk is lost
        (journal(&all),                     3, lease,                                          Some((12,  0,  0, Keep::Open)),  88), // a batch that it never heard of
        (journal(&all),                     1, LeaseRecord { settled: 13, ..lease },           None,                            87), // told more than it knows
        (journal(&all),                     1, LeaseRecord { overrun: 1, ..lease },            Some((12,  1,  0, Keep::Open)),  88), // the same for overrun
        (journal(&all),                     1, LeaseRecord { granted: 10, ..lease },           Some((10,  2,  0, Keep::Close)),  0), // past the lease is overrun
        (journal(&all),                     1, LeaseRecord { returned: 90, ..lease },          Some((10,  2, 90, Keep::Close)),  0), // and what was returned is gone
    ];
    for (row, (journal, last, lease, expected, forfeited)) in cases.into_iter().enumerate() {
        let (batches, ending) =
            settle_previous_session(&unfinished(last, lease), journal.as_ref()).expect("its journal");
        let items: Vec<_> = batches.iter().flat_map(|batch| &batch.items).collect();
        let reported = items.first().map(|item| (item.settled, item.overrun, item.returned, item.keep));
        assert_eq!(reported, expected, "row {row}");
        let lost: u64 = ending.forfeited.iter().map(|(_, amount)| amount).sum();
        assert_eq!(lost, forfeited, "row {row}");
    }
}

#[test]
fn spend_without_a_lease_is_reported_by_bucket() {
    let name = BucketName { budget: BudgetId(4), key: Key("bob".into()) };
    let place = FundingSource::Bucket(name.clone());
    let portions = Cow::Owned(vec![Portion { source: place, spent: Spent { leased: 0, overrun: 9 } }]);
    let intent = Intent { key: key("a").into(), usage: usage(9), cost_nano_usd: 0, prices: 0 };
    let replayed = replayed(&[Record::Reserved { hold: 1, portions, intent: Cow::Owned(intent) }], BOOT);
    let state = UnfinishedSession { leases: Vec::new(), ..QuotaState::new().state };
    let (batches, ending) = settle_previous_session(&state, Some(&replayed)).expect("its journal");
    let [_, batch] = batches.as_slice() else { panic!("{batches:?}") };
    let [item] = batch.items.as_slice() else { panic!("{batch:?}") };
    assert_eq!((&item.target, item.overrun, item.keep), (&Target::Current(name), 9, Keep::Close));
    assert_eq!((batch.rows[0].1.unknown_requests, batch.rows[0].1.unknown_usage.output), (1, 9));
    assert_eq!(ending.forfeited, []);
}

#[test]
fn batches_are_bounded_and_numbered_consecutively() {
    let mut records = Vec::new();
    for hold in 0..5_000 {
        let Record::Settled { hold, portions, row, .. } = written(settles(hold, FIRST, 0)) else {
            panic!("settled")
        };
        records.push(written(reserves(hold, FIRST, 0)));
        records.push(Record::Settled { hold, portions, key: Some(key(&hold.to_string()).into()), row });
    }
    let state = QuotaState::new().state;
    let (batches, _) = settle_previous_session(&state, Some(&replayed(&records, BOOT))).expect("its journal");
    let shape: Vec<_> =
        batches.iter().map(|batch| (batch.sequence, batch.rows.len(), batch.items.len())).collect();
    assert_eq!(shape, [(1, 0, 0), (2, 4096, 2), (3, 904, 0)], "sent was 0: nothing stands alone");
}

#[test]
fn a_journal_of_another_session_is_refused() {
    let replayed = replayed(&[], BOOT);
    let state = UnfinishedSession { session: SessionId(4), ..QuotaState::new().state };
    let refused = settle_previous_session(&state, Some(&replayed)).expect_err("another's");
    assert_eq!(refused.to_string(), "expected the journal of session 4, got session 3");
}
