//! Decides whether this node's configuration is recent enough to admit requests under a strict budget.
//!
//! Leases arrive over the node's own connection to the leader, but the configuration arrives with the Raft log. A node
//! can get the first without the second, and would then accept a revoked key for ever. So each *renewal* names a
//! revision of the configuration, and counts only once the node serves that revision. Until then the earlier deadline
//! holds, which is why frequent changes make no request wait.
//!
//! The global wallet's renewals are the leader's responses. A regional wallet's renewals are the group's grant permits,
//! read from the node's own replica together with the revision. The wallet of a pair follows the global one instead.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tollgate_ratelimit::time::NodeTime;

/// Requests wait for this long for the node to receive and compile a revision.
/// Larger: a stuck node refuses late. Smaller: a large configuration gives 503s.
const CATCH_UP_MS: u64 = 3_000;
/// The max number of renewals that wait for their revisions. Dropping one only makes the deadline grow in larger steps.
const MAX_PENDING: usize = 64;

/// The revision of the resource store from which this node's active configuration was compiled. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct ServedRevision(Arc<AtomicU64>);

impl ServedRevision {
    /// Call this after the configuration has become active.
    pub fn set(&self, revision: u64) {
        self.0.store(revision, Ordering::Release);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }
}

/// Permits admission until `until`, for a node that serves `revision` or a later one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Renewal {
    pub(crate) revision: u64,
    pub(crate) until: NodeTime,
    /// The time that a grant permit had left at the replica's last entry, or 0 for the leader's response.
    pub(crate) permit_ms: u64,
}

/// Whether a node may admit requests under a strict budget with its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigAge {
    /// It may.
    Current,
    /// It may soon: it has only just heard of a revision, or asked the leader for one.
    CatchingUp,
    /// It may not.
    Outdated,
}

/// The deadline of one wallet.
#[derive(Debug)]
pub(super) struct Freshness {
    served: ServedRevision,
    /// The deadline that follows from `renewals`, in `NodeTime` milliseconds.
    until_ms: AtomicU64,
    renewals: Mutex<Renewals>,
}

#[derive(Debug, Default)]
struct Renewals {
    /// The newest one whose revision is served.
    active: Renewal,
    /// Those whose revisions are not served yet, oldest first.
    pending: VecDeque<Pending>,
    /// The partition timeout that the regional group has now, once it has said so.
    partition_ms: Option<u64>,
    /// Since when the wallet has followed the global one, if it does.
    following_since: Option<NodeTime>,
}

#[derive(Debug)]
struct Pending {
    renewal: Renewal,
    /// When the node first heard of the revision.
    since: NodeTime,
}

impl Freshness {
    pub(super) fn new(served: ServedRevision) -> Self {
        Self { served, until_ms: AtomicU64::new(0), renewals: Mutex::default() }
    }

    /// Adds the newest renewal. It replaces the earlier ones even if it ends sooner, as a shortened permit does.
    pub(super) fn renew(&self, renewal: Renewal, now: NodeTime) {
        let mut renewals = self.renewals.lock();
        renewals.following_since = None;
        renewals.push(renewal, now);
        self.update(&mut renewals);
    }

    /// Takes over the global wallet's deadline. That wallet sends no heartbeats beside a group of three, so its deadline
    /// has usually passed when the group becomes a pair. Requests then wait for its next response.
    pub(super) fn follow(&self, global: &Self, now: NodeTime) {
        let renewal = Renewal { until: global.deadline(), ..Renewal::default() };
        let mut renewals = self.renewals.lock();
        renewals.following_since.get_or_insert(now);
        renewals.push(renewal, now);
        self.update(&mut renewals);
    }

    /// Cuts a permit down to the partition timeout. A node that receives no log entries
    /// hears of a new timeout only from its group, and revocations print their deadlines by the new one.
    pub(super) fn set_partition_timeout(&self, partition_ms: u64) {
        let mut renewals = self.renewals.lock();
        renewals.partition_ms = Some(partition_ms);
        self.update(&mut renewals);
    }

    /// Costs one atomic load while the configuration is current.
    pub(super) fn age(&self, now: NodeTime) -> ConfigAge {
        if self.is_current(now) {
            return ConfigAge::Current;
        }
        let mut renewals = self.renewals.lock();
        self.update(&mut renewals);
        let waiting_since = renewals.following_since.or(renewals.pending.front().map(|oldest| oldest.since));
        if self.is_current(now) {
            ConfigAge::Current
        } else if waiting_since.is_some_and(|since| now.since(since) < CATCH_UP_MS) {
            ConfigAge::CatchingUp
        } else {
            ConfigAge::Outdated
        }
    }

    /// Until when the node may admit requests with the configuration that it serves now.
    fn deadline(&self) -> NodeTime {
        self.update(&mut self.renewals.lock());
        NodeTime(self.until_ms.load(Ordering::Acquire))
    }

    fn is_current(&self, now: NodeTime) -> bool {
        now.0 < self.until_ms.load(Ordering::Acquire)
    }

    fn update(&self, renewals: &mut Renewals) {
        let served = self.served.get();
        while let Some(oldest) = renewals.pending.pop_front_if(|oldest| oldest.renewal.revision <= served) {
            renewals.active = oldest.renewal;
        }
        let Renewal { until, permit_ms, .. } = renewals.active;
        let shortened_ms =
            renewals.partition_ms.map_or(0, |partition_ms| permit_ms.saturating_sub(partition_ms));
        self.until_ms.store(until.0.saturating_sub(shortened_ms), Ordering::Release);
    }
}

impl Renewals {
    fn push(&mut self, renewal: Renewal, now: NodeTime) {
        let is_full = self.pending.len() >= MAX_PENDING;
        match self.pending.back_mut() {
            Some(last) if is_full || last.renewal.revision == renewal.revision => last.renewal = renewal,
            Some(_) | None => self.pending.push_back(Pending { renewal, since: now }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ConfigAge::{CatchingUp, Current, Outdated};
    use super::*;

    const fn response(revision: u64, until: NodeTime) -> Renewal {
        Renewal { revision, until, permit_ms: 0 }
    }

    #[test]
    fn a_permit_shrinks_with_the_partition_timeout_but_never_grows() {
        for (partition_ms, ends_ms) in [(600_000, 630_000), (60_000, 90_000), (900_000, 630_000)] {
            let freshness = Freshness::new(ServedRevision::default());
            freshness
                .renew(Renewal { revision: 0, until: NodeTime(630_000), permit_ms: 600_000 }, NodeTime(0));
            freshness.set_partition_timeout(partition_ms);
            let ages = [ends_ms - 1, ends_ms].map(|at_ms| freshness.age(NodeTime(at_ms)));
            assert_eq!(ages, [Current, Outdated], "{partition_ms}");
        }
    }

    #[test]
    fn a_renewal_counts_once_its_revision_is_served() {
        let served = ServedRevision::default();
        let freshness = Freshness::new(served.clone());
        #[rustfmt::skip]
        let rows = [
            // second  served  renewal: revision, until
            (0,        5,      None,           Outdated,   "no leader has responded"),
            (0,        5,      Some((5, 30)),  Current,    "the first response"),
            (10,       5,      Some((7, 40)),  Current,    "the earlier deadline holds"),
            (20,       5,      Some((9, 50)),  Current,    "also after another change"),
            (30,       5,      None,           Outdated,   "but no longer"),
            (31,       8,      None,           Current,    "revision 7 is served"),
            (40,       8,      None,           Outdated,   "which does not count for revision 9"),
            (41,       9,      None,           Current,    "the node has caught up"),
            (90,       9,      Some((11, 120)), CatchingUp, "it resumes, and hears of a change"),
            (93,       9,      Some((11, 123)), Outdated,  "which does not arrive"),
            (94,       11,     None,           Current,    "until now"),
            (95,       11,     Some((11, 96)), Current,    "a permit is shortened"),
            (96,       11,     None,           Outdated,   "and ends"),
        ];
        for (second, revision, renewal, expected, why) in rows {
            let now = NodeTime(second * 1_000);
            served.set(revision);
            if let Some((revision, until_s)) = renewal {
                freshness.renew(response(revision, NodeTime(until_s * 1_000)), now);
            }
            assert_eq!(freshness.age(now), expected, "{why}");
        }
    }

    #[test]
    fn a_new_pair_waits_briefly_for_the_global_wallets_response() {
        let [global, pair] = [(); 2].map(|()| Freshness::new(ServedRevision::default()));
        pair.renew(response(0, NodeTime(600_000)), NodeTime(0));
        #[rustfmt::skip]
        let rows = [
            // second  the global wallet's new deadline
            (100,      None,       CatchingUp, "the group has become a pair"),
            (102,      None,       CatchingUp, "the heartbeat is on its way"),
            (103,      None,       Outdated,   "the leader does not respond"),
            (104,      Some(134),  Current,    "now it does"),
            (134,      None,       Outdated,   "a later silence gets no wait"),
        ];
        for (second, until_s, expected, why) in rows {
            let now = NodeTime(second * 1_000);
            if let Some(until_s) = until_s {
                global.renew(response(0, NodeTime(until_s * 1_000)), now);
            }
            pair.follow(&global, now);
            assert_eq!(pair.age(now), expected, "{why}");
        }
    }

    #[test]
    fn a_node_that_always_lags_behind_a_busy_configuration_stays_current() {
        let served = ServedRevision::default();
        let freshness = Freshness::new(served.clone());
        freshness.renew(response(0, NodeTime(30_000)), NodeTime(0));
        // There are 50 revisions a second, and the node is 10 s behind.
        for revision in 1..10_000_u64 {
            let now = NodeTime(revision * 20);
            served.set(revision.saturating_sub(500));
            freshness.renew(response(revision, now.plus(30_000)), now);
            assert_eq!(freshness.age(now), Current, "revision {revision}");
            assert!(freshness.renewals.lock().pending.len() <= MAX_PENDING);
        }
    }
}
