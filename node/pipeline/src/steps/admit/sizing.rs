//! Collects what the reservation decision needs to know about a request, its budgets and the cluster.
//!
//! Lengths are in output tokens. The *lead* is how far a growing reservation stays ahead of the response. A *cap* is a
//! max length that is sent to the upstream. A *large reservation* is far more than its request is likely to use.
//! `self.amounts(length)` is the cost of a response of that length in each budget.

use tollgate_api::exchange;
use tollgate_ratelimit::response::{lead_tokens, tokens_in_flight};
use tollgate_upstream::StreamingSupport;

use super::decision::{
    self, Amounts, Balance, Budgets, Demand, History, Limited, ReservationSize, ReservationSizes,
};
use super::estimate::{CostEstimate, MEDIAN, P90, Quote, Stage, WHOLE_BALANCE};
use crate::billing::bill;
use crate::quota;

/// In a slow cluster, a reservation can grow only if its min lead takes at most 1/N of each unspent budget.
const MIN_LEAD_SHARE: u64 = 8;

impl CostEstimate<'_> {
    /// Returns the reservation sizes to try, in order.
    pub(super) fn decide(&self, stage: Stage) -> ReservationSizes {
        // If the cost cannot be computed, the request is refused later, when it is reserved.
        self.decide_with(stage, &|length| self.amounts(length).unwrap_or_default())
    }

    /// The size of the longest response, if no budget is too scarce for it. `longest` is the quote for that response.
    pub(super) fn ample_size(&self, longest: &Quote) -> Option<ReservationSize> {
        // With only an upper bound of the input, the decision asks for no other length.
        self.decide_with(Stage::UpperBound, &|_| longest.amounts.clone()).first().copied()
    }

    /// Collects the inputs of [`decision::decide`].
    fn decide_with(&self, stage: Stage, cost: &dyn Fn(u64) -> Amounts) -> ReservationSizes {
        let member = &self.routed.gateway.member;
        let buckets = &self.account.buckets;
        let demand = Demand {
            max_length: self.max_length,
            is_streamed: self.routed.call.peek.stream,
            limits: match (self.counts_usage(), self.limits_output()) {
                (false, _) => Limited::Requests,
                (true, false) => Limited::Input,
                (true, true) => Limited::Output,
            },
            history: if let Stage::Counted { max_length } = stage {
                Some(self.history(max_length))
            } else {
                None
            },
        };
        // One of five measures of a budget's balance, or `None` if the budget is not enforced. The 0 passed to
        // `available` says that this request is not among those that wait for the bucket.
        let balance = |index: usize, balance| {
            let bucket = &buckets[index];
            bill::is_enforced(&bucket.budget).then(|| match balance {
                Balance::Leased => bucket.local_bucket.avail(member.wallet.now()),
                Balance::NodeShare => quota::available(member, bucket, 0) / member.node_count(),
                Balance::Available => quota::available(member, bucket, 0),
                Balance::Limit => bucket.budget.budget.limit,
                Balance::Unspent => quota::unspent(member, bucket),
            })
        };
        let budgets = Budgets {
            cost,
            balance: &balance,
            counts_usage: &|index| bill::counts_usage(&buckets[index].budget),
        };
        decision::decide(&demand, &budgets)
    }

    /// What earlier responses predict about this one. `ceiling` is the longest response to consider.
    fn history(&self, ceiling: u64) -> History {
        let usage_stats = &self.account.usage_stats;
        let p90 = usage_stats.length(P90);
        let median = usage_stats.length(MEDIAN);
        let is_stoppable = self.is_stoppable();
        let request = &self.prompt.request;
        // Whether the bound on the input may be far above the real input.
        let has_loose_input = self.prompt.is_uncertain()
            || !request.hosted.is_empty()
            || request.attachments.tokens > request.attachments.typical_tokens;
        // The quantile of 1,000 thousandths is the longest response. A consumer's first few responses may all be short,
        // so the model's p90 is the lower bound.
        let longest = usage_stats.length(1_000).max(usage_stats.model.length_quantile(P90));
        let similar = usage_stats.length_by_request_size(self.routed.call.body.len());
        History {
            p90_length: p90,
            median_length: similar.or(median),
            longest,
            has_uniform_lengths: usage_stats.has_uniform_lengths(),
            has_loose_input,
            ceiling,
            // The 1 is added to the average chunk size, because some chunks are longer.
            tokens_in_flight: tokens_in_flight(
                usage_stats.model.rate(),
                usage_stats.model.chunk_tokens() + 1,
            ),
            lead_tokens: lead_tokens(usage_stats.model.rate()),
            min_lead_tokens: self.min_lead_tokens(),
            is_stoppable,
            has_large_reservations: self.has_large_reservations(),
            is_alone: self.is_alone(),
        }
    }

    /// Whether this request or a recent one reserves far more of its budgets than it is likely to use. If this one
    /// does, it is also recorded for later requests to see.
    pub(super) fn has_large_reservations(&self) -> bool {
        let large = &self.routed.gateway.large_reservations;
        let is_large =
            !self.is_stoppable() || self.prompt.is_uncertain() || !self.prompt.request.hosted.is_empty();
        // Record this before the reservation is granted. Otherwise streams admitted meanwhile would reserve too little.
        // A dry run, or a request whose input exceeds the balance, will reserve nothing, so it is not recorded.
        if is_large && !self.routed.plan.is_dry_run && self.fits(&self.bound, WHOLE_BALANCE) {
            large.record(self.enforced().filter(|budget| bill::counts_usage(budget)));
        }
        is_large || large.has_recent(self.enforced())
    }

    /// Like `has_large_reservations`, but false if the cluster is too slow for a reservation to grow. That alone would
    /// make this request unstoppable, and so count as large.
    pub(super) fn has_large_competitors(&self) -> bool {
        self.can_grow() && self.has_large_reservations()
    }

    /// The output tokens that the model generates while a slow cluster grants a lease. Zero if the cluster is fast.
    pub(super) fn min_lead_tokens(&self) -> u64 {
        let lease_time = self.routed.gateway.slow_lease_time().unwrap_or_default();
        let lease_ms = u64::try_from(lease_time.as_millis()).unwrap_or(u64::MAX);
        self.account.usage_stats.model.rate().saturating_mul(lease_ms).div_ceil(1_000)
    }

    /// Whether a reservation can be extended in time. A slow cluster prevents that only near the end of a budget.
    pub(super) fn can_grow(&self) -> bool {
        let min_lead = self.min_lead_tokens();
        if min_lead == 0 {
            return true;
        }
        let (Ok(without_lead), Ok(with_lead)) = (self.amounts(0), self.amounts(min_lead)) else {
            return false;
        };
        self.account.buckets.iter().enumerate().all(|(index, bucket)| {
            let cost = with_lead[index].saturating_sub(without_lead[index]);
            !bill::is_enforced(&bucket.budget)
                || cost <= quota::unspent(&self.routed.gateway.member, bucket) / MIN_LEAD_SHARE
        })
    }

    /// Whether no other request on this node has reserved or is waiting for the same budgets.
    pub(super) fn is_alone(&self) -> bool {
        !self
            .account
            .buckets
            .iter()
            .any(|bucket| bucket.local_bucket.is_held() || bucket.local_bucket.wanted() > 0)
    }

    /// Whether the gateway will see all billed output as it is generated, can extend its reservation in time, and can stop it.
    fn is_stoppable(&self) -> bool {
        let peek = &self.routed.call.peek;
        let is_visible = self.account.facts.is_stoppable() && !self.prompt.request.has_hidden_output;
        // A learned price means that responses have cost more than this model's price. Another model may then be
        // serving, which `facts` does not describe.
        is_visible
            && self.account.learned.is_empty()
            && self.can_grow()
            && !self.is_full
            && !peek.background
            && (peek.stream || self.can_force_stream())
    }

    /// Whether the gateway can request a stream from the upstream, and assemble it for a client that asked for none.
    fn can_force_stream(&self) -> bool {
        let upstream = self.routed.plan.config.upstream(&self.routed.plan.rule.candidates[self.candidate]);
        self.generating_endpoint().is_some_and(|endpoint| exchange::can_be_gathered(endpoint, &self.target()))
            && upstream
                .is_some_and(|upstream| upstream.capabilities.streaming_support() == StreamingSupport::Yes)
    }
}
