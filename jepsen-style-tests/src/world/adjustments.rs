//! Simulates operator adjustments (credits to buckets and corrections of usage rows). Also extends calendars, which are
//! the lists of upcoming window boundaries of calendar budgets.

use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::quota_state::AdjustmentKind;
use tollgate_ratelimit::quota_state::command::{Adjustment, BucketAdjustment, Command};
use tollgate_ratelimit::quota_state::rows::Change;
use tollgate_ratelimit::time::{Span, Timestamp};
use tollgate_ratelimit::window::{Window, upcoming};

use super::World;
use super::cost::PRICE;
use super::fault::CreditedWindow;
use super::log::GLOBAL;

/// A calendar is extended if it ends within this time.
const EXTEND_AHEAD_MS: u64 = 20_000;
/// The number of windows that an extension adds.
const EXTENSION_WINDOWS: usize = 3;

impl World {
    /// Adds `percent` of the initial limit to the bucket of `user` in the budget at `index`. A negative percentage is a
    /// debit. Does nothing if the budget or the window does not exist.
    pub(super) fn credit(&mut self, index: usize, user: u64, percent: i64, target: CreditedWindow) {
        let planned = &self.config.budgets[index].budget;
        let Some((id, budget)) = self.global().budget(&planned.name) else { return };
        let current = budget.window.span_at(self.global().now());
        let window = match target {
            CreditedWindow::Current => None,
            CreditedWindow::Previous => {
                // Rolling and lifetime windows start at 0, and have no previous window.
                let Some(Span { start: Timestamp(start_ms @ 1..), .. }) = current else { return };
                let Some(previous) = budget.window.span_at(Timestamp(start_ms - 1)) else { return };
                Some(previous.start)
            }
        };
        let amount = i64::try_from(planned.limit).expect("limits are small here") * percent / 100;
        let change = BucketAdjustment { bucket: self.bucket_of(index, id, user), window, amount };
        self.adjust(vec![change], Vec::new());
    }

    /// Adds `tokens` output tokens, and their cost, to the user's usage row of the current hour.
    pub(super) fn correct(&mut self, user: u64, tokens: i64) {
        let price = i64::try_from(PRICE).expect("a small price");
        let change =
            Change { output: tokens, total: tokens, cost_nano_usd: tokens * price, ..Change::default() };
        self.adjust(Vec::new(), vec![(self.row_key(user), change)]);
    }

    /// Resubmits the last adjustment's id with different amounts. The quota state must ignore it if the original was
    /// applied.
    pub(super) fn repeat_adjustment(&mut self) {
        let Some(mut adjustment) = self.last_adjustment.clone() else { return };
        for change in &mut adjustment.buckets {
            change.amount += 1;
        }
        for (_, change) in &mut adjustment.rows {
            change.total += 1;
        }
        self.propose(GLOBAL, Command::Adjust(Box::new(adjustment)));
    }

    fn adjust(&mut self, buckets: Vec<BucketAdjustment>, rows: Vec<(RowKey, Change)>) {
        // The time and the number of events scheduled so far serve as an id.
        let id = format!("entry-{}-{}", self.now_ms, self.events.pushed());
        let id = match buckets.first().map(|change| change.amount) {
            Some(1..) => AdjustmentKind::TopUp.stored_id(&id),
            // Every second debit is a take-back, which is rejected if it exceeds the bucket's top-ups.
            Some(_) if self.now_ms.is_multiple_of(2) => AdjustmentKind::TakeBack.stored_id(&id),
            Some(_) | None => id,
        };
        let adjustment = Adjustment {
            id,
            by: "operator".to_owned(),
            reason: "to see what happens".to_owned(),
            buckets,
            rows,
        };
        self.last_adjustment = Some(adjustment.clone());
        self.propose(GLOBAL, Command::Adjust(Box::new(adjustment)));
    }

    /// Extends calendars that are about to end. Most calls do nothing, at random, so that some calendars do run out.
    pub(super) fn extend_calendars(&mut self) {
        if !self.rng.chance(1, 8) {
            return;
        }
        let by = self.global().now().plus(EXTEND_AHEAD_MS);
        let ending: Vec<_> = self.global().running_out(by).cloned().collect();
        for budget in ending {
            let Window::Fixed(fixed) = &budget.window else { continue };
            let Some(last) = fixed.boundaries.last() else { continue };
            let boundaries = upcoming(fixed.every, &fixed.zone, *last, EXTENSION_WINDOWS);
            let boundaries = boundaries.expect("every time zone database has these zones");
            self.propose(GLOBAL, Command::ExtendCalendar { name: budget.name, boundaries });
        }
    }
}
