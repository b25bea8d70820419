//! Builds the items that one local bucket contributes to a batch. The module `send` collects the items into batches.
//!
//! A lease request has a `need`, without which a waiting request cannot start, and a `want`, which also covers expected
//! requests. *Unleased spend* is what a budget that is not strict has let this node spend before it had a lease. A
//! *draining* node is shutting down, so it asks for nothing and closes its leases.

use super::lease_request::LeaseRequest;
use super::local_bucket_state::{LocalBucketState, NextLease};
use super::send::REPORT_MS;
use super::tracked::{Role, TrackedLease};
use crate::quota_state::command::{Item, Keep, LeaseId, Target};
use crate::time::NodeTime;

/// The local bucket and request that a batch item belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) struct ItemContext {
    /// The local bucket's index in the reporter.
    pub(super) index: u32,
    pub(super) target: ItemTarget,
    pub(super) request: Option<LeaseRequest>,
}

/// The lease that an item refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ItemTarget {
    /// A lease that this node has.
    Lease(LeaseId),
    /// A new lease in the current window.
    Current,
    /// A new lease in a later window.
    Next,
}

/// A batch under construction.
#[derive(Default)]
pub(super) struct Draft {
    pub(super) items: Vec<Item>,
    /// One per item, in the same order.
    pub(super) contexts: Vec<ItemContext>,
}

impl Draft {
    fn push(&mut self, item: Item, context: ItemContext) {
        self.items.push(item);
        self.contexts.push(context);
    }
}

impl LocalBucketState {
    /// Whether this node has neither a lease of the bucket nor spend in it, so that an item can only ask for a first
    /// lease.
    pub(super) fn has_nothing_to_report(&self) -> bool {
        self.leases.iter().all(|tracked| tracked.id().is_none()) && !self.has_unleased_spend()
    }

    /// Makes all balances unspendable, because the node is draining. `add_items` then closes their leases.
    pub(super) fn prepare_to_close(&mut self) {
        for tracked in &mut self.leases {
            tracked.handle.balance.withdraw_all();
            if tracked.id().is_some() && tracked.role == Role::Next {
                tracked.role = Role::Ended;
            }
        }
    }

    /// Brings the local bucket up to date, and adds its items to the draft.
    pub(super) fn add_items(&mut self, draft: &mut Draft, now: NodeTime, round_trip_ms: u64) {
        let index = self.local_bucket.index;
        self.prepare_report(now, round_trip_ms);

        let draining = self.current().handle.shared.is_draining();
        let request = if draining { None } else { self.lease_request(now, round_trip_ms) };
        // `request` is what to ask the leader for. `request_size` is the amount that one client request needs.
        let request_size = self.request_size();
        let current_is_open = now < self.current().handle.balance.until();

        // Update the leases that this node has.
        for tracked in &mut self.leases {
            let pays_now = tracked.role == Role::Current && current_is_open;
            let request = if pays_now { request } else { None };
            let closes = tracked.role == Role::Ended || draining;
            let Some(id) = tracked.id() else { continue };
            let Some(mut item) = update_item(tracked, request, closes, now) else { continue };
            let is_share = item.target.wanted() > 0;
            if is_share {
                item.need = request_size; // For a share, `need` is its smallest useful size.
            }
            draft.push(item, ItemContext { index, target: ItemTarget::Lease(id), request });
        }

        // Ask for the shares of upcoming windows.
        for (start, wanted) in self.windows_to_request(now) {
            let target = Target::Ahead { bucket: self.local_bucket.name().clone(), start, wanted };
            let item = Item { need: request_size, ..request_item(target, None) };
            draft.push(item, ItemContext { index, target: ItemTarget::Next, request: None });
        }

        // Ask for a lease in the current window. Unleased spend needs one too, because it is reported through a lease.
        let has_usable_lease = self.current().id().is_some() && current_is_open;
        if (request.is_some() && !has_usable_lease) || self.has_unleased_spend() {
            let item = request_item(Target::Current(self.local_bucket.name().clone()), request);
            self.owed_at = Some(now.plus(REPORT_MS));
            draft.push(item, ItemContext { index, target: ItemTarget::Current, request });
        }

        // Prefetch the lease of the next window.
        if self.next == NextLease::Due && !draining {
            self.next = NextLease::Done;
            let want = self.want_next(round_trip_ms);
            let request = LeaseRequest::new(want, 0, 1); // Without a need, `amount` is unused.
            let item = request_item(Target::Next(self.local_bucket.name().clone()), Some(request));
            draft.push(item, ItemContext { index, target: ItemTarget::Next, request: Some(request) });
        }

        // These items are the reply to any recall.
        for tracked in &mut self.leases {
            tracked.recalled = false;
        }
    }

    /// Updates the demand and the shares, and sets aside everything that this batch should return to the leader.
    fn prepare_report(&mut self, now: NodeTime, round_trip_ms: u64) {
        self.local_bucket.streams.clear_reported(); // Running streams may notify the reporter again.
        self.sample_demand(now);
        if self.has_stock() {
            self.set_last_grant(self.last_grant); // The low watermark follows the stock.
        }
        self.update_policy(now);
        // Its result says whether a batch is needed, which does not matter while one is being built.
        self.maintain_shares(now, round_trip_ms);
        self.give_back_recalled(now);
        self.shrink(now, round_trip_ms);
        if self.waiting.is_empty() {
            self.withdraw_unused(now);
        }
    }
}

/// The item that updates a lease, or `None` if the leader is up to date. With `closes`, the rest of the lease is
/// returned, and the lease is closed once no reservation is open.
fn update_item(
    tracked: &mut TrackedLease,
    lease_request: Option<LeaseRequest>,
    closes: bool,
    now: NodeTime,
) -> Option<Item> {
    let id = tracked.id()?;
    if closes {
        tracked.end_share();
        tracked.handle.balance.withdraw_all();
    }
    // Check this before reading the totals, which no longer change once the balance is final.
    let is_final = closes && tracked.handle.balance.is_final();
    let totals = tracked.totals();
    let has_news = totals != tracked.reported || lease_request.is_some() || is_final || tracked.recalled;
    let is_due = if tracked.share.is_some() { tracked.is_share_report_due(now) } else { has_news };
    if !is_due {
        return None;
    }

    let target = match &mut tracked.share {
        Some(share) => {
            share.asked = share.wanted;
            share.asked_at = now;
            Target::Share { lease: id, wanted: share.wanted, refilled: share.refilled }
        }
        None => Target::Lease(id),
    };
    let (want, need) = lease_request.map_or((0, 0), |request| (request.want, request.need));
    Some(Item {
        target,
        want,
        need,
        settled: totals.settled,
        overrun: totals.overrun,
        returned: totals.returned,
        idle: tracked.handle.balance.lease.avail(),
        keep: if is_final { Keep::Close } else { keep_open(lease_request) },
    })
}

/// An item that requests a new lease by bucket name. All its totals are 0.
fn request_item(target: Target, request: Option<LeaseRequest>) -> Item {
    let (want, need) = request.map_or((0, 0), |request| (request.want, request.need));
    Item { target, want, need, settled: 0, overrun: 0, returned: 0, idle: 0, keep: keep_open(request) }
}

/// How an item marks a lease that stays open: as exact if the request is for an exact lease, or else as ordinary.
fn keep_open(request: Option<LeaseRequest>) -> Keep {
    match request.and_then(|request| request.patience_ms) {
        Some(patience_ms) => Keep::Exact { patience_ms },
        None => Keep::Open,
    }
}
