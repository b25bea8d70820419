//! Lets a group have several reports in flight, so that a request does not wait for a report that was sent before it
//! arrived. Since data format 10.
//!
//! A bucket is in at most one pending report. For each bucket, the group therefore still knows the result of its last
//! request before it makes another.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::Borrower;
use crate::quota_state::accounts::BucketIndex;
use crate::quota_state::command::{NodeId, SessionId};
use crate::quota_state::regions::messages::{RegionCommand, Report};
use crate::time::Timestamp;

/// Max reports behind the oldest pending one.
/// Larger: a partition piles up more. Smaller: far from the leader, requests wait for a free place.
const MAX_FOLLOW_UPS: usize = 15;
/// Min time between a report and its follow-up.
/// Larger: requests wait longer. Smaller: the global log grows faster, and the places are used up in bursts.
const FOLLOW_UP_MS: u64 = 25;

/// The pending reports behind the oldest one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FollowUps {
    /// Each with the time at which it was drafted, oldest first.
    reports: VecDeque<(Report, Timestamp)>,
    /// The buckets in all pending reports, with the report's sequence number.
    pending_buckets: BTreeMap<BucketIndex, u64>,
}

impl Borrower {
    /// The reports that the global quota state has not confirmed, oldest first.
    pub fn pending_reports(&self) -> impl Iterator<Item = &Report> {
        let follow_ups = self.extension.iter().flat_map(|own| &own.follow_ups.reports);
        self.report.iter().chain(follow_ups.map(|(report, _)| report))
    }

    /// The command that delivers a pending report.
    pub fn report_command(&self, group: SessionId, voters: Vec<NodeId>, report: &Report) -> RegionCommand {
        let report = report.clone();
        if report.sequence == self.confirmed_reports + 1 {
            RegionCommand::Report { group, voters, report }
        } else {
            RegionCommand::FollowUp { group, voters, report }
        }
    }

    pub(super) fn drafted_reports(&self) -> u64 {
        self.confirmed_reports + self.pending_reports().count() as u64
    }

    pub(super) fn is_pending(&self, bucket: BucketIndex) -> bool {
        self.extension.as_ref().is_some_and(|own| own.follow_ups.pending_buckets.contains_key(&bucket))
    }

    pub(super) fn is_follow_up_due(&self, now: Timestamp) -> bool {
        let Some(own) = &self.extension else { return false };
        let reports = &own.follow_ups.reports;
        let last_drafted_at = reports.back().map_or(self.drafted_at, |(_, at)| *at);
        !self.is_closing
            && reports.len() < MAX_FOLLOW_UPS
            && now.since(last_drafted_at) >= FOLLOW_UP_MS
            && self.urgent.iter().any(|bucket| !self.is_pending(*bucket))
    }

    /// Records that the report being drafted has all changes of a bucket.
    pub(super) fn mark_pending(&mut self, bucket: BucketIndex, sequence: u64) {
        if let Some(own) = &mut self.extension {
            own.follow_ups.pending_buckets.insert(bucket, sequence);
            self.urgent.remove(&bucket);
        }
    }

    pub(super) fn add_pending(&mut self, report: Report, now: Timestamp) {
        match &mut self.extension {
            Some(own) if self.report.is_some() => own.follow_ups.reports.push_back((report, now)),
            Some(_) | None => {
                self.report = Some(report);
                self.drafted_at = now;
            }
        }
    }

    /// Removes the oldest pending report, which the global quota state has applied.
    pub(super) fn remove_confirmed(&mut self) {
        self.report = None;
        self.confirmed_reports += 1;
        let Some(own) = &mut self.extension else { return };
        own.stocks.contact_at = self.drafted_at;
        own.follow_ups.pending_buckets.retain(|_, sequence| *sequence > self.confirmed_reports);
        if let Some((report, drafted_at)) = own.follow_ups.reports.pop_front() {
            self.report = Some(report);
            self.drafted_at = drafted_at;
        }
    }
}
