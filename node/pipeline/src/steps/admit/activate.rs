//! Turns a granted reservation into the state that keeps the response within it.
//!
//! Lengths are in output tokens, and a *cap* is a max length that is sent to the upstream (see `decision`).

use std::sync::Arc;

use tollgate_cluster::wallet::Reservation;
use tollgate_ratelimit::unit::Amount;

use super::decision::{Amounts, OutputControl, ReservationSize, longest_affordable};
use super::estimate::CostEstimate;
use super::stream_lease;
use crate::billing::active::{ActiveReservation, Features};
use crate::billing::bill;
use crate::billing::grow::ReservationGrowth;
use crate::quota::{self, RequestBucket};

impl CostEstimate<'_> {
    /// Combines a granted reservation with the state that enforces it.
    pub(super) fn activate(&self, reservation: Reservation, size: ReservationSize) -> ActiveReservation {
        let ReservationSize { length, control, .. } = size;
        let account = Arc::clone(&self.account);
        let bound = self.bound;
        // `Capped` reserves less than the max length, and sends that as the cap. `Growing` extends the reservation as
        // the response streams. `Full` reserves the max length, and sends it as the cap only if a budget requires a
        // guaranteed worst case and the client's own cap does not provide it.
        let cap = match control {
            OutputControl::Capped => Some(length),
            OutputControl::Growing => self.cap_of_growing_response(length),
            OutputControl::Full => self.needs_cap().then_some(length),
        };
        // `length` and `cap` apply to one output, and a request can ask for several.
        let reserved = length.saturating_mul(bound.outputs);
        let growing = self.track_output(size, cap);
        let request = &self.prompt.request;
        let facts = account.facts;
        // A model may be billed for reasoning that it does not stream. That output is bounded by the reservation if a
        // budget limits the output, and otherwise by the client's cap or the model's max.
        let max_output = self.routed.call.peek.output_cap.unwrap_or(facts.max_output());
        let may_reason = facts.may_hide_reasoning() && self.generating_endpoint().is_some();
        let max_hidden_output = if self.limits_output() { reserved } else { max_output };
        ActiveReservation {
            reservation,
            bound,
            choices: request.choices,
            length: reserved,
            max_hidden_output: may_reason.then_some(max_hidden_output),
            cap,
            growing,
            typical_input: self.prompt.typical_tokens(),
            typical_audio_ms: request.audio.typical_ms,
            counted_input: self.prompt.counted_tokens(),
            features: Features {
                is_full: self.is_full,
                has_unknown_input: self.counts_usage() && self.prompt.is_unknown(),
                is_background: self.routed.call.peek.background,
                is_thread: request.is_thread,
                has_hosted_tools: !request.hosted.is_empty(),
                has_other_models: request.other_models().next().is_some(),
            },
            account,
        }
    }

    /// Returns the state that tracks the output against the reservation, even against one of a fixed size. `None` if no
    /// budget limits the output. If a cap may truncate the response, `exhausted_budget` is set to the budget that the
    /// client is then told about.
    fn track_output(&self, size: ReservationSize, cap: Option<u64>) -> Option<ReservationGrowth> {
        let member = &self.routed.gateway.member;
        let usage_stats = &self.account.usage_stats;
        let reserved = size.length.saturating_mul(self.bound.outputs);
        if size.control == OutputControl::Growing {
            let max_length = cap.unwrap_or(self.max_length).saturating_mul(self.bound.outputs);
            let mut growing = ReservationGrowth::new(member, reserved, max_length, usage_stats);
            // The output that the model generates while a slow cluster grants an extension.
            growing.wait_tokens = self.min_lead_tokens();
            // The wallet gets the leases for the expected growth in advance.
            growing.expected = stream_lease::expect_growth(self, size.length);
            if cap.is_some() {
                growing.exhausted_budget = self.scarcest();
            }
            return Some(growing);
        }

        if !self.limits_output() {
            return None;
        }
        let mut fixed = ReservationGrowth::capped(member, reserved, usage_stats);
        if size.control == OutputControl::Capped {
            fixed.exhausted_budget = self.scarcest();
        }
        Some(fixed)
    }

    /// The index of the budget with the smallest balance relative to the cost of a max-length response.
    fn scarcest(&self) -> Option<usize> {
        // `amounts` gives the cost of a response of that length in each budget.
        let amounts = self.amounts(self.max_length).ok()?;
        let buckets = &self.account.buckets;
        let scarcity = |index: &usize| {
            let remaining = quota::remaining_uncached(&self.routed.gateway.member, &buckets[*index]).amount;
            // The cost in thousandths of the balance. Adding 1 avoids a division by zero.
            u128::from(amounts[*index]) * 1_000 / (u128::from(remaining) + 1)
        };
        (0..amounts.len()).filter(|index| bill::is_enforced(&buckets[*index].budget)).max_by_key(scarcity)
    }

    /// Caps a growing response at what the cluster has not spent, if the gateway might stop it too late. A model whose
    /// output rate is unknown might send its whole response at once, and a slow cluster refuses an extension late.
    /// Returns `None` if there is no such risk, or if the budgets can pay for the max length.
    fn cap_of_growing_response(&self, reserved: u64) -> Option<u64> {
        if self.account.usage_stats.model.has_rate() && self.routed.gateway.slow_lease_time().is_none() {
            return None;
        }
        let unspent = |bucket: &RequestBucket| {
            if bill::is_enforced(&bucket.budget) {
                quota::unspent(&self.routed.gateway.member, bucket)
            } else {
                Amount::MAX
            }
        };
        let balances: Amounts = self.account.buckets.iter().map(unspent).collect();
        let can_afford = |length| {
            self.amounts(length)
                .unwrap_or_default()
                .iter()
                .zip(&balances)
                .all(|(amount, balance)| amount <= balance)
        };
        if can_afford(self.max_length) {
            return None;
        }
        Some(longest_affordable(reserved..=self.max_length, can_afford))
    }
}
