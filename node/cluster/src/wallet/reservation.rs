//! The reservation of one request, and its journal records.

use std::borrow::Cow;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use smallvec::SmallVec;
use tokio::sync::oneshot;
use tollgate_ratelimit::journal::{Intent, Part as Noted, Place, Record, Spent as Notes};
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{Allotment, HeldPart, Hold, Part, Refused, Spending, Ticket, Why};
use tollgate_ratelimit::{Row, RowKey, Usage};

use super::{FEW, Shared, clock};

/// Maximum time that a streaming request waits for more quota. After that, its response is truncated.
const PATIENCE_MS: u64 = 250;

/// The quota reserved for one request. It ends exactly once: settled, released, or forfeited if the process dies.
/// Dropping it releases it.
#[derive(Debug)]
pub struct Reservation {
    shared: Arc<Shared>,
    allotments: Arc<[Arc<Allotment>]>,
    hold: Option<Hold>,
    more: Option<More>,
}

/// A pending request to extend the reservation.
#[derive(Debug)]
struct More {
    ticket: Ticket,
    answer: oneshot::Receiver<Result<Hold, Refused>>,
}

/// A settlement that is not in the journal yet. It is queued while the disk fails.
#[derive(Debug)]
pub(super) struct Unsettled {
    spending: Spending,
    allotments: Arc<[Arc<Allotment>]>,
    key: Arc<RowKey>,
    row: Row,
}

impl Reservation {
    /// Writes the reservation to the journal, which must happen before any of it is spent.
    pub(super) fn new(
        shared: &Arc<Shared>,
        allotments: &Arc<[Arc<Allotment>]>,
        hold: Hold,
        intent: &Intent,
    ) -> Result<Self, Refused> {
        let noted = {
            let mut file = shared.journal.lock();
            let parts: Vec<Noted> = hold.held().map(|one| noted(&one, allotments)).collect();
            let (parts, intent) = (Cow::Owned(parts), Cow::Borrowed(intent));
            shared.journal.append(&mut file, Record::Reserved { hold: hold.number(), parts, intent })
        };
        match noted {
            Ok(()) => Ok(Self {
                shared: Arc::clone(shared),
                allotments: Arc::clone(allotments),
                hold: Some(hold),
                more: None,
            }),
            Err(_told_already) => Err(Refused { part: 0, why: Why::Unreachable }),
        }
    }

    /// Returns the current time on the monotonic clock that reservations use.
    pub fn now(&self) -> NodeTime {
        clock::now()
    }

    /// Returns the amount reserved for one part.
    pub fn amount(&self, part: usize) -> Amount {
        self.hold.as_ref().map_or(0, |hold| hold.amount(part))
    }

    /// Increases each part by the amount in `more`, all or nothing, without waiting.
    pub fn extend(&mut self, more: &[Amount], usage: Usage, cost_nano_usd: Amount) -> Result<(), Refused> {
        let Some(hold) = &mut self.hold else { return Err(Refused { part: 0, why: Why::Draining }) };
        let before: Vec<HeldPart> = hold.held().collect();
        hold.extend(more, clock::now())?;
        self.shared.wake_if_urgent();
        self.note_more(&before, usage, cost_nano_usd)
    }

    /// Like [`Self::extend`], but waits for a lease if necessary.
    pub fn poll_extend(
        &mut self,
        context: &mut Context<'_>,
        more: &[Amount],
        (usage, cost_nano_usd): (Usage, Amount),
    ) -> Poll<Result<(), Refused>> {
        if self.more.is_none() {
            match self.extend(more, usage, cost_nano_usd) {
                Err(refused) if refused.why.is_dry() => {}
                known @ (Ok(()) | Err(_)) => return Poll::Ready(known),
            }
            let parts: Vec<Part<'_>> = self
                .allotments
                .iter()
                .zip(more)
                .map(|(allotment, amount)| Part { allotment, amount: *amount })
                .collect();
            match self.shared.ask(&parts, PATIENCE_MS) {
                Ok((ticket, answer)) => self.more = Some(More { ticket, answer }),
                Err(known) => return Poll::Ready(self.absorb(*known, usage, cost_nano_usd)),
            }
        }
        let Some(asked) = &mut self.more else { return Poll::Pending };
        let answer = std::task::ready!(Pin::new(&mut asked.answer).poll(context));
        self.more = None;
        let result = answer.unwrap_or(Err(Refused { part: 0, why: Why::Draining }));
        Poll::Ready(self.absorb(result, usage, cost_nano_usd))
    }

    fn absorb(
        &mut self,
        result: Result<Hold, Refused>,
        usage: Usage,
        cost_nano_usd: Amount,
    ) -> Result<(), Refused> {
        let more = result?;
        let Some(hold) = &mut self.hold else { return Ok(()) };
        let before: Vec<HeldPart> = hold.held().collect();
        hold.absorb(more);
        self.note_more(&before, usage, cost_nano_usd)
    }

    fn note_more(&self, before: &[HeldPart], usage: Usage, cost_nano_usd: Amount) -> Result<(), Refused> {
        let Some(hold) = &self.hold else { return Ok(()) };
        let journal = &self.shared.journal;
        let mut file = journal.lock();
        let parts: Vec<Noted> =
            difference(before, hold.held()).map(|one| noted(&one, &self.allotments)).collect();
        let record = Record::Extended { hold: hold.number(), parts: Cow::Owned(parts), usage, cost_nano_usd };
        // If the append fails, the extension is released with the rest of the reservation and must not be spent.
        journal.append(&mut file, record).map_err(|_told_already| Refused { part: 0, why: Why::Unreachable })
    }

    /// Settles the reservation with the `actual` amount of each part, and records `row` under `key`, which must be the
    /// intent's key.
    pub fn settle(mut self, actual: &[Amount], key: Arc<RowKey>, row: Row) {
        self.stop_asking();
        let Some(hold) = self.hold.take() else { return };
        let spending = hold.spend(actual);
        let allotments = Arc::clone(&self.allotments);
        self.shared.settle(Unsettled { spending, allotments, key, row });
    }

    /// Releases the reservation of a request that never reached a provider.
    pub fn release(self) {
        drop(self);
    }

    /// Cancels a pending extension.
    pub fn stop_asking(&mut self) {
        if let Some(More { ticket, .. }) = self.more.take() {
            self.shared.forget(ticket);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.stop_asking();
        if let Some(hold) = self.hold.take() {
            let journal = &self.shared.journal;
            let released = Record::Released { hold: hold.number() };
            // If the append fails, the only effect is that a restart would count the reservation as spent.
            let _told_already = journal.append(&mut journal.lock(), released);
            hold.release();
            self.shared.wake_if_urgent();
        }
    }
}

impl Shared {
    pub(super) fn settle(&self, ended: Unsettled) {
        let noted = {
            let mut file = self.journal.lock();
            let parts = ended.spending.parts().map(|one| Noted {
                place: place(one.lease, one.part, &ended.allotments),
                spent: Notes { leased: one.paid.leased, overrun: one.paid.overrun },
            });
            let parts: SmallVec<[Noted; FEW]> = parts.collect();
            let record = Record::Settled {
                hold: ended.spending.number(),
                parts: Cow::Borrowed(&parts),
                key: None, // The intent's key applies.
                row: ended.row,
            };
            self.journal.append(&mut file, record)
        };
        match noted {
            Ok(()) => {
                ended.spending.book((ended.key, ended.row));
                self.wake_if_urgent();
            }
            Err(_told_already) => self.unsettled().push(ended),
        }
    }
}

fn noted(held: &HeldPart, allotments: &[Arc<Allotment>]) -> Noted {
    Noted {
        place: place(held.lease, held.part, allotments),
        spent: Notes { leased: held.leased, overrun: held.lent },
    }
}

fn place(
    lease: Option<tollgate_ratelimit::ledger::command::LeaseId>,
    part: usize,
    allotments: &[Arc<Allotment>],
) -> Place {
    lease.map_or_else(|| Place::Bucket(allotments[part].name().clone()), Place::Lease)
}

/// Returns the amounts that were added to a reservation. Existing parts only grow, and new parts are appended.
fn difference(before: &[HeldPart], after: impl Iterator<Item = HeldPart>) -> impl Iterator<Item = HeldPart> {
    let added = after.enumerate().map(|(at, now)| match before.get(at) {
        Some(was) => HeldPart { leased: now.leased - was.leased, lent: now.lent - was.lent, ..now },
        None => now,
    });
    added.filter(|one| one.leased + one.lent > 0)
}
