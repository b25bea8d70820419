//! Gets the lease that a growing reservation will need before its request is sent. A request that waits for a stalled
//! cluster is only late, but a response that has begun would be truncated.

use std::time::Instant;

use tollgate_ratelimit::response::leased_ahead_tokens;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{ExpectedGrowth, Portion};

use super::estimate::CostEstimate;
use crate::call::plan::Routed;
use crate::quota;
use crate::quota::wait::Wait;

/// How the wait for a stream's leases ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StreamLease {
    /// There was nothing to wait for.
    Present,
    /// The cluster granted what it could spare.
    Arrived,
    /// The cluster did not respond. The request may still use the leases that the node has.
    TimedOut,
}

/// Waits until the leases cover a reservation of `length` output tokens, its growth, and that of the running streams.
pub(super) async fn wait_for(
    routed: Routed<'_>,
    estimate: &CostEstimate<'_>,
    length: u64,
    deadline: Instant,
) -> StreamLease {
    let gateway = routed.gateway;
    let wallet = estimate.account.buckets.wallet();
    let expected = expect(estimate, estimate.amounts(grown_length(estimate, length)).unwrap_or_default());
    // `request_leases` asks for what is missing, and returns whether the response may start now. A partitioned node
    // does not wait, because no lease could arrive.
    if wallet.request_leases(&expected) || gateway.member.partition_reason().is_some() {
        return StreamLease::Present;
    }
    let wait = Wait::start();
    // The usual limit is the admission wait. During a leader election, the request may wait until its deadline, if it
    // gets one of the limited permits for long waits.
    let long_limit = deadline.saturating_duration_since(Instant::now());
    let permit = gateway.long_waiters.take(routed.call.memory.principal());
    loop {
        let is_long = permit.is_ok() && gateway.waits_for_election(wait.elapsed());
        let limit = if is_long { long_limit } else { gateway.admission_wait().min(long_limit) };
        if !wait.pause(limit).await {
            return StreamLease::TimedOut;
        }
        // The wait also ends if another wallet now pays for the request, because these leases no longer matter.
        if wallet.request_leases(&expected) || quota::has_switched(&gateway.member, &estimate.account) {
            return StreamLease::Arrived;
        }
    }
}

/// Announces the growth of a response that has reserved `length` output tokens.
pub(super) fn expect_growth(estimate: &CostEstimate<'_>, length: u64) -> Option<ExpectedGrowth> {
    if estimate.has_large_competitors() {
        return None; // The response has reserved a safe length, and the other requests need the rest.
    }
    let reserved = estimate.amounts(length).unwrap_or_default();
    let grown = estimate.amounts(grown_length(estimate, length)).unwrap_or_default();
    let growth = grown.into_iter().zip(reserved).map(|(grown, reserved)| grown.saturating_sub(reserved));
    let expected = expect(estimate, growth);
    estimate.account.buckets.wallet().request_leases(&expected);
    Some(expected)
}

/// `length` plus the output for which a stream keeps leases in advance, up to the response's max length.
fn grown_length(estimate: &CostEstimate<'_>, length: u64) -> u64 {
    let (max_length, _cap) = estimate.longest();
    let ahead = leased_ahead_tokens(estimate.account.usage_stats.model.rate());
    length.saturating_add(ahead).min(max_length)
}

/// Pairs each of the request's local buckets with the amount that it is expected to need.
fn expect(estimate: &CostEstimate<'_>, amounts: impl IntoIterator<Item = Amount>) -> ExpectedGrowth {
    let local_buckets = estimate.account.buckets.local_buckets().iter();
    ExpectedGrowth::new(
        local_buckets.zip(amounts).map(|(local_bucket, amount)| Portion { local_bucket, amount }),
    )
}
