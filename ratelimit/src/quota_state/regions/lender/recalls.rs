//! Asks regional groups to return a part of a bucket to the leader's quota state.
//!
//! A group holds its part either as a lease, or as an *unclaimed* advance: one that it may have taken, but has not
//! reported yet. Both are recalled with a *notice*, a message to the group. Its [`Urgency`] says why the amount is
//! wanted, and the group decides from that how much to return.
//!
//! A group is *active* unless it has stopped reporting.

use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{BucketIndex, Recall};
use crate::quota_state::command::SessionId;
use crate::quota_state::regions::messages::{NoticeKind, Urgency};

impl QuotaState {
    /// Recalls from groups if leases and advances together exceed the bucket's balance.
    pub(in crate::quota_state) fn recall_owed(&mut self, bucket: BucketIndex) {
        let advanced = || self.unclaimed(bucket).map(|(_, amount)| i128::from(amount)).sum();
        // The bucket may have just closed. Its free amount already excludes the leases, but not the advances.
        if self.accounts.buckets.get(bucket).is_some() && self.accounts.free(bucket) < advanced() {
            self.recall_groups(bucket, None, Urgency::Owed);
        }
    }

    /// Asks all active groups but `except` to return what they do not need of a bucket.
    pub(in crate::quota_state) fn recall_groups(
        &mut self,
        bucket: BucketIndex,
        except: Option<SessionId>,
        urgency: Urgency,
    ) {
        let now = self.now;
        if self.accounts[bucket].window.end <= now {
            return;
        }
        // A group that has not claimed its advance has no lease to record the recall on. `recalled` records it instead,
        // so that the group is asked only once.
        for (id, _) in self.unclaimed(bucket).collect::<Vec<_>>() {
            if self.is_active(id) && self.group_mut(id).recalled.insert(bucket) {
                self.send_recall(id, bucket, urgency);
            }
        }
        for lease_index in self.leases_of_groups(bucket) {
            if self.shares.is_share(lease_index) && urgency != Urgency::Owed {
                continue; // A share is resized instead.
            }
            let lease = &mut self.accounts[lease_index];
            let is_due = lease.is_recall_due(now);
            let id = lease.session;
            if (is_due || urgency == Urgency::Owed) && lease.outstanding() > 0 && Some(id) != except {
                // A recall that only rebalances is not recorded, so it does not delay a later one for a waiting
                // request.
                if !matches!(urgency, Urgency::Wanted { .. }) {
                    lease.recall = Recall::Requested(now);
                }
                self.send_recall(id, bucket, urgency);
            }
        }
    }

    /// Sends a group a recall. The group may keep the rest of its region's reserve, unless the amount is owed.
    pub(super) fn send_recall(&mut self, id: SessionId, bucket_index: BucketIndex, urgency: Urgency) {
        let reserved = self.reserve_left(bucket_index, &self.groups()[&id].region);
        let keep = if urgency == Urgency::Owed { 0 } else { reserved };
        let bucket = self.accounts[bucket_index].name();
        let window = self.accounts[bucket_index].window;
        self.group_mut(id).push_notice(NoticeKind::Recall { bucket, window, urgency, keep });
    }
}
