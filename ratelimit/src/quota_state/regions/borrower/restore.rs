//! Tells the global quota state about forfeits that a regional group had reported, and has undone because their node
//! returned. Since data format 9.
//!
//! Reports only carry amounts that grow. A restored forfeit therefore travels in a command of its own, which is
//! proposed together with the group's next report and just before it. That order applies it exactly once.

use serde::{Deserialize, Serialize};

use crate::quota_state::QuotaState;
use crate::quota_state::accounts::BucketIndex;
use crate::quota_state::command::SessionId;
use crate::quota_state::forfeits::Forfeit;
use crate::quota_state::regions::SKEW_MS;
use crate::quota_state::regions::messages::{RegionCommand, RestoredForfeit};

/// Max restored forfeits that wait for a confirmation, which keeps their command small enough for the log.
const MAX_UNCONFIRMED: usize = 10_000;

/// A restored forfeit, and the sequence number of the report that it accompanies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::quota_state) struct UnconfirmedRestore {
    report: u64,
    restored: RestoredForfeit,
}

impl QuotaState {
    /// In a regional quota state, the command to propose just before the report with this sequence number, if any.
    pub fn command_before_report(&self, group: SessionId, report: u64) -> Option<RegionCommand> {
        let due = self.forfeits.unconfirmed.iter().filter(|unconfirmed| unconfirmed.report == report);
        let forfeits: Vec<RestoredForfeit> = due.map(|unconfirmed| unconfirmed.restored.clone()).collect();
        if forfeits.is_empty() {
            return None;
        }
        Some(RegionCommand::RestoreForfeits { group, report, forfeits })
    }

    /// Takes back the part of a forfeit that the group has already reported for a bucket.
    /// Returns `false`, and leaves the forfeit reported, if too many restores are waiting for a confirmation.
    pub(in crate::quota_state) fn unreport_forfeit(
        &mut self,
        bucket_index: BucketIndex,
        forfeit: Forfeit,
    ) -> bool {
        // `borrowed` has the bucket's totals as of the last report.
        let unreported = self.accounts.forfeited_in(bucket_index) - self.borrowed_mut(bucket_index).forfeited;
        let reported = forfeit.amount.saturating_sub(unreported);
        if reported == 0 {
            return true;
        }
        if self.forfeits.unconfirmed.len() >= MAX_UNCONFIRMED {
            return false;
        }
        let lease = self.borrowed_mut(bucket_index);
        lease.spent -= reported;
        lease.forfeited -= reported;

        // A report that is already drafted may have been applied, so this waits for the one after it.
        let drafted_reports = self.borrower_mut().drafted_reports();
        let bucket = &self.accounts[bucket_index];
        // The global quota state compares the time with its own, and the group's clock may be ahead of that.
        let at = forfeit.at.minus(SKEW_MS);
        let restored = RestoredForfeit {
            bucket: bucket.name(),
            start: bucket.window.start,
            forfeit: Forfeit { amount: reported, at },
        };
        self.forfeits.unconfirmed.push(UnconfirmedRestore { report: drafted_reports + 1, restored });
        true
    }

    /// Drops the restored forfeits whose reports the global quota state has confirmed.
    pub(in crate::quota_state) fn drop_confirmed_restores(&mut self) {
        let Some(borrower) = self.borrower() else { return };
        let confirmed = borrower.confirmed_reports;
        self.forfeits.unconfirmed.retain(|unconfirmed| unconfirmed.report > confirmed);
    }
}
