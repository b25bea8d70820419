//! Reads and caches a bucket's *balance*: this node's available lease plus the *unleased* amount, which the wallet
//! could still get.

use tollgate_cluster::member::Member;
use tollgate_ratelimit::budget::Budget;
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::unit::Amount;

use super::bucket_balance::BucketBalance;
use super::request_buckets::{CachedBalance, RequestBucket};

/// How long a bucket's balance is cached when at most half of the limit remains. The cached value is advisory: limits
/// are not enforced with it.
const BALANCE_TTL_MS: u64 = 100;
/// The TTL when more than half of the limit remains.
const HIGH_BALANCE_TTL_MS: u64 = 2_000;
/// The TTL when more than seven eighths of the limit remain.
const NEARLY_FULL_BALANCE_TTL_MS: u64 = 30_000;

/// The remaining balance of a bucket, as known to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Remaining {
    pub amount: Amount,
    /// Milliseconds until the bucket is fully replenished, or `None` if it never is.
    pub until_ms: Option<u64>,
}

impl Remaining {
    /// Returns the same balance as seen `ms` later.
    fn after(self, ms: u64) -> Self {
        Self { until_ms: self.until_ms.map(|until_ms| until_ms.saturating_sub(ms)), ..self }
    }

    /// How long this balance may be cached. Never beyond the end of the window.
    pub(super) fn ttl_ms(self, budget: &Budget) -> u64 {
        let spent = budget.limit.saturating_sub(self.amount);
        let ttl_ms = if spent < budget.limit / 8 {
            NEARLY_FULL_BALANCE_TTL_MS
        } else if spent < budget.limit / 2 {
            HIGH_BALANCE_TTL_MS
        } else {
            BALANCE_TTL_MS
        };
        self.until_ms.map_or(ttl_ms, |until_ms| ttl_ms.min(until_ms))
    }
}

/// Returns a bucket's balance: this node's available lease plus the unleased amount, which may be cached.
pub(super) fn remaining(member: &Member, bucket: &RequestBucket, now: NodeTime) -> Remaining {
    let mut cached = bucket.cache.balance.lock();
    with_own_lease(bucket, now, |leased| {
        // A change of this node's lease also changes the unleased amount, so it invalidates the cached value.
        let is_fresh = |entry: &&CachedBalance| {
            entry.leased == leased && now.since(entry.at) < entry.unleased.ttl_ms(&bucket.budget.budget)
        };
        if let Some(entry) = cached.as_ref().filter(is_fresh) {
            entry.unleased.after(now.since(entry.at))
        } else {
            let free = unleased(member, bucket);
            *cached = Some(CachedBalance { at: now, leased, unleased: free });
            free
        }
    })
}

/// Returns the balance minus what other requests are waiting for. `requested` is the caller's own part of the waiting
/// total, which is not subtracted.
pub fn available(member: &Member, bucket: &RequestBucket, requested: Amount) -> Amount {
    let wanted = bucket.local_bucket.wanted().saturating_sub(requested);
    remaining(member, bucket, member.wallet.now()).amount.saturating_sub(wanted)
}

/// Returns the amount of a bucket that the whole cluster has not spent, including leased and reserved amounts. The
/// result is too high by any usage that nodes have not reported yet.
pub(crate) fn unspent(member: &Member, bucket: &RequestBucket) -> Amount {
    // With a single node and no reservations in flight, the balance is exactly what is unspent.
    if member.node_count() == 1 && !bucket.local_bucket.is_held() {
        return remaining_uncached(member, bucket).amount;
    }
    BucketBalance::read(member, bucket).unspent(bucket.local_bucket.spent_at(member.wallet.now()))
}

/// Like `remaining`, but bypasses the cache. Use it for final decisions.
pub(crate) fn remaining_uncached(member: &Member, bucket: &RequestBucket) -> Remaining {
    with_own_lease(bucket, member.wallet.now(), |_| unleased(member, bucket))
}

/// Returns the unleased amount from `read_unleased` plus the available part of this node's lease. `read_unleased` gets
/// the lease's whole size, including what was spent.
fn with_own_lease(
    bucket: &RequestBucket,
    now: NodeTime,
    mut read_unleased: impl FnMut(Amount) -> Remaining,
) -> Remaining {
    loop {
        let leased = bucket.local_bucket.leased();
        let free = read_unleased(leased);
        let amount = free.amount.saturating_add(bucket.local_bucket.avail(now));
        // If the lease has grown meanwhile, the new amount may be counted both as unleased and as available, so read
        // again. That rarely repeats, because a lease grows at most once per round trip.
        if bucket.local_bucket.leased() <= leased {
            return Remaining { amount, ..free };
        }
    }
}

/// Returns the part of a bucket that is not in this node's wallet, but that the wallet can get.
fn unleased(member: &Member, bucket: &RequestBucket) -> Remaining {
    let balance = BucketBalance::read(member, bucket);
    Remaining {
        amount: balance.unleased(bucket.local_bucket.leased_at(member.wallet.now())),
        until_ms: balance.until_ms,
    }
}
