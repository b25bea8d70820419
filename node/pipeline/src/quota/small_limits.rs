//! Decides who counts a request under a rate limit that is too small to divide well: the limit's home, the global
//! leader, or this node's usual lender.

use smallvec::SmallVec;
use tollgate_cluster::formats;
use tollgate_cluster::member::Member;
use tollgate_cluster::run::homes::Home;
use tollgate_cluster::wallet::NodeWallet;
use tollgate_ratelimit::home::{Lender, check_contention};
use tollgate_ratelimit::window::Refill;

use super::request_buckets::{RequestBucket, RequestBuckets};

/// The indexes of a request's buckets that have a home, with that home.
pub(crate) type BucketHomes = SmallVec<(usize, Home), 1>;

/// Adds a request to this node's demand for its small limits.
pub(crate) fn record_demand(member: &Member, buckets: &RequestBuckets) {
    let homes = member.wallet.homes();
    for bucket in buckets.iter().filter(|bucket| homes.small_limit(&bucket.budget.budget).is_some()) {
        let region = &member.node.member().region;
        let lender = if member.wallet.is_regional() { Lender::Group } else { Lender::Leader };
        let replica = member.node.replica();
        let is_counted_by_leader =
            replica.with_state(|state| check_contention(state.quota(), &bucket.local_bucket, region, lender));
        homes.record_request(bucket.local_bucket.name(), is_counted_by_leader);
    }
}

/// The buckets that their homes count. A caller's own limits come before shared ones, so that the requests which exceed
/// them take nothing from other callers.
pub(crate) fn homes(member: &Member, buckets: &RequestBuckets) -> BucketHomes {
    let with_home = |(index, bucket)| Some((index, home_of(member, bucket)?));
    let mut homes: BucketHomes = buckets.iter().enumerate().filter_map(with_home).collect();
    homes.sort_by_key(|(index, _)| std::cmp::Reverse(buckets[*index].budget.budget.per.len()));
    homes
}

/// Returns the global wallet if the request should bypass the regional group. That is so if one of its rate limits is
/// too small to be divided among regions and has no home, and the global wallet is responsive.
pub(super) fn bypass_wallet(member: &Member, buckets: &RequestBuckets) -> Option<NodeWallet> {
    let bypasses = |bucket| bypasses_groups(member, bucket) && home_of(member, bucket).is_none();
    if buckets.iter().any(bypasses) { member.wallet.responsive_global() } else { None }
}

fn home_of(member: &Member, bucket: &RequestBucket) -> Option<Home> {
    let home = member.wallet.homes().home(bucket.local_bucket.name(), &bucket.budget.budget);
    // Whether a limit on another model applies is known only when the request ends.
    home.filter(|_| bucket.other_models.is_none())
}

fn bypasses_groups(member: &Member, bucket: &RequestBucket) -> bool {
    let region = &member.node.member().region;
    Refill::of(&bucket.budget.budget).is_rate()
        && member.node.replica().with_state(|state| {
            let has_exact_leases = state.has_format(formats::EXACT_LEASES);
            state.quota().bypasses_groups(bucket.local_bucket.name(), region, has_exact_leases)
        })
}
