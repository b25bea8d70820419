//! Drafts a group's next report: bucket deltas, requests and rows. The report becomes part of the group's state before
//! it is sent, so a new leader sends the same one.

use std::mem::{replace, take};

use super::hear::IN_USE_MS;
use crate::ledger::Ledger;
use crate::ledger::limits::{MOST_BATCH_ROWS, MOST_ITEMS};
use crate::ledger::regions::messages::{News, Report, Wish};
use crate::ledger::rows::{Row, RowKey};
use crate::unit::Amount;

/// Max total length of the names in one report's rows.
const MOST_ROW_BYTES: usize = 4 << 20;
/// A bucket is restocked if nodes requested from it within this time.
const WANTED_MS: u64 = 1_000;
/// Initial backoff between top-up requests. It doubles each time.
pub(super) const TOP_UP_MS: u64 = 10_000;

impl Ledger {
    pub(super) fn draft_report(&mut self) {
        let mut news = Vec::new();
        while news.len() < MOST_ITEMS {
            let borrower = self.borrowing();
            let Some(slot) = borrower.urgent.pop_first().or_else(|| borrower.news.pop_first()) else { break };
            borrower.news.remove(&slot);
            news.push(self.news(slot));
        }
        let (rows, now) = (self.untold_rows(), self.now);
        let is_empty = self.buckets.len() == 0 && self.sessions().next().is_none();
        let borrower = self.borrowing();
        borrower.drafted_at = now;
        borrower.report = Some(Report {
            sequence: borrower.taken + 1,
            heard: borrower.heard,
            news,
            rows,
            is_whole: borrower.urgent.is_empty() && borrower.news.is_empty(),
            is_last: borrower.is_closing && is_empty && borrower.rows.is_empty(),
        });
    }

    fn untold_rows(&mut self) -> Vec<(RowKey, Row)> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() < MOST_BATCH_ROWS
            && bytes < MOST_ROW_BYTES
            && let Some((key, row)) = self.borrowing().rows.pop_first()
        {
            bytes += key.consumer.len() + key.model.len() + key.backend.len();
            rows.push((key, row));
        }
        rows
    }

    fn news(&mut self, slot: u32) -> News {
        let (wish, idle, sequence) = (self.wish(slot), self.unlent(slot), self.borrowing().taken + 1);
        let lacking = Amount::try_from(-self.free(slot)).unwrap_or(0);
        let forfeited = self.forfeited.get(&slot).copied().unwrap_or(0);
        let bucket = &self.buckets[slot];
        let (bucket, window, spent) = (bucket.name(), bucket.window, bucket.spent);
        let (now, own) = (self.now, self.borrowed(slot));
        let spent = spent - replace(&mut own.spent, spent);
        let overrun = lacking.saturating_sub(own.owed).min(spent);
        own.owed += overrun;
        let news = News {
            bucket,
            window,
            claim: own.claimed_in.is_none().then_some(own.advance),
            refilled: take(&mut own.refilled),
            settled: spent - overrun,
            forfeited: forfeited - replace(&mut own.forfeited, forfeited),
            overrun,
            returned: take(&mut own.returned),
            idle,
            is_in_use: now.since(own.used_at) < IN_USE_MS,
            wish,
        };
        own.claimed_in.get_or_insert(sequence);
        if wish == Wish::Close {
            self.borrowing().buckets.remove(&slot);
            self.close(slot);
        }
        news
    }

    fn wish(&mut self, slot: u32) -> Wish {
        let (refused, free) = (self.borrowed(slot).refused.take(), self.free(slot));
        let bucket = &self.buckets[slot];
        let is_over = bucket.window.end <= self.now || self.budgets[&bucket.budget].deleted;
        match (bucket.leases, is_over) {
            (0, true) => return Wish::Close,
            (0, false) => return self.idle_wish(slot),
            (_, true) => return Wish::Nothing,
            (_, false) => {}
        }
        let lacking = |need: Amount| Amount::try_from(i128::from(need) - free).unwrap_or(0);
        let denied = self.chain(bucket).map(|(_, lease)| lease.denied_need).fold(0, Amount::saturating_add);
        let (least, need) = refused.map_or((0, 0), |least| (lacking(least.min(denied)), lacking(denied)));
        match self.want(slot) {
            0 if need == 0 => Wish::Nothing,
            want => Wish::More { want, need, least },
        }
    }

    /// An unleased bucket is closed once it holds a full advance. Otherwise another check is scheduled.
    fn idle_wish(&mut self, slot: u32) -> Wish {
        let (now, unlent) = (self.now, self.unlent(slot));
        let (budget, end) = (self.buckets[slot].budget, self.buckets[slot].window.end);
        let missing = self.borrowing().advance(budget).amount.saturating_sub(unlent);
        let own = self.borrowed(slot);
        // Not before its claim is confirmed, because a larger advance may be in transit.
        if missing == 0 && own.claimed_in.is_some() {
            return Wish::Close;
        }
        let is_due = missing > 0 && own.quiet_until <= now;
        if is_due {
            own.pause_ms = own.pause_ms.saturating_mul(2).max(TOP_UP_MS);
            own.quiet_until = now.plus(own.pause_ms);
        }
        let again = if missing == 0 { now } else { own.quiet_until };
        self.look_again(slot, again.min(end));
        if is_due { Wish::TopUp(missing) } else { Wish::Nothing }
    }

    /// The amount that restocks an active bucket to a full advance, once a quarter of the advance is lent.
    pub(super) fn want(&mut self, slot: u32) -> Amount {
        let (now, unlent, budget) = (self.now, self.unlent(slot), self.buckets[slot].budget);
        let level = self.borrowing().advance(budget).amount;
        let is_wanted = now.since(self.borrowed(slot).used_at) < WANTED_MS && unlent < level - level / 4;
        if is_wanted { level - unlent } else { 0 }
    }
}
