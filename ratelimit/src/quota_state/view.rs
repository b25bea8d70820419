//! Read-only views of the quota state's budgets, buckets, leases and sessions.
//!
//! A budget is *listed* if users can see it: it is neither retired from the configuration nor an internal one for a
//! provider's capacity.

use std::ops::{Bound, Range};

use super::accounts::{Bucket, BucketIndex, LeaseIndex, Recall, base_capacity};
use super::command::{NodeId, SessionId};
use super::outcome::{LeaseNotification, LeaseRecord, NotificationReason};
use super::rows::Rows;
use super::session::SessionStatus;
use super::{AppliedAdjustment, ClosedWindow, QuotaState};
use crate::budget::{BucketName, Budget, BudgetId};
use crate::overrides::{BucketLimit, Overrides};
use crate::time::{Span, Timestamp};
use crate::unit::Amount;

/// The current state of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketView {
    /// The bucket's name.
    pub name: BucketName,
    /// The bucket's window.
    pub window: Span,
    /// The limit that was set for this particular bucket, or else its budget's limit.
    pub limit: BucketLimit,
    /// The total that may be spent or leased: the limit plus `adjusted`. A rolling bucket never resets `spent`. Its
    /// allowed total starts at its capacity instead, and grows with every refill.
    pub allowed: i128,
    /// Total spend, including forfeits.
    pub spent: Amount,
    /// The part of `spent` that lost sessions forfeited.
    pub forfeited: Amount,
    /// Leased to nodes, or held by an unresponsive region.
    pub outstanding: Amount,
    /// Available to grant. Negative if the bucket is in debt.
    pub free: i128,
    /// Operators' credits minus their debits, and minus any overspend that was carried over from earlier windows.
    pub adjusted: i64,
    /// How much the bucket would lack to be full if all leases were returned.
    pub missing: Amount,
    /// When the bucket is full again if nothing more is spent: at the window's end, or when a rolling bucket has
    /// refilled.
    pub full_at: Timestamp,
}

/// The current state of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseView {
    /// The holder.
    pub session: SessionId,
    /// The lease's totals.
    pub record: LeaseRecord,
    /// Whether the holder's session is no longer active, for example because it has been unresponsive for too long.
    pub fenced: bool,
}

impl QuotaState {
    /// Cluster time as of the last command.
    pub const fn now(&self) -> Timestamp {
        self.now
    }

    /// All budgets that are not deleted.
    pub fn budgets(&self) -> impl Iterator<Item = (BudgetId, &Budget)> {
        self.accounts
            .budgets
            .iter()
            .filter(|(_, entry)| !entry.deleted)
            .map(|(id, entry)| (*id, &entry.budget))
    }

    /// Looks up a budget by name.
    pub fn budget(&self, name: &str) -> Option<(BudgetId, &Budget)> {
        let id = *self.accounts.names.get(name)?;
        Some((id, &self.accounts.budgets.get(&id)?.budget))
    }

    /// Looks up a budget that is listed and not deleted.
    pub fn active_budget(&self, id: BudgetId) -> Option<&Budget> {
        self.accounts
            .budgets
            .get(&id)
            .filter(|entry| !entry.deleted && entry.budget.is_listed())
            .map(|entry| &entry.budget)
    }

    /// The budgets after `id` that are listed and not deleted, for reading them in chunks.
    pub fn active_budgets_after(&self, id: BudgetId) -> impl DoubleEndedIterator<Item = (BudgetId, &Budget)> {
        let later = self.accounts.budgets.range((Bound::Excluded(id), Bound::Unbounded));
        later
            .filter(|(_, entry)| !entry.deleted && entry.budget.is_listed())
            .map(|(id, entry)| (*id, &entry.budget))
    }

    /// Looks up a budget by ID, including deleted budgets that are still kept.
    pub fn budget_by_id(&self, id: BudgetId) -> Option<&Budget> {
        self.accounts.budgets.get(&id).map(|entry| &entry.budget)
    }

    /// Calendar budgets whose list of precomputed windows ends by the time `by`, and so must be extended.
    pub fn running_out(&self, by: Timestamp) -> impl Iterator<Item = &Budget> {
        self.budgets().map(|(_, budget)| budget).filter(move |budget| budget.window.runs_out_before(by))
    }

    /// The open bucket with this name whose window begins at `start`.
    pub fn bucket(&self, name: &BucketName, start: Timestamp) -> Option<BucketView> {
        self.accounts.find(name, start).map(|bucket| self.view(bucket))
    }

    /// All open buckets.
    pub fn buckets(&self) -> impl Iterator<Item = BucketView> {
        self.accounts.buckets.iter().map(|(bucket, _)| self.view(bucket))
    }

    /// Like [`QuotaState::bucket`], but with a rolling window refilled up to the later time `at`.
    pub fn bucket_at(&self, name: &BucketName, start: Timestamp, at: Timestamp) -> Option<BucketView> {
        self.accounts.find(name, start).map(|bucket| self.view_at(bucket, at))
    }

    /// One page of the open buckets: those whose index is in `page`, with rolling buckets refilled up to `at`. Also
    /// returns the first index of the next page, or `None` if this is the last.
    pub fn buckets_at(&self, at: Timestamp, page: Range<u32>) -> (Vec<BucketView>, Option<u32>) {
        let next = if self.accounts.buckets.has_entry(page.end.into()) { Some(page.end) } else { None };
        let entries =
            page.map(BucketIndex::from).take_while(|bucket| self.accounts.buckets.has_entry(*bucket));
        let open = entries.filter(|bucket| self.accounts.buckets.get(*bucket).is_some());
        (open.map(|bucket| self.view_at(bucket, at)).collect(), next)
    }

    /// The outstanding amount of each of a session's leases.
    pub fn outstanding(&self, session: SessionId) -> impl Iterator<Item = (BudgetId, Amount)> {
        let leases = self.accounts.leases_of(session).map(|lease_index| &self.accounts[lease_index]);
        leases.map(|lease| (self.accounts[lease.bucket].budget, lease.outstanding()))
    }

    /// The recalls that a session has not replied to. A session that reconnects may have missed them.
    pub fn recalled(&self, session: SessionId) -> Vec<LeaseNotification> {
        let is_due = |lease_index: &LeaseIndex| {
            let lease = &self.accounts[*lease_index];
            matches!(lease.recall, Recall::Requested(_)) && lease.outstanding() > 0
        };
        let due = self.accounts.leases_of(session).filter(is_due);
        due.map(|lease_index| LeaseNotification {
            session,
            lease: self.accounts.lease_id(lease_index),
            reason: NotificationReason::Recalled,
        })
        .collect()
    }

    /// The view of a bucket at the later time `at`.
    fn view_at(&self, bucket_index: BucketIndex, at: Timestamp) -> BucketView {
        let bucket = self.accounts.refilled(bucket_index, self.refilled_elsewhere(bucket_index), at);
        self.build_view(bucket_index, &bucket, at)
    }

    fn view(&self, bucket: BucketIndex) -> BucketView {
        self.build_view(bucket, &self.accounts[bucket], self.now)
    }

    fn build_view(&self, bucket_index: BucketIndex, bucket: &Bucket, now: Timestamp) -> BucketView {
        let rule = self.accounts.rule_of(bucket_index); // The budget, with this bucket's own limit if it has one.
        // This moves from `outstanding` to `free`: what regional groups hold but have not leased to a node, minus the
        // advances of unresponsive groups, which may have been spent. It can be negative.
        let in_groups = self.left_in_groups(bucket_index);
        // The bucket is refilled in place of an expired stock, so that amount is no longer a part of it.
        let expired = i128::from(self.expired_stock(bucket_index));
        let missing = i128::from(base_capacity(rule)) - bucket.unspent(rule) + expired;
        let missing = Amount::try_from(missing).unwrap_or(0);
        BucketView {
            name: bucket.name(),
            window: bucket.window,
            limit: BucketLimit::of(rule),
            allowed: bucket.allowed(rule) - expired,
            spent: bucket.spent(),
            forfeited: self.accounts.forfeited_in(bucket_index),
            outstanding: Amount::try_from(i128::from(bucket.outstanding()) - in_groups - expired)
                .unwrap_or(0),
            free: bucket.free(rule) + in_groups,
            adjusted: bucket.adjusted(),
            missing,
            full_at: bucket.available_at(rule, now, missing),
        }
    }

    /// The leases of a bucket.
    pub fn leases(&self, name: &BucketName, start: Timestamp) -> Vec<LeaseView> {
        let Some(bucket) = self.accounts.find(name, start) else { return Vec::new() };
        self.accounts.bucket_leases(bucket).map(|(lease, _)| self.lease_view(lease)).collect()
    }

    fn lease_view(&self, lease: LeaseIndex) -> LeaseView {
        let session = self.accounts[lease].session;
        LeaseView { session, record: self.accounts.lease_record(lease), fenced: !self.is_active(session) }
    }

    /// A budget's history, as (the sum of its oldest closed windows, each of its recent closed windows).
    pub fn closed(&self, budget: BudgetId) -> (ClosedWindow, Vec<ClosedWindow>) {
        self.accounts.history(budget)
    }

    /// Total spend of a budget over all buckets and windows, including forfeits.
    pub fn total_spent(&self, budget: BudgetId) -> Amount {
        let open = self.accounts.buckets.iter().filter(|(_, bucket)| bucket.budget == budget);
        let (earlier, recent) = self.closed(budget);
        let closed = recent.into_iter().chain([earlier]).map(|window| window.spent);
        open.map(|(_, bucket)| bucket.spent()).chain(closed).fold(0, Amount::saturating_add)
    }

    /// The limit of a bucket, which need not be open. `None` if the budget is unknown.
    pub fn bucket_limit(&self, name: &BucketName) -> Option<BucketLimit> {
        self.accounts.budgets.get(&name.budget).map(|entry| BucketLimit::of(entry.rule(&name.key)))
    }

    /// A budget's overrides.
    pub fn overrides(&self, budget: BudgetId) -> Overrides {
        self.accounts.budgets.get(&budget).map_or_default(|entry| entry.overrides())
    }

    /// The usage table.
    pub const fn rows(&self) -> &Rows {
        &self.rows
    }

    /// Operator adjustments, oldest first.
    pub fn adjustments(&self) -> impl Iterator<Item = &AppliedAdjustment> {
        self.adjustments.iter()
    }

    /// The sessions of nodes that are not forgotten, as (session, node, incarnation, sequence number of the last batch,
    /// is inactive). The incarnation increases with each restart of the node.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, NodeId, u64, u64, bool)> {
        let open = self.sessions.iter().filter(|(_, session)| session.status != SessionStatus::Forgotten);
        open.map(|(id, session)| {
            let is_inactive = session.status != SessionStatus::Active;
            (*id, session.node, session.incarnation, session.last_sequence, is_inactive)
        })
    }

    /// When a session was opened or last reported. A regional group has a session too.
    pub fn last_seen_at(&self, session: SessionId) -> Option<Timestamp> {
        self.sessions.get(&session).map(|session| session.last_seen_at)
    }

    /// Sessions of nodes that an operator has declared gone for good and that have not returned, as (session, node,
    /// incarnation, sequence number of the last batch). Their unreported usage is missing from the usage table, but
    /// buckets count their whole leases as spent.
    pub fn forgotten(&self) -> impl Iterator<Item = (SessionId, NodeId, u64, u64)> {
        let forgotten =
            self.sessions.iter().filter(|(_, session)| session.status == SessionStatus::Forgotten);
        forgotten.map(|(id, session)| (*id, session.node, session.incarnation, session.last_sequence))
    }
}
