//! The reservation of one request, and its journal records.
//!
//! A reservation has one portion for each budget: an amount from that budget's local bucket. The wallet tracks these
//! amounts in a *hold*. It splits each portion by the lease that pays for it, so one portion can have several
//! `ReservedPortion` values. A streaming response can outgrow its reservation, and then asks for an *extension*. A
//! settlement adds the usage to a ledger row, which a *row key* identifies.
//!
//! Some budgets let a node spend a little without a lease. The wallet calls that its *allowance*, and the journal calls
//! it *overrun*.

use std::borrow::Cow;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::sync::oneshot;
use tollgate_ratelimit::journal::{
    FundingSource, Intent, Portion as JournalPortion, Record, Spent as JournalSpent,
};
use tollgate_ratelimit::quota_state::command::LeaseId;
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{
    LocalBucket, Portion, RefusalReason, Refused, ReservedPortion, Ticket, WalletReservation,
};
use tollgate_ratelimit::{Row, RowKey, Usage};

use super::journal::{JournalFailed, PendingWrite};
use super::{DRAINING, JOURNAL_FAILED, MAX_STALL, NodeWallet, QuotaRequest, ReserveResult, Shared, clock};

/// Maximum time that a streaming request waits for more quota. After that, its response is truncated.
/// Larger: the provider generates more beyond the reservation. Smaller: a recall is too slow to save the response.
const EXTEND_TIMEOUT_MS: u64 = 250;

/// The quota reserved for one request. It ends exactly once: settled, released, or forfeited if the process dies.
/// Dropping it releases it.
#[derive(Debug)]
pub struct Reservation {
    shared: Arc<Shared>,
    local_buckets: Arc<[Arc<LocalBucket>]>,
    /// The row key that the journal has for this reservation.
    key: Arc<RowKey>,
    /// The wallet's side of the reservation, which holds the amounts. `None` once it is settled or released.
    hold: Option<WalletReservation>,
    /// An extension that waits for a lease.
    pending: Option<PendingExtension>,
    /// The record of an extension that is granted, but must not be spent yet.
    unwritten_extension: Option<PendingWrite>,
}

/// A pending request to extend the reservation.
#[derive(Debug)]
struct PendingExtension {
    ticket: Ticket,
    receiver: oneshot::Receiver<ReserveResult>,
}

impl Reservation {
    /// Appends the reservation to the journal. None of it may be spent before the record is written.
    pub(super) fn new(
        shared: &Arc<Shared>,
        local_buckets: &Arc<[Arc<LocalBucket>]>,
        hold: WalletReservation,
        intent: &Intent,
    ) -> (Self, PendingWrite) {
        let write = shared.journal.append(|| {
            // Leave out concurrency limits (slots). A restart counts every journaled portion as spent, but the requests
            // of a dead process no longer run, so their slots must become free.
            let spendable =
                hold.reserved_portions().filter(|portion| !local_buckets[portion.portion].has_slots());
            let portions = spendable.map(|portion| to_journal_portion(&portion, local_buckets)).collect();
            Record::Reserved {
                hold: hold.id(),
                portions: Cow::Owned(portions),
                intent: Cow::Owned(intent.clone()),
            }
        });

        let reservation = Self {
            shared: Arc::clone(shared),
            local_buckets: Arc::clone(local_buckets),
            key: Arc::clone(&intent.key),
            hold: Some(hold),
            pending: None,
            unwritten_extension: None,
        };
        (reservation, write)
    }

    /// Returns the current time on the monotonic clock that reservations use.
    pub fn now(&self) -> NodeTime {
        clock::now()
    }

    /// Returns the amount reserved for one portion. A reservation has one portion per local bucket.
    pub fn amount(&self, portion: usize) -> Amount {
        self.hold.as_ref().map_or(0, |hold| hold.amount(portion))
    }

    /// Increases each portion by the amount in `more`, all or nothing, without waiting.
    fn extend(&mut self, more: &[Amount], usage: Usage, cost_nano_usd: Amount) -> Result<(), Refused> {
        let Some(hold) = &mut self.hold else { return Err(DRAINING) };
        let before: Vec<ReservedPortion> = hold.reserved_portions().collect();
        hold.extend(more, clock::now())?;
        self.shared.wake_if_urgent();
        self.journal_extension(&before, usage, cost_nano_usd);
        Ok(())
    }

    /// Increases each portion by the amount in `more`, all or nothing. Waits for a lease if necessary, and then until
    /// the extension is in the journal. `intent` is the usage and the cost in nano-USD that the journal records with
    /// it.
    pub fn poll_extend(
        &mut self,
        context: &mut Context<'_>,
        more: &[Amount],
        intent: (Usage, Amount),
    ) -> Poll<Result<(), Refused>> {
        // First get the quota. That appends a journal record and sets `unwritten_extension`. Then wait for the write.
        if self.unwritten_extension.is_none() {
            ready!(self.poll_quota(context, more, intent))?;
        }
        let written = match &self.unwritten_extension {
            Some(write) => ready!(write.poll_written(context)),
            None => Ok(()),
        };
        self.unwritten_extension = None;
        // After an error, the extension is released with the rest of the reservation and must not be spent.
        Poll::Ready(written.map_err(|JournalFailed| JOURNAL_FAILED))
    }

    /// Gets the quota for an extension, from the current leases or by waiting for more.
    fn poll_quota(
        &mut self,
        context: &mut Context<'_>,
        more: &[Amount],
        (usage, cost_nano_usd): (Usage, Amount),
    ) -> Poll<Result<(), Refused>> {
        // On the first poll, try the current leases. If they are not enough, queue a request for more.
        if self.pending.is_none() {
            match self.extend(more, usage, cost_nano_usd) {
                Err(refused) if refused.reason.needs_lease() => {}
                result @ (Ok(()) | Err(_)) => return Poll::Ready(result),
            }
            let amounts = self.local_buckets.iter().zip(more);
            let portions: Vec<_> =
                amounts.map(|(local_bucket, amount)| Portion { local_bucket, amount: *amount }).collect();
            match self.shared.request_quota(&portions, EXTEND_TIMEOUT_MS) {
                QuotaRequest::Queued { ticket, receiver } => {
                    self.pending = Some(PendingExtension { ticket, receiver });
                }
                QuotaRequest::Decided(result) => {
                    return Poll::Ready(self.absorb(*result, usage, cost_nano_usd));
                }
            }
        }
        let Some(pending) = &mut self.pending else { return Poll::Pending };
        let received = ready!(Pin::new(&mut pending.receiver).poll(context));
        self.pending = None;
        // A dropped sender means that the wallet is shutting down.
        let result = received.unwrap_or(Err(DRAINING));
        Poll::Ready(self.absorb(result, usage, cost_nano_usd))
    }

    /// Whether the wallet has granted or refused the pending extension, although `poll_extend` has not returned that
    /// result yet.
    pub fn is_extension_decided(&self) -> bool {
        self.unwritten_extension.is_some()
            || self.pending.as_ref().is_some_and(|pending| !self.shared.wallet.is_queued(pending.ticket))
    }

    /// Adds the quota that was granted for an extension to this reservation.
    fn absorb(&mut self, result: ReserveResult, usage: Usage, cost_nano_usd: Amount) -> Result<(), Refused> {
        let more = result?;
        let Some(hold) = &mut self.hold else { return Ok(()) };
        let before: Vec<ReservedPortion> = hold.reserved_portions().collect();
        hold.merge(more);
        self.journal_extension(&before, usage, cost_nano_usd);
        Ok(())
    }

    /// Appends a journal record with the difference between the portions `before` and the current ones.
    fn journal_extension(&mut self, before: &[ReservedPortion], usage: Usage, cost_nano_usd: Amount) {
        let Some(hold) = &self.hold else { return };
        let write = self.shared.journal.append(|| {
            let added = difference(before, hold.reserved_portions());
            let portions = added.map(|portion| to_journal_portion(&portion, &self.local_buckets)).collect();
            Record::Extended { hold: hold.id(), portions: Cow::Owned(portions), usage, cost_nano_usd }
        });
        self.unwritten_extension = Some(write);
    }

    /// Settles the reservation with the `actual` amount of each portion, and records `row` under `key`. Returns the
    /// write of the settlement's record. Until it is written, a restart would count the whole reservation as spent.
    pub fn settle(mut self, actual: &[Amount], key: Arc<RowKey>, row: Row) -> Option<PendingWrite> {
        self.cancel_extension();
        // Taking the hold keeps `Drop` from releasing it.
        let hold = self.hold.take()?;
        // The journal already has the reservation's key, so the record needs one only if it differs.
        let other_key = (!Arc::ptr_eq(&key, &self.key)).then(|| Arc::clone(&key));
        let write = self.shared.journal.append(|| {
            // `spend` frees the unused part of the reservation, which another request or a batch may take at once. It
            // runs within `append`, so that the settlement is recorded before that. Otherwise a restart could count the
            // amount twice.
            let spending = hold.spend(actual);
            let portions = spending.portions().map(|portion| JournalPortion {
                source: funding_source(portion.lease, portion.portion, &self.local_buckets),
                spent: JournalSpent { leased: portion.paid.leased, overrun: portion.paid.overrun },
            });
            let record =
                Record::Settled { hold: spending.id(), portions: portions.collect(), key: other_key, row };
            // Give the row to the wallet, which reports it to the leader.
            spending.record((key, row));
            record
        });
        self.shared.wake_if_urgent();
        Some(write)
    }

    /// Records a further row of the same request, which takes nothing from any budget. Call it before `settle`: records
    /// are written in order, so the settlement's write then includes this one. Returns `false` if the wallet takes
    /// no more requests.
    pub fn record(&self, key: Arc<RowKey>, row: Row) -> bool {
        let intent = Intent { key, usage: row.usage, cost_nano_usd: row.cost_nano_usd, prices: row.prices };

        // The row is recorded as an empty reservation that is settled at once.
        let Ok(hold) = self.shared.wallet.reserve(&[], self.now()) else { return false };
        let (reservation, _reserved_write) = Self::new(&self.shared, &Arc::default(), hold, &intent);
        let _settled_write = reservation.settle(&[], intent.key, row);
        true
    }

    /// Spends `actual` from one portion now, instead of at the end of the request. A budget with a rolling window
    /// refills only what was spent, so it can then refill while the request runs.
    pub fn prepay(&mut self, portion: usize, actual: Amount) {
        if let Some(hold) = &mut self.hold {
            hold.prepay(portion, actual);
        }
    }

    /// Releases the reservation of a request that never reached a provider.
    pub fn release(self) {
        drop(self);
    }

    /// Cancels a pending extension.
    pub fn cancel_extension(&mut self) {
        if let Some(PendingExtension { ticket, .. }) = self.pending.take() {
            self.shared.cancel(ticket);
        }
    }
}

impl NodeWallet {
    /// Spends one unit for a request that is recorded elsewhere. Returns once that is in the journal.
    pub(crate) async fn spend_one(
        &self,
        local_bucket: Arc<LocalBucket>,
        intent: Intent,
        max_wait: Duration,
    ) -> Result<(), RefusalReason> {
        let local_buckets = Arc::from([local_bucket]);
        let reserved = self.hold((&local_buckets, &[1]), &intent, max_wait).await;
        let hold = reserved.map_err(|refused| refused.reason)?;
        // Both records are appended at once, because a restart would add a reservation without its end to the ledger.
        let (reservation, _reserved_write) = Reservation::new(&self.shared, &local_buckets, hold, &intent);
        let Some(write) = reservation.settle(&[1], intent.key, Row::default()) else { return Ok(()) };
        write.with_max_stall(MAX_STALL).await.map_err(|JournalFailed| JOURNAL_FAILED.reason)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.cancel_extension();
        if let Some(hold) = self.hold.take() {
            // The record must precede any other use of the amount.
            drop(self.shared.journal.append(|| Record::Released { hold: hold.id() }));
            hold.release();
            self.shared.wake_if_urgent();
        }
    }
}

fn to_journal_portion(reserved: &ReservedPortion, local_buckets: &[Arc<LocalBucket>]) -> JournalPortion {
    JournalPortion {
        source: funding_source(reserved.lease, reserved.portion, local_buckets),
        spent: JournalSpent { leased: reserved.leased, overrun: reserved.allowance },
    }
}

/// What pays for a portion: its lease, or the bucket itself if the portion was reserved before a lease arrived.
fn funding_source(
    lease: Option<LeaseId>,
    portion: usize,
    local_buckets: &[Arc<LocalBucket>],
) -> FundingSource {
    match lease {
        Some(lease) => FundingSource::Lease(lease),
        None => FundingSource::Bucket(local_buckets[portion].name().clone()),
    }
}

/// Returns the amounts that were added to a reservation. The two lists can be compared by position, because an existing
/// `ReservedPortion` only grows and new ones are appended.
fn difference(
    before: &[ReservedPortion],
    after: impl Iterator<Item = ReservedPortion>,
) -> impl Iterator<Item = ReservedPortion> {
    let added = after.enumerate().map(|(index, current)| match before.get(index) {
        Some(previous) => ReservedPortion {
            leased: current.leased - previous.leased,
            allowance: current.allowance - previous.allowance,
            ..current
        },
        None => current,
    });
    added.filter(|portion| portion.leased + portion.allowance > 0)
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use std::thread;
    use std::time::Duration;

    use tokio::runtime::Handle;
    use tokio::sync::Notify;
    use tollgate_ratelimit::budget::{BucketName, BudgetId, Enforcement, Key};
    use tollgate_ratelimit::journal::Opened;
    use tollgate_ratelimit::unit::Unit;
    use tollgate_ratelimit::wallet::{Terms, Wallet};
    use tollgate_ratelimit::window::Refill;

    use super::super::WalletCounters;
    use super::super::journal::Journal;
    use super::*;
    use crate::wallet::freshness::{Freshness, ServedRevision};

    #[tokio::test]
    async fn the_unused_amount_stays_reserved_until_the_settlement_is_in_the_journal() {
        let directory = tempfile::tempdir().unwrap();
        let opened = Opened::default();
        let shared = Arc::new(Shared {
            wallet: Wallet::new(opened.session),
            journal: Arc::new(Journal::create(directory.path(), 1, opened, Handle::current()).unwrap()),
            freshness: Freshness::new(ServedRevision::default()),
            waiting: Mutex::default(),
            has_session: true.into(),
            earlier_spend: std::sync::OnceLock::new(),
            wake: Notify::new(),
            counters: WalletCounters::default(),
        });
        // A bounded budget can be spent without a cluster.
        let enforcement = Enforcement::Bounded { per_node: 100 };
        let terms = Terms {
            unit: Unit::TotalTokens,
            enforcement,
            limit: 100,
            refill: Refill::Rarely,
            idle_ms: None,
            has_slots: false,
            stock_ms: None,
            max_parallel_stock: 0,
        };
        let bucket = BucketName { budget: BudgetId(1), key: Key::default() };
        let local_buckets: Arc<[_]> = Arc::from([shared.wallet.local_bucket(&bucket, &terms).unwrap()]);
        let reserve = |amount| {
            shared.wallet.reserve(&[Portion { local_bucket: &local_buckets[0], amount }], clock::now())
        };
        let key = Arc::new(RowKey { consumer: "c".into(), model: "m".into(), backend: "b".into(), hour: 0 });
        let intent = Intent { key: Arc::clone(&key), usage: Usage::default(), cost_nano_usd: 0, prices: 0 };
        let (reservation, _) = Reservation::new(&shared, &local_buckets, reserve(100).unwrap(), &intent);

        let settling = shared.journal.append_alone(Vec::new(), || {
            let settling = thread::spawn(move || reservation.settle(&[40], key, Row::default()));
            thread::sleep(Duration::from_millis(200));
            assert!(reserve(60).is_err(), "a restart would still charge the whole reservation");
            settling
        });
        settling.join().unwrap();
        assert!(reserve(60).is_ok());
    }
}
