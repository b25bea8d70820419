//! Charges an admitted request to the node's balances.
//!
//! A provider limits several *meters* per minute, such as requests and tokens, and the node has a balance for each. A
//! request's real usage is not known yet, so it is charged a prediction, which [`Queue::finish`] later corrects. Costs
//! are times: at 60,000 tokens per minute, 500 tokens cost 500 ms.

use super::super::counting::{Amounts, Meter};
use super::super::lines::Waiter;
use super::super::volume::Sent;
use super::super::{MINUTE_MS, Request, real};
use super::{Admission, Queue};

/// A request is large if it is charged more than this. Larger: the debt of a costly request holds back cheaper ones.
/// Smaller: ordinary debts get special treatment, and overshoot the rate.
const LARGE_MS: f64 = 500.0;

impl Queue {
    /// Charges a request its predicted cost, and counts it as running.
    pub(super) fn admit(&mut self, Waiter { request, since, .. }: Waiter) -> Admission {
        let charged = self.predict(&request);
        let tokens = charged[Meter::Tokens as usize];
        let reserved_tokens = (request.counting.reserves(request.size) - tokens).max(0.0);
        // Nodes that have stopped reporting keep a fraction of the limit. Charging more leaves it to them: to leave
        // half, every request costs double.
        let left_to_unreachable = self.unreachable.reserved(&request, &self.service, &self.settings);
        let markup = 1.0 / (1.0 - left_to_unreachable);

        // Balances are capped, so measure what the charge really takes.
        let before = self.balances;
        self.charge(charged.map(|amount| amount * markup));
        let charged_ms: Amounts = std::array::from_fn(|meter| before[meter].ms - self.balances[meter].ms);
        self.record_large_debt(&request, charged_ms);

        *self.started.entry(self.now).or_default() += 1;
        self.service.add(&request.flow, tokens, self.longest_ms(charged));
        self.volume.add(self.now, Sent { requests: 1.0, tokens });
        let is_probe = self.throttles.record_sent(request.limit, self.now);
        self.running += 1;
        self.reserved_tokens += reserved_tokens;
        let has_waited = self.now > since;
        Admission {
            request,
            at: self.now,
            has_waited,
            is_probe,
            charged,
            charged_ms,
            markup,
            reserved_tokens,
        }
    }

    /// Sets the debt for a large request apart, so that higher priorities need not wait for it. Only one priority is
    /// tracked, so a request above the priority of `large_debtor` causes ordinary debt.
    fn record_large_debt(&mut self, request: &Request, charged_ms: Amounts) {
        if self.large_debtor.is_some_and(|debtor| request.priority > debtor.priority) {
            return;
        }
        for (balance, ms) in self.balances.iter_mut().zip(charged_ms) {
            if ms > LARGE_MS && balance.ms < 0.0 {
                balance.large_ms = (balance.large_ms + ms).min(-balance.ms);
                self.large_debtor = Some(self.service.rank(&request.flow, request.priority, &self.settings));
            }
        }
    }

    /// What a request is expected to count on each meter.
    fn predict(&self, request: &Request) -> Amounts {
        request.counting.count(request.size, self.typical.predict(request.size))
    }

    /// The time that a request is expected to cost on its most limiting meter.
    pub(super) fn predict_ms(&self, request: &Request) -> f64 {
        self.longest_ms(self.predict(request))
    }

    /// The cost on the meter where it is highest.
    pub(super) fn longest_ms(&self, amounts: Amounts) -> f64 {
        Meter::ALL.into_iter().map(|meter| self.cost_ms(meter, amounts[meter as usize])).fold(0.0, f64::max)
    }

    /// Takes the cost of `amounts` from the balances. A negative amount is a refund.
    pub(super) fn charge(&mut self, amounts: Amounts) {
        for meter in Meter::ALL {
            let cost_ms = self.cost_ms(meter, amounts[meter as usize]);
            self.balances[meter as usize].add(-cost_ms);
        }
    }

    /// The time in which the provider's limit refills `amount`, or 0 without a limit.
    pub(super) fn cost_ms(&self, meter: Meter, amount: f64) -> f64 {
        self.provider.limit(meter, &self.settings).map_or(0.0, |limit| amount / limit * real(MINUTE_MS))
    }
}
