//! Decides a regional group's verdict when it cannot cover a node's need. It uses the last availability from the global
//! ledger and refreshes it in the background, so a request waits for another region only if that is likely to help.

use crate::ledger::Ledger;
use crate::ledger::grant::{Ask, Decision, Reach, SILENT_AGAIN_MS};
use crate::ledger::outcome::Verdict;
use crate::ledger::regions::messages::{Outlook, Urgency};
use crate::unit::Amount;
use crate::window::{Minted, Window};

/// How long an availability stays valid. Longer than a node caches a denial.
const OUTLOOK_MS: u64 = 15_000;

impl Ledger {
    /// Records that a node requested a grant from the bucket.
    pub(in crate::ledger) fn note_use(&mut self, slot: u32) {
        let (now, own) = (self.now, self.borrowed(slot));
        (own.used_at, own.pause_ms) = (now, 0);
        own.recalled.take_if(|recalled| recalled.urgency != Urgency::Owed);
    }

    pub(in crate::ledger) fn refuse_borrowed(&mut self, slot: u32, ask: Ask, here: Reach) -> Decision {
        let (now, outlook) = (self.now, self.outlook_now(slot));
        let own = self.borrowed(slot);
        own.refused = Some(own.refused.map_or(ask.need, |least| least.min(ask.need)));
        let lacking = ask.need.saturating_sub(self.unlent(slot));
        let is_cut_off = self.borrowing().is_cut_off(now);
        let verdict = match outlook {
            Some(Outlook { most, .. }) if ask.need.saturating_add(here.idle) > most => {
                Verdict::TooLarge { limit: most }
            }
            Some(outlook) if here.missing > outlook.at_best => self.exhausted(slot, here, outlook),
            _ if is_cut_off && (here.missing == 0 || self.refills(slot, here.missing)) => Verdict::Held,
            _ if is_cut_off => Verdict::Unreachable,
            Some(outlook) if lacking > outlook.soon => Verdict::Held,
            Some(_) | None => Verdict::Wait,
        };
        if !matches!(verdict, Verdict::Wait | Verdict::Held) {
            return Decision::Deny(verdict);
        }
        self.borrowing().urgent.insert(slot);
        if here.may_recall { Decision::Recall } else { Decision::Deny(verdict) }
    }

    fn exhausted(&self, slot: u32, here: Reach, outlook: Outlook) -> Verdict {
        let (bucket, missing, now) = (&self.buckets[slot], here.missing - outlook.at_best, self.now);
        let rule = &self.budgets[&bucket.budget].budget;
        let until = match &rule.window {
            Window::Rolling(rolling) => {
                rolling.when(rule.limit, &Minted { upto: now, remainder: 0 }, now, missing)
            }
            Window::Fixed(_) | Window::Lifetime => bucket.window.end,
        };
        let may_return = missing <= here.silent.saturating_add(outlook.silent);
        Verdict::Exhausted { until: if may_return { until.min(now.plus(SILENT_AGAIN_MS)) } else { until } }
    }

    /// Whether `missing` will be refilled locally, without the global ledger.
    fn refills(&mut self, slot: u32, missing: Amount) -> bool {
        let (budget, spent) = (self.buckets[slot].budget, self.buckets[slot].spent);
        let own = self.borrowed(slot);
        missing <= spent - own.spent - own.refilled && self.borrowing().advance(budget).rate > 0
    }

    /// The most that the global ledger could still lend, if known.
    pub(in crate::ledger) fn left_in_world(&self, slot: u32) -> Option<Amount> {
        self.outlook_now(slot).map(|outlook| outlook.at_best)
    }

    /// The last availability from the global ledger, plus what was returned and refilled since.
    pub(super) fn outlook_now(&self, slot: u32) -> Option<Outlook> {
        let own = self.borrower()?.buckets.get(&slot)?;
        let (at, outlook) = own.outlook?;
        let returned = own.returned_ever.saturating_sub(outlook.returned);
        let rule = &self.budgets[&self.buckets[slot].budget].budget;
        let more = match &rule.window {
            Window::Rolling(rolling) => {
                rolling.mint(rule.limit, &mut Minted { upto: at, remainder: 0 }, self.now, rolling.burst)
            }
            Window::Fixed(_) | Window::Lifetime => 0,
        };
        let (soon, at_best) = (
            outlook.soon.saturating_add(more),
            outlook.at_best.saturating_add(more).saturating_add(returned),
        );
        (self.now.since(at) < OUTLOOK_MS).then_some(Outlook { soon, at_best, ..outlook })
    }
}
