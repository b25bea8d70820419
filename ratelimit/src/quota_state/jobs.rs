//! Jobs: work that a provider finishes later, such as a batch. A job's reservation belongs to no node, so it outlives
//! nodes and windows. Since data format 6.
//!
//! ```text
//!  Reserve ─▶ counted as spent ─▶ Update (the provider's ID) ─▶ Settle: refund the rest, add the rows, mark the job
//! ```
//!
//! A job has one portion for each bucket that it reserves from, and is charged to the windows in which it was reserved.
//! Every command is idempotent.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::QuotaState;
use super::accounts::BucketIndex;
use super::command::SessionId;
use super::legacy::OldRule;
use super::limits::{MAX_JOB_PORTIONS, MAX_OPEN_JOBS, MAX_SETTLED_JOBS, MAX_TASK_BYTES};
use super::outcome::{LeaseNotification, Rejected};
use super::rows::{Row, RowKey};
use crate::budget::{BucketName, Enforcement};
use crate::time::Timestamp;
use crate::unit::Amount;
use crate::window::{RefillProgress, Window};

/// No session has this ID. A job is in no region, so it cannot use a region's reserve.
const NO_SESSION: SessionId = SessionId(0);

/// A random number that the proposer of a job chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JobId(pub [u8; 16]);

/// A change to one job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobCommand {
    /// Reserves an amount from each bucket. If any bucket cannot pay, nothing is reserved.
    Reserve {
        /// The job.
        id: JobId,
        /// The buckets, each at most once, and the max cost in each.
        portions: Vec<(BucketName, Amount)>,
        /// See [`Job::task`].
        task: String,
    },
    /// Replaces the task of an open job.
    Update {
        /// The job.
        id: JobId,
        /// See [`Job::task`].
        task: String,
    },
    /// Ends a job. If the job is unknown, a `Reserve` that arrives later has no effect.
    Settle {
        /// The job.
        id: JobId,
        /// The cost of each portion, in order. A missing portion costs nothing.
        actual: Vec<Amount>,
        /// The usage.
        rows: Vec<(RowKey, Row)>,
        /// What the quota state remembers of the job, and for how many milliseconds.
        receipt: (String, u64),
    },
}

/// A job that is not settled yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// When the job was reserved.
    pub at: Timestamp,
    /// What is reserved.
    pub portions: Vec<JobPortion>,
    /// What another node needs to finish the job. The quota state does not read it.
    pub task: String,
}

/// What a job has reserved from one bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobPortion {
    /// The bucket.
    pub bucket: BucketName,
    /// The start of the bucket's window.
    pub start: Timestamp,
    /// The reserved amount.
    pub amount: Amount,
}

/// All jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jobs {
    /// The jobs that are not settled.
    pub open: BTreeMap<JobId, Job>,
    /// The receipts of settled jobs.
    pub settled: BTreeMap<JobId, String>,
    /// When each receipt is removed.
    expiry: BTreeSet<(Timestamp, JobId)>,
}

impl Jobs {
    /// Removes the receipts that have expired, and the ones that expire first if there are too many.
    pub(super) fn expire(&mut self, now: Timestamp) {
        while let Some(&(at, id)) = self.expiry.first()
            && (at <= now || self.expiry.len() > MAX_SETTLED_JOBS)
        {
            self.expiry.pop_first();
            self.settled.remove(&id);
        }
    }
}

impl QuotaState {
    /// The jobs.
    pub const fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    /// Applies a command to a job. A command for a settled job has no effect.
    pub(super) fn job_command(
        &mut self,
        command: &JobCommand,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Result<(), Rejected> {
        let (JobCommand::Reserve { id, task: text, .. }
        | JobCommand::Update { id, task: text }
        | JobCommand::Settle { id, receipt: (text, _), .. }) = command;
        // Only the leader's quota state keeps jobs. That of a regional group does not.
        if self.is_regional() {
            return Err(Rejected::invalid("command", "a command for a regional ledger"));
        }
        if text.len() > MAX_TASK_BYTES {
            return Err(Rejected::invalid("task", format!("at most {MAX_TASK_BYTES} bytes")));
        }
        if self.jobs.settled.contains_key(id) {
            return Ok(());
        }

        match command {
            JobCommand::Reserve { .. } if self.jobs.open.contains_key(id) => {}
            JobCommand::Reserve { portions, task, .. } => {
                let portions = self.reserve_portions(portions, notifications)?;
                self.jobs.open.insert(*id, Job { at: self.now, portions, task: task.clone() });
            }
            JobCommand::Update { task, .. } => {
                self.jobs.open.entry(*id).and_modify(|job| job.task.clone_from(task));
            }
            JobCommand::Settle { actual, rows, receipt: (receipt, keep_ms), .. } => {
                if let Some(job) = self.jobs.open.remove(id) {
                    for (index, portion) in job.portions.iter().enumerate() {
                        let actual = actual.get(index).copied().unwrap_or(0);
                        self.refund(portion, portion.amount.saturating_sub(actual), job.at, notifications);
                        self.charge_excess(portion, actual.saturating_sub(portion.amount), notifications);
                    }
                    for (key, row) in rows {
                        self.record_row(key, row);
                    }
                }
                self.jobs.settled.insert(*id, receipt.clone());
                self.jobs.expiry.insert((self.now.plus(*keep_ms), *id));
                self.jobs.expire(self.now);
            }
        }
        Ok(())
    }

    /// Counts each amount as spent in the current window of its bucket, or none of them.
    fn reserve_portions(
        &mut self,
        portions: &[(BucketName, Amount)],
        notifications: &mut Vec<LeaseNotification>,
    ) -> Result<Vec<JobPortion>, Rejected> {
        let names: BTreeSet<_> = portions.iter().map(|(name, _)| name).collect();
        if names.len() != portions.len() || portions.len() > MAX_JOB_PORTIONS {
            return Err(Rejected::invalid("parts", format!("at most {MAX_JOB_PORTIONS} distinct buckets")));
        }
        if self.jobs.open.len() >= MAX_OPEN_JOBS {
            return Err(Rejected::full("running batches and background responses", MAX_OPEN_JOBS));
        }

        let mut buckets = Vec::new();
        let opened = self.open_job_buckets(portions, &mut buckets);
        let funded = opened.and_then(|()| self.check_funds(&buckets, portions, notifications));
        if let Err(rejected) = funded {
            // Close the buckets that were opened in vain, unless regional groups still have to return their advances.
            for bucket_index in buckets {
                if self.unclaimed(bucket_index).next().is_none() {
                    self.close_if_over(bucket_index);
                }
            }
            return Err(rejected);
        }

        let mut reserved = Vec::new();
        for (bucket_index, (bucket, amount)) in buckets.into_iter().zip(portions) {
            self.accounts.charge(bucket_index, *amount);
            self.touch_shared_session(bucket_index);
            let start = self.accounts[bucket_index].window.start;
            reserved.push(JobPortion { bucket: bucket.clone(), start, amount: *amount });
            self.send_availability(bucket_index);
            self.close_if_over(bucket_index);
        }
        Ok(reserved)
    }

    /// Finds or opens the bucket of each portion, and adds it to `buckets`. After an error, `buckets` has the buckets
    /// so far.
    fn open_job_buckets(
        &mut self,
        portions: &[(BucketName, Amount)],
        buckets: &mut Vec<BucketIndex>,
    ) -> Result<(), Rejected> {
        for (name, _) in portions {
            buckets.push(self.current_bucket(name)?);
        }
        Ok(())
    }

    /// Fails unless every bucket can pay. If leases hold what is missing, recalls them.
    fn check_funds(
        &mut self,
        buckets: &[BucketIndex],
        portions: &[(BucketName, Amount)],
        notifications: &mut Vec<LeaseNotification>,
    ) -> Result<(), Rejected> {
        // The index and the bucket of each portion that must wait for a recall.
        let mut leased = Vec::new();
        for (portion, (&bucket_index, (name, amount))) in (0..).zip(buckets.iter().zip(portions)) {
            self.refill(bucket_index);
            let is_shadow = self.accounts.budgets[&name.budget].budget.enforcement == Enforcement::Shadow;
            let bucket = &self.accounts[bucket_index];
            let withheld = self.withheld(bucket_index, NO_SESSION);
            // What the bucket could pay if all leases were returned. The advances of unresponsive groups and the
            // regions' reserves stay out of reach.
            let at_best = self.accounts.free(bucket_index) + i128::from(bucket.outstanding())
                - withheld.silent
                - withheld.reserved_unspent;
            // A shadow budget never refuses. `is_leased` tells the caller that a recall may free the amount.
            if *amount > bucket.grantable(if is_shadow { i128::MAX } else { at_best }) {
                return Err(Rejected::Unfunded { portion, is_leased: false });
            }
            if !is_shadow && *amount > self.grantable(bucket_index, NO_SESSION) {
                leased.push((portion, bucket_index));
            }
        }
        for (_, bucket_index) in &leased {
            self.recall(*bucket_index, None, notifications);
        }
        match leased.first() {
            Some(&(portion, _)) => Err(Rejected::Unfunded { portion, is_leased: true }),
            None => Ok(()),
        }
    }

    /// Refunds `unused` to the window from which `portion` was reserved. `at` is the time of the reservation.
    fn refund(
        &mut self,
        portion: &JobPortion,
        unused: Amount,
        at: Timestamp,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        let bucket = self.accounts.find(&portion.bucket, portion.start);
        let Some(entry) = self.accounts.budgets.get_mut(&portion.bucket.budget) else { return };
        let Some(bucket) = bucket else {
            // The bucket has closed, so correct the budget's history. A rolling bucket needs no refund, because it
            // closed when it was full again.
            if !matches!(entry.budget.window, Window::Rolling(_)) {
                entry.refund_closed(portion.start, unused);
            }
            return;
        };

        let refund = if let Window::Rolling(rolling) = &entry.budget.window {
            // What has been refilled since `at` is not returned a second time, and the refund does not fill the bucket
            // beyond its capacity.
            let limit = entry.rule(&portion.bucket.key).limit;
            let refilled =
                rolling.refill(limit, &mut RefillProgress { upto: at, remainder: 0 }, self.now, unused);
            self.refill(bucket);
            (unused - refilled).min(self.accounts[bucket].missing(self.accounts.rule_of(bucket)))
        } else {
            self.refund_if_reopened(bucket, portion, unused);
            unused
        };
        self.accounts.refund(bucket, refund);
        self.send_availability(bucket);
        self.notify_all_denied(bucket, notifications);
        self.close_if_over(bucket);
    }

    /// Refunds to the window's closed total the part of `unused` that exceeds the open bucket's spend. There is such a
    /// part if the bucket was closed, and then reopened because a regional group reported spend late.
    fn refund_if_reopened(&mut self, bucket: BucketIndex, portion: &JobPortion, unused: Amount) {
        let beyond_bucket = unused.saturating_sub(self.accounts.refundable(bucket));
        if !self.behavior.has(OldRule::LateRefundsDropped)
            && let Some(entry) = self.accounts.budgets.get_mut(&portion.bucket.budget)
        {
            entry.refund_closed(portion.start, beyond_bucket);
        }
    }

    /// Charges what a job cost beyond its reservation, as a debt if necessary.
    fn charge_excess(
        &mut self,
        portion: &JobPortion,
        excess: Amount,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        if excess == 0 {
            return;
        }
        let bucket = self
            .accounts
            .find(&portion.bucket, portion.start)
            .or_else(|| self.bucket_to_charge(&portion.bucket).ok());
        let Some(bucket) = bucket else { return };
        self.refill(bucket);
        self.accounts.overdraw(bucket, excess);
        self.limit_changed(bucket, notifications);
        self.close_if_over(bucket);
    }
}
