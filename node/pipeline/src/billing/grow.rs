//! Grows a reservation while its response streams: counts the output so far and reserves more before it is needed.
//!
//! Each increase is an *extension*, which may have to wait for a lease from the cluster. `Growth` decides when to
//! extend, pause or truncate, and this module carries that out. A *capped* response never outgrows its reservation,
//! because the provider was told to stop at the reserved length.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Sleep, sleep};
use tollgate_api::exchange::ResponseStats;
use tollgate_cluster::member::Member;
use tollgate_ratelimit::Usage;
use tollgate_ratelimit::response::{Growth, GrowthAction, StreamProgress};
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{ExpectedGrowth, RefusalReason, Refused};

use super::active::ActiveReservation;
use super::bill::{self, Bill};
use super::usage_bound::UsageBound;
use crate::quota::usage_stats::UsageStats;
use crate::quota::{self, Account};

/// How long buffered output is still read after the budget runs out. This is far shorter than a provider's reaction to
/// a disconnect.
const GRACE_PERIOD: Duration = Duration::from_millis(5);

/// Whether the reservation covers more of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Funds {
    /// The response can continue.
    Available,
    /// The response must end, because a budget is exhausted.
    Exhausted,
}

/// Tracks a response's output against its reservation.
pub(crate) struct ReservationGrowth {
    growth: Growth,
    /// The output tokens so far, and the most that one event has had.
    progress: StreamProgress,
    /// The number of output events counted so far.
    events: u64,
    /// The number of output events when the provider first reported a finish reason.
    finished_at_event: Option<u64>,
    /// The arrival times of the first and the latest output event.
    output_times: Option<(NodeTime, NodeTime)>,
    is_capped: bool,
    pending: Option<PendingExtension>,
    /// Set once the reservation cannot grow any more. The response is truncated when this timer expires.
    grace: Option<Pin<Box<Sleep>>>,
    member: Arc<Member>,
    /// While this value exists, the wallet counts the response's expected growth, and gets the leases for it in
    /// advance.
    pub(crate) expected: Option<ExpectedGrowth>,
    /// The tokens that the provider is expected to generate while an extension waits for the cluster. The response
    /// waits for an extension only if the budgets can pay for these too. Otherwise it is truncated.
    pub(crate) wait_tokens: u64,
    /// The index of the exhausted budget among those that cover the request.
    pub(crate) exhausted_budget: Option<usize>,
    /// Whether the last extension failed because the cluster did not respond.
    pub(crate) has_timed_out: bool,
}

/// A requested extension of the reservation that has not been granted yet.
struct PendingExtension {
    target_tokens: u64,
    amounts: Vec<Amount>,
    /// What the ledger records for the extension if this node crashes.
    usage: Usage,
    cost_nano_usd: Amount,
}

/// Converts output tokens to an amount for each budget of a request.
#[derive(Clone, Copy)]
struct OutputCosts<'a> {
    bill: &'a Bill<'a>,
    account: &'a Account,
    bound: &'a UsageBound,
}

impl OutputCosts<'_> {
    /// What each budget must add to the reservation to go from `reserved` to `tokens` output tokens.
    fn between(&self, reserved: u64, tokens: u64) -> Vec<Amount> {
        let before = self.bill.worst_case(self.bound, reserved);
        let after = self.bill.worst_case(self.bound, tokens);
        let amounts = self.account.buckets.iter().map(|bucket| {
            let amount = |worst_case| self.bill.max_charge(bucket, worst_case).unwrap_or_default();
            amount(&after).saturating_sub(amount(&before))
        });
        amounts.collect()
    }
}

impl ReservationGrowth {
    /// Starts with `reserved` output tokens, for a response of at most `max_length`.
    pub(crate) fn new(
        member: &Arc<Member>,
        reserved: u64,
        max_length: u64,
        usage_stats: &UsageStats,
    ) -> Self {
        Self::with_growth(member, Growth::new(reserved, max_length, usage_stats.model.rate()))
    }

    /// For a response whose upstream received `reserved` as its output cap.
    pub(crate) fn capped(member: &Arc<Member>, reserved: u64, usage_stats: &UsageStats) -> Self {
        Self {
            is_capped: true,
            ..Self::with_growth(member, Growth::with_output_limit(reserved, usage_stats.model.rate()))
        }
    }

    fn with_growth(member: &Arc<Member>, growth: Growth) -> Self {
        let progress = StreamProgress::default();
        let member = Arc::clone(member);
        Self {
            growth,
            progress,
            events: 0,
            finished_at_event: None,
            output_times: None,
            is_capped: false,
            pending: None,
            grace: None,
            member,
            expected: None,
            wait_tokens: 0,
            exhausted_budget: None,
            has_timed_out: false,
        }
    }

    /// Whether the upstream received the reserved length as its output cap.
    pub(crate) const fn is_capped(&self) -> bool {
        self.is_capped
    }

    /// The number of output tokens that the reservation covers.
    pub(crate) const fn reserved(&self) -> u64 {
        self.growth.reserved()
    }

    /// The time from the first output to the latest.
    pub(crate) fn output_duration_ms(&self) -> Option<u64> {
        self.output_times.map(|(first, last)| last.since(first))
    }

    /// The output tokens that the provider will have generated if it is stopped now: those received, and an estimate of
    /// those in flight.
    pub(crate) fn generated(&self) -> u64 {
        self.progress.tokens + self.growth.ahead(self.progress)
    }

    /// Whether the pending extension is likely to be granted. `needed` has, for each budget, the cost of the output
    /// until the grant arrives. It must fit into this node's even part of the budget's last known balance, such as a
    /// third of it with three nodes.
    fn is_grant_likely(&self, account: &Account, needed: &[Amount]) -> bool {
        let Some(PendingExtension { amounts, .. }) = &self.pending else { return false };
        let mut buckets = account.buckets.iter().zip(needed.iter().zip(amounts));
        buckets.all(|(bucket, (needed, requested))| {
            !bill::is_enforced(&bucket.budget)
                || *needed <= quota::available(&self.member, bucket, *requested) / self.member.node_count()
        })
    }

    /// Ends the pending extension, with the new number of reserved tokens or a refusal.
    fn record_extension(&mut self, result: Result<u64, Refused>, now: NodeTime) {
        self.pending = None;
        self.has_timed_out = result.is_err_and(|refused| refused.reason == RefusalReason::Unreachable);
        match result {
            Ok(tokens) => self.growth.grown(tokens),
            Err(refused) => {
                if self.has_timed_out {
                    self.growth.timed_out(self.progress, now);
                } else {
                    self.growth.refused(now);
                }
                // The reservation has one portion for each budget.
                self.exhausted_budget = Some(refused.portion);
            }
        }
    }

    /// Prepares an extension of the reservation to `target_tokens` output tokens.
    fn prepare_extension(&mut self, costs: OutputCosts<'_>, target_tokens: u64) {
        let reserved = self.reserved();
        let output = target_tokens - reserved;
        let cost = |tokens| costs.bill.max_cost(costs.bound, tokens).unwrap_or(0);
        self.pending = Some(PendingExtension {
            target_tokens,
            amounts: costs.between(reserved, target_tokens),
            usage: Usage { output, total: output, ..Usage::default() },
            cost_nano_usd: cost(target_tokens).saturating_sub(cost(reserved)),
        });
    }

    /// Starts the grace period, after which the response is truncated.
    fn start_grace(&mut self, account: &Account, now: NodeTime) {
        // If no refusal has named the exhausted budget, blame the first one whose leases on this node do not cover the
        // extension.
        if self.exhausted_budget.is_none()
            && let Some(pending) = &self.pending
        {
            let mut portions = account.buckets.iter().zip(&pending.amounts);
            self.exhausted_budget =
                portions.position(|(bucket, amount)| bucket.local_bucket.avail(now) < *amount);
        }
        self.grace = Some(Box::pin(sleep(GRACE_PERIOD)));
    }

    /// Whether reading may continue during the grace period. Output that arrived while the last extension was pending
    /// may complete the response, so it is read as long as the reservation covers it.
    fn poll_grace(&mut self, cx: &mut Context<'_>) -> Funds {
        let is_expired = self.grace.as_mut().is_none_or(|timer| timer.as_mut().poll(cx).is_ready());
        if is_expired || self.progress.tokens > self.reserved() { Funds::Exhausted } else { Funds::Available }
    }

    /// Updates the token count from the response's totals so far. Without reported usage, the count is estimated from
    /// the bytes of output.
    fn record_progress(&mut self, stats: &ResponseStats, usage_stats: &UsageStats, now: NodeTime) {
        let reported = stats.usage.map_or(0, |usage| usage.output);
        // Each output event is at least one token. A capped response is never truncated on an estimate, only on this
        // lower bound.
        let lower_bound = stats.output_events.max(reported);
        let estimated = usage_stats.model.tokens(stats.output_bytes);
        let tokens = if self.is_capped {
            lower_bound
        } else {
            lower_bound.max(estimated.min(self.growth.max_tokens()))
        };
        let new_tokens = tokens.saturating_sub(self.progress.tokens);
        let new_events = stats.output_events.saturating_sub(self.events).max(1);
        if stats.output_events > self.events {
            let first = self.output_times.map_or(now, |(first, _)| first);
            self.output_times = Some((first, now));
        }
        self.events = stats.output_events;
        self.progress.tokens += new_tokens;
        // One read may return many events, but the provider generated them one at a time. So a chunk is the average
        // size of the new events.
        self.progress.largest_chunk = self.progress.largest_chunk.max(new_tokens.div_ceil(new_events));
    }
}

impl ActiveReservation {
    /// Polls whether more of the response may be read. Returns `Pending` while reading must wait for an extension.
    pub(crate) fn poll_funds(
        &mut self,
        cx: &mut Context<'_>,
        bill: &Bill<'_>,
        stats: &ResponseStats,
    ) -> Poll<Funds> {
        // A reservation without `growing` never needs an extension.
        let Self { reservation, account, bound, growing: Some(growing), .. } = self else {
            return Poll::Ready(Funds::Available);
        };
        let costs = OutputCosts { bill, account, bound };
        growing.record_progress(stats, &account.usage_stats, reservation.now());
        // A finished response is always delivered, because it cannot cost any more.
        if is_finished(&mut growing.finished_at_event, stats) {
            return Poll::Ready(Funds::Available);
        }
        loop {
            if growing.grace.is_some() {
                return Poll::Ready(growing.poll_grace(cx));
            }
            let now = reservation.now();
            if let Some(PendingExtension { target_tokens, amounts, usage, cost_nano_usd }) = &growing.pending
                && let Poll::Ready(result) = reservation.poll_extend(cx, amounts, (*usage, *cost_nano_usd))
            {
                growing.record_extension(result.map(|()| *target_tokens), now);
            }
            match growing.growth.poll(growing.progress, now) {
                GrowthAction::Continue => return Poll::Ready(Funds::Available),
                // The reservation is nearly used up and the extension is still pending.
                GrowthAction::Wait => {
                    let needed = costs.between(growing.reserved(), growing.generated() + growing.wait_tokens);
                    // The order of these checks matters. A grant lowers the balance, so if it arrives just now and
                    // makes the first check fail, the second check sees it.
                    if growing.is_grant_likely(account, &needed) || reservation.is_extension_decided() {
                        return Poll::Pending;
                    }
                    growing.start_grace(account, now);
                }
                GrowthAction::Truncate => growing.start_grace(account, now),
                // The next pass of the loop requests the extension.
                GrowthAction::Reserve(target_tokens) => growing.prepare_extension(costs, target_tokens),
            }
        }
    }
}

/// Whether the provider has reported the end of its output. Some providers report a finish reason in every chunk and
/// then continue, so only the first report is trusted. `finished_at_event` stores the event count at that report.
fn is_finished(finished_at_event: &mut Option<u64>, stats: &ResponseStats) -> bool {
    (stats.stopped || stats.complete)
        && *finished_at_event.get_or_insert(stats.output_events) == stats.output_events
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Some of Gemini's models report a finish reason in every chunk.
    #[test]
    fn only_the_first_finish_reason_is_trusted() {
        #[rustfmt::skip]
        let rows = [
            // written  complete  events  expected
            (false,     false,    1,      false),
            (true,      false,    2,      true),
            (true,      false,    2,      true),   // the same chunk, polled again
            (true,      false,    3,      false),  // the output continued
            (true,      true,     4,      false),
        ];
        let mut first_finish = None;
        for (written, complete, output_events, expected) in rows {
            let stats =
                ResponseStats { stopped: written, complete, output_events, ..ResponseStats::default() };
            assert_eq!(is_finished(&mut first_finish, &stats), expected, "{stats:?}");
        }
    }
}
