//! Bounds the calls to a home. A request that the home would certainly refuse is refused here, without a round trip.

use std::collections::HashMap;

use parking_lot::Mutex;
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::home::SmallLimit;
use tollgate_ratelimit::time::NodeTime;

/// A bucket has at most as many calls in flight as it holds, and refills in this time.
/// Larger: a flood of requests becomes a flood of calls. Smaller: distant nodes cannot use the whole limit.
const IN_FLIGHT_MS: u64 = 1_000;

/// The calls in flight and the last refusal of each bucket.
#[derive(Default)]
pub(super) struct Calls(Mutex<HashMap<BucketName, BucketCalls>>);

#[derive(Default)]
struct BucketCalls {
    in_flight: u64,
    /// A call that is sent before this time arrives before the bucket has refilled.
    refused_until: NodeTime,
}

/// A call in flight.
pub(super) struct Call<'a> {
    calls: &'a Calls,
    bucket: &'a BucketName,
    sent_at: NodeTime,
}

impl Calls {
    /// Begins a call, or returns the milliseconds until one can succeed.
    pub(super) fn begin<'a>(
        &'a self,
        bucket: &'a BucketName,
        limit: SmallLimit,
        now: NodeTime,
    ) -> Result<Call<'a>, u64> {
        let mut buckets = self.0.lock();
        let known = buckets.entry(bucket.clone()).or_default();
        if now < known.refused_until {
            return Err(known.refused_until.since(now));
        }
        if known.in_flight > limit.capacity.saturating_add(limit.requests_in(IN_FLIGHT_MS)) {
            return Err(limit.fill_ms.div_ceil(limit.capacity));
        }
        known.in_flight += 1;
        Ok(Call { calls: self, bucket, sent_at: now })
    }

    /// Forgets the buckets that have neither a call nor a refusal.
    pub(super) fn sweep(&self, now: NodeTime) {
        self.0.lock().retain(|_, known| known.in_flight > 0 || now < known.refused_until);
    }
}

impl Call<'_> {
    pub(super) fn record_refusal(self, until_ms: u64) {
        if let Some(known) = self.calls.0.lock().get_mut(self.bucket) {
            known.refused_until = self.sent_at.plus(until_ms.min(IN_FLIGHT_MS));
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if let Some(known) = self.calls.0.lock().get_mut(self.bucket) {
            known.in_flight -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::budget::{BudgetId, Key};

    use super::*;

    const LIMIT: SmallLimit = SmallLimit { capacity: 2, fill_ms: 1_000 };

    fn buckets() -> [BucketName; 2] {
        ["alice", "bob"].map(|user| BucketName { budget: BudgetId(1), key: Key(user.into()) })
    }

    #[test]
    fn a_flood_makes_few_calls_and_spares_other_buckets() {
        let [alice, bob] = buckets();
        let calls = Calls::default();
        let begun: Vec<_> = (0..100).filter_map(|_| calls.begin(&alice, LIMIT, NodeTime(0)).ok()).collect();
        assert_eq!(begun.len(), 5);
        assert_eq!(calls.begin(&alice, LIMIT, NodeTime(0)).err(), Some(500));
        assert!(calls.begin(&bob, LIMIT, NodeTime(0)).is_ok());

        drop(begun);
        calls.sweep(NodeTime(0));
        assert!(calls.0.lock().is_empty());
    }

    #[test]
    fn a_refusal_is_repeated_until_the_refill() {
        let [alice, bob] = buckets();
        let calls = Calls::default();
        calls.begin(&alice, LIMIT, NodeTime(100)).unwrap().record_refusal(400);
        calls.sweep(NodeTime(300));
        assert_eq!(calls.begin(&alice, LIMIT, NodeTime(300)).err(), Some(200));
        assert!(calls.begin(&bob, LIMIT, NodeTime(300)).is_ok());
        assert!(calls.begin(&alice, LIMIT, NodeTime(500)).is_ok());
    }
}
