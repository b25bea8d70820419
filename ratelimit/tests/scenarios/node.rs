//! A simulated node: its clock, its disk and, while its process runs, a wallet and open requests. Every change is
//! journaled before it takes effect.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::journal::{self, BootId, FundingSource, Intent, Record, Spent};
use tollgate_ratelimit::quota_state::command::{Batch, NodeId, SessionId};
use tollgate_ratelimit::quota_state::outcome::BatchResponse;
use tollgate_ratelimit::time::{NodeTime, Timestamp};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::wallet::{LocalBucket, ReservedPortion, Ticket, Wallet, WalletReservation};

use crate::scenarios::disk::Disk;
use crate::scenarios::usage;
use crate::scenarios::world::START;

/// A simulated node.
pub(crate) struct Node {
    pub(crate) id: NodeId,
    /// The region whose group it leases from. `None` if it leases from the global quota state.
    pub(crate) region: Option<String>,
    /// The incarnation of its current or last process.
    pub(crate) run: u64,
    /// The clock offset at the start of the scenario.
    pub(crate) ahead_ms: u64,
    /// How often the machine was started.
    pub(crate) boots: u8,
    pub(crate) is_cut_off: bool,
    pub(crate) disk: Disk,
    pub(crate) life: Option<Process>,
    pub(crate) wire: Wire,
}

/// A running process.
pub(crate) struct Process {
    pub(crate) session: SessionId,
    pub(crate) wallet: Arc<Wallet>,
    pub(crate) holds: BTreeMap<String, AdmittedRequest>,
    pub(crate) waits: BTreeMap<Ticket, Waiting>,
}

/// Messages in flight.
#[derive(Default)]
pub(crate) struct Wire {
    pub(crate) batch: Option<Batch>,
    pub(crate) answer: Option<BatchResponse>,
    /// Batches that were journaled and sent.
    pub(crate) sent: BTreeSet<(SessionId, u64)>,
    /// All batches that the quota state took.
    pub(crate) taken: Vec<Batch>,
}

/// What a request asks for.
#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) portions: Vec<RequestPortion>,
    pub(crate) key: RowKey,
}

/// One portion of a request.
#[derive(Clone)]
pub(crate) struct RequestPortion {
    pub(crate) text: String,
    pub(crate) bucket: BucketName,
    pub(crate) unit: Unit,
    pub(crate) local_bucket: Arc<LocalBucket>,
    pub(crate) amount: Amount,
}

/// An admitted request.
pub(crate) struct AdmittedRequest {
    pub(crate) request: Request,
    pub(crate) hold: WalletReservation,
    /// The session that made the reservation.
    pub(crate) session: SessionId,
}

/// A request that waits.
pub(crate) struct Waiting {
    pub(crate) name: String,
    pub(crate) request: Request,
}

impl Node {
    pub(crate) fn new(id: u64, region: Option<String>, ahead_ms: u64) -> Self {
        Self {
            id: NodeId(id),
            region,
            run: 0,
            ahead_ms,
            boots: 1,
            is_cut_off: false,
            disk: Disk::default(),
            life: None,
            wire: Wire::default(),
        }
    }

    /// The node's monotonic clock, not comparable across nodes.
    pub(crate) fn clock(&self, now: Timestamp) -> NodeTime {
        NodeTime(1_000 * self.id.0 + self.ahead_ms + now.since(START))
    }

    pub(crate) fn boot(&self) -> BootId {
        BootId([self.boots; 16])
    }

    pub(crate) fn life(&mut self) -> Result<&mut Process, String> {
        self.life.as_mut().ok_or_else(|| "the node does not run".to_owned())
    }

    pub(crate) fn append(&mut self, record: &Record<'_>) -> Result<(), String> {
        let session = self.life()?.session;
        self.disk.append(session, record)
    }

    /// Journals a new reservation.
    pub(crate) fn journal_reserved(
        &mut self,
        request: &Request,
        hold: &WalletReservation,
    ) -> Result<(), String> {
        let amounts: Vec<(&Unit, Amount)> = request
            .portions
            .iter()
            .enumerate()
            .map(|(at, portion)| (&portion.unit, hold.amount(at)))
            .collect();
        let (usage, cost_nano_usd) = usage::max_usage(&amounts);
        let intent = Intent { key: request.key.clone().into(), usage, cost_nano_usd, prices: 0 };
        let portions =
            hold.reserved_portions().map(|held| journal_portion(&held, request, held_spent(&held))).collect();
        self.append(&Record::Reserved { hold: hold.id(), portions, intent: Cow::Owned(intent) })
    }

    /// Journals the growth of a reservation since `before`.
    pub(crate) fn journal_extended(
        &mut self,
        held: &AdmittedRequest,
        before: &[ReservedPortion],
    ) -> Result<(), String> {
        let mut portions = Vec::new();
        let mut amounts = Vec::new();
        for now in held.hold.reserved_portions() {
            let was = before.iter().find(|was| (was.portion, was.lease) == (now.portion, now.lease));
            let leased = now.leased - was.map_or(0, |was| was.leased);
            let overrun = now.allowance - was.map_or(0, |was| was.allowance);
            if leased + overrun > 0 {
                portions.push(journal_portion(&now, &held.request, Spent { leased, overrun }));
                amounts.push((&held.request.portions[now.portion].unit, leased + overrun));
            }
        }
        let (usage, cost_nano_usd) = usage::max_usage(&amounts);
        let record_of = held.hold.id();
        self.append(&Record::Extended {
            hold: record_of,
            portions: Cow::Owned(portions),
            usage,
            cost_nano_usd,
        })
    }

    /// Journals and flushes a batch before it is sent.
    pub(crate) fn journal_sent(&mut self, batch: &Batch) -> Result<(), String> {
        self.append(&Record::Sent { sequence: batch.sequence, rows: Cow::Borrowed(&batch.rows) })?;
        self.disk.flush()
    }
}

fn held_spent(held: &ReservedPortion) -> Spent {
    Spent { leased: held.leased, overrun: held.allowance }
}

/// Converts a reserved portion to its journal form.
pub(crate) fn journal_portion(held: &ReservedPortion, request: &Request, spent: Spent) -> journal::Portion {
    let place = match held.lease {
        Some(lease) => FundingSource::Lease(lease),
        None => FundingSource::Bucket(request.portions[held.portion].bucket.clone()),
    };
    journal::Portion { source: place, spent }
}

/// Splits the actual cost over the reserved pieces of each portion in order. The last piece pays the rest.
pub(crate) fn split_cost(held: &[ReservedPortion], actual: &[Amount]) -> Vec<Spent> {
    let mut left = actual.to_vec();
    let pay = |(at, piece): (usize, &ReservedPortion)| {
        let is_last = !held[at + 1..].iter().any(|later| later.portion == piece.portion);
        let left = &mut left[piece.portion];
        let pays = if is_last { *left } else { (*left).min(piece.leased + piece.allowance) };
        *left -= pays;
        let leased = pays.min(piece.leased);
        Spent { leased, overrun: pays - leased }
    };
    held.iter().enumerate().map(pay).collect()
}
