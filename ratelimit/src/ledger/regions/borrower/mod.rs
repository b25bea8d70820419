//! A group's side. It is the same ledger with the same sessions and leases; but a bucket has what the world has lent, not its
//! budget's limit. `hear` applies notices, `report` drafts reports, and `refuse` says why a node gets nothing.

mod hear;
mod refuse;
mod report;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::messages::{Advance, Outlook, Report, Urgency};
use super::{ALONE_AFTER_MS, SKEW_MS};
use crate::budget::BudgetId;
use crate::ledger::Ledger;
use crate::ledger::bucket::Minted;
use crate::ledger::rows::{Row, RowKey};
use crate::time::Timestamp;
use crate::unit::Amount;
use crate::window::{Window, rolling};

/// News that nobody waits for are reported so often, and nothing at all so often.
const REPORT_MS: u64 = 250;
const HEARTBEAT_MS: u64 = 1_000;
/// A world that has not answered for so long is not waited for.
const CUT_OFF_MS: u64 = 4_000;

/// A group's dealings with the world.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Borrower {
    /// How many notices were applied.
    pub heard: u64,
    /// The report that the world has not confirmed.
    pub report: Option<Report>,
    /// How many it has confirmed, and when the last one was, by this ledger's clock.
    taken: u64,
    taken_at: Timestamp,
    drafted_at: Timestamp,
    until: Timestamp,
    advances: BTreeMap<BudgetId, Advance>,
    is_closing: bool,
    /// The world had more notices. No report is drafted between the recalls that make room for an advance and the advance itself.
    is_behind: bool,
    /// One for each open bucket.
    buckets: BTreeMap<u32, Borrowed>,
    /// Buckets with news that somebody waits for, and with others.
    urgent: BTreeSet<u32>,
    news: BTreeSet<u32>,
    /// Not reported yet.
    rows: BTreeMap<RowKey, Row>,
}

/// The group's lease of one bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Borrowed {
    /// The advance that it began with, and the report that says so.
    advance: Amount,
    claimed_in: Option<u64>,
    /// Since the last report.
    refilled: Amount,
    returned: Amount,
    /// Since its claim.
    returned_ever: Amount,
    /// As far as they were reported.
    spent: Amount,
    forfeited: Amount,
    /// Reported as overrun, and not covered.
    owed: Amount,
    /// What the world said last, and when.
    outlook: Option<(Timestamp, Outlook)>,
    /// The least that a node was refused since the last report.
    refused: Option<Amount>,
    /// When a node last asked for some.
    used_at: Timestamp,
    /// No top-up is asked for before, and how long the last pause between two was.
    quiet_until: Timestamp,
    pause_ms: u64,
    recalled: Option<Recalled>,
}

/// For a while, what nodes give back goes on to the world.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Recalled {
    until: Timestamp,
    urgency: Urgency,
    keep: Amount,
}

impl Borrower {
    /// Whether hearing that there is nothing new would lead to a report.
    pub fn is_due(&self, now: Timestamp) -> bool {
        let pause_ms = if self.news.is_empty() && self.rows.is_empty() { HEARTBEAT_MS } else { REPORT_MS };
        self.report.is_none()
            && !self.is_behind
            && (!self.urgent.is_empty() || now.since(self.drafted_at) >= pause_ms)
    }

    /// Whether the world has not answered for some seconds.
    pub const fn is_cut_off(&self, now: Timestamp) -> bool {
        self.report.is_some() && now.since(self.drafted_at) >= CUT_OFF_MS
    }

    /// Whether the mandate is over. Nodes' leases must not be renewed then.
    pub fn has_lapsed(&self, now: Timestamp) -> bool {
        self.until <= now.plus(SKEW_MS)
    }

    /// Rows that the world has not confirmed.
    pub fn untold_rows(&self) -> usize {
        self.rows.len() + self.report.as_ref().map_or(0, |report| report.rows.len())
    }

    /// Whether it has made its last report.
    pub(in crate::ledger) fn has_closed(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.is_last)
    }

    fn advance(&self, budget: BudgetId) -> Advance {
        self.advances.get(&budget).copied().unwrap_or_default()
    }
}

impl Ledger {
    /// Whether this is a group's ledger that has not heard of that budget yet.
    pub fn awaits(&self, budget: BudgetId) -> bool {
        self.borrower().is_some() && budget.0 > self.next_budget
    }

    /// A new bucket has the advance.
    pub(in crate::ledger) fn take_advance(&mut self, slot: u32) {
        let Some(borrower) = &mut self.regions.borrower else { return };
        let bucket = &mut self.buckets[slot];
        let advance =
            if bucket.window.start < borrower.until { borrower.advance(bucket.budget).amount } else { 0 };
        let state = rolling::Minted { upto: self.now, remainder: 0 };
        bucket.minted = Some(Box::new(Minted { total: advance, state }));
        borrower.buckets.insert(slot, Borrowed { advance, ..Borrowed::default() });
        borrower.news.insert(slot);
    }

    /// Keeps a row for the next report.
    pub(in crate::ledger) fn pass_row_on(&mut self, key: &RowKey, row: &Row) {
        self.borrowing().rows.entry(key.clone()).or_default().merge(row);
    }

    /// While it is alone, a group makes good what it has spent of a rolling bucket and could not report. The world still counts
    /// that as leased, so the two together never have more than the burst.
    pub(in crate::ledger) fn refill(&mut self, slot: u32) {
        let (Some(borrower), bucket) = (&mut self.regions.borrower, &mut self.buckets[slot]) else { return };
        let Window::Rolling(rolling) = &self.budgets[&bucket.budget].budget.window else { return };
        let (from, rate) = (borrower.taken_at.plus(ALONE_AFTER_MS), borrower.advance(bucket.budget).rate);
        if from < self.now
            && !borrower.has_lapsed(self.now)
            && let (Some(minted), Some(own)) = (&mut bucket.minted, borrower.buckets.get_mut(&slot))
        {
            minted.state.upto = minted.state.upto.max(from);
            let fresh =
                rolling.mint(rate, &mut minted.state, self.now, bucket.spent - own.spent - own.refilled);
            minted.total += fresh;
            own.refilled += fresh;
        }
    }

    /// Something has happened in a bucket.
    pub(in crate::ledger) fn note_news(&mut self, slot: u32) {
        let now = self.now;
        if let Some(Recalled { keep, .. }) = self.borrowed(slot).recalled.filter(|one| now < one.until) {
            self.give_up(slot, self.unlent(slot), keep);
        }
        if self.want(slot) > 0 && self.outlook_now(slot).is_none_or(|outlook| outlook.soon > 0) {
            self.borrowing().urgent.insert(slot);
        }
        self.borrowing().news.insert(slot);
    }

    /// Takes up to so much out of nodes' reach, to be reported as returned. The region keeps `keep`, leases included.
    fn give_up(&mut self, slot: u32, most: Amount, keep: Amount) {
        let amount = most.min((self.unlent(slot) + self.buckets[slot].outstanding).saturating_sub(keep));
        let Some(minted) = self.buckets[slot].minted.as_mut().filter(|_| amount > 0) else { return };
        minted.total -= amount;
        let own = self.borrowed(slot);
        own.returned += amount;
        own.returned_ever = own.returned_ever.saturating_add(amount);
        self.borrowing().urgent.insert(slot);
    }

    fn unlent(&self, slot: u32) -> Amount {
        Amount::try_from(self.free(slot)).unwrap_or(0)
    }

    fn borrowing(&mut self) -> &mut Borrower {
        self.regions.borrower.get_or_insert_default()
    }

    fn borrowed(&mut self, slot: u32) -> &mut Borrowed {
        self.borrowing().buckets.entry(slot).or_default()
    }
}
