//! Caches the leader's denials with the amounts denied, so that repeated requests need no round trip.
//!
//! A request for 50 on a node that has 40 has a need of 10. Three rules apply a cached denial to other requests:
//!
//! - If a need of 10 was denied, a need of 20 is denied too, but possibly for a more permanent reason. The cache
//!   answers only if it is sure of the reason, because the client's response depends on it.
//! - If needs of 10 and 30 were denied for the same reason, a need of 20 is denied for that reason.
//! - The leader remembers only the last need that it denied, and notifies the node when that much is available. No
//!   notification comes when a smaller need could be met, so denials of smaller needs expire quickly.

use std::cmp::Ordering;

use super::local_bucket::CONTENDED_TTL_MS;
use crate::time::NodeTime;
use crate::unit::Amount;

/// Max cached needs: the smallest and largest for each reason, plus a few that were requested concurrently.
const MAX_DENIALS: usize = 8;

/// The reason for a denial, from least to most permanent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Denied {
    /// Other nodes hold the rest of the bucket, and may release some of it.
    Contended,
    /// The regional group has nothing left, and cannot reach the leader.
    Unreachable,
    /// The bucket is spent, and has nothing to give before `until`.
    Exhausted { until: NodeTime },
    /// The leader has no such bucket, for example because the budget was deleted.
    NoBucket,
    /// The request exceeds `limit`, the most that the bucket can ever hold.
    TooLarge { limit: Amount },
}

/// A request for `amount`, of which `need` is not available locally.
#[derive(Clone, Copy, Debug)]
pub(super) struct DenialQuery {
    pub(super) amount: Amount,
    pub(super) need: Amount,
}

/// One cached denial.
#[derive(Clone, Copy, Debug)]
struct Denial {
    /// The need that was denied. For [`Denied::TooLarge`], the smallest whole amount that is known to be too large.
    need: Amount,
    /// The whole amount of the denied request.
    amount: Amount,
    reason: Denied,
    expires_at: NodeTime,
}

/// The cached denials of one local bucket.
#[derive(Debug, Default)]
pub(super) struct Denials {
    /// Sorted by ascending need.
    needs: Vec<Denial>,
    /// The last denial for [`Denied::TooLarge`]. It is kept apart, because it depends on the amount and not on the
    /// need.
    too_large: Option<Denial>,
}

impl Denied {
    /// How permanent the reason is. A higher rank is more permanent.
    const fn rank(self) -> u8 {
        match self {
            Self::Contended => 0,
            Self::Unreachable | Self::Exhausted { .. } => 1,
            Self::NoBucket => 2,
            Self::TooLarge { .. } => 3,
        }
    }
}

impl Denials {
    /// The cached denial for a request. `None` if the leader might decide differently and must be asked. `limit` is the
    /// budget's limit, which the node takes for the bucket's capacity. Only the leader knows the true capacity.
    pub(super) fn lookup(&self, query: DenialQuery, limit: Amount, now: NodeTime) -> Option<Denied> {
        let valid = |denial: &&Denial| now < denial.expires_at;
        let too_large = self.too_large.as_ref().filter(valid);
        if let Some(denial) = too_large.filter(|denial| query.amount >= denial.need) {
            return Some(denial.reason);
        }

        // Find the nearest denied needs on both sides. If only larger ones were denied, this one may be granted.
        let below = self.needs.iter().rev().filter(valid).find(|denial| denial.need <= query.need)?;
        let above = self.needs.iter().filter(valid).find(|denial| denial.need >= query.need);
        let is_sure = match below.reason {
            // A larger need might exceed what other nodes hold, and the reason would then be `Exhausted`. That is ruled
            // out only if an even larger need was `Contended` too.
            Denied::Contended => above.is_some_and(|above| above.reason == Denied::Contended),
            // Suppose that a request for 90 was denied its need of 10. If the 80 on this node have been reserved or
            // recalled since, a request for 30 has a larger need. But the bucket may still have 30.
            Denied::Exhausted { .. } if query.amount < below.amount => false,
            // The reason might be `TooLarge` instead. That is ruled out if the amount is within the limit, if a larger
            // need got another reason, or if the amount is below the cached `TooLarge` denial.
            Denied::Exhausted { .. } => query.amount <= limit || above.is_some() || too_large.is_some(),
            Denied::Unreachable | Denied::NoBucket | Denied::TooLarge { .. } => true,
        };
        is_sure.then_some(below.reason)
    }

    /// Whether any unexpired denial exists, other than for a request that exceeds the bucket's capacity.
    pub(super) fn has_any(&self, now: NodeTime) -> bool {
        self.needs.iter().any(|denial| now < denial.expires_at)
    }

    /// Caches a denial from the leader.
    pub(super) fn add(&mut self, query: DenialQuery, reason: Denied, expires_at: NodeTime, now: NodeTime) {
        let DenialQuery { amount, need } = query;
        self.expire_soon(need, now);
        if let Denied::TooLarge { limit } = reason {
            // Every amount above the capacity is too large, not only the one that was asked for.
            let min_denied = amount.min(limit.saturating_add(1));
            self.too_large = Some(Denial { need: min_denied, amount, reason, expires_at });
            return;
        }
        // A larger need is always denied at least as permanently as a smaller one. Drop the older denials that now
        // contradict this rule, the one that is being replaced, and those that have expired.
        self.needs.retain(|old| {
            let is_contradicted = match old.need.cmp(&need) {
                Ordering::Less => old.reason.rank() > reason.rank(),
                Ordering::Equal => true,
                Ordering::Greater => old.reason.rank() < reason.rank(),
            };
            !is_contradicted && now < old.expires_at
        });
        // Evict from the middle, because the smallest and the largest needs answer the most queries.
        if self.needs.len() >= MAX_DENIALS {
            self.needs.remove(MAX_DENIALS / 2);
        }
        let index = self.needs.partition_point(|old| old.need < need);
        self.needs.insert(index, Denial { need, amount, reason, expires_at });
    }

    /// Updates the cache after the leader granted `need`. Denials up to that need no longer hold. The others expire
    /// soon, because the leader no longer owes a notification for them.
    pub(super) fn granted(&mut self, need: Amount, now: NodeTime) {
        self.needs.retain(|old| old.need > need);
        self.expire_soon(Amount::MAX, now);
    }

    /// Shortens the lifetime of denials below `below`, because the leader will send no notification for them.
    fn expire_soon(&mut self, below: Amount, now: NodeTime) {
        for old in self.needs.iter_mut().filter(|old| old.need < below) {
            old.expires_at = old.expires_at.min(now.plus(CONTENDED_TTL_MS));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.needs.is_empty() && self.too_large.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELD: Denied = Denied::Contended;
    const SPENT: Denied = Denied::Exhausted { until: NodeTime(90_000) };
    const LARGE: Denied = Denied::TooLarge { limit: 100 };
    const LONG: u64 = 10_000;

    /// Time, need and reason of a denial.
    type Refused = (u64, Amount, Denied);
    /// Earlier denials, lookup time, need, expected result, reason.
    type Case<'a> = (&'a [Refused], u64, Amount, Option<Denied>, &'a str);

    /// Builds the denials of an empty local bucket.
    fn denials(refused: &[Refused]) -> Denials {
        let mut denials = Denials::default();
        for (at, need, reason) in refused {
            let lasts = if *reason == HELD { CONTENDED_TTL_MS } else { LONG };
            let query = DenialQuery { amount: *need, need: *need };
            denials.add(query, *reason, NodeTime(at + lasts), NodeTime(*at));
        }
        denials
    }

    #[test]
    fn cached_denials_apply_to_other_needs() {
        #[rustfmt::skip]
        let cases: [Case<'_>; 19] = [
            (&[(0, 10, HELD)],                 1,     10,  Some(HELD),  "the same again"),
            (&[(0, 10, HELD)],                 1,     9,   None,        "a smaller one may pass"),
            (&[(0, 10, HELD)],                 1,     11,  None,        "a larger one may be spent, or too large"),
            (&[(0, 10, HELD)],                 250,   10,  None,        "not for longer than a moment"),
            (&[(0, 10, HELD), (0, 30, HELD)],  1,     20,  Some(HELD),  "between two that are held"),
            (&[(0, 10, HELD), (0, 30, SPENT)], 1,     20,  None,        "between two reasons"),
            (&[(0, 10, HELD), (0, 30, SPENT)], 1,     30,  Some(SPENT), "each has its own"),
            (&[(0, 10, SPENT)],                9_999, 10,  Some(SPENT), "until a change would have been told"),
            (&[(0, 10, SPENT)],                1,     9,   None,        "a smaller one may pass"),
            (&[(0, 10, SPENT)],                1,     100, Some(SPENT), "nothing for any larger one"),
            (&[(0, 10, SPENT)],                1,     101, None,        "but it may be too large"),
            (&[(0, 10, SPENT), (1, 300, SPENT)], 2,   200, Some(SPENT), "asked: the bucket has more than was thought"),
            (&[(0, 10, SPENT), (1, 300, LARGE)], 2,   200, Some(LARGE), "more than the bucket ever has"),
            (&[(0, 10, SPENT), (1, 300, LARGE)], 2,   100, Some(SPENT), "and no more than that"),
            (&[(0, 300, LARGE)],               1,     100, None,        "says nothing of smaller ones"),
            (&[(0, 10, SPENT), (1, 300, LARGE)], 252, 10,  None,        "the leader would tell of 300 only"),
            (&[(0, 300, LARGE), (1, 10, SPENT)], 252, 10,  Some(SPENT), "the leader would tell of 10"),
            (&[(0, 10, SPENT), (1, 30, HELD)], 2,     10,  None,        "30 are there: 10 can't be spent for good"),
            (&[(0, 30, HELD), (1, 10, SPENT)], 2,     30,  Some(SPENT), "10 are not there: 30 are not"),
        ];
        for (refused, at, need, expected, why) in cases {
            let got = denials(refused).lookup(DenialQuery { amount: need, need }, 100, NodeTime(at));
            assert_eq!(got, expected, "{why}: {refused:?}");
        }
    }

    #[test]
    fn lookup_uses_the_shortfall_not_the_request_size() {
        let denials = denials(&[(0, 10, SPENT)]);
        let of = |amount, need| denials.lookup(DenialQuery { amount, need }, 100, NodeTime(1));
        assert_eq!(of(50, 10), Some(SPENT));
        assert_eq!(of(50, 9), None, "the local bucket has the rest");
    }

    #[test]
    fn exhaustion_does_not_apply_to_a_smaller_amount() {
        let mut denials = Denials::default();
        denials.add(DenialQuery { amount: 90, need: 10 }, SPENT, NodeTime(LONG), NodeTime(0));
        let of = |amount, need| denials.lookup(DenialQuery { amount, need }, 100, NodeTime(1));
        assert_eq!(of(90, 90), Some(SPENT));
        assert_eq!(of(30, 30), None, "the other 80 are only reserved");
    }

    #[test]
    fn grant_clears_covered_denials_and_shortens_others() {
        let mut denials = denials(&[(0, 10, SPENT)]);
        denials.granted(5, NodeTime(100));
        let of =
            |denials: &Denials, at| denials.lookup(DenialQuery { amount: 10, need: 10 }, 100, NodeTime(at));
        assert_eq!((of(&denials, 349), of(&denials, 350)), (Some(SPENT), None), "five are not ten");
        denials.granted(10, NodeTime(101));
        assert_eq!(of(&denials, 102), None);
    }

    #[test]
    fn denial_cache_is_bounded() {
        let refused: Vec<_> = (1..100).map(|need| (0, 100 - need, HELD)).collect();
        let denials = denials(&refused);
        assert!(denials.needs.len() <= MAX_DENIALS);
        let sure = (1..100)
            .all(|need| denials.lookup(DenialQuery { amount: need, need }, 100, NodeTime(1)).is_some());
        assert!(sure, "all between the first and the last: {denials:?}");
    }
}
