//! A simulated node and its quota state, with checks of recovery after a crash.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_ratelimit::journal::{
    BootId, Intent, JournalState, Opened, Record, Writer, replay, settle_previous_session,
};
use tollgate_ratelimit::quota_state::command::{Batch, Command, NodeId, SessionId};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, BatchVerdict, Outcome, UnfinishedSession};
use tollgate_ratelimit::time::{NodeTime, Timestamp};
use tollgate_ratelimit::wallet::{Wallet, WalletReservation};
use tollgate_ratelimit::{QuotaState, Row, RowKey, Usage};

pub(crate) const NODE: NodeId = NodeId(2);
pub(crate) const AT: Timestamp = Timestamp(1_000);
/// Reserved and actual amounts of the two requests, chosen so that all sums differ.
const RESERVED: [u64; 2] = [1_000, 2_000];
const ACTUAL: [u64; 2] = [10, 1];
/// The actor that takes the next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Actor {
    /// A request: appends `Settled`, then settles its reservation.
    Request(usize),
    /// The reporter: polls, appends `Sent`, sends and handles the response.
    Reporter,
}

pub(crate) fn key(model: &str) -> RowKey {
    let name = str::to_owned;
    RowKey { consumer: name("alice"), model: name(model), backend: name("default/openai"), hour: 0 }
}

fn row(tokens: u64) -> Row {
    Row { requests: 1, usage: usage(tokens), prices: 3, ..Row::default() }
}

fn usage(tokens: u64) -> Usage {
    Usage { output: tokens, total: tokens, ..Usage::default() }
}

/// The state of the current batch.
pub(crate) enum BatchState {
    None,
    Polled(Batch),
    /// It may have left the node.
    Sent(Batch),
    Applied(BatchResponse),
}

/// A node and its quota state.
pub(crate) struct World {
    keys: [RowKey; 2],
    pub(crate) quota_state: QuotaState,
    pub(crate) wallet: Arc<Wallet>,
    holds: [Option<WalletReservation>; 2],
    settled: [bool; 2],
    /// The checkpoint that starts the journal file, if any.
    pub(crate) begun: Option<JournalState>,
    pub(crate) records: Vec<Record<'static>>,
    pub(crate) flight: BatchState,
    pub(crate) now: NodeTime,
}

impl World {
    pub(crate) fn new(keys: [RowKey; 2]) -> Self {
        let mut quota_state = QuotaState::new(1);
        let (session, _) = open_session(&mut quota_state, 1);
        let wallet = Wallet::new(session);
        let now = NodeTime(1);
        let holds = [0, 1].map(|_| Some(wallet.reserve(&[], now).unwrap()));
        let opened = Opened { session, incarnation: 1, node: NODE, boot: BootId::default() };
        let mut records = vec![Record::Opened(opened)];
        for (at, hold) in holds.iter().flatten().enumerate() {
            let key = keys[at].clone();
            let intent = Intent { key: key.into(), usage: usage(RESERVED[at]), cost_nano_usd: 0, prices: 3 };
            let intent = Cow::Owned(intent);
            records.push(Record::Reserved { hold: hold.id(), portions: Cow::Owned(Vec::new()), intent });
        }
        let settled = [false; 2];
        Self {
            keys,
            quota_state,
            wallet,
            holds,
            settled,
            begun: None,
            records,
            flight: BatchState::None,
            now,
        }
    }

    fn request(&mut self, at: usize) {
        if self.settled[at] {
            let hold = self.holds[at].take().unwrap();
            hold.settle(&[], (self.keys[at].clone(), row(ACTUAL[at])));
        } else {
            let hold = self.holds[at].as_ref().unwrap().id();
            let portions = Cow::Owned(Vec::new());
            self.records.push(Record::Settled { hold, portions, key: None, row: row(ACTUAL[at]) });
            self.settled[at] = true;
        }
    }

    fn reporter(&mut self) {
        self.flight = match std::mem::replace(&mut self.flight, BatchState::None) {
            BatchState::None => {
                self.now = self.now.plus(1_000);
                self.wallet.poll(self.now).map_or(BatchState::None, BatchState::Polled)
            }
            BatchState::Polled(batch) => {
                self.append_sent(&batch);
                BatchState::Sent(batch)
            }
            BatchState::Sent(batch) => BatchState::Applied(deliver(&mut self.quota_state, &batch)),
            BatchState::Applied(response) => {
                self.wallet.handle(&response, self.now);
                self.records.push(Record::Reported { sequence: response.sequence });
                BatchState::None
            }
        };
    }

    pub(crate) fn append_sent(&mut self, batch: &Batch) {
        let rows = Cow::Owned(batch.rows.clone());
        self.records.push(Record::Sent { sequence: batch.sequence, rows });
    }

    pub(crate) fn step(&mut self, actor: Actor) {
        match actor {
            Actor::Request(at) => self.request(at),
            Actor::Reporter => self.reporter(),
        }
    }
}

pub(crate) fn open_session(
    quota_state: &mut QuotaState,
    incarnation: u64,
) -> (SessionId, Vec<UnfinishedSession>) {
    let outcome = quota_state.apply(&Command::OpenSession { node: NODE, incarnation }, AT).outcome;
    let Outcome::SessionOpened { session, earlier } = outcome else { panic!("{outcome:?}") };
    (session, earlier)
}

pub(crate) fn deliver(quota_state: &mut QuotaState, batch: &Batch) -> BatchResponse {
    let outcome = quota_state.apply(&Command::Batches(vec![batch.clone()]), AT).outcome;
    let Outcome::Answers(responses) = outcome else { panic!("{outcome:?}") };
    responses.into_iter().next().unwrap()
}

/// Arrival points of the in-flight batch: before the restart opens its session, or around one of its batches.
const MAX_MOMENTS: usize = 5;

/// The state that a restart finds.
struct Restart<'a> {
    journal: &'a [u8],
    quota_state: QuotaState,
    late: Option<Batch>,
    moments_left: usize,
}

impl Restart<'_> {
    fn moment(&mut self) {
        let arrives = self.moments_left == 0;
        self.moments_left = self.moments_left.wrapping_sub(1);
        if let Some(batch) = self.late.take_if(|_| arrives) {
            deliver(&mut self.quota_state, &batch);
        }
    }

    /// Settles the previous session, crashing again after `batches_left` batches.
    fn settle(&mut self, incarnation: u64, mut batches_left: usize) {
        for _ in 0..4 {
            self.moment();
            let (_, earlier) = open_session(&mut self.quota_state, incarnation);
            let replayed = replay(self.journal, BootId::default()).unwrap();
            let is_its = |unfinished: &&UnfinishedSession| unfinished.session == replayed.opened().session;
            let Some(unfinished) = earlier.iter().find(is_its) else { return };
            let (batches, ending) = settle_previous_session(unfinished, Some(&replayed)).unwrap();
            self.moment();
            let mut is_other = false;
            for batch in &batches {
                let response = deliver(&mut self.quota_state, batch);
                assert_eq!(response.verdict, BatchVerdict::Applied, "{batch:?}");
                is_other |= response.items.len() != batch.items.len();
                self.moment();
                batches_left -= 1;
                if batches_left == 0 {
                    return;
                }
            }
            if !is_other {
                self.quota_state.apply(&Command::CloseSession { session: ending.session }, AT);
                return;
            }
        }
        panic!("one batch under way can only once be in the way");
    }
}

/// Crash states already checked: the journal, and whether its last batch is in flight.
pub(crate) type VisitedStates = BTreeSet<(Vec<u8>, bool)>;

/// Crashes the node at this point and checks the quota state after every possible restart.
pub(crate) fn check(world: &World, steps: &[Actor], seen: &mut VisitedStates) {
    let mut journal = Vec::new();
    let mut writer = Writer::begin(1, &mut journal);
    if let Some(state) = &world.begun {
        writer.checkpoint(state, &mut journal).unwrap();
    }
    world.records.iter().for_each(|record| writer.append(record, &mut journal).unwrap());
    let late = match &world.flight {
        BatchState::Sent(batch) => Some(batch),
        BatchState::None | BatchState::Polled(_) | BatchState::Applied(_) => None,
    };
    if !seen.insert((journal.clone(), late.is_some())) {
        return;
    }
    let moments = if late.is_some() { MAX_MOMENTS } else { 1 };
    for moments_left in 0..moments {
        // How far the first restart comes before it is killed too.
        for killed_after in [1, 2, usize::MAX] {
            let quota_state = world.quota_state.clone();
            let mut restart = Restart { journal: &journal, quota_state, late: late.cloned(), moments_left };
            restart.settle(3, killed_after);
            restart.settle(4, usize::MAX);
            let rows: Vec<_> = restart.quota_state.rows().rows().map(|(_, row)| *row).collect();
            let total = |of: fn(&Row) -> u64| rows.iter().map(of).sum::<u64>();
            let of_each = |at: usize| if world.settled[at] { ACTUAL[at] } else { RESERVED[at] };
            let unknown = world.settled.iter().filter(|settled| !**settled).count() as u64;
            assert_eq!(
                (total(|row| row.requests), total(|row| row.usage.output), total(|row| row.unknown_requests)),
                (2, of_each(0) + of_each(1), unknown),
                "killed after {steps:?}, late batch at moment {moments_left}, again after {killed_after} batches"
            );
        }
    }
}
