//! The reservation of one request, and its journal records.

use std::borrow::Cow;
use std::pin::Pin;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll};

use smallvec::SmallVec;
use tokio::sync::oneshot;
use tollgate_ratelimit::journal::{
    FundingSource, Intent, Part as JournalPart, Record, Spent as JournalSpent,
};
use tollgate_ratelimit::ledger::command::LeaseId;
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{
    Allotment, Part, PendingSettlement, Refused, ReservedPart, Ticket, WalletReservation,
};
use tollgate_ratelimit::{Row, RowKey, Usage};

use super::journal::JournalFile;
use super::{DRAINING, INLINE_BUDGETS, JOURNAL_FAILED, ReserveResult, Shared, clock};
use crate::sync::lock;

/// Maximum time that a streaming request waits for more quota. After that, its response is truncated.
const EXTEND_TIMEOUT_MS: u64 = 250;

/// The quota reserved for one request. It ends exactly once: settled, released, or forfeited if the process dies.
/// Dropping it releases it.
#[derive(Debug)]
pub struct Reservation {
    shared: Arc<Shared>,
    allotments: Arc<[Arc<Allotment>]>,
    /// `None` once the reservation is settled or released.
    hold: Option<WalletReservation>,
    pending: Option<PendingExtension>,
}

/// A pending request to extend the reservation.
#[derive(Debug)]
struct PendingExtension {
    ticket: Ticket,
    receiver: oneshot::Receiver<ReserveResult>,
}

/// A settlement that is not in the journal yet. It is queued while the disk fails.
#[derive(Debug)]
pub(super) struct Unsettled {
    spending: PendingSettlement,
    allotments: Arc<[Arc<Allotment>]>,
    key: Arc<RowKey>,
    row: Row,
}

impl Reservation {
    /// Writes the reservation to the journal, which must happen before any of it is spent.
    pub(super) fn new(
        shared: &Arc<Shared>,
        allotments: &Arc<[Arc<Allotment>]>,
        hold: WalletReservation,
        intent: &Intent,
    ) -> Result<Self, Refused> {
        let appended = {
            let mut file = shared.journal.lock();
            let parts: Vec<JournalPart> =
                hold.reserved_parts().map(|part| to_journal_part(&part, allotments)).collect();
            let (parts, intent) = (Cow::Owned(parts), Cow::Borrowed(intent));
            shared.journal.append(&mut file, Record::Reserved { hold: hold.id(), parts, intent })
        };
        appended.map_err(|_already_logged| JOURNAL_FAILED)?;
        let (shared, allotments) = (Arc::clone(shared), Arc::clone(allotments));
        Ok(Self { shared, allotments, hold: Some(hold), pending: None })
    }

    /// Returns the current time on the monotonic clock that reservations use.
    pub fn now(&self) -> NodeTime {
        clock::now()
    }

    /// Returns the amount reserved for one part. A reservation has one part per allotment.
    pub fn amount(&self, part: usize) -> Amount {
        self.hold.as_ref().map_or(0, |hold| hold.amount(part))
    }

    /// Increases each part by the amount in `more`, all or nothing, without waiting.
    pub fn extend(&mut self, more: &[Amount], usage: Usage, cost_nano_usd: Amount) -> Result<(), Refused> {
        let Some(hold) = &mut self.hold else { return Err(DRAINING) };
        let before: Vec<ReservedPart> = hold.reserved_parts().collect();
        hold.extend(more, clock::now())?;
        self.shared.wake_if_urgent();
        self.journal_extension(&before, usage, cost_nano_usd)
    }

    /// Like [`Self::extend`], but waits for a lease if necessary.
    pub fn poll_extend(
        &mut self,
        context: &mut Context<'_>,
        more: &[Amount],
        (usage, cost_nano_usd): (Usage, Amount),
    ) -> Poll<Result<(), Refused>> {
        if self.pending.is_none() {
            match self.extend(more, usage, cost_nano_usd) {
                Err(refused) if refused.reason.needs_lease() => {}
                result @ (Ok(()) | Err(_)) => return Poll::Ready(result),
            }
            let amounts = self.allotments.iter().zip(more);
            let parts: Vec<_> =
                amounts.map(|(allotment, amount)| Part { allotment, amount: *amount }).collect();
            match self.shared.request_quota(&parts, EXTEND_TIMEOUT_MS) {
                Ok((ticket, receiver)) => self.pending = Some(PendingExtension { ticket, receiver }),
                Err(result) => return Poll::Ready(self.absorb(*result, usage, cost_nano_usd)),
            }
        }
        let Some(pending) = &mut self.pending else { return Poll::Pending };
        let receiver = std::task::ready!(Pin::new(&mut pending.receiver).poll(context));
        self.pending = None;
        let result = receiver.unwrap_or(Err(DRAINING));
        Poll::Ready(self.absorb(result, usage, cost_nano_usd))
    }

    /// Whether the pending extension has been granted or refused, and `poll_extend` is about to get the result.
    pub fn is_extension_decided(&self) -> bool {
        self.pending.as_ref().is_some_and(|pending| !self.shared.wallet.is_queued(pending.ticket))
    }

    /// Adds the quota that was granted for an extension to this reservation.
    fn absorb(&mut self, result: ReserveResult, usage: Usage, cost_nano_usd: Amount) -> Result<(), Refused> {
        let more = result?;
        let Some(hold) = &mut self.hold else { return Ok(()) };
        let before: Vec<ReservedPart> = hold.reserved_parts().collect();
        hold.merge(more);
        self.journal_extension(&before, usage, cost_nano_usd)
    }

    fn journal_extension(
        &self,
        before: &[ReservedPart],
        usage: Usage,
        cost_nano_usd: Amount,
    ) -> Result<(), Refused> {
        let Some(hold) = &self.hold else { return Ok(()) };
        let journal = &self.shared.journal;
        let mut file = journal.lock();
        let parts: Vec<JournalPart> = difference(before, hold.reserved_parts())
            .map(|part| to_journal_part(&part, &self.allotments))
            .collect();
        let record = Record::Extended { hold: hold.id(), parts: Cow::Owned(parts), usage, cost_nano_usd };
        // If the append fails, the extension is released with the rest of the reservation and must not be spent.
        journal.append(&mut file, record).map_err(|_already_logged| JOURNAL_FAILED)
    }

    /// Settles the reservation with the `actual` amount of each part, and records `row` under `key`, which must be the
    /// intent's key.
    pub fn settle(mut self, actual: &[Amount], key: Arc<RowKey>, row: Row) {
        self.cancel_extension();
        let Some(hold) = self.hold.take() else { return };
        let allotments = Arc::clone(&self.allotments);
        // Spending frees the unused amount. The lock keeps other requests and batches from using it until the
        // settlement is in the journal. Otherwise a restart could charge that amount twice, beyond the lease.
        let file = self.shared.journal.lock();
        let spending = hold.spend(actual);
        self.shared.settle(file, Unsettled { spending, allotments, key, row });
    }

    /// Settles one part now at a cost of `actual`, so that its rolling bucket refills while the request runs.
    pub fn prepay(&mut self, part: usize, actual: Amount) {
        if let Some(hold) = &mut self.hold {
            hold.prepay(part, actual);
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

impl Drop for Reservation {
    fn drop(&mut self) {
        self.cancel_extension();
        if let Some(hold) = self.hold.take() {
            let journal = &self.shared.journal;
            let released = Record::Released { hold: hold.id() };
            // If the append fails, the only effect is that a restart would count the reservation as spent.
            let _already_logged = journal.append(&mut journal.lock(), released);
            hold.release();
            self.shared.wake_if_urgent();
        }
    }
}

impl Shared {
    /// Writes a settlement to the journal, unlocks the journal, and records the settlement's row.
    pub(super) fn settle(&self, mut file: MutexGuard<'_, JournalFile>, ended: Unsettled) {
        let appended = {
            let parts = ended.spending.parts().map(|part| JournalPart {
                source: funding_source(part.lease, part.part, &ended.allotments),
                spent: JournalSpent { leased: part.paid.leased, overrun: part.paid.overrun },
            });
            let parts: SmallVec<[JournalPart; INLINE_BUDGETS]> = parts.collect();
            let record = Record::Settled {
                hold: ended.spending.id(),
                parts: Cow::Borrowed(&parts),
                key: None, // The intent's key applies.
                row: ended.row,
            };
            self.journal.append(&mut file, record)
        };
        drop(file);
        match appended {
            Ok(()) => {
                ended.spending.record((ended.key, ended.row));
                self.wake_if_urgent();
            }
            Err(_already_logged) => lock(&self.unsettled).push(ended),
        }
    }
}

fn to_journal_part(reserved: &ReservedPart, allotments: &[Arc<Allotment>]) -> JournalPart {
    JournalPart {
        source: funding_source(reserved.lease, reserved.part, allotments),
        spent: JournalSpent { leased: reserved.leased, overrun: reserved.allowance },
    }
}

fn funding_source(lease: Option<LeaseId>, part: usize, allotments: &[Arc<Allotment>]) -> FundingSource {
    lease.map_or_else(|| FundingSource::Bucket(allotments[part].name().clone()), FundingSource::Lease)
}

/// Returns the amounts that were added to a reservation. Existing parts only grow, and new parts are appended.
fn difference(
    before: &[ReservedPart],
    after: impl Iterator<Item = ReservedPart>,
) -> impl Iterator<Item = ReservedPart> {
    let added = after.enumerate().map(|(index, current)| match before.get(index) {
        Some(previous) => ReservedPart {
            leased: current.leased - previous.leased,
            allowance: current.allowance - previous.allowance,
            ..current
        },
        None => current,
    });
    added.filter(|part| part.leased + part.allowance > 0)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::thread;
    use std::time::Duration;

    use tokio::sync::Notify;
    use tollgate_ratelimit::budget::{BucketName, BudgetId, Enforcement, Key};
    use tollgate_ratelimit::journal::Opened;
    use tollgate_ratelimit::unit::Unit;
    use tollgate_ratelimit::wallet::{Settings, Terms, Wallet};
    use tollgate_ratelimit::window::Refill;

    use super::super::WalletCounters;
    use super::super::journal::Journal;
    use super::*;

    #[test]
    fn the_unused_amount_stays_reserved_until_the_settlement_is_in_the_journal() {
        let (folder, opened) = (tempfile::tempdir().unwrap(), Opened::default());
        let shared = Arc::new(Shared {
            wallet: Wallet::new(opened.session, Settings::default()),
            journal: Journal::create(folder.path(), 1, opened).unwrap(),
            waiting: Mutex::default(),
            unsettled: Mutex::default(),
            wake: Notify::new(),
            counters: WalletCounters::default(),
        });
        // A bounded budget can be spent without a cluster.
        let enforcement = Enforcement::Bounded { per_node: 100 };
        let terms = Terms { unit: Unit::TotalTokens, enforcement, limit: 100, refill: Refill::Rarely };
        let bucket = BucketName { budget: BudgetId(1), key: Key::default() };
        let allotments: Arc<[_]> = Arc::from([shared.wallet.allotment(&bucket, &terms).unwrap()]);
        let reserve =
            |amount| shared.wallet.reserve(&[Part { allotment: &allotments[0], amount }], clock::now());
        let key = Arc::new(RowKey { consumer: "c".into(), model: "m".into(), backend: "b".into(), hour: 0 });
        let intent = Intent { key: Arc::clone(&key), usage: Usage::default(), cost_nano_usd: 0, prices: 0 };
        let reservation = Reservation::new(&shared, &allotments, reserve(100).unwrap(), &intent).unwrap();

        let file = shared.journal.lock();
        let settling = thread::spawn(move || reservation.settle(&[40], key, Row::default()));
        thread::sleep(Duration::from_millis(200));
        assert!(reserve(60).is_err(), "a restart would still charge the whole reservation");
        drop(file);
        settling.join().unwrap();
        assert!(reserve(60).is_ok());
    }
}
