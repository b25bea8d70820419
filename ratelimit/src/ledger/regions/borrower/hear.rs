//! Applies the global ledger's notices to a regional ledger, once each and in order.

use std::collections::BTreeSet;

use super::Recalled;
use super::report::TOP_UP_MS;
use crate::budget::{Budget, BudgetId};
use crate::ledger::outcome::{Nudge, Rejected};
use crate::ledger::regions::messages::{Advance, Notice, Notices, Outlook, Told, Urgency};
use crate::ledger::{Entry, Ledger};
use crate::unit::Amount;

/// A bucket that nodes requested within this time is in use, and a recall takes only part of it.
pub(super) const IN_USE_MS: u64 = 3_000;
/// Time allowed for nodes to reply to a recall.
const RECALL_MS: u64 = 1_000;

impl Ledger {
    pub(in crate::ledger::regions) fn hear(
        &mut self,
        run: &Notices,
        nudges: &mut Vec<Nudge>,
    ) -> Result<(), Rejected> {
        if self.borrower().is_none() && (self.next_budget > 0 || self.next_session > 0) {
            return Err(Rejected::invalid("command", "a command for the global ledger"));
        }
        if run.after != self.borrowing().heard {
            return Ok(()); // Another leader already applied these notices.
        }
        let mut changed = BTreeSet::new();
        for Notice(told) in &run.notices {
            self.borrowing().heard += 1;
            self.borrowing().is_behind = !run.is_all;
            match told {
                Told::Taken { at } => {
                    self.now = self.now.max(*at);
                    let (now, borrower) = (self.now, self.borrowing());
                    (borrower.report, borrower.taken, borrower.taken_at) = (None, borrower.taken + 1, now);
                }
                Told::Terms { id, budget, advance } => {
                    self.take_terms(*id, budget.as_deref(), *advance);
                    changed.extend(self.budgets.get(id).filter(|entry| entry.open_buckets > 0).map(|_| *id));
                }
                Told::Mandate { until } => self.borrowing().until = *until,
                Told::Lent { bucket, window, granted, covered, outlook } => {
                    if let Some(slot) = self.find(bucket, window.start) {
                        self.take_lent(slot, (*granted, *covered), *outlook, nudges);
                    }
                }
                Told::Recall { bucket, window, urgency, keep } => {
                    if let Some(slot) =
                        self.find(bucket, window.start).or_else(|| self.open_bucket(bucket, *window))
                    {
                        self.take_recall(slot, *urgency, *keep, nudges);
                    }
                }
                Told::Close => self.borrowing().is_closing = true,
            }
        }
        if !changed.is_empty() {
            let open = self.buckets.iter().filter(|(_, bucket)| changed.contains(&bucket.budget));
            for slot in open.map(|(slot, _)| slot).collect::<Vec<_>>() {
                self.borrowed(slot).outlook = None;
                self.find_end(slot);
                self.close_if_over(slot);
                self.tell_all_denied(slot, nudges);
            }
        }
        let now = self.now;
        if self.borrowing().is_due(now) {
            self.draft_report();
        }
        Ok(())
    }

    fn take_terms(&mut self, id: BudgetId, budget: Option<&Budget>, advance: Advance) {
        self.next_budget = self.next_budget.max(id.0);
        if let Some(budget) = budget {
            self.budgets.entry(id).or_insert_with(|| Entry::new(budget.clone())).budget = budget.clone();
            self.borrowing().advances.insert(id, advance);
        } else {
            self.budgets.entry(id).and_modify(|entry| entry.deleted = true);
            self.budgets.retain(|_, entry| !entry.deleted || entry.open_buckets > 0);
            self.borrowing().advances.remove(&id);
        }
    }

    fn take_lent(
        &mut self,
        slot: u32,
        (granted, covered): (Amount, Amount),
        outlook: Outlook,
        nudges: &mut Vec<Nudge>,
    ) {
        let (now, taken, before) = (self.now, self.borrowing().taken, self.outlook_now(slot));
        let own = self.borrowed(slot);
        if own.claimed_in.is_none_or(|report| report > taken) {
            return; // The grant was for an earlier, closed lease and is returned with it.
        }
        own.owed = own.owed.saturating_sub(covered);
        own.outlook = Some((now, outlook));
        if granted > 0 {
            own.recalled = None;
        }
        if let Some(minted) = &mut self.buckets[slot].minted {
            minted.total = minted.total.saturating_add(granted).saturating_add(covered);
        }
        if before.is_some_and(|before| before.most < outlook.most || before.silent > outlook.silent) {
            self.tell_all_denied(slot, nudges);
        }
        if outlook.soon < self.want(slot) {
            self.recall(slot, None, nudges); // Regions can only rebalance what nodes do not hold.
        }
        if granted > 0 {
            self.tell_denied(slot, nudges);
        }
    }

    fn take_recall(&mut self, slot: u32, urgency: Urgency, keep: Amount, nudges: &mut Vec<Nudge>) {
        let (now, unlent) = (self.now, self.unlent(slot));
        let own = self.borrowed(slot);
        let is_in_use = now.since(own.used_at) < IN_USE_MS;
        own.quiet_until = now.plus(TOP_UP_MS);
        let amount = match urgency {
            Urgency::None => 0,
            Urgency::Wanted { even } if is_in_use => unlent.saturating_sub(even),
            Urgency::Wanted { .. } => unlent.div_ceil(2),
            Urgency::Needed if is_in_use => unlent.div_ceil(2),
            Urgency::Needed | Urgency::Owed => {
                own.recalled = Some(Recalled { until: now.plus(RECALL_MS), urgency, keep });
                unlent
            }
        };
        self.give_up(slot, amount, keep);
        if urgency != Urgency::None {
            self.recall(slot, None, nudges);
        }
    }
}
