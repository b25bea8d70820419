//! What a group tells a node that it has too little for. It answers from what the world said last, and asks again meanwhile, so
//! that a request waits for another region only where that is likely to help.

use crate::ledger::Ledger;
use crate::ledger::grant::{Ask, Decision, Reach, SILENT_AGAIN_MS};
use crate::ledger::outcome::Verdict;
use crate::ledger::regions::messages::{Outlook, Urgency};
use crate::unit::Amount;
use crate::window::{Minted, Window};

/// What the world said is believed for so long. Longer than a node believes a refusal.
const OUTLOOK_MS: u64 = 15_000;

impl Ledger {
    /// A node asks for some of a bucket.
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

    /// Whether so much comes by waiting, also without the world.
    fn refills(&mut self, slot: u32, missing: Amount) -> bool {
        let (budget, spent) = (self.buckets[slot].budget, self.buckets[slot].spent);
        let own = self.borrowed(slot);
        missing <= spent - own.spent - own.refilled && self.borrowing().advance(budget).rate > 0
    }

    /// What the world could still lend at best. None where that is not known.
    pub(in crate::ledger) fn left_in_world(&self, slot: u32) -> Option<Amount> {
        self.outlook_now(slot).map(|outlook| outlook.at_best)
    }

    /// What the world said, with what was given back and what a rolling window has made free since.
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
