//! Applies a group's report and serves its requests. An amount that a group is waiting for is sent as soon as it is
//! available, without another request.

use serde::{Deserialize, Serialize};

use super::Phase;
use crate::ledger::Ledger;
use crate::ledger::command::{NodeId, SessionId};
use crate::ledger::grant::RECALL_AGAIN_MS;
use crate::ledger::lease::Recall;
use crate::ledger::outcome::{Nudge, Rejected};
use crate::ledger::regions::messages::{News, Outlook, Report, Told, Urgency, Wish};
use crate::ledger::session::Standing;
use crate::unit::{Amount, MOST_AMOUNT};

/// A region that is using a bucket spends about 1/25 of it before a recall arrives.
const SCRAP_PART: u64 = 25;

/// State of a group's lease in addition to its totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::ledger::regions) struct Lent {
    /// The amount that the group has not leased to a node.
    idle: Amount,
    is_in_use: bool,
    /// The shortfall of the group's waiting requests: the smallest one, and the total.
    waits: Option<(Amount, Amount)>,
    /// The part of the overrun that the group knows to be covered.
    covered: Amount,
}

impl Ledger {
    pub(in crate::ledger::regions) fn take_report(
        &mut self,
        id: SessionId,
        voters: &[NodeId],
        report: &Report,
        nudges: &mut Vec<Nudge>,
    ) -> Result<(), Rejected> {
        let (group, now, was_silent) = (self.live_group(id)?, self.now, !self.speaks(id));
        if report.sequence <= group.reports {
            return Ok(());
        }
        if report.sequence != group.reports + 1 || !(group.confirmed..=group.told()).contains(&report.heard) {
            return self.give_up_group(id); // The global log lost entries that the group relied on.
        }
        let session = self.sessions.get_mut(&id).ok_or(Rejected::UnknownSession)?;
        session.standing = Standing::Speaks;
        let confirmed_at = std::mem::replace(&mut session.heard_at, now);
        let group = self.group(id);
        group.notices.drain(..usize::try_from(report.heard - group.confirmed).unwrap_or(0));
        (group.reports, group.confirmed, group.confirmed_at) = (report.sequence, report.heard, confirmed_at);
        group.voters = voters.to_vec();
        if group.phase == Phase::Forming && report.heard > 0 {
            group.phase = Phase::Open;
        }
        group.tell(Told::Taken { at: now });
        for (key, row) in &report.rows {
            self.book(key, row);
        }
        for news in &report.news {
            self.take_news(id, news, nudges);
        }
        if report.is_last {
            self.remove_group(id);
            return Ok(());
        }
        if report.is_whole {
            self.withhold_less(id);
        }
        if was_silent {
            // The group missed any limits that were lowered while it was unresponsive.
            for slot in self.buckets.iter().map(|(slot, _)| slot).collect::<Vec<_>>() {
                self.recall_owed(slot);
            }
        }
        self.renew(id);
        Ok(())
    }

    fn take_news(&mut self, id: SessionId, news: &News, nudges: &mut Vec<Nudge>) {
        let Some(lease) = self.claimed(id, news) else { return };
        let slot = self.leases[lease].bucket;
        self.absorb_news(lease, news);
        let lent = self.group(id).leases.entry(lease).or_default();
        (lent.idle, lent.is_in_use) = (news.idle, news.is_in_use);
        let free = self.lendable(lease);
        match news.wish {
            Wish::Close => self.end_lease(lease),
            Wish::TopUp(amount) if amount <= free => self.lend(lease, amount),
            Wish::More { want, need, least } => {
                let unlent = free.saturating_add(Amount::try_from(self.left_in_groups(slot)).unwrap_or(0));
                let even = unlent / u64::from(self.buckets[slot].leases);
                let share = even.saturating_sub(news.idle);
                let granted = if free < least { 0 } else { want.min(share).max(need).min(free) };
                let waits = (granted < least).then_some((least, need));
                self.group(id).leases.entry(lease).or_default().waits = waits;
                self.lend(lease, granted);
                if granted < need {
                    self.recall(slot, Some(id), nudges);
                } else if free - granted < want
                    && (news.idle.saturating_add(granted) < even - even / 3 || self.has_unused(slot))
                {
                    self.recall_groups(slot, Some(id), Urgency::Wanted { even });
                }
            }
            Wish::Nothing | Wish::TopUp(_) => {
                if self.groups()[&id].leases[&lease].covered < self.leases[lease].covered {
                    self.lend(lease, 0);
                }
            }
        }
        self.recall_owed(slot);
        self.tell_denied(slot, nudges);
    }

    /// The lease that a delta refers to. A claim ignores the bucket limit, because the advance may already be spent.
    fn claimed(&mut self, id: SessionId, news: &News) -> Option<u32> {
        let open = self.find(&news.bucket, news.window.start);
        let known = open.and_then(|slot| self.lease_of(id, slot));
        if known.is_some() || news.claim.is_none() {
            return known;
        }
        let span = self.numbered(news.bucket.budget)?.window.span_at(news.window.start);
        let window = span.filter(|span| span.start == news.window.start).unwrap_or(news.window);
        let slot = open.or_else(|| self.open_bucket(&news.bucket, window))?;
        self.group(id).recalled.remove(&slot);
        self.lease_in(slot, id).ok()
    }

    fn absorb_news(&mut self, lease: u32, news: &News) {
        let slot = self.leases[lease].bucket;
        self.mint(slot);
        let bucket = &mut self.buckets[slot];
        if let Some(minted) = &mut bucket.minted {
            minted.total = minted.total.saturating_add(news.refilled);
        }
        let taken = bucket.grantable(i128::from(news.claim.unwrap_or(0)) + i128::from(news.refilled));
        self.hand_out(lease, taken.min(MOST_AMOUNT.saturating_sub(self.leases[lease].granted)));
        let settled = news.settled.min(self.leases[lease].outstanding());
        self.spend(lease, settled);
        if news.forfeited > 0 {
            *self.forfeited.entry(slot).or_default() += news.forfeited.min(settled);
        }
        self.give_back(lease, news.returned.min(self.leases[lease].outstanding()));
        if news.overrun > 0 {
            self.overrun(lease, news.overrun);
        }
        self.cover(lease);
        if self.free(slot) < 0 {
            // Possible after a recovery that lost log entries. The snapshot must still pass the invariant checks.
            self.budgets.entry(news.bucket.budget).and_modify(|entry| entry.overran = true);
        }
        if let Recall::Asked(at) = self.leases[lease].recall
            && (news.returned > 0 || news.idle == 0)
        {
            self.leases[lease].recall = Recall::Answered(at);
        }
    }

    fn lendable(&self, lease: u32) -> Amount {
        let lease = &self.leases[lease];
        let bucket = &self.buckets[lease.bucket];
        if bucket.window.end <= self.now
            || self.budgets[&bucket.budget].deleted
            || !self.speaks(lease.session)
        {
            return 0;
        }
        self.grantable(lease.bucket, lease.session).min(MOST_AMOUNT.saturating_sub(lease.granted))
    }

    fn lend(&mut self, lease: u32, granted: Amount) {
        self.hand_out(lease, granted);
        let (outlook, held) = (self.outlook(lease), &self.leases[lease]);
        let (id, all_covered, bucket) = (held.session, held.covered, &self.buckets[held.bucket]);
        let (bucket, window) = (bucket.name(), bucket.window);
        let group = self.group(id);
        let lent = group.leases.entry(lease).or_default();
        lent.idle = lent.idle.saturating_add(granted);
        let covered = all_covered - std::mem::replace(&mut lent.covered, all_covered);
        group.tell(Told::Lent { bucket, window, granted, covered, outlook });
    }

    fn outlook(&self, asking: u32) -> Outlook {
        let (slot, id) = (self.leases[asking].bucket, self.leases[asking].session);
        let (bucket, withheld) = (&self.buckets[slot], self.withheld(slot, id));
        let most = bucket.most(&self.budgets[&bucket.budget].budget);
        let mut soon = self.free_for(slot, id) + withheld.advanced;
        let (mut at_best, mut silent) =
            (self.free(slot) - withheld.silent - withheld.barred, withheld.silent);
        for (place, lease) in self.chain(bucket).filter(|(place, _)| *place != asking) {
            if !self.speaks(lease.session) {
                silent += i128::from(lease.outstanding());
                continue;
            }
            at_best += i128::from(lease.outstanding());
            soon += i128::from(match self.lent(place) {
                Some(lent) if lent.is_in_use => lent.idle.saturating_sub(most / SCRAP_PART) / 2,
                Some(_) | None if lease.recall == Recall::No => lease.outstanding(),
                Some(_) | None => 0,
            });
        }
        let [soon, at_best, silent] =
            [soon.min(at_best), at_best, silent].map(|one| Amount::try_from(one).unwrap_or(0));
        Outlook { soon, at_best, silent, returned: self.leases[asking].returned, most }
    }

    /// Whether any group holds a part of the bucket that its nodes are not using.
    fn has_unused(&self, slot: u32) -> bool {
        let mut lent = self.leases_of_groups(slot).into_iter().filter_map(|lease| self.lent(lease));
        self.unclaimed(slot).next().is_some() || lent.any(|lent| !lent.is_in_use && lent.idle > 0)
    }

    /// `None` if the lease belongs to a node.
    fn lent(&self, lease: u32) -> Option<&Lent> {
        self.groups().get(&self.leases[lease].session)?.leases.get(&lease)
    }

    /// What remains of a bucket beyond its free amount: the groups' idle balances, minus the advances of unresponsive
    /// groups.
    pub(in crate::ledger) fn left_in_groups(&self, slot: u32) -> i128 {
        let idle = self
            .leases_of_groups(slot)
            .into_iter()
            .filter_map(|lease| Some(self.lent(lease)?.idle.min(self.leases[lease].outstanding())));
        let silent = self.unclaimed(slot).filter(|(group, _)| !self.speaks(*group));
        idle.map(i128::from).sum::<i128>() - silent.map(|(_, amount)| i128::from(amount)).sum::<i128>()
    }

    /// The leases that active groups hold on a bucket.
    fn leases_of_groups(&self, slot: u32) -> Vec<u32> {
        self.groups()
            .keys()
            .filter(|id| self.speaks(**id))
            .filter_map(|id| self.lease_of(*id, slot))
            .collect()
    }

    /// Grants groups what their requests are waiting for, if it is now available.
    pub(in crate::ledger) fn serve_groups(&mut self, slot: u32) {
        for lease in self.leases_of_groups(slot) {
            let (free, id) = (self.lendable(lease), self.leases[lease].session);
            let waits = &mut self.group(id).leases.entry(lease).or_default().waits;
            if let Some((_, need)) = waits.take_if(|(least, _)| *least <= free) {
                self.lend(lease, need.min(free));
            }
        }
    }

    /// Sends groups the bucket's new availability after an adjustment.
    pub(in crate::ledger) fn tell_outlooks(&mut self, slot: u32) {
        self.leases_of_groups(slot).into_iter().for_each(|lease| self.lend(lease, 0));
    }

    /// Recalls from groups if leases and advances together exceed the bucket's balance.
    pub(in crate::ledger) fn recall_owed(&mut self, slot: u32) {
        let advanced = || self.unclaimed(slot).map(|(_, amount)| i128::from(amount)).sum();
        if self.buckets.get(slot).is_some() && self.free(slot) < advanced() {
            self.recall_groups(slot, None, Urgency::Owed);
        }
    }

    pub(in crate::ledger) fn recall_groups(&mut self, slot: u32, but: Option<SessionId>, urgency: Urgency) {
        let now = self.now;
        if self.buckets[slot].window.end <= now {
            return;
        }
        for (id, _) in self.unclaimed(slot).collect::<Vec<_>>() {
            if self.speaks(id) && self.group(id).recalled.insert(slot) {
                self.tell_recall(id, slot, urgency);
            }
        }
        for place in self.leases_of_groups(slot) {
            let lease = &mut self.leases[place];
            let is_due = match lease.recall {
                Recall::No => true,
                Recall::Asked(at) | Recall::Answered(at) => now.since(at) >= RECALL_AGAIN_MS,
            };
            let id = lease.session;
            if (is_due || urgency == Urgency::Owed) && lease.outstanding() > 0 && Some(id) != but {
                if !matches!(urgency, Urgency::Wanted { .. }) {
                    lease.recall = Recall::Asked(now);
                }
                self.tell_recall(id, slot, urgency);
            }
        }
    }

    pub(super) fn tell_recall(&mut self, id: SessionId, slot: u32, urgency: Urgency) {
        let reserved = self.reserve_left(slot, &self.groups()[&id].region);
        let keep = if urgency == Urgency::Owed { 0 } else { reserved };
        let (bucket, window) = (self.buckets[slot].name(), self.buckets[slot].window);
        self.group(id).tell(Told::Recall { bucket, window, urgency, keep });
    }
}
